import t from 'tap';
import { toHex } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { systemRandom } from '../../src/base/random.js';
import { nodeDefaults } from '../../src/base/settings.js';
import { emptyLedger } from '../../src/chain/ledger/fold.js';
import type { ChainInput } from '../../src/chain/protocol/inputs.js';
import { crowdedSilenceMs } from '../../src/chain/protocol/limits.js';
import { startState } from '../../src/chain/protocol/start.js';
import { PendingRequests } from '../../src/chain/requests/pending.js';
import { loadingReadsMax, Reads } from '../../src/chain/requests/reads.js';
import { Writes } from '../../src/chain/requests/writes.js';
import { encodeVersion } from '../../src/chain/store/version-record.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import type { Operation, OperationResult } from '../../src/gen/keychaindb/v1/kv.js';
import { seal } from '../../src/log/engine/record.js';
import { readError } from '../../src/log/engine/rocks-status.js';
import { openLog } from '../../src/log/open-log.js';
import { Tickets } from '../../src/model/auth/tickets.js';
import { operationOf } from '../../src/model/operations/lookup.js';
import { type Transaction, txnRequestOf } from '../../src/model/operations/transaction.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/** Node b, and the inputs that its core gets. */
async function requestsOfB(
  get?: (key: Uint8Array) => Promise<Uint8Array | undefined>,
  cacheBytes = 0,
) {
  const engine = new MemoryEngine();
  const { log, records } = await openLog({ engine, fatal: (error) => t.fail(String(error)) });
  if (get !== undefined) engine.get = get;
  const state = startState(identityOf('b'), 1, timing, 0);
  const given: ChainInput[] = [];
  const notices: string[] = [];
  // Only the disk has the values of these keys.
  const objects = new VersionStore({ log, records }, { cacheBytes });
  const written = {
    value: Buffer.from('1'),
    revision: 1,
    index: 1,
    createRevision: 1,
    version: 1,
    replaced: undefined,
  };
  // No cache has room for this value.
  const value = cacheBytes > 0 ? Buffer.alloc(2 * cacheBytes) : written.value;
  for (const key of ['k', 'slow']) objects.commit(Buffer.from(key), { ...written, value });
  const give = (input: ChainInput): void => {
    if (input.type === 'WritesReceived') {
      // As the core does, this drops a write if its decision lacks a value.
      const writes = input.writes.filter(({ asked, stored: keys }) => {
        operationOf(asked).decide(asked.value, 2, { keys }, state.limits);
        return !keys.lacksValues;
      });
      if (writes.length > 0) given.push({ ...input, writes });
    } else given.push(input);
    for (const read of input.type === 'ReadsReceived' ? input.reads : []) {
      reads.show({ type: 'showRead', read, revision: 1, askedTail: false });
    }
  };
  const tickets = new Tickets(() => state.ledger, systemClock, 1);
  const notice = (text: string): void => void notices.push(text);
  const parts = {
    state,
    clock: systemClock,
    log,
    records,
    versions: objects,
    tickets,
    notice,
    give,
  };
  const pending = new PendingRequests(parts, () => undefined);
  const reads: Reads = new Reads(parts, pending);
  const writes = new Writes(parts, pending, reads, {
    random: systemRandom,
    settings: nodeDefaults,
  });
  /** Takes operations that came together. Returns the reasons of their answers. */
  const askAt = (now: number, ...operations: readonly Operation[]): string[] => {
    const answers: string[] = [];
    for (const operation of operations) {
      const taken = pending.add(operation, now, ({ result }) => {
        answers.push(result?.$case === 'error' ? result.value.reason : String(result?.$case));
      });
      if (taken.operation.isRead) reads.take([taken]);
      else writes.take(taken);
    }
    return answers;
  };
  const ask = (...operations: readonly Operation[]) => askAt(0, ...operations);
  return { state, given, reads, writes, objects, pending, log, records, ask, askAt, notices };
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
  const { state, given, writes, ask } = await requestsOfB();
  state.active = view(1, 'a b c');
  state.seen = view(2, 'b c', 'a');
  ask(put);
  await settled();
  writes.turned(tick);
  await settled();
  t.same(given, [], 'a refusal would only make its caller ask again');
  state.active = state.seen;
  writes.turned(tick);
  await settled();
  t.same(
    given.map(({ type }) => type),
    ['WritesReceived'],
  );
});

t.test('a node that will not be the head hands a write to its core, to be refused', async (t) => {
  const { state, given, ask } = await requestsOfB();
  state.active = view(1, 'a b c');
  state.seen = view(2, 'c b', 'a');
  ask(put);
  await settled();
  t.equal(given.length, 1);
});

t.test(
  'writes that wait for a hung disk count whole, and go when nobody waits for them',
  async (t) => {
    const { state, given, writes, ask } = await requestsOfB();
    state.active = view(1, 'b');
    state.seen = state.active;
    state.ledger.last = { generation: 1, index: 1 };
    const del: Operation = {
      ...put,
      operation: { $case: 'delete', value: { key: Buffer.alloc(1_000), request: undefined } },
    };
    ask(del);
    ask({ ...put, timeoutMs: 60_000 });
    await settled();
    t.ok(writes.bytes > 1_000, 'a delete, too');
    writes.turned({ ...tick, now: 5_000 });
    t.ok(writes.bytes < 1_000, 'its time is over');
    t.same(given, []);
    state.ledger.synced = state.ledger.last;
    writes.turned({ ...tick, now: 5_001 });
    await settled();
    t.match(given, [{ type: 'WritesReceived', writes: [{ token: 2 }] }]);
  },
);

