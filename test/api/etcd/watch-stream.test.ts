import t from 'tap';
import type { EtcdCall } from '../../../src/api/etcd/call.js';
import { acceptWatches } from '../../../src/api/etcd/watch-stream.js';
import { noBytes } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import { proxyDefaults } from '../../../src/base/settings.js';
import type { WatchRequest, WatchResponse } from '../../../src/gen/etcdserverpb/watch.js';
import type { KeyChange, WatchStart } from '../../../src/gen/keychaindb/v1/kv.js';
import type { WatchReader } from '../../../src/rpc/retry/watches.js';
import { WatchMemory } from '../../../src/rpc/streams/send-window.js';
import { FakeChannel } from '../../support/fake-channel.js';
import { ManualClock } from '../../support/manual-clock.js';

/** The newest revision of the data when a stream begins. */
const newest = 7;
let now = newest;
const call = {
  run: () => Promise.resolve({ revision: now }),
  header: (revision: number) => ({ clusterId: '1', memberId: '1', revision, raftTerm: 1 }),
} as unknown as EtcdCall;

interface Opened {
  readonly start: WatchStart;
  readonly reader: WatchReader;
  readonly asked: ((revision: number) => void)[];
}

/** A stream of a client; the test is the node behind it. */
class Stream {
  readonly opened: Opened[] = [];
  /** Begins the calls of the stream. */
  begin: (token: string | undefined) => EtcdCall = () => call;
  readonly clock = new ManualClock();
  readonly channel: FakeChannel<WatchResponse, WatchRequest>;
  readonly #handler: ReturnType<ReturnType<typeof acceptWatches>>;

  constructor(memory = new WatchMemory()) {
    this.channel = new FakeChannel('', {
      message: () => undefined,
      closed: (reason) => this.#handler.closed(reason),
    });
    const watches = {
      memory,
      open: (start: WatchStart, reader: WatchReader) => {
        const asked: Opened['asked'] = [];
        this.opened.push({ start, reader, asked });
        const askProgress = (told: (revision: number) => void): number => asked.push(told);
        return { resume: () => undefined, askProgress, close: () => undefined };
      },
    };
    const accept = acceptWatches({
      watches,
      clock: this.clock,
      settings: proxyDefaults,
      begin: (token) => this.begin(token),
    });
    this.#handler = accept(this.channel);
  }

  async send(requestUnion: WatchRequest['requestUnion']): Promise<void> {
    this.#handler.message({ requestUnion });
    await new Promise((resolve) => setImmediate(resolve));
  }

  watch(startRevision = 0, progressNotify = false, watchId = '0'): Promise<void> {
    const value = {
      ...{ key: Buffer.from('a'), rangeEnd: noBytes, startRevision, progressNotify },
      ...{ filters: [], prevKv: false, watchId, fragment: false },
    };
    return this.send({ $case: 'createRequest', value });
  }

  /** What the client was told since the last call. */
  get told(): readonly unknown[] {
    return this.channel.sent.splice(0).map(({ watchId, header, events, ...others }) => {
      const state = others.created ? 'created' : others.canceled ? 'canceled' : 'told';
      return [state, watchId, header?.revision, ...events.map(({ kv }) => kv?.modRevision)];
    });
  }
}

function change(revision: number): KeyChange {
  return {
    ...{ key: Buffer.from('a'), revision, deleted: false, value: noBytes, lease: undefined },
    ...{ createRevision: revision, version: 1, previous: undefined },
  };
}

t.test('a watch from now on begins after the revision of its first answer', async (t) => {
  const stream = new Stream();
  await stream.watch();
  t.same(stream.told, [['created', '0', newest]]);
  t.equal(stream.opened[0]?.start.revision, newest + 1);
});

t.test('old changes come together, later ones by revision', async (t) => {
  const stream = new Stream();
  await stream.watch(2);
  const reader = stream.opened[0]?.reader;
  reader?.tell([change(2), change(3)], 3);
  reader?.tell([change(5), change(8), change(9)], 9);
  t.same(stream.told.slice(1), [
    ['told', '0', newest, 2, 3, 5],
    ['told', '0', 8, 8],
    ['told', '0', 9, 9],
  ]);
});

t.test('a client that reads gets thousands of revisions that come at once', async (t) => {
  const stream = new Stream();
  await stream.watch();
  stream.channel.isSlow = true;
  const revisions = Array.from({ length: 5_000 }, (_, n) => newest + 1 + n);
  stream.opened[0]?.reader.tell(revisions.map(change), newest + 5_000);
  const answers = stream.channel.sent.slice(1);
  t.same(
    answers.flatMap(({ events }) => events.map(({ kv }) => kv?.modRevision)),
    revisions,
  );
  t.equal(answers.length, 5, 'a thousand revisions share an answer');
  t.equal(answers[0]?.header?.revision, newest + 1_000);
  t.notOk(stream.channel.isClosed);
});

