import { SeededRandom } from '../base/seeded-random.js';
import { damageBesideFailingDisk, damageOnFailingDisk, memberLosesBatch } from './damage-faults.js';
import {
  batchLost,
  chainDiesOneLost,
  chainDiesOneOlder,
  coordinatorDamage,
  coordinatorGoesBack,
  damage,
  failingDisk,
  filling,
  loseFolder,
  lyingDisk,
  rot,
  slowDisk,
  slowMember,
  usurp,
} from './disk-faults.js';
import {
  badWeather,
  clog,
  coordinatorsSplit,
  cutFromCoordinators,
  cutPair,
  isolate,
  split,
  streamDies,
} from './network-faults.js';
import { drain, recover, removeAndAdd, reorder, spares } from './operator-faults.js';
import { addressRecycled } from './other-cluster.js';
import {
  chainDies,
  coordinatorBlinks,
  coordinatorsLosePower,
  crash,
  endNode,
  pause,
  powerCut,
  serverDies,
  starve,
  twoDie,
  wallJump,
} from './process-faults.js';
import { serverReplaced, serverStops } from './server-faults.js';
import { snapshotBreaks } from './snapshot-faults.js';
import {
  lengthChanges,
  memberStaysAway,
  sourceFails,
  spareClogged,
  spareCutOff,
  spareDamaged,
  spareDies,
  sparePaused,
} from './spare-faults.js';
import type { Fault, Weather } from './weather.js';

/** One fault of a run's schedule. It draws its chances from its own seed, so that others can be left out around it. */
export interface PlannedFault {
  readonly index: number;
  /** Milliseconds after the faults begin. */
  readonly at: number;
  readonly kind: FaultKind;
  readonly seed: number;
}

/** Every kind of fault. */
const faults = {
  'crash node': crash('node'),
  'crash coordinator': crash('coordinator'),
  'crash proxy': crash('proxy'),
  'server dies': serverDies,
  'power cut': powerCut,
  'coordinators lose power': coordinatorsLosePower,
  'coordinator blinks': coordinatorBlinks,
  'coordinators split': coordinatorsSplit,
  'chain dies': chainDies,
  'chain dies, one folder lost': chainDiesOneLost,
  'chain dies, one folder older': chainDiesOneOlder,
  'two die': twoDie,
  pause,
  'processor busy': starve,
  'cut pair': cutPair,
  'cut from coordinators': cutFromCoordinators,
  isolate,
  split,
  clog,
  'bad weather': badWeather,
  'stream dies silently': streamDies,
  'operator removes and adds': removeAndAdd,
  'operator drains': drain,
  'node ends': endNode,
  'operator reorders': reorder,
  'operator keeps spares': spares,
  'operator recovers': recover,
  'wall clock jumps': wallJump,
  'disk stalls': slowDisk,
  slow: slowMember,
  filling,
  'disk fails': failingDisk,
  'folder lost': loseFolder,
  'name taken over': usurp,
  'record damaged': damage,
  'object rots': rot,
  'disk lies': lyingDisk,
  'coordinator damaged': coordinatorDamage,
  'coordinator goes back': coordinatorGoesBack,
  'snapshot breaks': snapshotBreaks,
  'batch lost': batchLost,
} as const satisfies Readonly<Record<string, Fault>>;

const ofServers = {
  'server stops': serverStops,
  'server replaced': serverReplaced,
  'address recycled': addressRecycled,
};
const ofSpares = {
  'spare dies': spareDies,
  'spare paused': sparePaused,
  'spare cut off': spareCutOff,
  'spare clogged': spareClogged,
  'spare damaged': spareDamaged,
  'source fails': sourceFails,
  'member stays away': memberStaysAway,
  'length changes': lengthChanges,
};
const ofDamage = {
  'member loses a batch': memberLosesBatch,
  'damage beside a failing disk': damageBesideFailingDisk,
  'damage on a failing disk': damageOnFailingDisk,
};
const allFaults = { ...faults, ...ofServers, ...ofSpares, ...ofDamage };

export type FaultKind = keyof typeof allFaults;
export const faultKinds = Object.keys(faults) as readonly FaultKind[];

