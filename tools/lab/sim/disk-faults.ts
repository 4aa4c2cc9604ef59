import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { blockKey, blockPrefix, endOfPrefix } from '../../../src/log/engine/keys.js';
import { nameOf } from '../../../src/log/engine/record.js';
import { kindOf, nodesOf, removedIn } from '../../../src/model/view.js';
import { isVoter } from '../../../src/raft/group.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { objectKeys } from './alterations.js';
import { canForget, canSpare } from './bearable-losses.js';
import type { SimCluster } from './cluster.js';
import type { Machine, Place } from './machine.js';
import { type Fault, pickUp, type Weather } from './weather.js';

/** All serving nodes die together, and one of them returns without its folder: the others have the data. */
export const chainDiesOneLost: Fault = (weather, random) => {
  const place = spare(weather, random);
  if (place === undefined) return;
  const { cluster } = weather;
  weather.did('chain dies, one folder lost', 'nodes', `are killed; ${place.id} loses its folder`);
  cluster.coverage.count('lost folder');
  place.hurt = cluster.memberIncarnation(place);
  for (const node of cluster.of('node')) {
    cluster.crash(node, random.chance(0.5));
    // The node that lost its folder comes back first.
    const after = node === place ? random.between(0, 1_000) : random.between(500, 4_000);
    weather.later(after, () => cluster.start(node));
  }
  loseStore(place);
};

/** All serving nodes die together. One machine goes back to an older copy of its disk, and its node returns first. */
export const chainDiesOneOlder: Fault = (weather, random) => {
  const place = spare(weather, random);
  const older = place?.machine.copyStore(place);
  if (place === undefined || older === undefined) return;
  const { cluster } = weather;
  const { length } = cluster.ghost.committed;
  const heartbeats = 5 * cluster.timing.heartbeatMs;
  const isNewer = (): boolean => cluster.ghost.committed.length > length;
  // Coordinators hear of commits with the next heartbeat: they could not notice the loss of younger ones.
  cluster.schedule.after(random.between(100, 2_000), () => {
    if (!isNewer()) return;
    weather.later(heartbeats, () => {
      const isSpare = weather.mayWorsen && weather.active === 0 && canSpare(cluster, place);
      if (!isSpare) return;
      weather.did('chain dies, one folder older', 'nodes', `are killed; ${place.id} goes back`);
      place.hurt = cluster.memberIncarnation(place);
      for (const node of cluster.of('node')) {
        cluster.crash(node, random.chance(0.5));
        const after = node === place ? random.between(0, 1_000) : random.between(1_500, 4_000);
        weather.later(after, () => cluster.start(node));
      }
      place.disk = older;
      cluster.coverage.count('older folder');
    });
  });
};

export const slowDisk: Fault = (weather, random) => {
  const place = random.pick(weather.cluster.places);
  const stall = random.between(50, 3_000);
  weather.did('disk stalls', place.id, `its disk answers nothing for ${Math.round(stall)} ms`);
  place.stalledUntil = weather.cluster.schedule.now + stall;
};

/** One node is slow for a while, or until the faults are over: its disk, or its network link. */
export const slowMember: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = random.pick(cluster.of('node'));
  const syncMs = random.pick([0, 100, 500, 2_000]);
  weather.did('slow', place.id, syncMs > 0 ? `each sync takes ${syncMs} ms` : 'loses packets');
  if (syncMs > 0) place.disk?.slowSyncs(syncMs);
  else cluster.network.lossy.add(place.id);
  weather.undo(random.between(1_000, 8_000), () => {
    place.disk?.slowSyncs(0);
    cluster.network.lossy.delete(place.id);
  });
};

/** Another program fills the disks of some nodes for a while. */
export const filling: Fault = (weather, random) => {
  const { cluster } = weather;
  const full = cluster.of('node').filter(() => random.chance(0.4));
  weather.did('filling', 'nodes', `the disks of [${full.map(({ id }) => id)}] fill up`);
  const fileSystems = full.flatMap((place) => place.machine.roles).map((p) => p.fileSystem);
  weather.undo(random.between(200, 3_000), () => {
    for (const fileSystem of fileSystems) fileSystem.freeTaken();
  });
  for (const fileSystem of fileSystems) fileSystem.fill({ takesReserve: random.chance(0.3) });
};

export const failingDisk: Fault = (weather, random) => {
  const place = pickUp(weather, random, [
    ...weather.cluster.of('node'),
    ...weather.cluster.of('coordinator'),
  ]);
  if (place === undefined) return;
  const isFull = random.chance(0.5);
  weather.did('disk fails', place.id, isFull ? 'its disk is full' : 'its disk fails to sync');
  const { full, failing } = place.fileSystem.errors;
  if (isFull) place.disk?.failWrites(full);
  else place.disk?.failSyncs(failing);
};

