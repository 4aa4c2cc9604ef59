import { type Layout, layoutNames, layouts } from '../base/layouts.js';
import { SeededRandom } from '../base/seeded-random.js';
import type { Load } from './clients.js';
import type { ClusterOptions, SpareOptions } from './cluster.js';
import { shuffled } from './core.js';
import { type Drill, drillNames } from './drills.js';
import { addFaults, type PlannedFault, type Topology, topologies } from './fault-plan.js';
import { type MemberDrill, memberDrills } from './member-drills.js';

/**
 * After the faults everything is healed; or only a random core; or all nodes lose power at once, and only some come back; or a
 * majority of the servers is lost, and an operator recovers the cluster. In any case servers then lose a minority for good.
 */
export type Ending = 'all heal' | 'a core heals' | 'blackout' | 'lost quorum';

/** Everything that a seed decides beforehand; the rest is chance along the way. */
export interface Plan
  extends Load,
    Pick<
      ClusterOptions,
      | 'compaction'
      | 'layout'
      | 'minCopies'
      | 'isMixed'
      | 'isTraced'
      | 'hasTinyBudget'
      | 'hasBlobs'
      | 'sessionSilenceMs'
    > {
  readonly seed: number;
  readonly topology: Topology;
  readonly coordinators: number;
  readonly nodes: number;
  readonly proxies: number;
  /** The faults begin while the servers found their cluster, and may be more than it can survive. */
  readonly hitsFounding?: boolean;
  /** After the faults, a server is added or replaced, and another one fails while it copies. */
  readonly hasLongCopy?: boolean;
  /** After the faults, if all heal. */
  readonly memberDrill?: MemberDrill;
  readonly warmUpMs: number;
  readonly faultsMs: number;
  readonly faults: readonly PlannedFault[];
  readonly ending: Ending;
  /** Seeds of the cluster, and of the ending. */
  readonly clusterSeed: number;
  readonly coreSeed: number;
  /** Milliseconds between two comparisons of the nodes' states. */
  readonly compareMs: number;
  /** Set if the cluster consists of servers. Those that are no founders join. */
  readonly servers?: { readonly count: number; readonly founders?: number };
  /** The cluster needs users, and all clients are root. */
  readonly hasUsers?: boolean;
  readonly spares?: SpareOptions;
  /** For a layout: what follows the faults, if all heal. */
  readonly drills?: readonly Drill[];
}

/** Gives the choice of spares a random stream of its own. */
const sparesSalt = 0x5ba20175;
/** The same for the shape of the run. */
const shapeSalt = 0x0da3a70f;
/** The same for layouts. */
const layoutSalt = 0x1a7007c5;
/** Milliseconds for which empty servers only listen. */
const listeningMs = 3_000;
/** Full members beside spares. Longer chains cost time, and leave nothing for a spare to feed. */
const membersMax = 3;

function variedPlanOf(seed: number, faultsMs: number, topology?: Topology): Plan {
  const plan = planOf(seed, faultsMs, topology);
  const hasQuotas = seed % 5 < 2;
  return {
    ...plan,
    hasQuotas,
    // The tenants take the place of some clients, so that such a run costs no more than another.
    clients: hasQuotas ? Math.ceil(plan.clients / 2) : plan.clients,
    // One run in four: tracing writes to the disk as well.
    isTraced: seed % 4 === 3,
    hasTinyBudget: seed % 7 === 5,
    hasBlobs: seed % 3 === 2,
    // In one run in four nodes forget clients that may still try again: these must be refused, and nothing runs twice.
    sessionSilenceMs: seed % 4 === 1 ? 1_000 : undefined,
  };
}

/** The plan of `npm run sim`. Consecutive seeds take the topologies in turn. A seventh of the seeds have a layout. Of the others a third have spares, and a quarter more damage. */
export function mixedPlanOf(seed: number, faultsMs: number): Plan {
  const random = new SeededRandom(seed ^ shapeSalt);
  const plain = variedPlanOf(seed, faultsMs, topologies[seed % topologies.length]);
  const { topology } = plain;
  const allFound = topology === '--cluster' || topology === "etcd's flags";
  if (allFound && random.chance(1 / 6)) return foundingPlanOf(seed, faultsMs, topology);
  if (allFound && new SeededRandom(plain.coreSeed ^ layoutSalt).chance(1 / 3))
    return layoutPlanOf(seed, faultsMs, topology);
  const hasLongCopy =
    plain.servers !== undefined && plain.ending === 'all heal' && random.chance(0.8);
  const drilled = plain.servers !== undefined &&
    random.chance(0.6) && { memberDrill: random.pick(memberDrills) };
  const plan =
    !hasLongCopy && random.chance(1 / 3)
      ? withSpares(plain)
      : { ...plain, hasLongCopy, ...drilled };
  return random.chance(1 / 4) ? { ...plan, faults: addFaults(plan, 'damage', random) } : plan;
}