/** Begins a planned fault, unless the cluster is to be spared. */
export function inject(weather: Weather, { kind, seed }: PlannedFault): void {
  if (weather.mayWorsen) allFaults[kind](weather, new SeededRandom(seed));
}

/** Drawn more often than others. */
const common: readonly FaultKind[] = ['crash node', 'pause', 'cut pair'];

/** Faults that make the coordinators change their leader, and give them something to decide. */
const ofCoordinators: readonly FaultKind[] = [
  'crash coordinator',
  'coordinators lose power',
  'coordinator blinks',
  'coordinator blinks',
  'coordinators split',
  'coordinators split',
  'cut pair',
  'pause',
  'disk stalls',
  'bad weather',
  'operator removes and adds',
  'operator removes and adds',
  'operator drains',
  'operator reorders',
  'operator reorders',
  'operator keeps spares',
];

/** Draws the faults of a run from a mix that the seed chooses (swarm testing: not every kind in every run). */
export function planFaults(random: SeededRandom, milliseconds: number): readonly PlannedFault[] {
  // Some runs are all about the coordinators, at a pace that would leave no chain standing.
  const isAboutCoordinators = random.chance(0.2);
  const kinds = isAboutCoordinators ? ofCoordinators : [...faultKinds, ...common];
  const mix = kinds.filter(() => random.chance(isAboutCoordinators ? 0.7 : 0.4));
  if (mix.length === 0) return [];
  const everyMs = isAboutCoordinators ? random.between(20, 300) : random.between(200, 2_500);
  return planned(random, mix, everyMs, milliseconds);
}

/** The other faults let a role fail alone, or rely on coordinators that outlive the nodes. */
const forServers: readonly FaultKind[] = [
  'server stops',
  'server stops',
  'server replaced',
  'server replaced',
  'crash node',
  'power cut',
  'two die',
  'pause',
  'processor busy',
  'cut pair',
  'isolate',
  'split',
  'clog',
  'bad weather',
  'stream dies silently',
  'operator drains',
  'operator reorders',
  'disk stalls',
  'disk fails',
  'address recycled',
  'address recycled',
  'batch lost',
  'coordinator damaged',
  'wall clock jumps',
];

export function planServerFaults(
  random: SeededRandom,
  milliseconds: number,
): readonly PlannedFault[] {
  const mix = forServers.filter(() => random.chance(0.4));
  return mix.length === 0 ? [] : planned(random, mix, random.between(200, 2_000), milliseconds);
}

/** The other faults hit spares, too, but by chance only, and those that damage a disk never do. */
export function addSpareFaults(
  others: readonly PlannedFault[],
  random: SeededRandom,
  milliseconds: number,
): readonly PlannedFault[] {
  const mix = (Object.keys(ofSpares) as readonly FaultKind[]).filter(() => random.chance(0.5));
  if (mix.length === 0) return others;
  return merged(others, planned(random, mix, random.between(500, 2_500), milliseconds));
}

const forDamage: readonly FaultKind[] = [
  'member loses a batch',
  'damage beside a failing disk',
  'damage beside a failing disk',
  'damage on a failing disk',
  'filling',
];

/** The other faults that damage a disk seldom meet a moment at which the chain can bear them. */
export function addDamageFaults(
  others: readonly PlannedFault[],
  random: SeededRandom,
  milliseconds: number,
): readonly PlannedFault[] {
  return merged(others, planned(random, forDamage, random.between(1_000, 2_500), milliseconds));
}

function merged(
  others: readonly PlannedFault[],
  added: readonly PlannedFault[],
): readonly PlannedFault[] {
  const all = [...others, ...added].sort((a, b) => a.at - b.at);
  return all.map((fault, index) => ({ ...fault, index }));
}

function planned(
  random: SeededRandom,
  mix: readonly FaultKind[],
  everyMs: number,
  milliseconds: number,
): readonly PlannedFault[] {
  const planned: PlannedFault[] = [];
  for (let at = random.between(0, 2 * everyMs); at < milliseconds; ) {
    planned.push({ index: planned.length, at, kind: random.pick(mix), seed: random.uint32() });
    at += random.between(0, 2 * everyMs);
  }
  return planned;
}
