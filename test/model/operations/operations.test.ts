import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { txnOperationsMax } from '../../../src/base/limits.js';
import { StoredState } from '../../../src/chain/store/stored-state.js';
import { VersionStore } from '../../../src/chain/store/version-store.js';
import { type Keys, KVService, Relation } from '../../../src/gen/keychaindb/v1/kv.js';
import type { Store } from '../../../src/log/open-log.js';
import { history } from '../../../src/model/operations/history.js';
import type { KeyValue } from '../../../src/model/operations/key-value.js';
import {
  askedOf,
  fingerprintOf,
  keysOf,
  needsOf,
  operationOf,
  readVerbs,
  unaryCalls,
  validateOperation,
  writeVerbs,
} from '../../../src/model/operations/lookup.js';
import type { Asked, StateRead } from '../../../src/model/operations/operation.js';
import { writesOf } from '../../../src/model/operations/records.js';
import type { StateView } from '../../../src/model/operations/state-read.js';
import { type Transaction, txnRequestOf } from '../../../src/model/operations/transaction.js';
import { keysOfMap } from '../../../tools/lab/chain/keys-of-map.js';

const limits = { keyBytesMax: 8, valueBytesMax: 16 };
const [key, value] = [Buffer.from('k'), Buffer.from('v')];
const request = undefined;
const served = { node: 'a', epoch: 1, watermark: 1, askedTail: false, chainId: 1 };

function txn(transaction: Transaction) {
  return { $case: 'txn', value: txnRequestOf(transaction) } as const;
}

/** A transaction that puts these values. */
function puts(...entries: readonly string[]) {
  const success = entries.map((entry) => {
    const [put = '', text = ''] = entry.split('=');
    return { put, value: text };
  });
  return txn({ success });
}

function reasonOf(operation: Asked | undefined): string {
  const asked = { id: 1, timeoutMs: 1, trace: Buffer.alloc(0), operation };
  const error = validateOperation(asked, limits);
  return error === undefined ? '' : `${error.reason}: ${error.message}`;
}

t.test('each operation has its method in KV', async (t) => {
  const paths = Object.values(KVService)
    .filter(({ requestStream }) => !requestStream)
    .map(({ path }) => path);
  t.same(unaryCalls.map(({ verb }) => KVService[verb].path).sort(), paths.sort());
  const ofLeases = ['keepLeaseAlive', 'getLease', 'listLeases'];
  const ofKeys = ['get', 'range', 'history', 'readTxn', 'getRevision'];
  t.same(readVerbs, [...ofKeys, ...ofLeases, 'getAuth', 'getSalt', 'login', 'usage', 'listQuotas']);
  const changes = [
    'compact',
    'grantLease',
    'revokeLease',
    'changeAuth',
    'logout',
    'changeQuota',
    'replay',
    'changeStandby',
  ];
  t.same(writeVerbs, ['put', 'delete', 'txn', ...changes]);
  t.match(
    reasonOf(undefined),
    /^BAD_REQUEST: the operation is none of get, range, history, put, .* and changeStandby/,
  );
  t.equal(reasonOf({ $case: 'put', value: { key, value, request } }), '');
});

t.test('the id of a lease has 64 bits, and its time is bounded', async (t) => {
  const put = (lease: string) => reasonOf({ $case: 'put', value: { key, value, lease, request } });
  for (const id of ['1', '9223372036854775807', '18446744073709551615']) t.equal(put(id), '');
  for (const id of ['', '0', '-1', '1e3', '18446744073709551616', '99999999999999999999']) {
    t.match(put(id), /^BAD_REQUEST: lease: the id of a lease is a whole number from 1/, id);
  }
  const success = [{ operation: { $case: 'put', value: { key, value, lease: '0' } } } as const];
  t.match(reasonOf({ $case: 'txn', value: { ...txnRequestOf({}), success } }), /^BAD_REQUEST/);
  const compare = (value: string) => {
    const target = { $case: 'lease', value } as const;
    const compared = { key, relation: Relation.EQUAL, target, keys: undefined };
    return reasonOf({ $case: 'txn', value: { ...txnRequestOf({}), compare: [compared] } });
  };
  for (const id of ['0', '18446744073709551615']) t.equal(compare(id), '', `compared with ${id}`);
  t.match(compare('-1'), /^BAD_REQUEST: lease/);
  const grant = (ttlSeconds: number) =>
    reasonOf({ $case: 'grantLease', value: { ttlSeconds, request } });
  t.equal(grant(1), '');
  for (const ttl of [0, 9_000_000_001]) t.match(grant(ttl), /^BAD_REQUEST: ttl_seconds/);
});

