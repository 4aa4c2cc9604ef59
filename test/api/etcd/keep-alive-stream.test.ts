import t from 'tap';
import type { EtcdCall } from '../../../src/api/etcd/call.js';
import { acceptKeepAlives } from '../../../src/api/etcd/lease.js';
import { KeychainError, type Reason } from '../../../src/base/errors.js';
import type {
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from '../../../src/gen/etcdserverpb/lease.js';
import { FakeChannel } from '../../support/fake-channel.js';
import { ManualClock } from '../../support/manual-clock.js';

const call = {
  run: async () => ({ ttlSeconds: 10, served: { revision: 7 } }),
  header: (revision: number) => ({ clusterId: '1', memberId: '1', revision, raftTerm: 1 }),
} as unknown as EtcdCall;

t.test('a client may keep thousands of leases alive at once', async (t) => {
  const nobody = { message: () => undefined, closed: () => undefined };
  const channel = new FakeChannel<LeaseKeepAliveResponse, LeaseKeepAliveRequest>('', nobody);
  channel.isSlow = true;
  const stream = acceptKeepAlives(() => call, new ManualClock())(channel);
  const ids = Array.from({ length: 5_000 }, (_, n) => `${n + 1}`);
  for (const ID of ids) stream.message({ ID });
  do {
    channel.take();
    await new Promise((resolve) => setImmediate(resolve));
  } while (channel.queued > 0);
  t.same(
    channel.sent.map(({ ID }) => ID),
    ids,
  );
  t.notOk(channel.isClosed);
});

/** A stream whose renewals fail for the reason that `fault` gives. */
function streamWith(fault: (id: string, count: number) => Reason | undefined, isStalled = false) {
  const nobody = { message: () => undefined, closed: () => undefined };
  const channel = new FakeChannel<LeaseKeepAliveResponse, LeaseKeepAliveRequest>('', nobody);
  const clock = new ManualClock();
  const asked: string[] = [];
  const run = async (_: string, { id }: { id: string }) => {
    const reason = fault(id, asked.push(id));
    if (reason !== undefined) throw new KeychainError(reason, 'as the test wants');
    return call.run('keepLeaseAlive', { id });
  };
  const begin = () => ({ ...call, run, isStalled }) as unknown as EtcdCall;
  const stream = acceptKeepAlives(begin, clock)(channel);
  return async (ids: string, seconds = 1) => {
    for (const ID of ids) stream.message({ ID });
    for (let step = 0; step < 20 * seconds; step += 1) {
      await new Promise(setImmediate);
      await clock.pass(50);
    }
    const answered = channel.sent.map(({ ID }) => ID).join('');
    return {
      asked: asked.join(''),
      answered,
      lastTtl: channel.sent.at(-1)?.TTL,
      isClosed: channel.isClosed,
    };
  };
}

for (const reason of ['OVERLOADED', 'DEADLINE'] as const) {
  t.test(`${reason} ends no stream, and repeated keepalives share a renewal`, async (t) => {
    const send = streamWith((_, count) => (count === 1 ? reason : undefined));
    const answered = `1${'2'.repeat(3_000)}`;
    t.same(await send(answered), { asked: '112', answered, lastTtl: 10, isClosed: false });
    t.equal((await send('2')).asked, '1122', 'a later keepalive has its own renewal');
  });
}

t.test('an answer does not wait for a later keepalive', async (t) => {
  const send = streamWith((id) => (id === '3' ? 'OVERLOADED' : undefined));
  t.has(await send('123'), { answered: '12', isClosed: false });
});

t.test('an answer that has waited claims no time that is gone', async (t) => {
  const behind = (seconds: number) =>
    streamWith((id, count) => (id === '2' && count < 20 * seconds ? 'OVERLOADED' : undefined))(
      '123',
      20,
    );
  t.match(await behind(4.5), { answered: '123', asked: /2$/, lastTtl: 6 });
  t.match(await behind(12), { answered: '123', asked: /3$/, lastTtl: 10 }, 'it is renewed again');
});

t.test('a server that cannot renew ends the stream, and drops its backlog', async (t) => {
  const ended = { answered: '', lastTtl: undefined, isClosed: true };
  t.same(await streamWith(() => 'DEADLINE', true)('12'), { ...ended, asked: '1' }, 'cut off');
  t.same(await streamWith(() => 'DEADLINE')('12'), { ...ended, asked: '1111' }, 'always late');
  t.same(await streamWith(() => 'NOT_PERMITTED')('12'), { ...ended, asked: '1' }, 'no right');
});
