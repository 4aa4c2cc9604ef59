import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import {
  GetRequest,
  type Operation,
  type OperationResult,
  RangeRequest,
  RangeResponse,
  TxnRequest,
} from '../../src/gen/keychaindb/v1/kv.js';
import { askedOf } from '../../src/model/operations/lookup.js';
import type { Asked } from '../../src/model/operations/operation.js';
import { AdmissionWindow, periodMs, queuedMsMax } from '../../src/proxy/admission-window.js';
import { FairQueue } from '../../src/proxy/fair-queue.js';
import type { Account } from '../../src/rpc/account.js';
import { newConnection } from '../support/connections.js';
import { ManualClock, settled } from '../support/manual-clock.js';

const key = Buffer.from('k');
const putOf = (bytes = 1): Asked =>
  askedOf('put', { key, value: Buffer.alloc(bytes), request: undefined });
const list = askedOf('range', RangeRequest.decode(noBytes));

/** A queue before a chain that answers when the test says so. */
function bench() {
  const clock = new ManualClock();
  const host = { isStalled: false, heldBytes: 0 };
  const usage = {
    ...{ cpuMs: () => 0, uptimeMs: () => 0, limitBytes: 100 },
    residentBytes: () => 0,
    heldBytes: () => host.heldBytes,
  };
  const queue = new FairQueue({ clock, usage, isStalled: () => host.isStalled });
  const connections = new Map<string, Account>();
  const running: {
    name: string;
    operation: Operation;
    end(result?: OperationResult['result']): void;
  }[] = [];
  const errors: string[] = [];
  const send = (name: string, operation: Asked, count = 1, timeoutMs = 60_000): void => {
    const connection = connections.get(name) ?? newConnection().account;
    connections.set(name, connection);
    const run = (sent: Operation) =>
      new Promise<OperationResult>((resolve) => {
        running.push({ name, operation: sent, end: (result) => resolve({ id: 0, result }) });
      });
    for (let id = 0; id < count; id += 1) {
      void queue
        .execute(connection, { id, timeoutMs, trace: noBytes, operation }, run)
        .then(({ result }) => {
          if (result?.$case === 'error') errors.push(`${name} ${result.value.reason}`);
        });
    }
  };
  /** The oldest operation ends after so many more milliseconds. */
  const answer = async (ms = 0): Promise<string | undefined> => {
    const oldest = running.shift();
    clock.stall(ms);
    oldest?.end();
    await settled();
    return oldest?.name;
  };
  return { clock, host, queue, running, errors, send, answer };
}

t.test('the backlog of a batch job waits, and a lone put passes it', async (t) => {
  const { send, running, answer, errors, queue, clock } = bench();
  send('job', putOf(), 4_000);
  send('modest', putOf());
  t.equal(running.length, 257);
  t.equal(running.at(-1)?.name, 'modest');
  const ids: number[] = [];
  while (running[0] !== undefined) {
    if (running[0].name === 'job') ids.push(running[0].operation.id);
    await answer();
  }
  t.same(ids, [...Array(4_000).keys()], 'all run, in their order');
  await clock.pass(100);
  t.same([errors, queue.bytes, clock.timers], [[], 0, 0]);
});

t.test('the connection that has used the least time goes next', async (t) => {
  const { send, running, answer } = bench();
  for (const name of ['a', 'b', 'c']) send(name, list, 10);
  let first = '';
  for (let turn = 0; turn < 9; turn += 1) first += await answer(10);
  t.match(first, /^aaaa[bc]{5}$/, 'a has filled the first window, and then waits');
  const before = running.length;
  send('modest', list);
  t.equal(running.length, before, 'a costly read waits even if its connection is idle');
  const order: (string | undefined)[] = [];
  for (let turn = 0; turn <= before; turn += 1) order.push(await answer(10));
  t.equal(order.at(-1), 'modest');
});

t.test('a transaction that compares a range is costly, and holds no keepalive back', async (t) => {
  const { send, running } = bench();
  const keys = { prefix: key, from: noBytes, to: noBytes };
  const compare = [{ key: noBytes, keys, relation: 0, target: undefined }];
  send('greedy', askedOf('txn', { ...TxnRequest.decode(noBytes), compare } as never), 1_000);
  t.equal(running.length, 4);
  send('greedy', askedOf('keepLeaseAlive', { id: '1' }), 2);
  t.equal(running.length, 6);
});

