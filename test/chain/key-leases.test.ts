import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { keyLeaseGraceMs, leaseLookMs } from '../../src/chain/protocol/limits.js';
import { fingerprintOf } from '../../src/model/operations/lookup.js';
import type { AskedWrite } from '../../src/model/operations/operation.js';
import { PureCluster } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* Key leases (R25): the leases that writes with a TTL grant. */

const afterGraceMs = keyLeaseGraceMs + 3 * leaseLookMs;
const request = undefined;

function chain(): PureCluster {
  const c = new PureCluster();
  c.serve({ ...view(1, 'a b'), records: recordLevelKnown });
  return c;
}

function grant(id: number, ttlSeconds = 600, forOneKey = true): AskedWrite {
  return { $case: 'grantLease', value: { ttlSeconds, id: `${id}`, forOneKey, request } };
}

function put(key: string, id?: number): AskedWrite {
  const lease = id?.toString();
  return {
    $case: 'put',
    value: { key: Buffer.from(key), value: Buffer.from('1'), lease, request },
  };
}

function putWithTtl(c: PureCluster, key: string, id: number, ttlSeconds?: number): void {
  c.write('a', grant(id, ttlSeconds));
  c.write('a', put(key, id));
}

const leasesOf = (c: PureCluster): string[] => [...c.node('b').state.ledger.leases.granted.keys()];

t.test('leases grow with keys and not with puts, even between two ticks', async (t) => {
  const c = chain();
  let most = 0;
  for (let id = 1; id <= 20_000; id += 1) {
    putWithTtl(c, `k${id % 10}`, id);
    most = Math.max(most, leasesOf(c).length);
  }
  t.ok(most < 40, `at most ${most} leases`);
  c.pass(afterGraceMs);
  t.equal(leasesOf(c).length, 10);
  t.equal(c.readOf(c.get('b', 'k0', 'k9')), '1 1');
  const { byId, byKey, outdated } = c.node('a').state.leaseTimes.keyLeases;
  t.same([byId.size, byKey.size, outdated.size], [10, 10, 0]);
});

t.test('a lease outlives its key by the grace period, however the key leaves it', async (t) => {
  const c = chain();
  for (const [at, key] of ['deleted', 'plain', 'again'].entries()) putWithTtl(c, key, at + 1);
  c.write('a', { $case: 'delete', value: { key: Buffer.from('deleted'), request } });
  c.write('a', put('plain'));
  putWithTtl(c, 'again', 4);
  c.pass(keyLeaseGraceMs - 10);
  t.same(leasesOf(c), ['1', '2', '3', '4']);
  c.pass(afterGraceMs);
  t.same(leasesOf(c), ['4']);
  t.equal(c.readOf(c.get('b', 'plain', 'again')), '1 1');
});

t.test('a lease that a program uses for itself is not ended early', async (t) => {
  const c = chain();
  putWithTtl(c, 'renewed', 1);
  c.askLease('a', '1', true);
  putWithTtl(c, 'shared', 2);
  c.write('a', put('second', 2));
  c.write('a', grant(3, 600, false));
  c.write('a', put('ordinary', 3));
  c.write('a', grant(4));
  for (const key of ['renewed', 'shared', 'second', 'ordinary']) c.write('a', put(key));
  c.pass(afterGraceMs);
  t.same(leasesOf(c), ['1', '2', '3', '4'], 'nor is one that waits for its put');
});

t.test('a key that returns to an outdated lease keeps it', async (t) => {
  const c = chain();
  for (const id of [1, 2, 3]) putWithTtl(c, 'x', id);
  c.write('a', put('x', 1));
  c.pass(afterGraceMs);
  t.same([leasesOf(c), c.readOf(c.get('b', 'x'))], [['1'], '1']);
});

t.test('a lease stays while the write that takes its key may still be cut', async (t) => {
  const c = chain();
  putWithTtl(c, 'x', 1);
  for (const id of [2, 3]) c.write('a', grant(id));
  c.hold = ({ from, to }) => from !== to;
  c.writeTogether('a', put('x', 2), put('x', 3));
  c.pass(20);
  t.same([...c.node('a').state.ledger.leases.staged.keys()], []);
});

t.test('a key expires after its TTL from its put, and at most a tenth later', async (t) => {
  for (const ttlSeconds of [1, 2, 3, 6]) {
    for (const delayMs of [0, 70, 140, 210, 700]) {
      const c = chain();
      c.write('a', grant(1, ttlSeconds));
      c.pass(delayMs);
      c.write('a', put('x', 1));
      c.pass(1_000 * ttlSeconds);
      const before = c.readOf(c.get('b', 'x'));
      c.pass(100 * ttlSeconds);
      t.same(
        [before, c.readOf(c.get('b', 'x'))],
        ['1', 'absent'],
        `${ttlSeconds} s, ${delayMs} ms`,
      );
    }
  }
});

t.test(
  'a repeated grant is the same request for a head that does not know key leases',
  async (t) => {
    const old = { ttlSeconds: 600, id: '1', request };
    t.equal(fingerprintOf(grant(1)), fingerprintOf({ $case: 'grantLease', value: old }));
  },
);
