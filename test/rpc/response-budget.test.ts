import { setImmediate } from 'node:timers/promises';
import t from 'tap';
import type { KeychainError } from '../../src/base/errors.js';
import { memoryBounds } from '../../src/base/memory-bounds.js';
import { collect } from '../../src/cmd/v8/heap.js';
import type { OperationResult } from '../../src/gen/keychaindb/v1/kv.js';
import { askedOf } from '../../src/model/operations/lookup.js';
import { type Connection, PlainCall } from '../../src/rpc/call.js';
import { type Executor, executeWithin } from '../../src/rpc/operations.js';
import {
  LacksMemory,
  type Reservation,
  type ResponseKind,
  ResponseMemory,
  ResponseShare,
} from '../../src/rpc/response-budget.js';
import { errorResult } from '../../src/rpc/streams/operation-error.js';
import { ManualClock, settled } from '../support/manual-clock.js';
import { getOf } from '../support/operations.js';

const megabyte = 1 << 20;
const numbers = { revision: 1, createRevision: 1, version: 1, served: undefined };
const found = (bytes: number): OperationResult => ({
  id: 1,
  result: { $case: 'get', value: { value: Buffer.alloc(bytes), ...numbers } },
});

const sized: ResponseKind<number, number> = {
  encode: (bytes) => bytes,
  bytesOf: (bytes) => bytes,
  smallBytes: 16 << 10,
  isPredictable: false,
  isWrite: false,
};
const txn = askedOf('txn', { compare: [], success: [], failure: [], request: undefined });
const calls = new WeakMap<OperationResult, PlainCall>();

/** Runs an operation in a call of its own, which `fetched` ends. */
async function operate(
  budget: ResponseShare,
  ask: (valueBytesMax?: number) => Promise<OperationResult>,
  operation = getOf('k').operation,
): Promise<OperationResult> {
  const call = new PlainCall('local', {} as Connection);
  const node: Executor = { execute: ({ valueBytesMax }) => ask(valueBytesMax) };
  const asked = { ...getOf('k'), timeoutMs: 60_000, operation };
  const result = await executeWithin(budget, call, node, asked).catch((error) =>
    errorResult(1, error),
  );
  calls.set(result, call);
  return result;
}

const fetched = (result: OperationResult): void => calls.get(result)?.gone();

/** A process with connections that read values of `bytes` bytes. */
function readers(bytes: number) {
  const clock = new ManualClock();
  const memory = new ResponseMemory(clock);
  let sentBytes = 0;
  const connect = () => {
    const cuts: KeychainError[] = [];
    const answers: OperationResult[] = [];
    const share = new ResponseShare(memory, (error) => {
      cuts.push(error);
      share.close();
    });
    const read = (): void => {
      const ask = async (valueBytesMax = Number.POSITIVE_INFINITY): Promise<OperationResult> => {
        if (bytes > valueBytesMax) return { id: 1, withheldBytes: bytes, result: undefined };
        sentBytes += bytes;
        return found(bytes);
      };
      void operate(share, ask).then((answer) => answers.push(answer));
    };
    const fetch = (): void => {
      const answer = answers.shift();
      if (answer !== undefined) fetched(answer);
    };
    return { share, read, fetch, answers, cuts };
  };
  return { clock, memory, connect, sentBytes: () => sentBytes };
}

t.test('a read that waits for memory keeps nothing of its refused response', async (t) => {
  const { share } = readers(0).connect();
  share.take(memoryBounds.responses.each);
  const kind = {
    ...sized,
    encode: (value: Buffer) => value,
    bytesOf: ({ length }: Buffer) => length,
  };
  const values: WeakRef<Buffer>[] = [];
  const call = new PlainCall('local', {} as Connection);
  const answer = share.load(call, undefined, kind, async () => {
    const value = Buffer.alloc(megabyte);
    values.push(new WeakRef(value));
    return value;
  });
  await setImmediate();
  collect('all');
  t.same(
    values.map((each) => each.deref()?.length),
    [undefined],
  );
  call.gone();
  await t.rejects(answer, /no answer in time/);
});

