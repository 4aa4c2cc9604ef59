import t from 'tap';
import { KeychainError } from '../../../src/base/errors.js';
import { Controllers } from '../../../src/copy/undo/controllers.js';
import { leaderLeaseIn } from '../../../src/copy/undo/leader-lease.js';
import { applyWaves, Plan, type Target, type Version } from '../../../src/copy/undo/undo.js';
import { ManualClock } from '../../support/manual-clock.js';

type Objects = Readonly<Record<string, string>>;

const leaseKey = '/k/leases/kube-system/kube-controller-manager';
const leaseOf = (holderIdentity: string): string =>
  JSON.stringify({ kind: 'Lease', spec: { holderIdentity, leaseDurationSeconds: 15 } });
const kubernetes = { '/k/namespaces/kube-system': 'any' };
const led = { ...kubernetes, [leaseKey]: leaseOf('manager') };

function object(uid: string, owner?: string): string {
  const ownerReferences = owner && [{ uid: owner, name: owner }];
  return JSON.stringify({ kind: 'X', metadata: { uid, ownerReferences } });
}

const withOwner = (key: string): Objects => ({
  '/k/example.com/widgets/shop/top': object('top'),
  '/k/sets/shop/db': object('db', 'top'),
  [key]: object('last', 'db'),
});
const withPod = withOwner('/k/pods/shop/db-0');
const withClaim = withOwner('/k/claims/shop/db-0');

/** A store, and an undo that creates objects in it. */
class Scene {
  readonly clock = new ManualClock();
  readonly keys = new Map<string, Version>();
  /** The undo's writes, each with its second: the last part of a key, or the holder of the Lease. */
  readonly writes: string[] = [];
  readonly notices: string[] = [];
  /** Is called before each request, and may throw. */
  intercept: (method: keyof Target, key: string) => unknown = () => undefined;
  preview: string | undefined;
  #revision = 1;

  constructor(present: Objects) {
    for (const [key, value] of Object.entries(present)) this.put(key, value);
  }

