import { noBytes } from '../../../src/base/bytes.js';
import { systemClock } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import { timingDefault } from '../../../src/base/timing.js';
import { registryOf, rethrow, storeLoneGroup } from '../../../src/coordinator/lone-group.js';
import { timelineOf } from '../../../src/copy/archive/layout.js';
import {
  type RestoreSource,
  type RestoreTarget,
  restoreWith,
} from '../../../src/copy/archive/restore.js';
import { restoredView } from '../../../src/copy/backup/restore.js';
import { restoreNode } from '../../../src/copy/backup/restored-node.js';
import { DataFolder } from '../../../src/log/directory/data-folder.js';
import { leap } from '../../../src/model/operations/records.js';
import { check } from '../base/check.js';
import { MemoryEngine } from '../base/memory-engine.js';
import { SeededRandom } from '../base/seeded-random.js';
import { archiveVitalsIn, SimArchive } from './archive.js';
import { SimClient } from './client.js';
import { SimCluster } from './cluster.js';
import { wallStart } from './process.js';

/*
 * R37, R40: the life of one archive, across clusters. Production meets wrong clocks, damage, missing mounts and new keys, is copied
 * by drills, and is lost and restored. Each write gives one key a new value, so a restored value names the state that was chosen.
 */

/** More than the clock of a simulated machine is off. */
const marginMs = 3_200;

export const lifeEvents = [
  'wrong clock',
  'damage',
  'missing mount',
  'new key',
  'drill',
  'loss',
] as const;
export type LifeEvent = (typeof lifeEvents)[number];

/** Returns the events. Rejects with what a check has found. */
export async function runLife(seed: number, events = 5): Promise<readonly LifeEvent[]> {
  const random = new SeededRandom(seed);
  const life = new ArchiveLife(random.fork(), random.pick([1, 1, 3]));
  const planned = Array.from({ length: events }, () => random.pick(lifeEvents));
  await life.begin();
  for (const event of planned) await life.meet(event);
  return planned;
}

export class ArchiveLife {
  readonly archive: SimArchive;
  readonly #random: SeededRandom;
  readonly #servers: number;
  /** They run side by side, each in a world of its own. */
  readonly #running = new Set<SimCluster>();
  #production: SimCluster;
  #now = 0;
  #hasFork = false;
  /** Production's value at some true times, oldest first. */
  readonly #marks: { readonly time: number; readonly value: string }[] = [];

  constructor(random: SeededRandom, servers: number, readBackMs = 1_000) {
    this.#random = random;
    this.#servers = servers;
    this.archive = new SimArchive(random.fork(), { readBackMs });
    this.#production = this.#newCluster(servers);
  }