t.test('of many reads at once no more values are sent than there is room for', async (t) => {
  const { connect, sentBytes } = readers(megabyte);
  const { read, answers, fetch } = connect();
  for (let i = 0; i < 1_000; i += 1) read();
  await settled();
  t.equal(answers.length, memoryBounds.responses.each / megabyte);
  t.ok(sentBytes() <= 2 * memoryBounds.responses.each, 'the others were asked for their size only');
  for (let i = 0; i < 984; i += 1) {
    fetch();
    await settled();
  }
  t.equal(answers.length, 16, 'each goes on when one before it was fetched');
});

t.test('a range that finds no room is read again when an earlier call is gone', async (t) => {
  const { share } = readers(0).connect();
  const ends: (() => void)[] = [];
  const call = {
    leftMs: 60_000,
    whenGone: (end: () => void) => {
      ends.push(end);
      return () => undefined;
    },
  };
  let answered = 0;
  for (let i = 0; i < 2; i += 1) {
    const loading = share.load(call, call.leftMs, sized, async () => memoryBounds.responses.each);
    void loading.then(() => (answered += 1));
  }
  await settled();
  t.same([answered, share.bytes], [1, memoryBounds.responses.each]);
  for (const end of ends.splice(0)) end();
  await settled();
  t.same([answered, share.bytes], [2, memoryBounds.responses.each]);
});

t.test(
  'a transaction runs once, after those before it have left room for its answer',
  async (t) => {
    const share = new ResponseShare(new ResponseMemory(new ManualClock()), () => undefined);
    const answers: OperationResult[] = [];
    let asked = 0;
    const run = (): void => {
      const ask = async (): Promise<OperationResult> => {
        asked += 1;
        return found(memoryBounds.responses.each);
      };
      void operate(share, ask, txn).then((answer) => answers.push(answer));
    };
    for (let i = 0; i < 3; i += 1) {
      run();
      await settled();
    }
    t.same([asked, answers.length], [1, 1]);
    for (const answer of answers) {
      fetched(answer);
      await settled();
    }
    t.same([asked, answers.length], [3, 3]);
  },
);

t.test('connections that fetch nothing lose their memory to others', async (t) => {
  const { connect, memory } = readers(megabyte);
  const idle = Array.from({ length: 9 }, connect);
  for (const { read } of idle) for (let i = 0; i < 20; i += 1) read();
  await settled();
  t.equal(memory.bytes, memory.limit);
  const other = connect();
  other.read();
  await settled();
  t.equal(other.answers.length, 0);
  for (let second = 0; second < 11; second += 1) memory.tick();
  await settled();
  t.equal(other.answers.length, 1);
  t.equal(idle.flatMap(({ cuts }) => cuts)[0]?.reason, 'OVERLOADED');
  for (const { share } of [...idle, other]) share.close();
  t.equal(memory.bytes, 0);
  memory.tick();
});

t.test('a read that finds no room is answered in the time of its caller', async (t) => {
  const { connect, clock } = readers(megabyte);
  const { read, answers, share } = connect();
  for (let i = 0; i < 17; i += 1) read();
  await clock.pass(59_999);
  t.equal(answers.length, 16);
  await clock.pass(1);
  t.match(answers[16]?.result, { $case: 'error', value: { reason: 'DEADLINE' } });
  share.close();
  await clock.pass(1_000);
  t.equal(clock.timers, 0);
});

