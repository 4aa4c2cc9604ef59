import type { SeededRandom } from '../base/seeded-random.js';
import { canForget, canSpare, isAbsent, isMinority } from './bearable-losses.js';
import type { SimCluster } from './cluster.js';
import type { Disk, Machine } from './machine.js';
import type { Fault, Weather } from './weather.js';

/* R10: a disk forgets what it has synced, as a cheap SSD does in a power cut, or a virtual machine that is reverted. */

/** Returns a function that sets the machine, which is down by then, back to this moment; or undefined if that is no longer possible. */
export function snapshotOf(cluster: SimCluster, machine: Machine): () => (() => void) | undefined {
  const stores = machine.roles.map((place) => ({ place, store: machine.copyStore(place) }));
  const [{ disk }, voter] = [machine, machine.role('coordinator').lastStatus?.id];
  const revert = (): void => {
    cluster.coverage.count('disk forgot');
    cluster.ghost.mayHaveForgotten = true;
    machine.hasForgotten = true;
    for (const { place, store } of stores) {
      place.disk = store && machine.copyStore(place, store);
      place.needsRefill = true;
      if (place.kind === 'coordinator' && place.hasTakenPart) place.older = true;
    }
  };
  return () =>
    machine.disk === disk && machine.role('coordinator').lastStatus?.id === voter
      ? revert
      : undefined;
}

/** Milliseconds between two snapshots of every server, from its first start on. */
const snapshotMs = 700;

/** The states that the disks of the servers have had. Unlike `snapshotOf`, these may be of another member id, or of none. */
export class PastDisks {
  readonly #cluster: SimCluster;
  readonly #reverts = new Map<Disk, (() => void)[]>();
  #isOver = false;

  constructor(cluster: SimCluster) {
    this.#cluster = cluster;
    this.#take();
  }

  #take(): void {
    if (this.#isOver) return;
    const cluster = this.#cluster;
    for (const machine of cluster.machines) {
      const isIntact = machine.roles.every(
        (p) => p.disk && !p.needsRefill && p.hurt === undefined && !p.rotten,
      );
      const revert = machine.isServer && isIntact && snapshotOf(cluster, machine)();
      if (revert) this.#reverts.set(machine.disk, [...this.of(machine), revert]);
    }
    cluster.schedule.after(snapshotMs, () => this.#take());
  }

  /** Oldest first. Each sets the machine, which must be down, back. */
  of({ disk }: Machine): readonly (() => void)[] {
    return this.#reverts.get(disk) ?? [];
  }

  stop(): void {
    this.#isOver = true;
  }
}

/** S10: a server boots from any earlier state of its disk. If it was the only voter then, nothing but a call can tell it. */
export const oldDisk: Fault = (weather, random) => {
  const { cluster } = weather;
  const machine = pickIntact(weather, random);
  const reverts = (machine && cluster.pastDisks?.of(machine)) ?? [];
  if (machine === undefined || reverts.length === 0 || weather.active > 0) return;
  if (!mayForget(weather, machine) || cluster.isInstalling()) return;
  weather.did('old disk', machine.id, 'boots from an earlier state of its disk');
  cluster.crash(machine, true);
  random.pick(reverts)();
  cluster.start(machine);
};

/** A separate node has no majority to rely on, only the other serving members. */
function mayForget({ cluster, active, mayWorsen }: Weather, machine: Machine): boolean {
  if (!mayWorsen) return false;
  if (machine.isServer) return isMinority(cluster, machine);
  return active === 0 && canSpare(cluster, machine.role('node'));
}

function pickIntact({ cluster }: Weather, random: SeededRandom): Machine | undefined {
  const intact = cluster.of('node').filter(({ machine }) => !isAbsent(cluster, machine));
  return intact.length === 0 ? undefined : random.pick(intact).machine;
}

/** All servers lose power. One disk has forgotten its last moments, and that server boots first. */
export const powerCutForgets: Fault = (weather, random) => {
  const { cluster } = weather;
  const forgetful = pickIntact(weather, random);
  if (forgetful === undefined) return;
  const snapshot = snapshotOf(cluster, forgetful);
  weather.later(random.between(10, random.pick([300, 3_000])), () => {
    const revert = snapshot();
    if (revert === undefined || !mayForget(weather, forgetful)) return;
    weather.did('power cut, one disk forgets', forgetful.id, 'forgets what it has synced');
    // A machine that boots late is absent. If each has all the data, and no node serves alone, one of them is enough.
    const isAnyEnough =
      cluster.serving.length === cluster.of('node').length &&
      (cluster.ghost.decided?.minCopies ?? 1) > 1 &&
      cluster.machines.every((each) => !isAbsent(cluster, each)) &&
      cluster
        .of('coordinator')
        .every((place) => place === cluster.leader || canForget(cluster, place));
    const bootMs = random.between(0, 3_000);
    for (const machine of cluster.machines.filter(({ isUp }) => isUp)) {
      cluster.crash(machine, true);
      const ownMs = bootMs + random.between(0, isAnyEnough ? 3_000 : 20);
      // These boots outlast the faults: nobody else may choose their order.
      weather.undo(machine === forgetful ? 0 : ownMs, () => cluster.start(machine));
    }
    cluster.crash(forgetful, true);
    revert();
  });
};

/**
 * A machine goes back to a snapshot, with its clock, and perhaps once more. Both starts then find the same incarnation on the disk, and
 * the clock behind it.
 */
export const machineReverted: Fault = (weather, random) => {
  const { cluster } = weather;
  const machine = pickIntact(weather, random);
  if (machine === undefined) return;
  const snapshot = snapshotOf(cluster, machine);
  const behindMs = random.pick([5_000, 60_000]);
  const goBack = (times: number): void => {
    const revert = snapshot();
    if (revert === undefined || !machine.isUp) return;
    if (!mayForget(weather, machine)) {
      weather.later(100, () => goBack(times));
      return;
    }
    weather.did('machine reverted', machine.id, 'goes back to a snapshot, with its clock');
    cluster.crash(machine, true);
    revert();
    cluster.start(machine);
    machine.process?.jumpWall(-behindMs);
    if (times > 1) weather.later(500, () => goBack(times - 1));
  };
  weather.later(random.between(10, 2_000), () => goBack(random.pick([1, 2, 2])));
};
