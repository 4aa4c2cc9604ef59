import t from 'tap';
import type { Transaction } from '../../src/model/operations/transaction.js';
import { checkRevisions, type Rule } from '../../tools/lab/revisions/check.js';
import type { LogEntry } from '../../tools/lab/revisions/log-entry.js';
import {
  type FoundObject,
  type GetOperation,
  type ListedObject,
  noResult,
  type PageOperation,
  type RevisionOperation,
  type WriteAnswer,
  type WriteOperation,
} from '../../tools/lab/revisions/operation.js';

/* Histories made by hand: one that is right, and the same with one wrong answer each. */

const object = (
  value: string,
  revision: number,
  createRevision = revision,
  version = 1,
): FoundObject => ({ value, revision, createRevision, version });

const listed = (key: string, ...rest: Parameters<typeof object>): ListedObject => ({
  key,
  ...object(...rest),
});

/** An entry that writes keys; `undefined`: a deletion. */
const entry = (
  revision: number,
  writes: Readonly<Record<string, string | undefined>>,
  more: Partial<LogEntry> = {},
): LogEntry => ({
  index: revision,
  revision,
  writes: Object.entries(writes).map(([key, value]) => ({ key, value })),
  ...more,
});

const write = (
  transaction: Transaction,
  [start, end]: readonly [number, number?],
  answer?: WriteAnswer,
  requests?: readonly string[],
): WriteOperation => ({
  verb: 'write',
  client: 'writer',
  transaction,
  start,
  ...(end === undefined ? undefined : { end }),
  ...(answer === undefined ? undefined : { answer }),
  ...(requests === undefined ? undefined : { requests }),
});

const page = (
  [start, end]: readonly [number, number],
  revision: number,
  entries: readonly ListedObject[],
  more: Partial<PageOperation> & { readonly isLast?: boolean } = {},
): PageOperation => {
  const { isLast = true, ...rest } = more;
  const range = { from: 'a', to: 'z', descending: false };
  const answer = { revision, entries, isLast };
  return { verb: 'range', client: 'reader', ...range, start, end, answer, ...rest };
};

const get = (
  [start, end]: readonly [number, number],
  found: FoundObject | undefined,
  more: Partial<GetOperation> = {},
): GetOperation => ({ verb: 'get', client: 'reader', key: 'a', start, end, found, ...more });

const both = (value: string): Transaction => ({
  success: [
    { put: 'a', value },
    { put: 'b', value },
  ],
});
const swap: Transaction = {
  compare: [{ key: 'a', revision: 2 }],
  success: [{ put: 'a', value: 'swapped' }],
  failure: [{ get: 'a' }],
};
const add: Transaction = { success: [{ increment: 'n' }] };

/** The writes of a and b together, a comparison that fails, and an increment. */
const log: readonly LogEntry[] = [
  entry(2, { a: '1', b: '1' }, { request: 'w:1' }),
  entry(3, { a: '2', b: '2' }, { request: 'w:2' }),
  entry(3, {}, { index: 4, request: 'w:3' }),
  entry(4, { n: '1' }, { index: 5, request: 'w:4' }),
];
const failed = { succeeded: false, revision: 3 };
const seen = { ...noResult, object: object('2', 3, 2, 2) };
const writes: readonly RevisionOperation[] = [
  write(both('1'), [1, 2], { revision: 2, succeeded: true }, ['w:1']),
  write(both('2'), [3, 6], { revision: 3, succeeded: true }, ['w:2']),
  write(swap, [7, 8], { ...failed, results: [seen] }, ['w:3']),
  write(add, [9], undefined, ['w:4']),
];
const first = [listed('a', '1', 2), listed('b', '1', 2)];
const second = [listed('a', '2', 3, 2, 2), listed('b', '2', 3, 2, 2)];
const third = [...second, listed('n', '1', 4)];

const rulesOf = (
  operations: readonly RevisionOperation[],
  entries: readonly LogEntry[] = log,
): readonly Rule[] => checkRevisions(operations, entries).map(({ rule }) => rule);

t.test('a correct history passes', async (t) => {
  const reads = [
    page([4, 5], 2, first),
    page([4, 5], 3, second),
    page([9, 10], 3, second.slice(0, 1), { isLast: false }),
    page([11, 12], 3, second.slice(1), { from: 'b', revision: 3 }),
    page([13, 14], 4, third.toReversed(), { descending: true }),
    page([15, 16], 2, first, { revision: 2 }),
    get([4, 5], object('1', 2)),
    get([17, 18], object('1', 2), { revision: 2 }),
    get([17, 18], undefined, { revision: 1 }),
    get([0, 1], undefined),
  ];
  t.same(checkRevisions([...writes, ...reads], log), []);
});

