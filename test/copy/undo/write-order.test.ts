import t from 'tap';
import { applyWaves, type KeyEntry, Plan } from '../../../src/copy/undo/undo.js';

type Objects = Readonly<Record<string, string>>;

const encrypted = 'k8s:enc:aescbc:v1:key1:…';

/** The uid of an object is its name. */
function object(uid: string, owner?: string, kind = 'X'): string {
  const ownerReferences = owner && [{ uid: owner, name: owner }];
  return JSON.stringify({ kind, metadata: { uid, ownerReferences } });
}

function stateOf(objects: Objects): readonly KeyEntry[] {
  return Object.entries(objects)
    .map(([key, value]) => ({
      key: Buffer.from(`/registry/${key}`),
      value: Buffer.from(value),
      revision: 2,
    }))
    .sort((a, b) => Buffer.compare(a.key, b.key));
}

/** The last parts of the written keys, with a bar between two waves. */
async function undone(past: Objects, present: Objects = {}) {
  const plan = new Plan();
  const comparison = { past: stateOf(past), present: stateOf(present), onlyMissing: false };
  const batches = await Array.fromAsync(plan.batches(comparison, () => undefined));
  const events: string[] = [];
  const transactions: string[][] = [];
  await applyWaves(plan.waves(batches), {
    target: { write: async (batch) => batch.map(() => true), read: async () => undefined },
    batchesAtOnce: 4,
    pacing: { betweenWaves: async () => void events.push('|'), beforeBatch: () => undefined },
    written(batch) {
      const names = batch.map(({ key }) => `${key}`.replace(/.*\//, ''));
      events.push(...names);
      transactions.push(names);
    },
  });
  return { order: events.join(' '), transactions, hazard: plan.hazard };
}

t.test('owners come first, then encrypted objects, and the Namespace last', async (t) => {
  const past = {
    'namespaces/shop': object('shop', undefined, 'Namespace'),
    'pods/shop/pod': object('pod', 'set'),
    'replicasets/shop/set': object('set', 'web'),
    'deployments/shop/web': object('web', 'cluster-wide'),
    'secrets/shop/secret': encrypted,
    'configmaps/shop/of-secret': object('of-secret', 'secret'),
    'configmaps/shop/of-namespace': object('of-namespace', 'shop'),
    plain: 'text',
  };
  t.hasStrict(await undone(past), {
    order: 'plain web set | pod | secret | of-secret | shop | of-namespace',
    hazard: undefined,
  });
});

t.test("a token's Secret follows its ServiceAccount", async (t) => {
  const prefix = 'kubernetes.io/service-account.';
  const annotations = { [`${prefix}uid`]: 'robot', [`${prefix}name`]: 'robot' };
  const past = {
    'secrets/shop/token': JSON.stringify({ kind: 'Secret', metadata: { annotations } }),
    'serviceaccounts/shop/robot': object('robot'),
  };
  t.equal((await undone(past)).order, 'robot token');
});

t.test('an owner that is there needs no wave, and a circle of owners ends', async (t) => {
  const past = { 'a/shop/pod': object('pod', 'set'), 'b/shop/set': object('set') };
  t.equal((await undone(past, { 'b/shop/set': object('set', 'x') })).order, 'pod set');
  t.equal((await undone(past, { 'b/shop/set': object('other') })).order, 'set pod');
  t.equal(
    (await undone({ 'a/shop/a': object('a', 'b'), 'b/shop/b': object('b', 'a') })).order,
    'a b',
  );
});

/** A StatefulSet with its volume claims. */
function family(name: string, claims: number): Objects {
  const names = Array.from({ length: claims }, (_, n) => `${name}-${n}`);
  return {
    ...Object.fromEntries(names.map((claim) => [`claims/shop/${claim}`, object(claim, name)])),
    [`sets/shop/${name}`]: object(name),
  };
}

t.test('an owner and its dependents are written in one transaction', async (t) => {
  const between = Array.from({ length: 200 }, (_, n) => [`secrets/shop/s${n}`, object(`s${n}`)]);
  const sizes = { a: 70, b: 127, c: 3, d: 100 };
  const past = Object.assign(
    Object.fromEntries(between),
    ...Object.entries(sizes).map(([name, claims]) => family(name, claims)),
  );
  const { order, transactions, hazard } = await undone(past);
  t.notMatch(order, '|');
  t.equal(hazard, undefined);
  t.equal(transactions.flat().length, Object.keys(past).length);
  t.ok(transactions.every(({ length }) => length <= 128));
  for (const [name, claims] of Object.entries(sizes)) {
    const fromOwner = transactions.flatMap((all) =>
      all.includes(name) ? all.slice(all.indexOf(name)) : [],
    );
    t.equal(fromOwner.filter((key) => key.startsWith(`${name}-`)).length, claims, name);
  }
});

t.test('dependents that must follow their owners in a later wave are a hazard', async (t) => {
  const large = JSON.stringify({ ...JSON.parse(object('db')), data: 'x'.repeat(1 << 20) });
  const ownerReferences = ['db', 'other'].map((uid) => ({ uid, name: uid }));
  const shared = JSON.stringify({ kind: 'X', metadata: { uid: 'db-0', ownerReferences } });
  const examples: readonly (readonly [Objects, RegExp, number])[] = [
    [family('db', 128), /^db \| db-0 /, 128],
    [{ ...family('db', 1), 'sets/shop/db': large }, /^db \| db-0$/, 1],
    [
      { ...family('db', 1), ...family('other', 0), 'claims/shop/db-0': shared },
      /^db other \| db-0$/,
      1,
    ],
    [
      { ...family('db', 1), 'sets/shop/db': object('db', 'top'), 'a/shop/top': object('top') },
      /^top db \| db-0$/,
      1,
    ],
  ];
  for (const [past, order, count] of examples) {
    const hazard = new RegExp(`^${count} objects cannot be in one transaction`);
    t.match(await undone(past), { order, hazard });
  }
});

t.test("a Deployment's Pods follow its ReplicaSet, and are no hazard", async (t) => {
  const past = {
    'deployments/shop/web': object('web'),
    'pods/shop/pod': object('pod', 'set'),
    'replicasets/shop/set': object('set', 'web'),
  };
  t.hasStrict(await undone(past), { order: 'web set | pod', hazard: undefined });
});

t.test('encrypted objects that may own each other are a hazard', async (t) => {
  t.match(await undone({ 'namespaces/shop': encrypted, 'pods/shop/pod': encrypted }), {
    order: /^pod \| shop$/,
    hazard: /the owners of 1 objects are unreadable/,
  });
});