  get timeline(): string {
    return timelineOf(this.#production.ghost.decided ?? { clusterId: noBytes, lineage: 0 });
  }

  async begin(): Promise<void> {
    await this.#start(this.#production);
    await this.#mark();
  }

  /** Afterwards the newest state is restored, and every earlier time gives its state or a refusal. */
  async meet(event: LifeEvent): Promise<void> {
    await this.#events[event]();
    await this.#mark();
    const { time, value } = this.#marks.at(-1) ?? {};
    const timeline = this.#hasFork ? this.timeline : undefined;
    const found = [await this.valueAt({ timeline }), await this.valueAt({ timeline, time })];
    const facts = { event, value, found: found.map(String) };
    check(
      found.every((each) => each === value),
      'archive',
      'the newest state is restored',
      facts,
    );
    for (const mark of [...this.#marks, { value, time: undefined }]) {
      const past = await this.valueAt({ time: mark.time });
      const isRight = past === mark.value || past instanceof KeychainError;
      check(isRight, 'archive', 'a time gives its state, or a refusal', { event, mark, past });
    }
    check(this.archive.beneathMount.size === 0, 'archive', 'nothing is written beneath a mount');
  }

  /** The restored value, or the refusal. */
  valueAt(target: RestoreTarget): Promise<string | KeychainError | undefined> {
    return this.archive.restore(target).then(
      ({ keys }) => keys['key']?.value,
      (error: unknown) => (error instanceof KeychainError ? error : rethrow(error)),
    );
  }

  /** Loses all of production's disks, and restores it. */
  async lose(target: RestoreTarget): Promise<void> {
    this.#running.delete(this.#production);
    await this.pass(this.#random.pick([0, 60_000]));
    this.#production = await this.#restored(target, this.#servers);
  }

  readonly #events: Readonly<Record<LifeEvent, () => Promise<void>>> = {
    'wrong clock': async () => {
      const machine = this.#random.pick(this.#production.machines);
      const stepMs = this.#random.pick([-1, 1]) * this.#random.between(3_600_000, 400 * 86_400_000);
      machine.process?.jumpWall(stepMs);
      await this.#mark();
      if (this.#random.chance(0.5)) machine.process?.jumpWall(-stepMs);
      else this.#production.restart(machine, false);
    },
    damage: async () => {
      const own = [...this.archive.objects.keys()].filter((name) => name.includes(this.timeline));
      this.archive.harm(this.#random.pick(own), this.#random.pick(['lost', 'damaged']), this.#now);
      await this.pass(this.archive.promiseMs);
    },
    'missing mount': async () => {
      this.archive.isMounted = () => false;
      this.#production.restart(this.#random.pick(this.#production.machines), true);
      await this.#put(this.#production, 'unmounted');
      await this.pass(2_000);
      this.archive.heal();
      await this.#archived(this.#production);
    },
    'new key': async () => {
      this.archive.rotateKey({ keepsOld: this.#random.chance(0.5) });
      for (const machine of this.#production.machines) this.#production.restart(machine, false);
      await this.pass(this.archive.promiseMs);
    },
    drill: async () => {
      const drill = await this.#restored({ timeline: this.timeline }, 1);
      await this.#put(drill, 'test data');
      await this.#rest(this.#marks.at(-1)?.value ?? '');
      await this.#put(drill, 'more test data');
      await this.#archived(drill);
      this.#running.delete(drill);
      this.#hasFork = true;
      const found = await this.valueAt({});
      check(found instanceof KeychainError, 'archive', 'a restore asks at a fork', { found });
    },
    loss: () => this.lose({ flag: 'latest', timeline: this.#hasFork ? this.timeline : undefined }),
  };

  async #mark(): Promise<void> {
    const value = `value ${this.#marks.length}`;
    await this.#put(this.#production, value);
    await this.#rest(value);
    await this.#archived(this.#production);
  }

  async #rest(value: string): Promise<void> {
    this.#marks.push({ value, time: wallStart + this.#now + marginMs });
    await this.pass(2 * marginMs);
  }

  async #put(cluster: SimCluster, value: string): Promise<void> {
    const put = { key: Buffer.from('key'), value: Buffer.from(value) };
    const client = new SimClient('client', cluster, this.#random.fork());
    let isSettled = false;
    const written = client.write(
      (request) => ({ $case: 'put', value: { ...put, request } }),
      () => undefined,
    );
    void Promise.allSettled([written]).then(() => {
      isSettled = true;
    });
    await this.#until('a write is answered', () => isSettled);
    await written;
  }

  #archived(cluster: SimCluster): Promise<void> {
    return this.#until('status promises the newest revision', () => {
      const { shipping } =
        archiveVitalsIn(cluster, cluster.ghost.decided?.members.at(-1)?.id) ?? {};
      return (
        cluster.serving.length === cluster.machines.length &&
        shipping?.revision === cluster.ghost.revision
      );
    });
  }

  #newCluster(count: number): SimCluster {
    const { archive } = this;
    const options = {
      servers: { count },
      timing: timingDefault,
      drift: 0,
      compaction: {},
    };
    return new SimCluster({ ...options, archive, random: this.#random.fork() });
  }

  async #start(cluster: SimCluster): Promise<void> {
    await cluster.pass(this.#now);
    this.#running.add(cluster);
    cluster.startAll();
    await this.#archived(cluster);
  }

  async #restored(target: RestoreTarget, servers: number): Promise<SimCluster> {
    const cluster = this.#newCluster(servers);
    const aheadMs = this.#random.pick([0, 86_400_000]);
    const reader = this.archive
      .reader()
      .with({ clock: { ...systemClock, wall: () => wallStart + this.#now + aheadMs } });
    await restoreWith(reader, target, (source) => this.#fillDisk(cluster, source));
    await this.#start(cluster);
    return cluster;
  }

  /** As `restoreSnapshot`, on the simulated disk of the first server. */
  async #fillDisk(
    cluster: SimCluster,
    { file, lastRevision, metaRecords }: RestoreSource,
  ): Promise<void> {
    const machine = cluster.named('s1');
    const { id, address } = machine;
    const [random, time] = [this.#random, wallStart + this.#now];
    const stores = { node: new MemoryEngine(), coordinator: new MemoryEngine() };
    const [place, clusterId] = [{ id, dir: id, random }, random.bytes(16)];
    const node = {
      ...place,
      clusterId,
      metaRecords,
      fatal: rethrow,
      revisionAfter: () => lastRevision + leap,
    };
    const { revision, storeId } = await restoreNode(file, {
      ...node,
      openEngine: async () => stores.node,
    });
    const registry = registryOf(restoredView({ id, address, storeId, since: time }, { clusterId }));
    const folder = await DataFolder.open({
      ...place,
      kind: 'coordinator',
      openEngine: async () => stores.coordinator,
    });
    await storeLoneGroup(folder, { id, address, time, registry, removed: [] });
    for (const kind of ['node', 'coordinator'] as const) {
      const role = machine.role(kind);
      role.disk = stores[kind];
      role.disk = machine.copyStore(role);
    }
    cluster.ghost.committed.push({
      generation: 1,
      request: '',
      checksum: 0,
      revision,
      payload: noBytes,
    });
    cluster.ghost.committedAt.push(this.#now);
  }

  async pass(milliseconds: number): Promise<void> {
    for (const end = this.#now + milliseconds; this.#now < end; this.#now += 100)
      for (const cluster of this.#running) await cluster.pass(100);
  }

  async #until(what: string, isSo: () => boolean): Promise<void> {
    for (const end = this.#now + 60_000; !isSo(); await this.pass(100))
      check(this.#now < end, 'liveness', what);
  }
}