t.test('it finds a range that is no state', async (t) => {
  const mixed = [...first.slice(0, 1), ...second.slice(1)];
  t.same(rulesOf([...writes, page([4, 5], 3, mixed)]), ['one state'], 'two revisions are mixed');
  t.same(rulesOf([...writes, page([7, 8], 3, first)]), ['one state'], 'stale, with a fresh number');
  t.same(rulesOf([...writes, page([4, 5], 2, first.slice(1))]), ['one state'], 'a key is missing');
  t.same(rulesOf([...writes, page([4, 5], 2, third)]), ['one state'], 'a key is of the future');
  const cut = page([4, 5], 2, [], { isLast: false });
  t.same(rulesOf([...writes, cut]), ['one state'], 'a page without keys that is not the last');
  const moved = page([9, 10], 4, third.slice(1), { from: 'b', revision: 3 });
  t.same(rulesOf([...writes, moved]), ['one state'], 'the next page is of another revision');
  t.same(rulesOf([...writes, page([9, 10], 5, third)]), ['one state'], 'no entry made this one');
  const past = get([9, 10], object('2', 3, 2, 2), { revision: 2 });
  t.same(rulesOf([...writes, past]), ['one state'], 'the present in place of the past');
});

t.test('it finds versions that a key never had, and missing ones', async (t) => {
  const versions = [
    { revision: 3, object: object('2', 3, 2, 2) },
    { revision: 2, object: object('1', 2) },
  ];
  const read = { verb: 'history', client: 'reader', key: 'a', isLocal: false } as const;
  const answer = { ...read, start: 20, end: 21, revision: 4, more: false, historyFrom: 1 };
  const [newest, oldest] = versions.map((version) => [version]);
  t.same(rulesOf([...writes, { ...answer, versions }]), []);
  t.same(rulesOf([...writes, { ...answer, versions: newest ?? [], more: true }]), []);
  t.same(rulesOf([...writes, { ...answer, versions: newest ?? [], historyFrom: 3 }]), []);
  t.same(rulesOf([...writes, { ...answer, versions: newest ?? [] }]), ['one state']);
  t.same(rulesOf([...writes, { ...answer, versions: oldest ?? [] }]), ['one state']);
});

t.test('it finds an answer that is older than what a client knew', async (t) => {
  t.same(rulesOf([...writes, page([7, 8], 2, first)]), ['freshness']);
  t.same(rulesOf([...writes, get([7, 8], object('1', 2))]), ['freshness']);
  const twice = [get([4, 5], object('2', 3, 2, 2)), get([5.1, 5.2], object('1', 2))];
  t.same(rulesOf([...writes, ...twice]), ['freshness'], 'one read goes back behind another one');
  const late = write(both('2'), [6, 7], { revision: 3 }, ['w:2']);
  const known = page([4, 5], 3, second);
  const others = writes.filter((_, i) => i !== 1);
  t.same(rulesOf([...others, late, known]), ['freshness'], 'a write was read before it was asked');
});

t.test('it finds a transaction that ran twice', async (t) => {
  const again = entry(5, { n: '2' }, { index: 6 });
  t.same(rulesOf(writes, [...log, again]), ['exactly once'], 'the log names no request');
  const named = { ...again, request: 'w:4' };
  t.same(rulesOf(writes, [...log, named]), ['exactly once', 'exactly once']);
  const silent = entry(4, {}, { index: 6, request: 'w:3' });
  t.same(rulesOf(writes, [...log, silent]), ['exactly once'], 'also if it changes nothing');
  const lost = write(add, [11, 12], { revision: 4 }, ['w:5']);
  t.same(rulesOf([...writes, lost]), ['exactly once'], 'an answered write has no entry');
  const nameless = log.map(({ request: _, ...rest }) => rest);
  const told = write(both('2'), [3, 6], { revision: 3 });
  t.same(rulesOf([...writes.map(withoutRequests), told], nameless), ['exactly once']);
});

t.test('without request ids the writes tell which of them ran', async (t) => {
  const nameless = log.map(({ request: _, ...rest }) => rest);
  const unknown = write(both('3'), [9]);
  t.same(rulesOf([...writes.map(withoutRequests), unknown], nameless), []);
});