t.test('a transaction has limits for each key and value, and for all together', async (t) => {
  t.equal(reasonOf(puts('a=1', 'b=2')), '');
  t.match(reasonOf(puts('a=1', '=2')), /^KEY_EMPTY/);
  t.match(reasonOf(puts('a=1', `b=${'x'.repeat(17)}`)), /^VALUE_TOO_LARGE: the value has 17 bytes/);
  t.equal(reasonOf(puts(`a=${'x'.repeat(16)}`, 'bcdef=12')), '');
  t.match(reasonOf(puts(`a=${'x'.repeat(16)}`, 'bcdef=123')), /^REQUEST_TOO_LARGE: .* 25 bytes/);
  const many = Array.from({ length: txnOperationsMax + 1 }, () => ({ get: 'a' }));
  t.match(reasonOf(txn({ failure: many })), /^BAD_REQUEST: failure: it has 129 parts/);
  const compare = Array.from({ length: txnOperationsMax + 1 }, () => ({ key: 'a', version: 0 }));
  t.match(reasonOf(txn({ compare })), /^BAD_REQUEST: compare: it has 129 parts/);
});

t.test('a branch writes a key once, and each branch may write it', async (t) => {
  const put = { put: 'a', value: '1' };
  const twice = /^BAD_REQUEST: success: two operations write the same key/;
  t.match(reasonOf(txn({ success: [put, { delete: 'a' }] })), twice);
  t.match(reasonOf(txn({ success: [{ increment: 'a' }, { append: 'a', value: '' }] })), twice);
  t.equal(reasonOf(txn({ success: [{ get: 'a' }, put, { get: 'a' }], failure: [put] })), '');
});

t.test('a put has a value or keeps the old one, and the same for its lease', async (t) => {
  const of = (fields: object) => {
    const put = { $case: 'put', value: { key, value: Buffer.alloc(0), ...fields } } as const;
    return reasonOf({
      $case: 'txn',
      value: { ...txnRequestOf({}), success: [{ operation: put }] },
    });
  };
  t.equal(of({ keepValue: true, keepLease: true }), '');
  t.equal(of({ value, keepLease: true }), '');
  t.equal(of({ keepValue: true, lease: '7' }), '');
  t.match(of({ value, keepValue: true }), /^BAD_REQUEST: success: a put has a value and keepValue/);
  t.match(of({ lease: '7', keepLease: true }), /^BAD_REQUEST: success: a put has a lease and keep/);
});

t.test('a transaction with parts that this program does not know is refused', async (t) => {
  const success = { operation: undefined };
  t.match(
    reasonOf({ $case: 'txn', value: { ...txnRequestOf({}), success: [success] } }),
    /^BAD_REQUEST: success: an operation is none of/,
  );
  const target = { $case: 'version', value: 1 } as const;
  const keys = undefined;
  for (const compare of [
    { key, relation: Relation.UNSPECIFIED, target, keys },
    { key, relation: 5 as Relation, target, keys },
    { key, relation: Relation.EQUAL, target: undefined, keys },
  ]) {
    const asked = { $case: 'txn', value: { ...txnRequestOf({}), compare: [compare] } } as const;
    t.match(reasonOf(asked), /^BAD_REQUEST: compare: a comparison/);
  }
  for (const by of ['x', '1.5', '9223372036854775808']) {
    const increment = { $case: 'increment', value: { key, by } } as const;
    const value = { ...txnRequestOf({}), success: [{ operation: increment }] };
    t.match(reasonOf({ $case: 'txn', value }), /^BAD_REQUEST: success: an increment is no decimal/);
  }
});

