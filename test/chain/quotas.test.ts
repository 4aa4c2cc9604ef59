import t from 'tap';
import { creditBytesMax } from '../../src/chain/protocol/limits.js';
import { type Quota, StandbyMode } from '../../src/gen/keychaindb/v1/auth.js';
import type { AskedWrite } from '../../src/model/operations/operation.js';
import { type Transaction, txnRequestOf } from '../../src/model/operations/transaction.js';
import { PureCluster, promise, tellsCommit } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* Q2 to Q5 at the head. While revisions are small, a record has 10 bytes besides its key and value. */

const request = undefined;
const refused = 'QUOTA_EXCEEDED';

function setQuota(prefix: string, limits: Partial<Quota>): AskedWrite {
  const value = { prefix: Buffer.from(prefix), each: false, ...limits };
  return { $case: 'changeQuota', value: { change: { $case: 'set', value }, request } };
}

function removeQuota(prefix: string): AskedWrite {
  const change = { $case: 'remove', value: Buffer.from(prefix) } as const;
  return { $case: 'changeQuota', value: { change, request } };
}

function put(key: string, bytes = 1, lease?: string): AskedWrite {
  const value = { key: Buffer.from(key), value: Buffer.alloc(bytes), lease, request };
  return { $case: 'put', value };
}

function del(key: string): AskedWrite {
  return { $case: 'delete', value: { key: Buffer.from(key), request } };
}

function txn(transaction: Transaction): AskedWrite {
  return { $case: 'txn', value: txnRequestOf(transaction) };
}

class Chain extends PureCluster {
  head = 'a';

  constructor(...writes: readonly AskedWrite[]) {
    super();
    this.serve(view(1, 'a b'));
    for (const write of writes) if (this.attempt(write) !== 'ok') throw new Error(write.$case);
  }

  /** Sends writes in one batch. Returns 'ok', 'waits' or the reason for each. */
  attemptAll(...writes: readonly AskedWrite[]): readonly string[] {
    const tokens = this.writeTogether(this.head, ...writes);
    return tokens.map((token) => this.writeOf(token).replace(/^committed.*/, 'ok'));
  }

  attempt(write: AskedWrite): string | undefined {
    return this.attemptAll(write)[0];
  }
}

t.test('a new key beyond the limit is refused, and nothing else is', async (t) => {
  const c = new Chain(setQuota('p/', { maxKeys: 2 }), put('p/1'), put('p/2'));
  const { index } = c.node('a').state.ledger.last;
  const id = c.request();
  t.match(c.writes.get(c.write('a', put('p/3'), id)), {
    reason: refused,
    message: 'p/ has 2 keys, the write adds 1, and its quota allows 2: nothing was applied',
  });
  t.equal(c.node('a').state.ledger.last.index, index, 'a refusal makes no entry');
  t.equal(c.node('a').state.space.alarm, undefined);
  t.same(c.attemptAll(put('p/1', 500), put('p0'), put('p'), del('p/2')), ['ok', 'ok', 'ok', 'ok']);
  t.match(c.writeOf(c.write('a', put('p/3'), id)), 'committed', 'it was no outcome');
});

t.test('new keys end at the limit of bytes, and existing ones a quarter later', async (t) => {
  const c = new Chain(setQuota('p/', { maxBytes: 100 }), put('p/1', 37));
  t.same([c.attempt(put('p/2', 38)), c.attempt(put('p/2', 37))], [refused, 'ok']);
  t.match(c.writes.get(c.write('a', put('p/2', 63))), {
    message: 'p/ has 100 bytes, the write adds 26, and its quota allows 100, or 125 while existing',
  });
  t.equal(c.attempt(put('p/2', 62)), 'ok');
});