t.test(
  'a write without a request id is one of a client that is never silent for long',
  async (t) => {
    const { state, given, askAt } = await requestsOfB();
    state.active = view(1, 'b');
    state.seen = state.active;
    const ids: string[] = [];
    for (const now of [0, 1_000, 1_000 + crowdedSilenceMs]) {
      askAt(now, put);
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
    const { state, given, ask } = await requestsOfB((key) =>
      isSlow(key)
        ? new Promise((resolve) => {
            release = () => resolve(seal(key, encodeVersion(key, 1, { version: 1 })));
          })
        : Promise.resolve(undefined),
    );
    state.active = view(1, 'b');
    state.seen = state.active;
    const slow = increment('slow');
    ask(slow);
    ask(put);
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

t.test('a write that meets damage is tried elsewhere, unless this is the last copy', async (t) => {
  const answers: string[][] = [];
  for (const members of ['b c', 'b']) {
    const { state, ask } = await requestsOfB(async () => Buffer.from('no checksum'));
    state.active = view(1, members);
    answers.push(ask(increment('k')));
    await settled();
  }
  t.same(answers, [['NOT_SERVING'], ['CORRUPT']]);
});

t.test('reads that wait for a hung disk are bounded, also past their deadlines', async (t) => {
  const { reads, writes, pending, ask } = await requestsOfB(() => new Promise(() => undefined));
  const answers = ask(...Array.from({ length: loadingReadsMax }, () => get));
  t.same(answers, []);
  t.same(ask(get), ['OVERLOADED']);
  writes.turned({ ...tick, now: 5_000 });
  pending.expire(5_000);
  t.equal(answers.length, loadingReadsMax);
  t.equal(answers[0], 'DEADLINE');
  t.equal(reads.loading, loadingReadsMax, 'the disk holds them yet');
  t.same(ask(get), ['OVERLOADED']);
});

t.test('an object that was loaded before a snapshot replaced the data is not used', async (t) => {
  let loaded = (_: undefined): void => undefined;
  const { objects, ask } = await requestsOfB(
    () => new Promise<undefined>((resolve) => (loaded = resolve)),
  );
  const answers = ask(get);
  await settled();
  objects.clear();
  // The store looks a second time for a record that it does not find.
  for (const _ of [1, 2]) {
    loaded(undefined);
    await settled();
  }
  t.same(answers, ['NOT_SERVING']);
});

t.test('a state that a snapshot replaces while it is read is not shown', async (t) => {
  const { state, ask } = await requestsOfB();
  const summary = { local: true, summary: true };
  const read: Operation = { ...put, operation: { $case: 'getAuth', value: summary } };
  const before = ask(read);
  await settled();
  const during = ask(read);
  state.ledger = emptyLedger();
  await settled();
  t.same([before, during], [['getAuth'], ['NOT_SERVING']]);
});

/** Answers a transaction once more; it ran at revision 8. The key n had the value 4 then, and has 9 now. */
async function repeated(transaction: Transaction, historyFrom: number, refused = false) {
  const { state, objects, pending, writes } = await requestsOfB(undefined, 1 << 20);
  const version = { createRevision: 2, replaced: undefined };
  const key = Buffer.from('n');
  objects.commit(key, { ...version, value: Buffer.from('4'), revision: 5, index: 5, version: 3 });
  objects.commit(key, { ...version, value: Buffer.from('9'), revision: 9, index: 10, version: 5 });
  state.ledger.historyFrom = historyFrom;
  const asked = { $case: 'txn', value: txnRequestOf(transaction) } as const;
  const { promise, resolve } = withResolvers<OperationResult>();
  const { token } = pending.add({ ...put, operation: asked }, 0, resolve);
  const outcome = { revision: 8, generation: 1, index: 9, existed: !refused, succeeded: true };
  const evaluated = { asked, results: undefined };
  writes.answer({ type: 'answerWrite', token, outcome: { ...outcome, refused }, evaluated });
  return (await promise).result;
}

function withResolvers<Value>() {
  let resolve = (_: Value): void => undefined;
  const promise = new Promise<Value>((given) => {
    resolve = given;
  });
  return { promise, resolve };
}

t.test('R22: a repeated transaction shows the objects that it found the first time', async (t) => {
  const object = { value: Buffer.from('5'), revision: 8, createRevision: 2, version: 4 };
  t.match(await repeated({ success: [{ get: 'c' }, { increment: 'n' }] }, 1), {
    $case: 'txn',
    value: { succeeded: true, revision: 8, results: [{ object: undefined }, { object }] },
  });
});

t.test('no answer says that a transaction was not applied because a value is gone', async (t) => {
  t.match(await repeated({ success: [{ increment: 'k' }] }, 1), {
    $case: 'error',
    value: { reason: 'OUTCOME_UNKNOWN', message: /was run before, at revision 8.*is missing/ },
  });
});

t.test('a repeated transaction whose old objects are compacted says so', async (t) => {
  t.match(await repeated({ success: [{ increment: 'n' }] }, 9), {
    $case: 'error',
    value: { reason: 'COMPACTED', message: /was run before, at revision 8.*history begins later/ },
  });
});

t.test('a repeated transaction that was refused is refused again, without history', async (t) => {
  t.match(await repeated({ success: [{ put: 'a', value: '1', lease: '7' }] }, 9, true), {
    $case: 'error',
    value: { reason: 'LEASE_NOT_FOUND' },
  });
});

t.test('a value that its caller cannot take now is not loaded', async (t) => {
  const { reads, pending } = await requestsOfB(() => new Promise(() => undefined), 100);
  const results: OperationResult[] = [];
  for (const valueBytesMax of [199, 200])
    reads.take([pending.add({ ...get, valueBytesMax }, 0, (result) => results.push(result))]);
  t.same(results, [{ id: 1, withheldBytes: 200, result: undefined }]);
  t.equal(reads.loading, 1);
});