t.test('it finds a wrong branch, and wrong results', async (t) => {
  const [, , , ...rest] = writes;
  const before = writes.slice(0, 2);
  const answered = (answer: WriteAnswer): readonly RevisionOperation[] => [
    ...before,
    write(swap, [7, 8], answer, ['w:3']),
    ...rest,
  ];
  t.same(rulesOf(answered({ ...failed, results: [seen] })), []);
  t.same(rulesOf(answered({ ...failed, succeeded: true })), ['transactions']);
  const old = { ...noResult, object: object('1', 2) };
  t.same(rulesOf(answered({ ...failed, results: [old] })), ['transactions']);
  const wrong = log.map((each) => (each.index === 4 ? entry(4, { a: 'swapped' }) : each));
  const renumbered = wrong.map((each) => (each.index === 5 ? { ...each, revision: 5 } : each));
  const ran = answered({ revision: 4, succeeded: true });
  t.ok(rulesOf(ran, renumbered).length > 0, 'it ran though its comparison fails');
});

t.test('transactions read, compare and delete ranges, and nest', async (t) => {
  const old = { compare: [{ keys: { prefix: 'b' }, revision: 3, is: '<' }] } as const;
  const transaction: Transaction = {
    compare: [{ keys: { from: 'a', to: 'c' }, revision: 3 }],
    success: [
      { deleteRange: { prefix: 'a' } },
      { put: 'a', value: 'new' },
      { txn: { ...old, failure: [{ range: { limit: 1 } }] } },
    ],
  };
  const made = listed('a', 'new', 5);
  const range = { entries: [made], count: 3 };
  const txn = { succeeded: false, results: [{ ...noResult, range }] };
  const results = [{ ...noResult, deleted: 1 }, noResult, { ...noResult, txn }];
  const answer = { revision: 5, succeeded: true, results };
  const anew = {
    ...entry(5, {}, { index: 6 }),
    writes: [{ key: 'a', value: 'new', isFirst: true }],
  };
  const run = write(transaction, [10, 11], answer);
  t.same(checkRevisions([...writes, run], [...log, anew]), []);
  const wrong = { ...answer, results: results.toReversed() };
  t.same(rulesOf([...writes, write(transaction, [10, 11], wrong)], [...log, anew]), [
    'transactions',
  ]);
});

t.test('it finds an answer from below the revision at which history begins', async (t) => {
  const compacted = [...log, entry(4, {}, { index: 6, historyFrom: 3 })];
  const compact = { verb: 'compact', client: 'operator', from: 3, revision: 4 } as const;
  const operations = [...writes, { ...compact, start: 20, end: 21 }];
  const past = (watermark: number) => page([22, 23], 2, first, { revision: 2, watermark });
  t.same(rulesOf([...operations, past(6)], compacted), ['compaction']);
  t.same(rulesOf([...operations, past(5)], compacted), [], 'this node does not know of it yet');
  const old = get([22, 23], object('1', 2), { revision: 2, watermark: 7 });
  t.same(rulesOf([...operations, old], compacted), ['compaction']);
});

t.test('it finds an entry whose revision does not follow', async (t) => {
  const raised = [entry(2, { a: '1' }), entry(3, { b: undefined }), entry(4, { a: '2' })];
  const puts = ['1', '2'].map((value, i) => write({ success: [{ put: 'a', value }] }, [i]));
  t.same(rulesOf(puts, raised), ['revisions'], 'the deletion of an absent key changes nothing');
});

function withoutRequests(operation: RevisionOperation): RevisionOperation {
  if (operation.verb !== 'write') return operation;
  const { requests: _, ...rest } = operation;
  return rest;
}

t.test('of two deletions without request ids, the answers tell which one came first', async (t) => {
  const entries = [entry(2, { a: '1' }), entry(3, { a: undefined }, { request: 'proxy:1' })];
  const put = write({ success: [{ put: 'a', value: '1' }] }, [1, 2], { revision: 2 });
  const deletion = (existed: boolean): WriteOperation =>
    write({ success: [{ delete: 'a' }] }, [3, 4], {
      revision: 3,
      results: [{ ...noResult, existed }],
    });
  t.same(rulesOf([put, deletion(false), deletion(true)], entries), []);
  t.same(rulesOf([put, deletion(false), deletion(false)], entries), ['exactly once']);
  t.same(rulesOf([put, deletion(true), deletion(true)], entries), ['transactions']);
});