/** A node that may lose synced data: another one serves with all of it, and nothing else is broken. */
export function spare(weather: Weather, random: SeededRandom): Place | undefined {
  if (weather.active > 0) return undefined;
  const { cluster } = weather;
  const serving = (cluster.ghost.decided?.members ?? []).filter(
    (m) => m.state === MemberState.SERVING,
  );
  const able = cluster
    .of('node')
    .filter((p) => serving.some((m) => m.id === p.id) && p.disk !== undefined);
  const may = able.filter((place) => canSpare(cluster, place));
  return may.length === 0 ? undefined : random.pick(may);
}

export function hurt(weather: Weather, random: SeededRandom, place: Place): void {
  place.hurt = weather.cluster.memberIncarnation(place);
  weather.cluster.schedule.after(random.between(0, 1_500), () => weather.cluster.start(place));
}

/** The directory of a node that is down is gone. If its coordinator has stored nothing yet, that is the whole disk of its server. */
export function loseStore(place: Place): void {
  const { machine } = place;
  place.disk = undefined;
  place.rotten = false;
  place.needsRefill = true;
  machine.replaces ||= machine.isServer && machine.role('coordinator').hasTakenPart !== true;
}

function countPair({ cluster }: Weather, place: Place): void {
  const { serving } = cluster;
  if (serving.length === 2 && serving.includes(place))
    cluster.coverage.count('member damaged in a chain of two');
}

/** The data folder of a node is gone. */
export const loseFolder: Fault = (weather, random) => {
  const place = spare(weather, random);
  if (place === undefined) return;
  weather.did('folder lost', place.id, 'loses its data folder');
  weather.cluster.coverage.count('lost folder');
  weather.cluster.crash(place, random.chance(0.5));
  loseStore(place);
  hurt(weather, random, place);
};

/** A node hangs and its folder is given up. Another process takes its name: both live for a while. */
export const usurp: Fault = (weather, random) => {
  const place = spare(weather, random);
  if (place === undefined) return;
  weather.did('name taken over', place.id, 'hangs, and another process takes its name');
  weather.cluster.coverage.count('lost folder');
  place.hurt = weather.cluster.memberIncarnation(place);
  weather.cluster.usurp(place, random.between(100, 2_000));
};

/** While a node is down, a record on its disk changes or is lost. */
export const damage: Fault = (weather, random) => {
  const place = spare(weather, random);
  if (place === undefined) return;
  weather.cluster.crash(place, true);
  damageBlock(weather, random, place);
  hurt(weather, random, place);
};

export function damageBlock(weather: Weather, random: SeededRandom, place: Place): void {
  const { disk } = place;
  const end = Buffer.from(endOfPrefix(blockPrefix));
  const first = Buffer.from(blockKey(0));
  const keys = (disk?.durableKeys ?? []).filter(
    (key) => Buffer.compare(key, first) >= 0 && Buffer.compare(key, end) < 0,
  );
  if (disk !== undefined && keys.length > 0) {
    const key = random.pick(keys);
    const isHole = random.chance(0.5);
    weather.did('record damaged', place.id, isHole ? 'a block is gone' : 'a block has changed');
    countPair(weather, place);
    if (isHole) disk.lose(key);
    else disk.flipByte(key, random.int(20));
  }
}

/** An object's record changes under a running node: the node may refuse it, and must never serve it. */
export const rot: Fault = (weather, random) => {
  const nodes = weather.cluster.of('node');
  // A node that is alone refuses the object for ever, and keeps the rest.
  const place = nodes.length === 1 ? pickUp(weather, random, nodes) : spare(weather, random);
  if (place !== undefined) rotObject(weather, random, place);
};

export function rotObject(weather: Weather, random: SeededRandom, place: Place): void {
  const { disk } = place;
  if (disk === undefined) return;
  const keys = objectKeys(disk);
  if (keys.length === 0) return;
  weather.did('object rots', place.id, 'an object has changed on its disk');
  countPair(weather, place);
  const key = random.pick(keys);
  disk.flipByte(key, random.int(8));
  place.rottenRecords = [...(place.rottenRecords ?? []), nameOf(key)];
  place.rotten = true;
  place.needsRefill = true;
}

/** For a while a disk reports syncs that it doesn't do; then the power goes. */
export const lyingDisk: Fault = (weather, random) => {
  const place = spare(weather, random);
  if (place === undefined) return;
  const { cluster } = weather;
  weather.did('disk lies', place.id, 'its disk says yes and does not sync');
  const { disk, process } = place;
  disk?.ignoreSyncs(true);
  cluster.schedule.after(random.between(50, 1_500), () => {
    if (place.process !== process || cluster.isDown(place)) return;
    if (weather.active > 0 || !canSpare(cluster, place)) {
      disk?.ignoreSyncs(false);
      return;
    }
    cluster.crashAsIs(place, true);
    hurt(weather, random, place);
  });
};

