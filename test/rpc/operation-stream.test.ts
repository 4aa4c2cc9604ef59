import t from 'tap';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import type {
  Operation,
  OperationResult,
  SessionResponse,
} from '../../src/gen/keychaindb/v1/kv.js';
import { nodePolicy, OperationStream } from '../../src/rpc/operation-stream.js';
import type { Channel } from '../../src/rpc/streams/channel.js';
import { Turns } from '../support/turns.js';
import { viewOf } from '../support/views.js';

const get = (id: number): Operation => ({
  id,
  timeoutMs: 1_000,
  trace: new Uint8Array(0),
  operation: { $case: 'get', value: { key: Buffer.from('k'), node: '' } },
});
const put = (id: number): Operation => ({
  ...get(id),
  operation: {
    $case: 'put',
    value: { key: Buffer.from('k'), value: Buffer.from('v'), request: undefined },
  },
});
const found = (id: number, bytes: number): OperationResult => ({
  id,
  result: {
    $case: 'get',
    value: {
      value: Buffer.alloc(bytes),
      revision: 1,
      createRevision: 1,
      version: 1,
      served: undefined,
    },
  },
});

/** A session with a client that fetches a message when the test says so. */
function session(view: () => View | undefined = () => undefined) {
  const sent: SessionResponse[] = [];
  const begun: number[] = [];
  const owed = new Map<number, (result: OperationResult) => void>();
  let fetched = (): void => undefined;
  let queued = 0;
  const channel: Channel<SessionResponse> = {
    get queued() {
      return queued;
    },
    isClosed: false,
    send: (message) => {
      sent.push(message);
      queued += 1;
      return true;
    },
    drained: () =>
      new Promise((resolve) => {
        fetched = resolve;
      }),
    close: () => {
      ended = true;
    },
  };
  let ended = false;
  const turns = new Turns();
  const handler = new OperationStream(channel, nodePolicy, {
    view,
    clock: turns,
    execute: (operations, answer) => {
      for (const { id } of operations) {
        begun.push(id);
        owed.set(id, answer);
      }
    },
  });
  return {
    sent,
    turns,
    cancel: (...cancelled: readonly number[]) => handler.message({ operations: [], cancelled }),
    finish: () => handler.finished?.(),
    isEnded: () => ended,
    begun,
    /** Gives operations to the session without a turn of the event loop. */
    hear: (operations: readonly Operation[]) => handler.message({ operations, cancelled: [] }),
    take: (operations: readonly Operation[]) => {
      handler.message({ operations, cancelled: [] });
      while (turns.waiting > 0) turns.pass();
    },
    answer: (id: number, bytes: number) => owed.get(id)?.(found(id, bytes)),
    fetch: async () => {
      queued = 0;
      fetched();
      for (let turn = 0; turn < 5; turn += 1) await Promise.resolve();
    },
  };
}

t.test('while too many reads are under way further ones wait, and writes do not', async (t) => {
  const { take, begun, answer } = session();
  take(Array.from({ length: nodePolicy.readsMax + 10 }, (_, i) => get(i)));
  t.equal(begun.length, nodePolicy.readsMax);
  take([put(5_000), get(5_001)]);
  t.equal(begun.at(-1), 5_000, 'the write has begun');
  t.equal(begun.length, nodePolicy.readsMax + 1);
  for (let id = 0; id < 3; id += 1) answer(id, 10);
  t.same(
    begun.slice(-3),
    [nodePolicy.readsMax, nodePolicy.readsMax + 1, nodePolicy.readsMax + 2],
    'in order',
  );
});

t.test('reads wait while nobody fetches the values of those before', async (t) => {
  const { take, begun, answer, fetch, sent } = session();
  const large = nodePolicy.unfetchedBytesMax / 8;
  take(Array.from({ length: 20 }, (_, i) => get(i)));
  for (let id = 0; id < 20; id += 1) answer(id, large);
  await Promise.resolve();
  take([get(100)]);
  t.equal(begun.at(-1), 19, 'it waits: only its key is in memory');
  for (let i = 0; i < 20; i += 1) await fetch();
  t.equal(begun.at(-1), 100);
  t.same(
    sent.flatMap(({ results }) => results.map(({ id }) => id)),
    Array.from({ length: 20 }, (_, i) => i),
    'each is answered once, in order',
  );
});

