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
import { slowCopy } from './long-copy.js';
import { nameServerFails, renumbered } from './name-faults.js';
import {
  badLink,
  badWeather,
  clog,
  coordinatorsSplit,
  cutFromCoordinators,
  cutPair,
  isolate,
  split,
  streamDies,
} from './network-faults.js';
import {
  drain,
  minimumChanges,
  recover,
  removeAndAdd,
  reorder,
  spares,
} from './operator-faults.js';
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
import { machineReverted, oldDisk, powerCutForgets } from './reverts.js';
import {
  addressesSwapped,
  allMove,
  allStop,
  anyDiskLost,
  changeInterrupted,
  diskLostInIsolation,
  diskReturns,
  listGrows,
  serverRemoved,
  serverReplaced,
  serverStops,
} from './server-faults.js';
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
import { witnessReplaced, zoneCutOff, zoneFails, zonesChange } from './zone-faults.js';

/** One fault of a run's schedule. It draws its chances from its own seed, so that others can be left out around it. */
export interface PlannedFault {
  readonly index: number;
  /** Milliseconds after the faults begin. */
  readonly at: number;
  readonly kind: FaultKind;
  readonly seed: number;
}

/** Servers with `--cluster`; founders with etcd's flags; one such founder, to which an installer adds learners; or a machine for each role. */
export const topologies = ['--cluster', "etcd's flags", 'learners', 'separate roles'] as const;
export type Topology = (typeof topologies)[number];

/** A run takes each kind of a mix with this chance (swarm testing), and begins a fault every so many milliseconds on average. */
const mixes = {
  usual: { chance: 0.4, everyMs: [200, 2_500] },
  /** Changes of the leader, and something to decide, at a pace that would leave no chain standing. */
  coordinators: { chance: 0.7, everyMs: [20, 300] },
  /** The usual faults hit spares by chance only, and never damage their disks. */
  spares: { chance: 0.5, everyMs: [500, 2_500] },
  /** The usual faults that damage a disk seldom meet a moment at which the chain can bear them. */
  damage: { chance: 1, everyMs: [1_000, 2_500] },
  /** For layouts. Surplus members must also leave and return. */
  zones: { chance: 0.6, everyMs: [700, 2_500] },
  /** From the first start on, and more than a cluster may survive. */
  founding: { chance: 0.5, everyMs: [600, 2_500] },
} as const;

export type Mix = keyof typeof mixes;

/** The topologies that never get a fault, each with its reason. */
type Exclusions = Partial<Record<Topology, string>>;

/** A row has its weight in each mix that draws it. */
interface Row extends Partial<Record<Mix, number>> {
  readonly begin: Fault;
  readonly not?: Exclusions;
}

const forRoles = (why: string): Exclusions => ({
  '--cluster': why,
  "etcd's flags": why,
  learners: why,
});
const needsList: Exclusions = { 'separate roles': 'they have no list of servers' };