t.test('a client may open thousands of watches at once, and end them', async (t) => {
  const stream = new Stream();
  stream.channel.isSlow = true;
  const opening = Array.from({ length: 3_000 }, () => stream.watch());
  await Promise.all(opening);
  const ids = Array.from(opening, (_, id) => `${id}`);
  await Promise.all(
    ids.map((watchId) => stream.send({ $case: 'cancelRequest', value: { watchId } })),
  );
  while (stream.channel.queued > 0) {
    stream.channel.take();
    await new Promise((resolve) => setImmediate(resolve));
  }
  const answered = (state: 'created' | 'canceled') =>
    stream.channel.sent.filter((answer) => answer[state]).map(({ watchId }) => watchId);
  t.same(answered('created'), ids);
  t.same(answered('canceled'), ids);
  t.notOk(stream.channel.isClosed);
});

t.test('progress is told once every watch has come so far', async (t) => {
  const stream = new Stream();
  await stream.send({ $case: 'progressRequest', value: {} });
  t.same(stream.told, [], 'a stream without watches has no progress');
  await stream.watch();
  await stream.watch();
  await stream.send({ $case: 'progressRequest', value: {} });
  t.equal(stream.told.length, 2);
  stream.opened[0]?.asked[0]?.(12);
  t.same(stream.told, []);
  stream.opened[1]?.asked[0]?.(11);
  t.same(stream.told, [['told', '-1', 11]]);
});

t.test('a watch that begins in the future has no progress until the data is there', async (t) => {
  t.teardown(() => {
    now = newest;
  });
  const stream = new Stream();
  await stream.watch(newest + 2);
  await stream.send({ $case: 'progressRequest', value: {} });
  t.same(stream.opened[0]?.asked, []);
  // The new revisions change other keys, so the watch hears nothing.
  now = newest + 2;
  await stream.send({ $case: 'progressRequest', value: {} });
  stream.opened[0]?.asked[0]?.(now);
  t.same(stream.told.slice(1), [['told', '-1', now]]);
});

t.test('a watch that ends holds no progress up', async (t) => {
  const stream = new Stream();
  await stream.watch();
  await stream.watch();
  await stream.send({ $case: 'progressRequest', value: {} });
  stream.opened[0]?.asked[0]?.(12);
  await stream.send({ $case: 'cancelRequest', value: { watchId: '1' } });
  t.same(stream.told.slice(2), [
    ['canceled', '1', newest],
    ['told', '-1', 12],
  ]);
});

t.test('compacted changes end a watch, and a server that stops ends the stream', async (t) => {
  const stream = new Stream();
  await stream.watch(2);
  await stream.watch();
  const compacted = new KeychainError('COMPACTED', '', { historyFrom: '5' });
  stream.opened[0]?.reader.refuse(compacted);
  t.match(stream.channel.sent.at(-1), { canceled: true, compactRevision: 5, cancelReason: '' });
  t.notOk(stream.channel.isClosed);
  stream.opened[1]?.reader.refuse(new KeychainError('SHUTTING_DOWN', 'this proxy stops'));
  t.ok(stream.channel.isClosed, 'the client goes on at another server');
});

t.test('a watch that cannot begin now gets an error after which clients try again', async (t) => {
  for (const reason of [
    'NOT_SERVING',
    'NO_CHAIN',
    'OVERLOADED',
    'DEADLINE',
    'CORRUPT',
    'INTERNAL',
  ] as const) {
    const stream = new Stream();
    const run = () => Promise.reject(new KeychainError(reason, 'not now'));
    stream.begin = () => ({ ...call, run }) as unknown as EtcdCall;
    const ends = endsOf(stream);
    await stream.watch(2);
    t.match(ends, [/^UNAVAILABLE etcdserver: (request timed out|not now)$/], reason);
  }
});

t.test('a watch whose token is revoked ends so that the client resumes it', async (t) => {
  const stream = new Stream();
  const ends = endsOf(stream);
  await stream.watch(2);
  stream.opened[0]?.reader.refuse(new KeychainError('TOKEN_REVOKED', 'a new password'));
  t.same(ends, ['UNAVAILABLE etcdserver: invalid auth token']);
});

function endsOf({ channel }: Stream): readonly string[] {
  const ends: string[] = [];
  channel.close = (why: string, error?: KeychainError) => ends.push(`${error?.status} ${why}`);
  return ends;
}

t.test('R30: progress waits for the events of a watch that began after the request', async (t) => {
  const stream = new Stream();
  await stream.watch();
  await stream.send({ $case: 'progressRequest', value: {} });
  await stream.watch(2);
  const [quiet, late] = stream.opened;
  quiet?.asked.shift()?.(newest);
  t.same(stream.told.slice(2), []);
  late?.reader.tell([change(3)], 3);
  for (const each of stream.opened) for (const told of each.asked.splice(0)) told(newest);
  t.same(stream.told, [
    ['told', '1', newest, 3],
    ['told', '-1', newest],
  ]);
});

t.test('R30: progress names no revision below an event that was sent', async (t) => {
  const stream = new Stream();
  await stream.watch();
  await stream.watch();
  await stream.send({ $case: 'progressRequest', value: {} });
  const [quiet, busy] = stream.opened;
  quiet?.asked.shift()?.(8);
  busy?.reader.tell([change(9)], 9);
  busy?.asked.shift()?.(9);
  for (const each of stream.opened) each.asked.shift()?.(10);
  t.same(stream.told.slice(2), [
    ['told', '1', 9, 9],
    ['told', '-1', 10],
  ]);
});