t.test('a full queue refuses the connection with the most bytes', async (t) => {
  const { send, errors, queue } = bench();
  const large = putOf(1 << 20);
  send('greedy', large, 4 + Math.floor(queue.limit / 2 ** 20));
  await settled();
  const before = errors.length;
  send('modest', large, 2);
  await settled();
  t.same(errors.slice(before), ['greedy OVERLOADED', 'greedy OVERLOADED']);
  t.ok(queue.bytes <= queue.limit);
});

t.test('the wait counts against the deadline', async (t) => {
  const { send, running, errors, clock, answer } = bench();
  send('a', list, 4);
  send('b', list, 1, 100);
  send('c', list, 1, 1_000);
  await clock.pass(150);
  t.same([errors, running.length], [['b DEADLINE'], 4]);
  await answer();
  await answer();
  t.match(running.at(-1), { name: 'c', operation: { timeoutMs: 850 } });
});

t.test('operations that get no answer block the others only for a moment', async (t) => {
  const { send, running, clock } = bench();
  send('a', list, 4);
  send('b', list);
  await clock.pass(2 * periodMs + 100);
  t.equal(running.at(-1)?.name, 'b');
});

t.test('nothing waits while the chain is stalled, or the process stops', async (t) => {
  const [stalled, stopping] = [bench(), bench()];
  for (const { send } of [stalled, stopping]) send('a', list, 50);
  stalled.host.isStalled = true;
  await stalled.clock.pass(60);
  stopping.queue.close();
  t.same([stalled.running.length, stopping.running.length], [50, 50]);
});

t.test('costly operations run one at a time while memory is short', async (t) => {
  const { send, running, answer, host } = bench();
  host.heldBytes = 90;
  send('a', list, 50);
  for (let turn = 0; turn < 10; turn += 1) await answer(1);
  t.equal(running.length, 1);
});

t.test('rare slow answers do not wear a window down', async (t) => {
  const window = new AdmissionWindow({ min: 1, first: 4, max: 64 });
  for (let answer = 1; answer < 1_000; answer += 1) window.adapt(answer % 20 ? 5 : 100, false);
  t.equal(window.size, 4);
});

t.test('a window follows the delay in queues, and not the distance of the chain', async (t) => {
  const sizeAfter = (msOf: (size: number, answer: number) => number): number => {
    const window = new AdmissionWindow({ min: 1, first: 4, max: 64 });
    for (let answer = 0; answer < 1_000; answer += 1) window.adapt(msOf(window.size, answer), true);
    return Math.round(window.size);
  };
  t.equal(
    sizeAfter(() => 200),
    64,
  );
  t.equal(
    sizeAfter((size) => 10 * size),
    4 + queuedMsMax / 10,
  );
  t.equal(
    sizeAfter((_, answer) => (answer === 0 ? 1 : 200)),
    64,
    'the chain has become slower',
  );
});

t.test('a range passes long lists only if the last one of its connection was short', async (t) => {
  const { send, running } = bench();
  const answerWith = async (keys: number, bytes: number): Promise<void> => {
    const entry = { key, value: Buffer.alloc(bytes), revision: 2, createRevision: 2, version: 1 };
    const value = { ...RangeResponse.decode(noBytes), entries: Array(keys).fill(entry) };
    running.pop()?.end({ $case: 'range', value });
    await settled();
  };
  const before = [
    ['modest', 3, 100],
    ['many', 1_000, 0],
    ['large', 1, 1 << 20],
  ] as const;
  for (const [name, keys, bytes] of before) {
    send(name, list);
    await answerWith(keys, bytes);
  }
  const crowd = Array.from({ length: 100 }, (_, at) => `${at}`);
  for (const name of crowd) {
    send(name, list);
    await answerWith(1, 1);
  }
  send('greedy', list, 50);
  for (const [name] of before) send(name, list, 2);
  t.same(
    running.slice(4).map(({ name }) => name),
    ['modest'],
  );
  for (const name of crowd) send(name, list);
  t.equal(running.length, 4 + 16, 'only a few pass at a time');
});

t.test('reads that end at once fill the window until the turn is over', async (t) => {
  const { queue, clock, send, running } = bench();
  const flood = newConnection().account;
  const readNow = () => queue.executeNow(flood, () => ({ id: 0, result: undefined }));
  t.equal(Array.from({ length: 2_000 }, readNow).filter(Boolean).length, 256);
  send('other', askedOf('get', GetRequest.decode(noBytes)), 3);
  t.equal(running.length, 1, 'a lone read passes');
  await clock.pass(0);
  t.equal(running.length, 3);
  t.ok(readNow());
});