t.test('the record of a transaction holds the resulting version of each key', async (t) => {
  const asked = puts('new=1', 'old=2');
  const old: KeyValue = { value, createRevision: 3, modRevision: 7, version: 4, index: 8 };
  const found = { keys: keysOfMap(new Map([['old', old]])) };
  const { record } = operationOf(asked).decide(asked.value, 9, found, limits);
  t.match(writesOf(record), [
    { key: Buffer.from('new'), value: Buffer.from('1'), createRevision: 9, version: 1 },
    {
      key: Buffer.from('old'),
      value: Buffer.from('2'),
      createRevision: 3,
      version: 5,
      replaced: { revision: 7, index: 8 },
    },
  ]);
});

t.test('a fingerprint tells all of a request but its id', async (t) => {
  // Stored outcomes have these numbers.
  t.equal(fingerprintOf({ $case: 'put', value: { key, value, request } }), 421_554_121);
  t.equal(fingerprintOf({ $case: 'delete', value: { key, request } }), 1_917_082_700);
  const success = [{ put: 'a', value: '1' }];
  const different = [
    ...[puts('a=1', 'b=2'), puts('a=1', 'b=3'), puts('b=2', 'a=1'), txn({}), txn({ success })],
    ...[txn({ failure: success }), txn({ success: [{ append: 'a', value: '1' }] })],
    ...[1, 2].map((revision) => txn({ compare: [{ key: 'a', revision }], success })),
    txn({ compare: [{ key: 'a', revision: 1, is: '<' }], success }),
  ];
  t.equal(new Set(different.map(fingerprintOf)).size, different.length);
  const [asked] = different;
  if (asked === undefined) return;
  const id = { clientId: Buffer.alloc(16), seq: 5, answeredBelow: 1 };
  const sent = { ...asked, value: { ...asked.value, request: id } };
  t.equal(fingerprintOf(sent), fingerprintOf(asked));
  t.same(keysOf(sent), keysOf(asked));
});

t.test('a history comes in pages, and says where history begins', async (t) => {
  const store = new VersionStore({} as Store, { cacheBytes: 1 << 20 });
  for (const revision of [3, 5, 7, 8, 9]) {
    const version = revision === 5 ? 0 : 1;
    const written = { revision, index: revision, createRevision: 3, version, replaced: undefined };
    store.commit(key, { ...written, value: version === 0 ? undefined : value });
  }
  const state = Object.assign(new StoredState(store, 10), { historyFrom: 4 }) as StoredState &
    StateView;
  const pageOf = async (before: number, limit: number) => {
    const asked = { key, before, limit, node: '', local: false };
    const answer = await (history.plan(asked) as StateRead).answer(state, served);
    if (answer === undefined || !('$case' in answer) || answer.$case !== 'history') return [];
    const { value: page } = answer;
    return [...page.versions.map(({ revision }) => revision), page.more, page.historyFrom];
  };
  t.same(await pageOf(0, 2), [9, 8, true, 4]);
  t.same(await pageOf(8, 2), [7, 5, true, 4]);
  t.same(await pageOf(5, 2), [3, false, 4]);
  t.same(await pageOf(0, 0), [9, 8, 7, 5, 3, false, 4]);
});

t.test('everybody may know the revision, and only a reader that keys are readable', async (t) => {
  const needs = (readable?: Keys) => needsOf(askedOf('getRevision', { local: false, readable }));
  t.equal(needs(), 'perhaps a user');
  const [from, to] = [Buffer.from('a'), Buffer.from('b')];
  t.same(needs({ from, to, prefix: noBytes }), [{ to: 'read', keys: { from, to } }]);
});