t.test('far above a lowered quota, a write that adds nothing passes', async (t) => {
  const c = new Chain(put('p/1', 50), put('p/2', 50), put('p/3', 50));
  // From revision 128 on, a record needs one byte more.
  for (let count = 0; count < 130; count += 1) c.attempt(put('other'));
  c.attempt(setQuota('p/', { maxKeys: 1, maxBytes: 10 }));
  t.same(c.attemptAll(put('p/1', 51), put('p/1', 50), put('p/2', 1)), [refused, 'ok', 'ok']);
  t.equal(c.attempt(txn({ success: [{ delete: 'p/3' }, { put: 'p/4', value: 'x' }] })), 'ok');
  t.equal(c.attempt(del('p/4')), 'ok');
});

t.test('the writes of one block count exactly, and a key counts once', async (t) => {
  const c = new Chain(setQuota('p/', { maxKeys: 2 }), put('p/1'));
  t.same(c.attemptAll(put('p/2'), put('p/2'), put('p/3'), del('p/1'), put('p/3'), put('p/1')), [
    'ok',
    'ok',
    refused,
    'ok',
    'ok',
    refused,
  ]);
});

t.test('staged puts and deletions count', async (t) => {
  const c = new Chain(setQuota('p/', { maxKeys: 2 }), put('p/1'));
  c.hold = tellsCommit;
  const answers = [put('p/2'), put('p/2'), put('p/3'), del('p/1'), put('p/3'), put('p/1')];
  t.same(
    answers.map((write) => c.attempt(write)),
    ['waits', 'waits', refused, 'waits', 'waits', refused],
  );
});

t.test(
  'a deleted range makes room: staged, in the same block, or in the same record',
  async (t) => {
    const keys = Array.from({ length: 1_100 }, (_, at) => `p/old/${at}`);
    const full = (): Chain => {
      const c = new Chain(setQuota('p/', { maxKeys: keys.length }));
      c.attemptAll(...keys.map((key) => put(key)));
      return c;
    };
    const deletion = { deleteRange: { prefix: 'p' } };
    const staged = full();
    staged.hold = tellsCommit;
    t.same(
      [put('p/new'), txn({ success: [deletion] }), put('p/new')].map((write) =>
        staged.attempt(write),
      ),
      [refused, 'waits', 'waits'],
    );
    t.equal(staged.node('a').state.ledger.deletions.length, 1, 'the record names no single key');
    t.same(full().attemptAll(put('p/new'), txn({ success: [deletion] }), put('p/new')), [
      refused,
      'ok',
      'ok',
    ]);
    const puts = ['p/a', 'p/b'].map((key) => ({ put: key, value: 'x' }));
    t.equal(
      full().attempt(txn({ success: [{ deleteRange: { prefix: 'p/old/' } }, ...puts] })),
      'ok',
    );
  },
);

t.test('the end of a lease makes room', async (t) => {
  const grant = { $case: 'grantLease', value: { id: '7', ttlSeconds: 2, request } } as const;
  const c = new Chain(setQuota('p/', { maxKeys: 1 }), grant, put('p/1', 1, '7'));
  t.equal(c.attempt(put('p/2')), refused);
  c.pass(3_000);
  t.equal(c.attempt(put('p/2')), 'ok');
});

t.test('a transaction is refused whole, and only for the branch that runs', async (t) => {
  const c = new Chain(setQuota('p/', { maxKeys: 1 }), setQuota('q/', { maxKeys: 1 }), put('q/1'));
  const [toP, toQ] = [
    { put: 'p/1', value: 'x' },
    { put: 'q/2', value: 'x' },
  ];
  const branches = { compare: [{ key: 'q/1', version: 0 }], success: [toQ], failure: [toP] };
  t.same(c.attemptAll(txn({ success: [toP, toQ] }), txn(branches)), [refused, 'ok']);
  t.equal(c.readOf(c.get('b', 'p/1', 'q/2')), 'x absent');
});