t.test('smaller values do not pass a large one for ever', async (t) => {
  const memory = new ResponseMemory(new ManualClock());
  const open: (() => void)[] = [];
  const connect = (bytes: number) => {
    const share = new ResponseShare(memory, () => undefined);
    let answered = 0;
    const read = (): void => {
      const ask = async (most = Number.POSITIVE_INFINITY): Promise<OperationResult> => {
        if (bytes > most) return { id: 1, withheldBytes: bytes, result: undefined };
        await new Promise<void>((resolve) => open.push(resolve));
        return found(bytes);
      };
      void operate(share, ask).then((result) => {
        answered += 1;
        fetched(result);
        if (bytes < megabyte) read();
      });
    };
    return { read, answers: () => answered };
  };
  for (let i = 0; i < 160; i += 1) connect(250_000).read();
  await settled();
  const large = connect(megabyte);
  large.read();
  for (let turn = 0; turn < 1_000 && large.answers() === 0; turn += 1) {
    open.shift()?.();
    await settled();
  }
  t.equal(large.answers(), 1);
});

/** Starts reads on one connection. Each of `ends` fetches one response. */
function loads(count: number, read: (memory: Reservation) => Promise<number>) {
  const { share } = readers(0).connect();
  const ends: (() => void)[] = [];
  const all = Array.from({ length: count }, async () => {
    const call = new PlainCall('local', {} as Connection);
    await share.load(call, call.leftMs, sized, read);
    ends.push(() => call.gone());
  });
  return { share, ends, all: Promise.all(all) };
}

t.test('of many ranges at once only those with memory get their values', async (t) => {
  let sentBytes = 0;
  const { share, ends, all } = loads(300, async ({ valueBytesMax = Infinity }) => {
    if (megabyte > valueBytesMax) throw new LacksMemory(megabyte);
    sentBytes += megabyte;
    return megabyte;
  });
  await settled();
  t.equal(share.bytes, memoryBounds.responses.each);
  t.ok(sentBytes <= 2 * memoryBounds.responses.each, 'the others were asked for their size only');
  for (; ends.length > 0; await settled()) ends.shift()?.();
  await all;
  t.equal(share.bytes, 0);
});

t.test('a sort begins only when its memory is reserved', async (t) => {
  let sorts = 0;
  const { share, ends } = loads(3, async (memory) => {
    memory.grow(12 * megabyte);
    sorts += 1;
    return megabyte;
  });
  for (const begun of [1, 2, 3]) {
    await settled();
    t.same([sorts, share.bytes], [begun, 12 * megabyte]);
    ends.shift()?.();
  }
  t.equal(share.bytes, 0);
});

t.test('a read that fails holds nothing, even if one of its operations ends later', async (t) => {
  let late: Reservation | undefined;
  const { share, all } = loads(1, async (memory) => {
    memory.grow(megabyte);
    late = memory;
    throw new Error('compacted');
  });
  await t.rejects(all, /compacted/);
  late?.grow(8 * megabyte);
  t.equal(share.bytes, 0);
});

t.test('a small read passes the sorts that wait, and a huge one counts in full', async (t) => {
  const sizes = [12 * megabyte, 40 * megabyte, 20_000];
  const { share, ends } = loads(3, async () => sizes.shift() ?? 40 * megabyte);
  await settled();
  t.equal(share.bytes, 12 * megabyte + 20_000);
  ends.shift()?.();
  await settled();
  t.equal(share.bytes, 40 * megabyte + 20_000, 'it does not wait for an idle connection');
});

t.test('all attempts of a read and its waits share one timeout', async (t) => {
  const { clock, connect } = readers(0);
  const { share } = connect();
  const call = new PlainCall('http', {} as Connection, {}, 1_000);
  const release = await share.reserve(call, 8 * megabyte, 1_000);
  await share.reserve(call, 8 * megabyte, 1_000);
  const seen: unknown[] = [];
  const read = async ({ leftMs }: Reservation): Promise<number> =>
    seen.push(leftMs) === 1 ? megabyte : 12 * megabyte;
  share.load(call, call.leftMs, sized, read).catch(({ reason }) => seen.push(reason));
  await clock.pass(600);
  release();
  await clock.pass(400);
  t.same(seen, [1_000, 400, 'DEADLINE']);
});
