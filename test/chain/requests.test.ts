import t from 'tap';
import { Tickets } from '../../src/auth/tickets.js';
import { toHex } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { systemRandom } from '../../src/base/random.js';
import type { ChainInput } from '../../src/chain/protocol/inputs.js';
import { crowdedSilenceMs } from '../../src/chain/protocol/limits.js';
import { startState } from '../../src/chain/protocol/start.js';
import { loadingReadsMax } from '../../src/chain/requests/limits.js';
import { PendingOperations } from '../../src/chain/requests/pending-operations.js';
import { Requests } from '../../src/chain/requests/requests.js';
import { encodeVersion } from '../../src/chain/store/version-record.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { operationOf } from '../../src/data/lookup.js';
import { txnRequestOf } from '../../src/data/transaction.js';
import type { Operation } from '../../src/gen/keychaindb/v1/kv.js';
import { MemoryEngine } from '../../src/log/memory-engine.js';
import { openLog } from '../../src/log/open-log.js';
import { seal } from '../../src/log/record.js';
import { readError } from '../../src/log/rocks-status.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/** Node b, and the inputs that its core gets. */
async function requestsOfB(get?: (key: Uint8Array) => Promise<Uint8Array | undefined>) {
  const engine = new MemoryEngine();
  const { log } = await openLog({ engine, fatal: (error) => t.fail(String(error)) });
  if (get !== undefined) engine.get = get;
  const state = startState(identityOf('b'), 1, timing, 0);
  const given: ChainInput[] = [];
  const notices: string[] = [];
  const pending = new PendingOperations('b', 1, () => undefined);
  // Only the disk has the values of these keys.
  const objects = new VersionStore(log, { cacheBytes: 0 });
  const written = {
    value: Buffer.from('1'),
    revision: 1,
    index: 1,
    createRevision: 1,
    version: 1,
    replaced: undefined,
  };
  for (const key of ['k', 'slow']) objects.commit(Buffer.from(key), written);
  const requests: Requests = new Requests(
    state,
    objects,
    pending,
    systemClock,
    {
      tickets: new Tickets(() => state.ledger, systemClock, 1),
      takeState: () => undefined,
      random: systemRandom,
      notice: (text) => void notices.push(text),
    },
    (taken) => {
      const input = requests.current(taken);
      if (input.type === 'WritesReceived') {
        // As the core does, this drops a write if its decision lacks a value.
        const writes = input.writes.filter(({ asked, stored: keys }) => {
          operationOf(asked).decide(asked.value, 2, { keys }, state.limits);
          return !keys.lacksValues;
        });
        if (writes.length > 0) given.push({ ...input, writes });
      } else given.push(input);
      for (const { token, stored: found } of input.type === 'ReadsReceived' ? input.reads : []) {
        requests.answerRead(token, {
          type: 'value',
          found,
          askedTail: false,
          epoch: 1,
          watermark: 1,
        });
      }
    },
  );
  /** Takes operations that came together. Returns the reasons of their answers. */
  const ask = (...operations: readonly Operation[]): string[] => {
    const answers: string[] = [];
    const taken = operations.map((operation) => ({
      operation,
      token: pending.add(operation, 0, ({ result }) =>
        answers.push(result?.$case === 'error' ? result.value.reason : String(result?.$case)),
      ),
    }));
    requests.take(taken, 0);
    return answers;
  };
  return { state, given, requests, objects, pending, log, ask, notices };
}

const put: Operation = {
  id: 1,
  timeoutMs: 5_000,
  trace: new Uint8Array(0),
  operation: {
    $case: 'put',
    value: { key: Buffer.from('k'), value: Buffer.from('v'), request: undefined },
  },
};

const get: Operation = {
  ...put,
  operation: { $case: 'get', value: { key: Buffer.from('k'), node: '' } },
};

/** A write that needs the value of its key. */
function increment(key: string): Operation {
  return {
    ...put,
    operation: { $case: 'txn', value: txnRequestOf({ success: [{ increment: key }] }) },
  };
}

/** Resolves when loads and their effects are over: all of these are microtasks and immediates. */
const settled = (): Promise<void> =>
  new Promise((resolve) => setTimeout(() => setImmediate(resolve), 0));
const tick: ChainInput = { type: 'Ticked', now: 0, wall: 0 };

t.test('the head to be holds a write until the view is active there', async (t) => {
  const { state, given, requests } = await requestsOfB();
  state.active = view(1, 'a b c');
  state.seen = view(2, 'b c', 'a');
  requests.take([{ token: 1, operation: put }], 0);
  await settled();
  requests.turned(tick);
  await settled();
  t.same(given, [], 'a refusal would only make its caller ask again');
  state.active = state.seen;
  requests.turned(tick);
  await settled();
  t.same(
    given.map(({ type }) => type),
    ['WritesReceived'],
  );
});

t.test('a node that will not be the head hands a write to its core, to be refused', async (t) => {
  const { state, given, requests } = await requestsOfB();
  state.active = view(1, 'a b c');
  state.seen = view(2, 'c b', 'a');
  requests.take([{ token: 1, operation: put }], 0);
  await settled();
  t.equal(given.length, 1);
});