t.test('on a full stream a busy watch pauses, and a quiet one goes on', async (t) => {
  const stream = new Stream();
  await stream.watch();
  await stream.watch();
  stream.channel.isSlow = true;
  const [quiet, busy] = stream.opened;
  const large = (revision: number) => [{ ...change(revision), value: Buffer.alloc(2 << 20) }];
  busy?.reader.tell(large(8), 8);
  t.equal(busy?.reader.isFull(large(9)), true);
  t.equal(quiet?.reader.isFull([change(10)]), false);
});

t.test('a quiet watch that asks for it hears of its progress every five seconds', async (t) => {
  const stream = new Stream();
  await stream.watch(0, true);
  await stream.watch();
  await stream.clock.pass(5_000);
  for (const each of stream.opened) each.asked.shift()?.(12);
  t.same(stream.told.slice(2), [['told', '0', 12]]);
});

/** A call of a user, in which the question for a right fails, and perhaps that for the revision. */
function failingCall(error: KeychainError, failsAll = false): EtcdCall {
  const run: EtcdCall['run'] = (verb, request) =>
    failsAll || ('readable' in request && request.readable)
      ? Promise.reject(error)
      : call.run(verb, request);
  return { run, header: call.header, token: 'token' } as EtcdCall;
}

t.test('a new watch with an expired token is refused alone', async (t) => {
  const stream = new Stream();
  await stream.watch();
  const calls = [failingCall(new KeychainError('TOKEN_EXPIRED', ''), true)];
  stream.begin = () => calls.shift() ?? call;
  await stream.watch();
  t.match(stream.channel.sent.at(-1), { canceled: true, cancelReason: /invalid auth token/ });
  t.notOk(stream.channel.isClosed);
});

t.test('a new watch of keys that can not be read does not end the stream', async (t) => {
  const stream = new Stream();
  stream.begin = () => failingCall(new KeychainError('CORRUPT', ''));
  await stream.watch();
  t.same(stream.told, [['created', '0', newest]]);
  t.notOk(stream.channel.isClosed);
});

t.test('a short replay asks where it ends, and does not wait for a mark', async (t) => {
  const stream = new Stream();
  await stream.watch(2);
  stream.opened[0]?.reader.tell([change(3)], 3);
  stream.opened[0]?.asked.shift()?.(newest);
  t.same(stream.told.slice(1), [['told', '0', newest, 3]]);
});

t.test('watches that replay hold back only a few megabytes together', async (t) => {
  const stream = new Stream();
  for (let i = 0; i < 10; i += 1) await stream.watch(2);
  t.equal(stream.told.length, 10);
  const large = { ...change(2), value: Buffer.alloc(1_000_000) };
  for (const { reader } of stream.opened) reader.tell([large], 2);
  t.equal(stream.told.length, 6, 'four wait for more of the past, and the others are sent');
  await stream.send({ $case: 'cancelRequest', value: { watchId: '0' } });
  stream.opened[9]?.reader.tell([{ ...large, revision: 3 }], 3);
  t.same(stream.told, [['canceled', '0', newest]], 'a watch that ends makes room');
});

t.test(
  'the streams of a process share one bound, for what waits and what is gathered',
  async (t) => {
    const memory = new WatchMemory();
    const streams = Array.from({ length: 640 }, () => new Stream(memory));
    await Promise.all(streams.map((stream) => stream.watch(2)));
    const value = Buffer.alloc(100_000);
    let heldBytes = 0;
    for (const { channel } of streams) channel.isSlow = true;
    // Replays come first, then live changes, to clients that read nothing.
    for (let revision = 2; revision < 60; revision += 1) {
      for (const { reader } of streams.flatMap(({ opened }) => opened)) {
        const changes = [{ ...change(revision), value }];
        if (reader.isFull(changes)) continue;
        reader.tell(changes, revision);
        heldBytes += value.byteLength;
      }
    }
    t.ok(heldBytes < 256 << 20, `${heldBytes >> 20} MiB are held`);
    const quick = new Stream(memory);
    await quick.watch();
    t.equal(
      quick.opened[0]?.reader.isFull([{ ...change(60), value }]),
      false,
      'a reader is not held back',
    );
    for (const { channel } of [...streams, quick]) channel.close('gone');
    await new Promise((resolve) => setImmediate(resolve));
    t.same({ ...memory }, { waiting: 0, gatheredBytes: 0 });
  },
);

t.test('ids of watches are free again after a cancellation', async (t) => {
  const stream = new Stream();
  for (const id of ['0', '2', '0', '0', '2']) await stream.watch(0, false, id);
  await stream.send({ $case: 'cancelRequest', value: { watchId: '2' } });
  await stream.watch(0, false, '2');
  const created = stream.channel.sent.filter((answer) => answer.created);
  t.same(
    created.map(({ watchId }) => watchId),
    ['0', '2', '1', '3', '-1', '2'],
  );
});
