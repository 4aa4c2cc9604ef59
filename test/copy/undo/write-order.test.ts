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

/** The last parts of the written keys, with a bar for each pause. */
async function undone(past: Objects, present: Objects = {}) {
  const plan = new Plan();
  const comparison = { past: stateOf(past), present: stateOf(present), onlyMissing: false };
  const batches = await Array.fromAsync(plan.batches(comparison, () => undefined));
  const events: string[] = [];
  await applyWaves(plan.waves(batches), {
    target: { write: async (batch) => batch.map(() => true), read: async () => undefined },
    batchesAtOnce: 4,
    pause: async () => void events.push('|'),
    written: (batch) => events.push(...batch.map(({ key }) => `${key}`.replace(/.*\//, ''))),
  });
  return { order: events.join(' '), warning: plan.warning };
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
  t.strictSame(await undone(past), {
    order: 'web plain | set | pod | secret | of-secret | shop | of-namespace',
    warning: undefined,
  });
});

t.test("a token's Secret follows its ServiceAccount", async (t) => {
  const prefix = 'kubernetes.io/service-account.';
  const annotations = { [`${prefix}uid`]: 'robot', [`${prefix}name`]: 'robot' };
  const past = {
    'secrets/shop/token': JSON.stringify({ kind: 'Secret', metadata: { annotations } }),
    'serviceaccounts/shop/robot': object('robot'),
  };
  t.equal((await undone(past)).order, 'robot | token');
});

t.test('an owner that is there needs no wave, and a circle of owners ends', async (t) => {
  const past = { 'a/shop/pod': object('pod', 'set'), 'b/shop/set': object('set') };
  t.equal((await undone(past, { 'b/shop/set': object('set', 'x') })).order, 'pod set');
  t.equal((await undone(past, { 'b/shop/set': object('other') })).order, 'set | pod');
  t.equal(
    (await undone({ 'a/shop/a': object('a', 'b'), 'b/shop/b': object('b', 'a') })).order,
    'a b',
  );
});

t.test('dependents that return to a namespace that exists get a warning', async (t) => {
  const past = { 'claims/shop/data': object('data', 'db'), 'sets/shop/db': object('db') };
  t.match((await undone(past)).warning, /^1 objects .* Stop every controller manager/);
  t.equal((await undone(past, { 'sets/shop/db': object('db') })).warning, undefined);
});

t.test('encrypted objects that may own each other get a warning', async (t) => {
  t.match(await undone({ 'namespaces/shop': encrypted, 'pods/shop/pod': encrypted }), {
    order: /^pod \| shop$/,
    warning: /Stop every controller manager/,
  });
});