t.test(
  'writes that wait for a hung disk count whole, and go when nobody waits for them',
  async (t) => {
    const { state, given, requests } = await requestsOfB();
    state.active = view(1, 'b');
    state.seen = state.active;
    state.ledger.last = { generation: 1, index: 1 };
    const del: Operation = {
      ...put,
      operation: { $case: 'delete', value: { key: Buffer.alloc(1_000), request: undefined } },
    };
    requests.take([{ token: 1, operation: del }], 0);
    requests.take([{ token: 2, operation: { ...put, timeoutMs: 60_000 } }], 0);
    await settled();
    t.ok(requests.collectingBytes > 1_000, 'a delete, too');
    requests.turned({ ...tick, now: 5_000 });
    t.ok(requests.collectingBytes < 1_000, 'its time is over');
    t.same(given, []);
    state.ledger.synced = state.ledger.last;
    requests.turned({ ...tick, now: 5_001 });
    await settled();
    t.match(given, [{ type: 'WritesReceived', writes: [{ token: 2 }] }]);
  },
);

t.test(
  'a write without a request id is one of a client that is never silent for long',
  async (t) => {
    const { state, given, requests } = await requestsOfB();
    state.active = view(1, 'b');
    state.seen = state.active;
    const ids: string[] = [];
    for (const now of [0, 1_000, 1_000 + crowdedSilenceMs]) {
      requests.take([{ token: now, operation: put }], now);
      await settled();
      const input = given.at(-1);
      if (input?.type !== 'WritesReceived') continue;
      for (const { request } of input.writes) ids.push(`${toHex(request.clientId)} ${request.seq}`);
    }
    const [first = '', second = '', third = ''] = ids;
    t.equal(first.split(' ')[0], second.split(' ')[0]);
    t.not(second.split(' ')[0], third.split(' ')[0], 'by then it may be expired');
    t.equal(third.split(' ').at(-1), '1');
  },
);

t.test(
  'a slow load does not make a write without a request id older than later writes',
  async (t) => {
    let release = (): void => undefined;
    const isSlow = (key: Uint8Array): boolean => Buffer.from(key).includes('slow');
    const { state, given, requests } = await requestsOfB((key) =>
      isSlow(key)
        ? new Promise((resolve) => {
            release = () => resolve(seal(key, encodeVersion(key, 1, { version: 1 })));
          })
        : Promise.resolve(undefined),
    );
    state.active = view(1, 'b');
    state.seen = state.active;
    const slow = increment('slow');
    requests.take([{ token: 1, operation: slow }], 0);
    requests.take([{ token: 2, operation: put }], 0);
    await settled();
    release();
    await settled();
    const writes = given.flatMap((input) => (input.type === 'WritesReceived' ? input.writes : []));
    t.same(
      writes.map(({ token, request }) => [token, request.seq]),
      [
        [2, 2],
        [1, 3],
      ],
      'ids rise in the order in which the core gets the writes',
    );
  },
);

t.test(
  'a store that can not be read for want of a file handle is not damaged, and clients may ask again',
  async (t) => {
    const error = readError(
      new Error('IO error: While open a file for random read: /d/000012.sst: Too many open files'),
    );
    const { given, ask, notices } = await requestsOfB(() => Promise.reject(error));
    const answers = ask(get, increment('k'), get);
    await settled();
    t.same(answers.sort(), ['INTERNAL', 'INTERNAL', 'NOT_SERVING'], 'no write was applied');
    t.same(
      given.filter(({ type }) => type !== 'ReadsReceived'),
      [],
      'the coordinators hear nothing',
    );
    t.match(
      notices,
      [/Too many open files\. Raise the limit of open files/],
      'a person does, once',
    );
    t.equal(notices.length, 1);
  },
);

t.test('a medium that does not give a record back is damage', async (t) => {
  const error = readError(
    new Error('IO error: While pread offset 0 len 53: /d/000012.sst: Input/output error'),
  );
  const { given, ask } = await requestsOfB(() => Promise.reject(error));
  const answers = ask(get);
  await settled();
  t.same(answers, ['CORRUPT']);
  t.equal(given.at(-1)?.type, 'DamageFound');
});

t.test('reads that wait for a hung disk are bounded, also past their deadlines', async (t) => {
  const { requests, pending, ask } = await requestsOfB(() => new Promise(() => undefined));
  const answers = ask(...Array.from({ length: loadingReadsMax }, () => get));
  t.same(answers, []);
  t.same(ask(get), ['OVERLOADED']);
  requests.turned({ ...tick, now: 5_000 });
  pending.expire(5_000);
  t.equal(answers.length, loadingReadsMax);
  t.equal(answers[0], 'DEADLINE');
  t.equal(requests.loadingReads, loadingReadsMax, 'the disk holds them yet');
  t.same(ask(get), ['OVERLOADED']);
});

t.test('an object that was loaded before a snapshot replaced the data is not used', async (t) => {
  let loaded = (_: undefined): void => undefined;
  const { objects, ask } = await requestsOfB(
    () => new Promise<undefined>((resolve) => (loaded = resolve)),
  );
  const answers = ask(get);
  objects.clear();
  // The store looks a second time for a record that it does not find.
  for (const _ of [1, 2]) {
    loaded(undefined);
    await settled();
  }
  t.same(answers, ['NOT_SERVING']);
});