  put(key: string, value: string | Uint8Array): void {
    this.keys.set(key, { value: Buffer.from(value), revision: ++this.#revision });
  }

  deny(method: keyof Target): void {
    this.intercept = (called, key) => {
      if (called === method && key.includes('/leases/'))
        throw new KeychainError('NOT_PERMITTED', 'no');
    };
  }

  readonly #target: Target = {
    read: async (key) => {
      await this.intercept('read', `${Buffer.from(key)}`);
      return this.keys.get(`${Buffer.from(key)}`);
    },
    write: async (batch) => {
      await this.intercept('write', `${Buffer.from(batch[0]?.key ?? [])}`);
      return batch.map(({ key, value = Buffer.of(), expected }) => {
        const name = `${Buffer.from(key)}`;
        if ((this.keys.get(name)?.revision ?? 0) !== expected) return false;
        this.put(name, value);
        const what =
          leaderLeaseIn(value)?.holder.replace('keychaindb-', '') ?? name.split('/').at(-1);
        this.writes.push(`${this.clock.monotonic() / 1_000} ${what || 'released'}`);
        return true;
      });
    },
  };

  /** Resolves with the error, if there is one. */
  async undo(objects: Objects): Promise<string | undefined> {
    const past = Object.entries(objects)
      .map(([key, value]) => ({ key: Buffer.from(key), value: Buffer.from(value), revision: 1 }))
      .sort((a, b) => Buffer.compare(a.key, b.key));
    const [plan, target] = [new Plan(), this.#target];
    const comparison = { past, present: [], onlyMissing: false };
    const batches = await Array.fromAsync(plan.batches(comparison, () => undefined));
    const notice = (text: string): void => void this.notices.push(text);
    const controllers = await Controllers.of(plan, { target, clock: this.clock, id: '1', notice });
    this.preview = controllers.preview;
    const writing = { target, batchesAtOnce: 1, written: () => undefined };
    let outcome: { readonly error: string | undefined } | undefined;
    void controllers
      .whilePaused((pacing) => applyWaves(plan.waves(batches), { ...writing, pacing }))
      .then(() => undefined, String)
      .then((error) => (outcome = { error }));
    for (;;) {
      await new Promise(setImmediate);
      if (outcome !== undefined) return outcome.error;
      await this.clock.pass(1_000);
    }
  }
}

const held = [0, 2, 4, 6, 8, 10, 12, 14].map((second) => `${second} undo_1`);

t.test('an undo holds the Lease for its duration, writes, and releases it', async (t) => {
  const scene = new Scene(led);
  t.equal(await scene.undo(withClaim), undefined);
  t.match(scene.preview, /will pause for 15 s.*k3s/);
  t.strictSame(scene.writes, [...held, '15 top', '15 db', '15 db-0', '15 released']);
  t.strictSame(scene.notices, ['waiting 15 s for the controller manager to exit']);
  t.equal(scene.clock.timers, 0);
});

t.test('only an object that may own others pauses the controllers', async (t) => {
  const secret = { '/k/secrets/shop/s': object('s') };
  for (const [past, pauses] of [
    [{ '/k/deployments/shop/web': object('web') }, true],
    [{ '/k/minions/node': object('node') }, true],
    [{ '/k/pods/shop/web': 'k8s:enc:aescbc:v1:key1:…' }, true],
    [{ ...secret, '/k/configmaps/shop/c': object('c', 's') }, true],
    [secret, false],
    [{ '/k/manifests/shop/web': 'apiVersion: v1\nkind: Pod\n' }, false],
    [{ '/other/pods/shop/web': 'k8s:enc:aescbc:v1:key1:…' }, false],
  ] as const) {
    const scene = new Scene(led);
    t.equal(await scene.undo(past), undefined);
    t.equal(scene.writes.includes('0 undo_1'), pauses, Object.keys(past).join());
    t.equal(scene.preview !== undefined, pauses);
  }
});

t.test('no plan writes the Lease itself', async (t) => {
  const scene = new Scene(kubernetes);
  await scene.undo({ [leaseKey]: leaseOf('manager') });
  t.strictSame(scene.writes, []);
});

t.test('a renewal by the leader, and a failed one by the undo, do no harm', async (t) => {
  const scene = new Scene(led);
  let requests = 0;
  scene.intercept = (method) => {
    if (method === 'write' && ++requests === 1) scene.put(leaseKey, leaseOf('manager'));
    if (scene.clock.monotonic() === 4_000) throw new KeychainError('NOT_SERVING', 'failover');
  };
  t.equal(await scene.undo(withClaim), undefined);
  t.strictSame(scene.writes.slice(0, 3), ['0 undo_1', '2 undo_1', '6 undo_1']);
});

t.test('an undo that loses the Lease writes no more, and leaves it to its holder', async (t) => {
  const taken = new Scene(led);
  taken.clock.after(5_000, () => taken.put(leaseKey, leaseOf('other')));
  t.match(await taken.undo(withClaim), /has lost the Lease/);
  t.strictSame(taken.writes, held.slice(0, 3));

  const stalled = new Scene(led);
  stalled.intercept = (_, key) => key.endsWith('/top') && stalled.clock.stall(15_000);
  t.match(await stalled.undo(withClaim), /has lost the Lease/);
  t.notOk(stalled.keys.has('/k/claims/shop/db-0'));
});

const obstacles: Readonly<Record<string, (scene: Scene) => unknown>> = {
  'is absent': (scene) => scene.keys.delete(leaseKey),
  'may not read': (scene) => scene.deny('read'),
  'may not write': (scene) => scene.deny('write'),
  'is encrypted': (scene) => scene.put(leaseKey, 'k8s:enc:aescbc:v1:key1:…'),
};

t.test(
  'without the Lease, a plan with a hazard is refused, and another ends with advice',
  async (t) => {
    for (const [obstacle, arrange] of Object.entries(obstacles)) {
      const scene = new Scene(led);
      arrange(scene);
      const lease = scene.keys.get(leaseKey);
      scene.clock.after(2_000, () => lease && scene.put(leaseKey, lease.value));
      t.match(
        await scene.undo(withClaim),
        new RegExp(`${obstacle}.*empty volume claims.*writes nothing`),
      );
      t.strictSame(scene.writes, []);

      const harmless = new Scene(led);
      arrange(harmless);
      t.equal(await harmless.undo(withPod), undefined);
      t.strictSame(harmless.writes, ['0 top', '0 db', '2 db-0']);
      t.match(harmless.notices, [/^restart every controller manager/]);
    }
  },
);

t.test('a Lease that nobody renews need not be taken', async (t) => {
  for (const obstacle of ['may not write', 'is encrypted']) {
    const scene = new Scene(led);
    obstacles[obstacle]?.(scene);
    t.equal(await scene.undo(withClaim), undefined);
    t.strictSame(scene.writes, ['15 top', '15 db', '15 db-0']);
  }
});

t.test('a Lease in Protobuf changes only in its holder and its time', async (t) => {
  const stored = (holder: string, time: string): Buffer => {
    const part = (tag: string, hex: string): string =>
      tag + (hex.length / 2).toString(16).padStart(2, '0') + hex;
    const text = (tag: string, value: string): string =>
      part(tag, Buffer.from(value).toString('hex'));
    const spec = `${text('0a', holder)}101e${part('1a', '08011000')}${part('22', time)}2803`;
    const content = part('0a', text('0a', 'name')) + part('12', spec);
    return Buffer.from(
      `6b387300${part('0a', text('12', 'Lease'))}${part('12', content)}1a002200`,
      'hex',
    );
  };
  const lease = leaderLeaseIn(stored('manager', '08021000'));
  t.hasStrict(lease, { holder: 'manager', durationMs: 30_000 });
  // 300 s, and 1,000,000 ns.
  t.strictSame(
    Buffer.from(lease?.renewedBy('undo', 300_001) ?? []),
    stored('undo', '08ac0210c0843d'),
  );
  t.equal(leaderLeaseIn(stored('manager', '').subarray(0, -8)), undefined);
});
