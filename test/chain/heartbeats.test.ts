import t from 'tap';
import { Heartbeats } from '../../src/chain/streams/heartbeats.js';
import type { CoordinatorPush, NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { FakeDialer } from '../support/fake-channel.js';
import { beatOf } from '../support/heartbeats.js';
import { ManualClock } from '../support/manual-clock.js';

t.test('a node beats to the coordinators that it has now, and to no former one', async (t) => {
  const dialer = new FakeDialer<NodeHeartbeat, CoordinatorPush>();
  let addresses = ['stays', 'retired'];
  const heartbeats = new Heartbeats(
    () => addresses,
    dialer,
    new ManualClock(),
    100,
    () => beatOf('a'),
    () => undefined,
  );
  t.teardown(() => heartbeats.close());
  addresses = ['stays', 'new'];
  heartbeats.now();
  t.ok(dialer.to('retired').isClosed);
  t.same(
    ['stays', 'retired', 'new'].map((address) => dialer.to(address).sent.length),
    [2, 1, 1],
  );
});

t.test('heartbeats out of turn do not hide that the timer is late', async (t) => {
  const clock = new ManualClock();
  const dialer = new FakeDialer<NodeHeartbeat, CoordinatorPush>();
  const beat = (lateMs: number): NodeHeartbeat => beatOf('a', { lateMs });
  const heartbeats = new Heartbeats(
    () => ['c'],
    dialer,
    clock,
    100,
    beat,
    () => undefined,
  );
  for (let times = 0; times < 3; times += 1) {
    await clock.pass(50);
    heartbeats.now();
    clock.stall(90);
    await clock.pass(0);
  }
  t.equal(dialer.to('c').sent.at(-1)?.lateMs, 40);
  heartbeats.close();
});