t.test('each folder has its limit, unless it has a quota, and outer quotas hold too', async (t) => {
  const c = new Chain(
    setQuota('r', { maxKeys: 6 }),
    setQuota('r/', { each: true, maxKeys: 1 }),
    setQuota('r/own/', { maxKeys: 2 }),
  );
  const keys = ['a/1', 'a/x/2', 'b/1', 'own/1', 'own/2', 'own/3', 'loose', 'loose2', 'c/1'];
  t.same(
    keys.filter((key) => c.attempt(put(`r/${key}`)) === refused),
    ['a/x/2', 'own/3', 'c/1'],
  );
  t.match(c.writes.get(c.write('a', put('r/b/2'))), {
    message: 'r/b/ has 1 key, the write adds 1, and the quota of each folder in "r/" allows 1',
  });
});

t.test('a change of quotas holds from the next write on', async (t) => {
  const c = new Chain(setQuota('p/', { maxKeys: 3 }), put('p/1'));
  const writes = [
    removeQuota('p/'),
    put('p/2'),
    put('p/3'),
    setQuota('p/', { maxKeys: 3 }),
    put('p/4'),
  ];
  t.same(c.attemptAll(...writes), ['ok', 'ok', 'ok', 'ok', refused]);
  t.same([c.attempt(removeQuota('p')), c.attempt(removeQuota('p/'))], ['refused', 'ok']);
  t.notOk('quotas' in c.node('b').state.ledger.committedUsers);
});

t.test('a head that returns does not trust its former credits', async (t) => {
  const c = new Chain(setQuota('p/', { maxKeys: 3 }), put('p/1'));
  const reorder = (epoch: number, members: string): void => {
    c.show(view(epoch, members), 'a', 'b');
    c.pass(promise);
    c.head = members.slice(0, 1);
  };
  reorder(2, 'b a');
  t.same(c.attemptAll(put('p/2'), put('p/3'), put('p/4')), ['ok', 'ok', refused]);
  reorder(3, 'a b');
  t.equal(c.attempt(put('p/4')), refused);
});

t.test('a head without a read lease does not say that a quota is full', async (t) => {
  const c = new Chain(setQuota('p/', { maxKeys: 1 }), put('p/1'));
  c.hold = () => true;
  c.pass(promise);
  t.equal(c.attempt(put('p/2')), 'LEASE_EXPIRED');
});

t.test(
  'a standby takes quotas and replays beyond them, and checks once it is active',
  async (t) => {
    const setMode = (mode: StandbyMode, expectedTerm: number): AskedWrite => ({
      $case: 'changeStandby',
      value: { change: { $case: 'mode', value: { mode, expectedTerm } }, request },
    });
    const c = new Chain(setMode(StandbyMode.FOLLOWING, 0), setQuota('p/', { maxKeys: 1 }));
    const puts = ['p/1', 'p/2'].map((key) => ({ key: Buffer.from(key), value: Buffer.from('x') }));
    const value = { revision: 2, ranges: [], deletions: [], puts, request };
    t.equal(c.writeOf(c.write('a', { $case: 'replay', value })), 'committed 2');
    t.same(c.attemptAll(setMode(StandbyMode.ACTIVE, 1), put('p/3')), ['ok', refused]);
  },
);

t.test('there are at most 256 quotas', async (t) => {
  const c = new Chain(
    ...Array.from({ length: 256 }, (_, at) => setQuota(`${at}/`, { maxKeys: 1 })),
  );
  t.same(c.attemptAll(setQuota('more/', { maxKeys: 1 }), setQuota('7/', { maxKeys: 2 })), [
    'refused',
    'ok',
  ]);
});

t.test(
  'the credits of many folders take bounded memory, and forgetting them is safe',
  async (t) => {
    const c = new Chain(setQuota('p/', { each: true, maxKeys: 1 }), put('p/first/1'));
    const folders = Array.from({ length: 1_200 }, (_, at) => `p/${`${at}`.padEnd(4_000, '.')}/`);
    const answers = c.attemptAll(
      put('p/last/1'),
      ...folders.map((folder) => put(folder)),
      put('p/last/2'),
    );
    t.same(answers, ['ok', ...folders.map(() => 'ok'), refused]);
    const prefixes = [...c.node('a').state.credits.charged.keys()];
    t.ok(prefixes.join('').length < creditBytesMax);
    t.equal(c.attempt(put('p/first/2')), refused);
  },
);