/** Every kind of fault. */
const faults = {
  'crash node': { begin: crash('node'), usual: 2, founding: 1 },
  'crash coordinator': { begin: crash('coordinator'), usual: 1, coordinators: 1 },
  'crash proxy': {
    begin: crash('proxy'),
    usual: 1,
    not: forRoles('`crash node` kills all roles of a server'),
  },
  'server dies': {
    begin: serverDies,
    usual: 1,
    not: forRoles('`crash node` kills all roles of a server'),
  },
  'power cut': { begin: powerCut, usual: 1 },
  'coordinators lose power': { begin: coordinatorsLosePower, usual: 1, coordinators: 1 },
  'coordinator blinks': { begin: coordinatorBlinks, usual: 1, coordinators: 2 },
  'coordinators split': { begin: coordinatorsSplit, usual: 1, coordinators: 2 },
  'chain dies': { begin: chainDies, usual: 1 },
  'chain dies, one folder lost': { begin: chainDiesOneLost, usual: 1 },
  'chain dies, one folder older': { begin: chainDiesOneOlder, usual: 1 },
  'power cut, one disk forgets': {
    begin: powerCutForgets,
    usual: 3,
    not: {
      'separate roles':
        'with a minimum of one copy, `chain dies, one folder older` is all that they bear',
    },
  },
  'machine reverted': { begin: machineReverted, usual: 2 },
  'old disk': { begin: oldDisk, usual: 3, zones: 1, not: needsList },
  'slow copy': { begin: slowCopy, usual: 2 },
  'two die': { begin: twoDie, usual: 1 },
  pause: { begin: pause, usual: 2, coordinators: 1, founding: 1 },
  'processor busy': { begin: starve, usual: 1 },
  'cut pair': { begin: cutPair, usual: 2, coordinators: 1, founding: 1 },
  'cut from coordinators': { begin: cutFromCoordinators, usual: 1 },
  isolate: { begin: isolate, usual: 1, founding: 1 },
  split: { begin: split, usual: 1 },
  clog: { begin: clog, usual: 1, founding: 1 },
  'bad weather': { begin: badWeather, usual: 1, coordinators: 1 },
  'bad link': { begin: badLink, usual: 2 },
  renumbered: { begin: renumbered, usual: 3, coordinators: 1, spares: 1, founding: 1 },
  'name server fails': { begin: nameServerFails, usual: 2, coordinators: 1, founding: 1 },
  'stream dies silently': { begin: streamDies, usual: 1 },
  'operator removes and adds': { begin: removeAndAdd, usual: 1, coordinators: 2 },
  'operator drains': { begin: drain, usual: 1, coordinators: 1, zones: 1 },
  'node ends': { begin: endNode, usual: 1 },
  'operator reorders': { begin: reorder, usual: 1, coordinators: 2 },
  'operator keeps spares': { begin: spares, usual: 1, coordinators: 1 },
  'operator recovers': { begin: recover, usual: 1 },
  'minimum changes': { begin: minimumChanges, usual: 1 },
  'wall clock jumps': { begin: wallJump, usual: 1, founding: 1 },
  'disk stalls': { begin: slowDisk, usual: 1, coordinators: 1 },
  slow: { begin: slowMember, usual: 1 },
  filling: { begin: filling, usual: 1, damage: 1 },
  'disk fails': { begin: failingDisk, usual: 1 },
  'folder lost': { begin: loseFolder, usual: 1 },
  'name taken over': {
    begin: usurp,
    usual: 1,
    not: forRoles('the old server would still listen at the address of the new one'),
  },
  'record damaged': { begin: damage, usual: 1 },
  'object rots': { begin: rot, usual: 1 },
  'disk lies': { begin: lyingDisk, usual: 1 },
  'coordinator damaged': { begin: coordinatorDamage, usual: 1 },
  'coordinator goes back': { begin: coordinatorGoesBack, usual: 1 },
  'snapshot breaks': { begin: snapshotBreaks, usual: 1 },
  'batch lost': { begin: batchLost, usual: 1 },
  'server stops': { begin: serverStops, usual: 2, zones: 1 },
  'server replaced': {
    begin: serverReplaced,
    usual: 2,
    not: { 'separate roles': 'each role has a disk of its own' },
  },
  'address recycled': {
    begin: addressRecycled,
    usual: 2,
    not: { 'separate roles': 'the other cluster is a server, which serves no single role' },
  },
  'all stop': { begin: allStop, usual: 2 },
  'spare dies': { begin: spareDies, spares: 1 },
  'spare paused': { begin: sparePaused, spares: 1 },
  'spare cut off': { begin: spareCutOff, spares: 1 },
  'spare clogged': { begin: spareClogged, spares: 1 },
  'spare damaged': { begin: spareDamaged, spares: 1 },
  'source fails': { begin: sourceFails, spares: 1 },
  'member stays away': { begin: memberStaysAway, spares: 1 },
  'length changes': { begin: lengthChanges, spares: 1 },
  'zone fails': { begin: zoneFails, zones: 2 },
  'zone cut off': { begin: zoneCutOff, zones: 1 },
  'zones change': { begin: zonesChange, zones: 1 },
  'witness replaced': { begin: witnessReplaced, zones: 1 },
  'member loses a batch': { begin: memberLosesBatch, damage: 1 },
  'damage beside a failing disk': { begin: damageBesideFailingDisk, damage: 2 },
  'damage on a failing disk': { begin: damageOnFailingDisk, damage: 1 },
  'any disk lost': { begin: anyDiskLost, founding: 3, not: needsList },
  'disk lost in isolation': { begin: diskLostInIsolation, founding: 1, not: needsList },
  'disk returns': { begin: diskReturns, founding: 1, not: needsList },
  'addresses swapped': { begin: addressesSwapped, founding: 1, not: needsList },
  'all move': { begin: allMove, founding: 1, not: needsList },
  'list grows': { begin: listGrows, founding: 1, not: needsList },
  'server removed': { begin: serverRemoved, usual: 2, founding: 1, not: needsList },
  'change interrupted': { begin: changeInterrupted, usual: 2, not: needsList },
} as const satisfies Readonly<Record<string, Row>>;

export type FaultKind = keyof typeof faults;

/** Begins a fault, unless the cluster is to be spared. */
export function inject(
  weather: Weather,
  { kind, seed }: Pick<PlannedFault, 'kind' | 'seed'>,
): void {
  if (weather.mayWorsen) faults[kind].begin(weather, new SeededRandom(seed));
}

/** Each kind is in the list as often as its weight says. */
export function kindsOf(mix: Mix, topology: Topology): readonly FaultKind[] {
  return Object.entries<Row>(faults).flatMap(([kind, row]) =>
    row.not?.[topology] === undefined ? Array(row[mix] ?? 0).fill(kind) : [],
  );
}

/** Adds faults of a mix to those of a run. */
export function addFaults(
  run: {
    readonly topology: Topology;
    readonly faultsMs: number;
    readonly faults: readonly PlannedFault[];
  },
  mix: Mix,
  random: SeededRandom,
): readonly PlannedFault[] {
  const { chance, everyMs } = mixes[mix];
  const kinds = kindsOf(mix, run.topology).filter(() => random.chance(chance));
  if (kinds.length === 0) return run.faults;
  const gapMsMax = 2 * random.between(everyMs[0], everyMs[1]);
  const all: Omit<PlannedFault, 'index'>[] = [...run.faults];
  for (let at = random.between(0, gapMsMax); at < run.faultsMs; at += random.between(0, gapMsMax))
    all.push({ at, kind: random.pick(kinds), seed: random.uint32() });
  return all.sort((a, b) => a.at - b.at).map((fault, index) => ({ ...fault, index }));
}