export function foundingPlanOf(
  seed: number,
  faultsMs: number,
  topology: Topology = '--cluster',
): Plan {
  const plan = planOf(seed, faultsMs, topology);
  const random = new SeededRandom(plan.clusterSeed ^ shapeSalt);
  return {
    ...plan,
    hitsFounding: true,
    servers: { count: plan.nodes },
    hasUsers: false,
    warmUpMs: listeningMs + random.between(-300, 300),
    faults: addFaults({ ...plan, faults: [] }, 'founding', random),
    ending: 'all heal',
  };
}

/** Servers in zones (V2). A third of the plans name zones for the chain. */
export function layoutPlanOf(
  seed: number,
  faultsMs: number,
  topology: Topology = '--cluster',
): Plan {
  const { minCopies: _, ...plain } = variedPlanOf(seed, faultsMs, topology);
  const random = new SeededRandom(plain.clusterSeed ^ layoutSalt);
  const layout = varied(layouts[random.pick(layoutNames)], random);
  const count = layout.members.length;
  const allFound = plain.ending === 'lost quorum' || random.chance(0.7) || topology !== '--cluster';
  let plan: Plan = {
    ...plain,
    layout,
    nodes: count,
    servers: allFound ? { count } : { count, founders: 1 + random.int(count) },
    warmUpMs: plain.warmUpMs + 2_000,
    drills: shuffled(drillNames, random).slice(0, 3),
    ...(plain.ending === 'a core heals' && random.chance(0.5) && { ending: 'all heal' }),
  };
  plan = { ...plan, faults: addFaults(plan, 'zones', random) };
  if (layout.length === undefined && layout.replicas === undefined) return plan;
  return random.chance(0.5) ? { ...plan, faults: addFaults(plan, 'spares', random) } : plan;
}

/** The named zones leave room for the layout's minimum of copies. */
function varied(layout: Layout, random: SeededRandom): Layout {
  const { members, replicas } = layout;
  const length = replicas && random.chance(0.5) ? { length: members.length } : {};
  const zones = shuffled([...new Set(members)], random);
  const chainZones = random.chance(0.5) ? zones : zones.filter((zone) => zone !== 'c');
  return { ...layout, ...length, ...(random.chance(1 / 3) && { chainZones }) };
}

/** Adds 1 to 4 spares, and faults for them. */
export function withSpares(plan: Plan): Plan {
  const random = new SeededRandom(plan.clusterSeed ^ sparesSalt);
  const { servers } = plan;
  const members = Math.min(plan.nodes, membersMax);
  const count = random.pick([1, 2, 2, 3, 4, 4]);
  const length = random.pick([0, members, members, members, members + 1]);
  const names = random.pick([[], [], ['a', 'b'], ['a', 'b', 'c']]);
  const zones = Array.from({ length: names.length > 0 ? members + count : 0 }, () =>
    random.pick(names),
  );
  return {
    ...plan,
    nodes: members,
    ...(servers && { servers: { ...servers, count: members } }),
    spares: { count, length, zones },
    watchers: Math.max(1, plan.watchers),
    faults: addFaults(plan, 'spares', random.fork()),
  };
}

const serverEndings: readonly Ending[] = [
  'a core heals',
  'a core heals',
  'a core heals',
  'all heal',
  'blackout',
];

function withServers(plan: Plan, random: SeededRandom): Plan {
  const count = random.pick([1, 2, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7]);
  const losesQuorum = random.chance(1 / 8);
  // An empty server finds a recovered cluster only if its flags name the kept server.
  const allFound = losesQuorum || random.chance(0.6) || plan.topology === "etcd's flags";
  const founders = plan.topology === 'learners' ? 1 : allFound ? undefined : 1 + random.int(count);
  return {
    ...plan,
    nodes: count,
    warmUpMs: plan.warmUpMs + listeningMs,
    servers: founders === undefined ? { count } : { count, founders },
    hasUsers: random.chance(0.3),
    ...(random.chance(1 / 8) && { minCopies: 1 }),
    ending: losesQuorum ? 'lost quorum' : random.pick(serverEndings),
  };
}

export function planOf(
  seed: number,
  faultsMs: number,
  topology: Topology = 'separate roles',
): Plan {
  const random = new SeededRandom(seed);
  const mix = random.chance(0.2) ? 'coordinators' : 'usual';
  const plan: Plan = {
    seed,
    topology,
    coordinators: random.pick([1, 2, 3, 3, 3, 3, 4, 5]),
    nodes: random.pick([1, 2, 3, 3, 4, 5, 6, 7]),
    proxies: 1 + random.int(3),
    clients: 1 + random.int(6),
    keys: 1 + random.int(6),
    pauseMs: random.between(2, 150),
    warmUpMs: random.between(0, 3_500),
    faultsMs,
    faults: addFaults({ topology, faultsMs, faults: [] }, mix, random.fork()),
    ending: random.pick(['all heal', 'all heal', 'a core heals', 'a core heals', 'blackout']),
    clusterSeed: random.uint32(),
    workloadSeed: random.uint32(),
    coreSeed: random.uint32(),
    compareMs: random.pick([60_000, 400, 100]),
    watchers: random.pick([0, 0, 1, 3]),
    leaseHolders: random.pick([0, 0, 2, 5]),
  };
  return topology === 'separate roles' ? plan : withServers(plan, random);
}
