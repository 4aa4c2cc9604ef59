import t from 'tap';
import { acceptSession } from '../../src/api/service.js';
import { streamOperationsMax } from '../../src/base/limits.js';
import type { OperationResult, SessionResponse } from '../../src/gen/keychaindb/v1/kv.js';
import type { ProxyHandle } from '../../src/proxy/runtime.js';
import { ResponseMemory, ResponseShare } from '../../src/rpc/response-budget.js';
import { FakeChannel } from '../support/fake-channel.js';
import { ManualClock, settled } from '../support/manual-clock.js';
import { getOf } from '../support/operations.js';
import { viewOf } from '../support/views.js';

/** A session at a proxy that finds a value of `valueBytes` bytes under every key. */
function session(valueBytes: number) {
  const value = Buffer.alloc(valueBytes);
  const numbers = { revision: 1, createRevision: 1, version: 1, served: undefined };
  let count = 0;
  const proxy = {
    view: viewOf(1, ['a']),
    execute: async ({ id }: { readonly id: number }): Promise<OperationResult> => {
      count += 1;
      return { id, result: { $case: 'get', value: { value, ...numbers } } };
    },
  } as unknown as ProxyHandle;
  const handler = { message: () => undefined, closed: () => undefined };
  const channel = new FakeChannel<SessionResponse, never>('client', handler);
  const clock = new ManualClock();
  return {
    channel,
    clock,
    handler: acceptSession(
      proxy,
      clock,
      new ResponseShare(new ResponseMemory(clock), (error) => channel.close(error.message)),
      channel,
    ),
    executed: () => count,
  };
}

const values = ({ sent }: FakeChannel<SessionResponse, never>): number =>
  sent.flatMap(({ results }) => results).filter(({ result }) => result?.$case === 'get').length;

const gets = (count: number) =>
  Array.from({ length: count }, (_, id) => ({ ...getOf('k'), id: id + 1 }));

t.test(
  'values that a client does not fetch are not kept, and it gets each when it does',
  async (t) => {
    const { channel, handler, executed } = session(1 << 20);
    // The transport takes nothing.
    channel.queued = 1;
    handler.message({ operations: gets(200), cancelled: [] });
    await settled();
    t.equal(executed(), 200);
    const first = values(channel);
    t.equal(first, 0);
    channel.isSlow = true;
    for (let i = 0; i < 10; i += 1) {
      channel.take();
      await settled();
    }
    t.ok(values(channel) < 40, 'what the transport takes, two at a time');
    for (let i = 0; i < 300 && values(channel) < 200; i += 1) {
      channel.take();
      await settled();
    }
    t.equal(values(channel), 200, 'each is answered once');
    t.ok(executed() > 300, 'most were read again: no more than 64 of them were in memory');
    t.notOk(channel.isClosed);
  },
);

t.test('a value that finds no room is waited for as long as its caller waits', async (t) => {
  const { channel, clock, handler, executed } = session(1 << 20);
  channel.queued = 1;
  handler.message({
    operations: gets(200).map((get) => ({ ...get, timeoutMs: 1_000 })),
    cancelled: [],
  });
  await clock.pass(999);
  t.equal(channel.sent.length, 0);
  await clock.pass(1);
  const read = executed();
  channel.queued = 0;
  for (let i = 0; i < 300; i += 1) {
    channel.take();
    await settled();
  }
  const results = channel.sent.flatMap((message) => message.results);
  const late = results.filter(
    ({ result }) => result?.$case === 'error' && result.value.reason === 'DEADLINE',
  );
  t.equal(results.length, 200, 'each is answered once');
  t.ok(late.length > 100, 'most have come too late');
  t.equal(executed(), read, 'and are not read again');
  await clock.pass(1_000);
  t.equal(clock.timers, 0);
});

t.test(
  'of more operations than may wait each one is answered: the last ones with OVERLOADED',
  async (t) => {
    const { channel, handler } = session(1);
    handler.message({ operations: gets(streamOperationsMax + 2), cancelled: [] });
    await settled();
    const results = channel.sent.flatMap((message) => message.results);
    t.equal(results.length, streamOperationsMax + 2);
    const refused = results.filter(({ result }) => result?.$case === 'error');
    t.same(
      refused.map(({ id }) => id),
      [streamOperationsMax + 1, streamOperationsMax + 2],
    );
    t.notOk(channel.isClosed);
  },
);

t.test('a client that sends nothing more gets every answer before the session ends', async (t) => {
  const { channel, handler } = session(1);
  channel.queued = 1;
  handler.message({ operations: gets(3), cancelled: [] });
  handler.finished?.();
  await settled();
  t.notOk(channel.isClosed, 'the answers wait for the transport');
  channel.take();
  await settled();
  t.equal(values(channel), 3);
  t.ok(channel.isClosed);
  const idle = session(1);
  idle.handler.finished?.();
  t.ok(idle.channel.isClosed, 'nothing is under way');
});
