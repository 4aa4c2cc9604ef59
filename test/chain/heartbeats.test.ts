import t from 'tap';
import { Heartbeats } from '../../src/chain/streams/heartbeats.js';
import type { CoordinatorPush, NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { FakeDialer } from '../support/fake-channel.js';
import { beatOf } from '../support/heartbeats.js';
import { ManualClock } from '../support/manual-clock.js';
import { view } from '../support/views.js';

t.test('a node stops beating to a spare that was named as a coordinator', async (t) => {
  const dialer = new FakeDialer<NodeHeartbeat, CoordinatorPush>();
  const beat = (): NodeHeartbeat => beatOf('a');
  const heartbeats = new Heartbeats(
    ['c', 's:1'],
    dialer,
    new ManualClock(),
    100,
    beat,
    () => undefined,
  );
  const toSpare = dialer.to('s:1');
  dialer.to('c').handler.message({
    view: view(1, 'a', 's~spare'),
    coordinators: ['c'],
    clusterId: new Uint8Array(0),
    notice: '',
    gone: false,
    newestIncarnation: 0,
  });
  t.ok(toSpare.isClosed);
  heartbeats.close();
});

t.test('heartbeats out of turn do not hide that the timer is late', async (t) => {
  const clock = new ManualClock();
  const dialer = new FakeDialer<NodeHeartbeat, CoordinatorPush>();
  const beat = (lateMs: number): NodeHeartbeat => beatOf('a', { lateMs });
  const heartbeats = new Heartbeats(['c'], dialer, clock, 100, beat, () => undefined);
  for (let times = 0; times < 3; times += 1) {
    await clock.pass(50);
    heartbeats.now();
    clock.stall(90);
    await clock.pass(0);
  }
  t.equal(dialer.to('c').sent.at(-1)?.lateMs, 40);
  heartbeats.close();
});

t.test(
  'a coordinator that replays its log does not send a node back to retired ones',
  async (t) => {
    const dialer = new FakeDialer<NodeHeartbeat, CoordinatorPush>();
    const heartbeats = new Heartbeats(
      ['retired'],
      dialer,
      new ManualClock(),
      100,
      () => beatOf('a'),
      () => undefined,
    );
    const rest = { clusterId: new Uint8Array(0), notice: '', gone: false, newestIncarnation: 0 };
    dialer.to('retired').handler.message({ ...rest, view: view(9, 'a'), coordinators: ['new'] });
    heartbeats.now();
    dialer.to('new').handler.message({ ...rest, view: view(1, 'a'), coordinators: ['retired'] });
    t.notOk(dialer.to('new').isClosed);
    heartbeats.close();
  },
);
