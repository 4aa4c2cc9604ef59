import t from 'tap';
import { KeyRing } from '../../src/rpc/key-ring.js';
import { OwnCluster } from '../../src/rpc/own-cluster.js';
import { Recipient, wrap } from '../../src/server/key-wrap.js';
import { ManualClock } from '../support/manual-clock.js';

const older = { secret: 'ff'.repeat(32), drawnAt: 9 };
const newer = { secret: '00'.repeat(32), drawnAt: 10 };

function ringOf(): readonly [KeyRing, OwnCluster] {
  const cluster = new OwnCluster(new ManualClock());
  return [new KeyRing(cluster), cluster];
}

t.test('the oldest key wins, in any order', async (t) => {
  for (const keys of [
    [older, newer],
    [newer, older],
  ]) {
    const [ring] = ringOf();
    for (const key of keys) ring.take(key);
    t.equal(ring.own, older);
  }
});

t.test('the key of another cluster serves only to dial its address', async (t) => {
  const [ring, cluster] = ringOf();
  cluster.adopt(Uint8Array.of(1));
  ring.take(newer);
  ring.learn('a:1', { cluster: '02', key: older });
  ring.learn('b:1', { cluster: '', key: undefined });
  t.same(
    ['a:1', 'b:1', 'c:1'].map((at) => ring.keyFor(at)),
    [older, undefined, newer],
  );
  t.equal(ring.own, newer);
});

t.test('an empty process keeps a key only if it joins the cluster of that key', async (t) => {
  for (const [joined, own] of [
    [1, undefined],
    [2, older],
  ] as const) {
    const [ring, cluster] = ringOf();
    ring.learn('a:1', { cluster: '02', key: older });
    cluster.adopt(Uint8Array.of(joined));
    t.same([ring.own, ring.isClosed], [own, own !== undefined]);
  }
});

t.test('only its recipient unwraps a key', async (t) => {
  const recipient = new Recipient();
  const wrapped = wrap(older, recipient.publicKey);
  t.same(recipient.unwrap(wrapped), older);
  t.throws(() => new Recipient().unwrap(wrapped));
});