t.test('a client that sends nothing more gets every answer before its session ends', async (t) => {
  const s = session();
  s.take([put(1), get(2)]);
  s.finish();
  t.notOk(s.isEnded());
  s.answer(1, 1);
  s.answer(2, 1);
  await s.fetch();
  t.notOk(s.isEnded(), 'the answers are on their way');
  await s.fetch();
  t.same(s.sent.flatMap(({ results }) => results).length, 2);
  t.ok(s.isEnded());
});

t.test('a message without operations is answered, with the view if it is new', async (t) => {
  const views = [viewOf(3, ['a'])];
  const { take, sent } = session(() => views.at(-1));
  take([]);
  take([]);
  views.push(viewOf(4, ['a']));
  take([]);
  t.same(
    sent.map(({ results, view }) => [results.length, view?.epoch]),
    [
      [0, 3],
      [0, undefined],
      [0, 4],
    ],
  );
});

t.test('where there was no view to greet with, it goes with the first answer', async (t) => {
  const views: View[] = [];
  const { take, answer, sent, fetch } = session(() => views[0]);
  take([]);
  await fetch();
  take([get(1)]);
  views.push(viewOf(3, ['a']));
  answer(1, 10);
  await Promise.resolve();
  t.same(
    sent.map(({ results, view }) => [results.length, view?.epoch]),
    [
      [0, undefined],
      [1, 3],
    ],
  );
});

t.test('a small value does not wait for the large ones before it', async (t) => {
  const { take, answer, fetch, sent } = session();
  take([get(1), get(2), get(3), get(4), get(5)]);
  for (const id of [1, 2, 3, 4]) answer(id, 1 << 20);
  await Promise.resolve();
  answer(5, 10);
  await fetch();
  const ids = sent.map(({ results }) => results.map(({ id }) => id));
  t.equal(ids[1]?.[0], 5, 'it goes with the next message');
  for (let i = 0; i < 5; i += 1) await fetch();
  const all = sent.flatMap(({ results }) => results.map(({ id }) => id));
  t.same(all.toSorted(), [1, 2, 3, 4, 5]);
});

t.test('a read that nobody waits for is answered without its value, wherever it is', async (t) => {
  const { take, begun, answer, cancel, fetch, sent, turns } = session();
  const large = nodePolicy.unfetchedBytesMax / 2;
  take([get(1), get(2), get(3), get(4), get(8)]);
  for (const id of [1, 2, 3, 8]) answer(id, large);
  await Promise.resolve();
  take([get(5), get(6), get(7)]);
  cancel(3, 4, 5);
  turns.now = 1_000;
  answer(4, large);
  for (let i = 0; i < 10; i += 1) await fetch();
  t.notOk(begun.includes(5), 'it was cancelled before it began');
  t.notOk(begun.includes(6), 'its time was over before it began');
  const results = sent.flatMap((message) => message.results);
  const valued = results.filter(({ result }) => result?.$case === 'get').map(({ id }) => id);
  t.same(valued, [1, 2, 8]);
  t.same(results.map(({ id }) => id).toSorted(), [1, 2, 3, 4, 5, 6, 7, 8], 'each is answered once');
});

t.test('many operations of one message are not begun in one turn', async (t) => {
  const { hear, take, begun } = session();
  const operations = Array.from({ length: 1_000 }, (_, i) => put(i));
  hear(operations);
  t.ok(begun.length <= 256, 'heartbeats and promises come between them');
  take([put(1_000)]);
  t.same(
    begun,
    Array.from({ length: 1_001 }, (_, i) => i),
  );
});

t.test('a value too large to share a message takes turns with the small ones', async (t) => {
  const { take, answer, fetch, sent } = session();
  take([get(1), get(2), get(3)]);
  answer(1, 4 << 20);
  answer(2, 10);
  await Promise.resolve();
  answer(3, 10);
  await fetch();
  await fetch();
  t.same(
    sent.map(({ results }) => results.map(({ id }) => id)),
    [[2], [1], [3]],
  );
});
