import t, { type Test } from 'tap';
import { Heartbeats } from '../../src/chain/streams/heartbeats.js';
import type {
  CoordinatorPush,
  NodeHeartbeat,
  View,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import { FakeDialer } from '../support/fake-channel.js';
import { beatOf } from '../support/heartbeats.js';
import { ManualClock } from '../support/manual-clock.js';
import { view } from '../support/views.js';

function heartbeatsOf(t: Test, addresses: readonly string[], epoch = 0) {
  const dialer = new FakeDialer<NodeHeartbeat, CoordinatorPush>();
  const heartbeats = new Heartbeats(
    { addresses, epoch },
    dialer,
    new ManualClock(),
    100,
    () => beatOf('a'),
    () => undefined,
  );
  t.teardown(() => heartbeats.close());
  const rest = { clusterId: new Uint8Array(0), notice: '', gone: false, newestIncarnation: 0 };
  return {
    dialer,
    heartbeats,
    push: (from: string, view: View, coordinators: string[]) =>
      dialer.to(from).handler.message({ ...rest, view, coordinators }),
    isDialedAgain(address: string): boolean {
      dialer.to(address).close('refused');
      heartbeats.now();
      return !dialer.to(address).isClosed;
    },
  };
}

t.test('a node stops dialing a spare that was named as a coordinator', async (t) => {
  const { push, isDialedAgain } = heartbeatsOf(t, ['c', 's:1']);
  t.ok(isDialedAgain('s:1'));
  push('c', view(1, 'a', 's~spare'), ['c']);
  t.same([isDialedAgain('s:1'), isDialedAgain('c')], [false, true]);
});

t.test('a node goes on beating to a coordinator that replays its time as a spare', async (t) => {
  const { dialer, heartbeats, push } = heartbeatsOf(t, ['retired', 's:1']);
  const stream = dialer.to('s:1');
  push('s:1', view(1, 'a', 's~spare'), ['retired']);
  heartbeats.now();
  t.same([stream.isClosed, stream.sent.length], [false, 2]);
});

t.test('a view that is older than the stored one takes no coordinator away', async (t) => {
  const { push, isDialedAgain } = heartbeatsOf(t, ['retired', 's:1'], 9);
  push('s:1', view(1, 'a', 's~spare'), ['retired']);
  t.ok(isDialedAgain('s:1'));
});

t.test('heartbeats out of turn do not hide that the timer is late', async (t) => {
  const clock = new ManualClock();
  const dialer = new FakeDialer<NodeHeartbeat, CoordinatorPush>();
  const beat = (lateMs: number): NodeHeartbeat => beatOf('a', { lateMs });
  const heartbeats = new Heartbeats(
    { addresses: ['c'], epoch: 0 },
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

t.test(
  'a coordinator that replays its log does not send a node back to retired ones',
  async (t) => {
    const { heartbeats, push, isDialedAgain } = heartbeatsOf(t, ['retired']);
    push('retired', view(9, 'a'), ['new']);
    heartbeats.now();
    push('new', view(1, 'a'), ['retired']);
    t.ok(isDialedAgain('new'));
  },
);
