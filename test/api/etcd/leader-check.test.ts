import t from 'tap';
import type { EtcdCall } from '../../../src/api/etcd/call.js';
import { LeaderCheck } from '../../../src/api/etcd/streams.js';
import { KeychainError } from '../../../src/base/errors.js';
import type { Channel, ChannelHandler } from '../../../src/rpc/streams/channel.js';
import { ManualClock } from '../../support/manual-clock.js';

function start(isStalled = false) {
  const clock = new ManualClock();
  const chain = { isThere: true, asked: 0 };
  const run = async (): Promise<unknown> => {
    chain.asked += 1;
    if (!chain.isThere) throw new KeychainError('NOT_SERVING', 'the chain is away');
    return { served: { revision: 1, watermark: 1 } };
  };
  const call = { run, isStalled, renewed: () => call } as unknown as EtcdCall;
  const check = new LeaderCheck(clock, () => call);
  const open = () => {
    const ends: (string | undefined)[] = [];
    const close: Channel<never>['close'] = (_reason, error) => ends.push(error?.message);
    const handler: ChannelHandler<never> = { message: () => {}, closed: () => {} };
    return { ends, handler: check.required(() => handler)({ close } as Channel<never>) };
  };
  return { clock, chain, open };
}

t.test('streams end when the chain has not answered for ten seconds', async (t) => {
  const { clock, chain, open } = start();
  const streams = [open(), open()];
  await clock.pass(60_000);
  chain.isThere = false;
  await clock.pass(9_400);
  chain.isThere = true;
  await clock.pass(1_000);
  chain.isThere = false;
  await clock.pass(9_400);
  t.same(streams[0]?.ends, [], 'a failover is shorter');
  await clock.pass(1_000);
  for (const { ends } of streams) t.same(ends, ['etcdserver: no leader']);
});

t.test('nothing is asked while there is no such stream', async (t) => {
  const { clock, chain, open } = start();
  const { handler } = open();
  await clock.pass(3_000);
  t.equal(chain.asked, 3, 'one question for all streams each second');
  handler.closed('cancelled');
  await clock.pass(3_000);
  t.equal(chain.asked, 3);
  t.equal(clock.timers, 0);
});

t.test(
  'with a node out of reach, streams end after three seconds, and new ones at once',
  async (t) => {
    const { clock, chain, open } = start(true);
    const { ends } = open();
    await clock.pass(10_000);
    t.same(ends, [], 'not while the chain answers');
    chain.isThere = false;
    const late = open();
    await clock.pass(1);
    t.same([ends, late.ends], [[], ['etcdserver: no leader']]);
    await clock.pass(3_000);
    t.same(ends, ['etcdserver: no leader']);
  },
);
