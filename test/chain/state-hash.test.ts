import t from 'tap';
import { RenewingMap } from '../../src/base/renewing-map.js';
import { emptyLeases } from '../../src/chain/ledger/leases.js';
import type { Leases, Session } from '../../src/chain/ledger/ledger.js';
import { objectDigest, StateHash } from '../../src/chain/store/state-hash.js';
import { noUsers } from '../../src/model/auth/users.js';
import type { KeyValue } from '../../src/model/operations/key-value.js';

/* The hash of a state: equal states have equal hashes, however they came about; different states have different hashes. */

const key = (text: string): Uint8Array => new Uint8Array(Buffer.from(text));
const object: KeyValue = { value: key('v'), createRevision: 1, modRevision: 2, version: 2 };
const session = (
  answeredBelow: number,
  revision: number,
  existed = false,
  fingerprint = 0,
): Session => ({
  outcomes: new RenewingMap([[5, { revision, generation: 1, existed, index: 0, fingerprint }]]),
  staged: new RenewingMap(),
  answeredBelow,
  lastIndex: revision,
  lastAt: 1,
});
const watermark = { generation: 1, index: 9 };
const none = new Map<string, Session>();
const leases = emptyLeases();

/** A lease with one key, in the version of this revision. */
function leaseOf(id: string, ttlSeconds: number, name: string, revision: number): Leases {
  const attached = new Map([[name, { lease: id, revision, index: revision }]]);
  return {
    ...emptyLeases(),
    granted: new Map([[id, { ttlSeconds, keys: new Set([name]) }]]),
    attached,
  };
}

function hashOf(
  objects: readonly (readonly [string, KeyValue])[],
  sessions: ReadonlyMap<string, Session> = none,
  at = watermark,
  granted = leases,
): string {
  const hash = new StateHash();
  for (const [name, found] of objects) hash.add(objectDigest(key(name), found));
  return hash.with({
    watermark: at,
    sessions: new Map(sessions),
    leases: granted,
    committedUsers: noUsers,
    tokens: new Map(),
  });
}

t.test('fingerprints of operations are not in it: 0.1.0 keeps none', async (t) => {
  const [a, b] = [session(1, 7, false, 5), session(1, 7, false, 0)];
  t.equal(hashOf([], new Map([['c', a]])), hashOf([], new Map([['c', b]])));
});

t.test('the order in which objects came doesn’t matter, nor what came and went', async (t) => {
  const a = ['a', object] as const;
  const b = ['b', { ...object, value: key('w') }] as const;
  t.equal(hashOf([a, b]), hashOf([b, a]));
  const hash = new StateHash();
  const gone = objectDigest(key('gone'), object);
  hash.add(gone);
  hash.add(objectDigest(key('a'), object));
  hash.add(gone, -1);
  t.equal(
    hash.with({ watermark, sessions: none, leases, committedUsers: noUsers, tokens: new Map() }),
    hashOf([a]),
  );
});

t.test('anything that differs shows', async (t) => {
  const client = '\x01'.repeat(16);
  const states = [
    hashOf([]),
    hashOf([['a', object]]),
    hashOf([
      ['a', object],
      ['a', object],
    ]),
    hashOf([['av', { ...object, value: key('') }]]),
    hashOf([['b', object]]),
    hashOf([['a', { ...object, value: key('w') }]]),
    hashOf([['a', { ...object, createRevision: 2 }]]),
    hashOf([['a', { ...object, modRevision: 3 }]]),
    hashOf([['a', { ...object, version: 1 }]]),
    hashOf([['a', { ...object, lease: '7' }]]),
    hashOf([], none, watermark, leaseOf('7', 10, 'a', 3)),
    hashOf([], none, watermark, leaseOf('8', 10, 'a', 3)),
    hashOf([], none, watermark, leaseOf('7', 11, 'a', 3)),
    hashOf([], none, watermark, leaseOf('7', 10, 'b', 3)),
    hashOf([], none, watermark, leaseOf('7', 10, 'a', 4)),
    hashOf([['a', object]], none, { generation: 2, index: 9 }),
    hashOf([['a', object]], none, { generation: 1, index: 10 }),
    hashOf([['a', object]], new Map([[client, session(1, 3)]])),
    hashOf([['a', object]], new Map([[client, session(2, 3)]])),
    hashOf([['a', object]], new Map([[client, session(1, 4)]])),
    hashOf([['a', object]], new Map([[client, session(1, 3, true)]])),
    hashOf([['a', object]], new Map([['\x02'.repeat(16), session(1, 3)]])),
  ];
  t.equal(new Set(states).size, states.length);
  t.equal(
    hashOf([], new Map([[client, session(6, 3)]])),
    hashOf([], new Map([[client, { ...session(6, 3), outcomes: new RenewingMap() }]])),
    'an outcome below the window may be left over',
  );
});