/** The coordinators that vote, or are about to: not those of replicas, learners and removed servers. */
function groupOf(cluster: SimCluster): readonly Place[] {
  const view = cluster.ghost.decided;
  const voteless = [...removedIn(view), ...nodesOf(view).filter((m) => kindOf(m) !== 'full')];
  const { members = [] } = cluster.leader?.raft?.status.group ?? {};
  const voting = members.flatMap(({ address, learner }) => (learner ? [] : address));
  const isDue = ({ id, isSpare }: Machine): boolean =>
    !isSpare && voteless.every((each) => each.id !== id);
  return cluster
    .of('coordinator')
    .filter(({ machine }) => isDue(machine) || voting.includes(machine.address));
}

/** The coordinators that the others can do without: those are a majority, with whole disks. */
function spareCoordinators(cluster: SimCluster): readonly Place[] {
  const group = groupOf(cluster);
  const hasVote = ({ lastStatus: last }: Place): boolean => !!last && isVoter(last.group, last.id);
  const whole = cluster.wholeCoordinators.filter(
    (place) => group.includes(place) && hasVote(place),
  );
  return whole.length - 1 > group.length / 2 ? whole : [];
}

function spareCoordinator(weather: Weather, random: SeededRandom): Place | undefined {
  const spares = spareCoordinators(weather.cluster);
  return spares.length === 0 ? undefined : pickUp(weather, random, spares);
}

/** A coordinator starts with an older copy of its folder. */
export const coordinatorGoesBack: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = spareCoordinator(weather, random);
  const copy = place?.machine.copyStore(place);
  if (place === undefined || copy === undefined) return;
  const goBack = (): void => {
    if (!spareCoordinators(cluster).includes(place) || !canForget(cluster, place)) return;
    weather.did('coordinator goes back', place.id, 'starts with an older copy of its folder');
    cluster.crash(place, false);
    place.disk = copy;
    place.older = true;
    cluster.start(place);
  };
  weather.later(random.between(100, 3_000), goBack);
};

/** A coordinator that the others can refill: they are a majority, or it is one of two. */
function refillable(weather: Weather, random: SeededRandom): Place | undefined {
  const { cluster } = weather;
  if (cluster.of('coordinator').some(({ machine }) => machine.replaces)) return undefined;
  const all = groupOf(cluster);
  const learners = cluster.wholeCoordinators.filter((place) => !all.includes(place));
  if (learners.length > 0 && random.chance(0.3)) return pickUp(weather, random, learners);
  const isWholePair = all.length === 2 && all.every((place) => isVoterOfPair(cluster, place));
  return isWholePair ? random.pick(all) : spareCoordinator(weather, random);
}

function isVoterOfPair(cluster: SimCluster, place: Place): boolean {
  const { members = [] } = place.raft?.appliedEntry.group ?? {};
  const voters = members.filter(({ learner }) => !learner);
  return voters.length === 2 && cluster.wholeCoordinators.includes(place);
}

/** A coordinator's disk is damaged while it is down: it gets a new store, which the others fill. */
export const coordinatorDamage: Fault = (weather, random) => {
  const place = refillable(weather, random);
  if (place === undefined) return;
  weather.did('coordinator damaged', place.id, 'its log is damaged');
  weather.cluster.crash(place, false);
  damageBlock(weather, random, place);
  place.hurt = -1;
  weather.restartSoon(random, place);
};

/** A node or coordinator stops in order. Then its write-ahead log loses a batch, and keeps the later ones. */
export const batchLost: Fault = (weather, random) => {
  const place = random.chance(0.3) ? refillable(weather, random) : spare(weather, random);
  if (place !== undefined) loseBatch(weather, random, place, { leaves: true });
};

/** `leaves`: a node leaves the chain before it stops. `done`: called when the batch is lost. */
export function loseBatch(
  weather: Weather,
  random: SeededRandom,
  place: Place,
  { leaves, done }: { readonly leaves: boolean; readonly done?: () => void },
): void {
  const { cluster } = weather;
  const { disk, process } = place;
  disk?.loseNextWrite();
  const lose = (): void => {
    if (disk === undefined || !weather.mayWorsen) return;
    if (place.kind === 'node' && !canSpare(cluster, place)) return;
    if (place.kind === 'coordinator' && cluster.wholeCoordinators.length < wholeBefore) return;
    weather.did('batch lost', place.id, 'has lost a batch after an orderly stop');
    place.disk = disk.withoutLostWrite();
    place.hasLostBatch = true;
    place.hurt = place.kind === 'node' ? cluster.memberIncarnation(place) : -1;
    countPair(weather, place);
    done?.();
  };
  const wholeBefore = cluster.wholeCoordinators.length;
  weather.later(random.between(20, 1_000), () => {
    if (place.process !== process || place.machine.running === undefined) return;
    const exited = (): void => {
      lose();
      weather.restartSoon(random, place);
    };
    cluster.stop(place, exited, { leaves });
  });
}
