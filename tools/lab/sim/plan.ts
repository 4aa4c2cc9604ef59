import { SeededRandom } from '../base/seeded-random.js';
import type { SpareOptions } from './cluster.js';
import {
  addDamageFaults,
  addSpareFaults,
  type PlannedFault,
  planFaults,
  planServerFaults,
} from './fault-plan.js';

export type Ending = 'all heal' | 'a core heals' | 'blackout';

/** Everything that a seed decides beforehand; the rest is chance along the way. */
export interface Plan {
  readonly seed: number;
  readonly coordinators: number;
  readonly nodes: number;
  readonly proxies: number;
  readonly clients: number;
  readonly keys: number;
  /** Clients that watch keys. */
  readonly watchers: number;
  /** Clients that hold leases. */
  readonly leaseHolders: number;
  /** Mean milliseconds between a client's operations. */
  readonly pauseMs: number;
  readonly warmUpMs: number;
  readonly faultsMs: number;
  readonly faults: readonly PlannedFault[];
  /**
   * After the faults everything is healed; or only a random core; or all nodes lose power at once, and any of the
   * serving ones come back.
   */
  readonly ending: Ending;
  /** Seeds of the cluster, of the clients, of the choice of the core, and of the clients that watch or hold leases. */
  readonly clusterSeed: number;
  readonly workloadSeed: number;
  readonly coreSeed: number;
  readonly watchSeed: number;
  readonly leaseSeed: number;
  /** Milliseconds between two comparisons of the nodes' states. */
  readonly compareMs: number;
  /** Set if the cluster consists of servers. Those that are no founders join. */
  readonly servers?: { readonly count: number; readonly founders: number };
  /** The servers start with --cluster. */
  readonly isListed?: boolean;
  /** The cluster needs users, and all clients are root. */
  readonly hasUsers?: boolean;
  readonly spares?: SpareOptions;
}

/** Gives the choice of spares a random stream of its own. */
const sparesSalt = 0x5ba20175;
/** The same for the faults of `damage-faults.ts`. */
const damageSalt = 0x0da3a70f;
/** Milliseconds for which empty servers with --cluster only listen. */
const listeningMs = 3_000;
/** Full members beside spares. Longer chains cost time, and leave nothing for a spare to feed. */
const membersMax = 3;

/**
 * The plan of `npm run sim`: every third seed runs servers, and half of these need users. A third of all seeds have spares,
 * and a quarter have more damage.
 */
export function mixedPlanOf(seed: number, faultsMs: number): Plan {
  const separate = planOf(seed, faultsMs);
  const plan = seed % 3 === 0 ? withServers(separate) : separate;
  const whole = new SeededRandom(seed ^ sparesSalt).chance(1 / 3) ? withSpares(plan) : plan;
  const random = new SeededRandom(seed ^ damageSalt);
  if (!random.chance(1 / 4)) return whole;
  return { ...whole, faults: addDamageFaults(whole.faults, random, faultsMs) };
}

/** Adds 1 to 4 spares, and faults for them. */
export function withSpares(plan: Plan): Plan {
  const random = new SeededRandom(plan.clusterSeed ^ sparesSalt);
  const { servers, faults, faultsMs } = plan;
  const members = Math.min(servers?.count ?? plan.nodes, membersMax);
  const count = random.pick([1, 2, 2, 3, 4, 4]);
  const length = random.pick([0, members, members, members, members + 1]);
  const names = random.pick([[], [], ['a', 'b'], ['a', 'b', 'c']]);
  const zones = Array.from({ length: names.length > 0 ? members + count : 0 }, () =>
    random.pick(names),
  );
  return {
    ...plan,
    nodes: members,
    ...(servers && { servers: { count: members, founders: Math.min(servers.founders, members) } }),
    spares: { count, length, zones },
    watchers: Math.max(1, plan.watchers),
    faults: addSpareFaults(faults, random.fork(), faultsMs),
  };
}

function withServers(plan: Plan): Plan {
  const random = new SeededRandom(plan.coreSeed);
  const count = random.pick([1, 2, 3, 3, 3, 4, 5, 6]);
  const isListed = plan.clusterSeed % 2 === 0;
  return {
    ...plan,
    isListed,
    warmUpMs: plan.warmUpMs + (isListed ? listeningMs : 0),
    servers: { count, founders: random.chance(0.5) ? count : 1 + random.int(count) },
    hasUsers: plan.seed % 2 === 0,
    faults: planServerFaults(random.fork(), plan.faultsMs),
    ending: 'all heal',
  };
}

/** Each role has a process of its own. */
export function planOf(seed: number, faultsMs: number): Plan {
  const random = new SeededRandom(seed);
  return {
    seed,
    coordinators: random.pick([1, 2, 3, 3, 3, 3, 4, 5]),
    nodes: random.pick([1, 2, 3, 3, 4, 5, 6, 7]),
    proxies: 1 + random.int(3),
    clients: 1 + random.int(6),
    keys: 1 + random.int(6),
    pauseMs: random.between(2, 150),
    warmUpMs: random.between(0, 3_500),
    faultsMs,
    faults: planFaults(random.fork(), faultsMs),
    ending: random.pick(['all heal', 'all heal', 'a core heals', 'a core heals', 'blackout']),
    clusterSeed: random.uint32(),
    workloadSeed: random.uint32(),
    coreSeed: random.uint32(),
    compareMs: random.pick([60_000, 400, 100]),
    watchers: random.pick([0, 0, 1, 3]),
    watchSeed: random.uint32(),
    leaseHolders: random.pick([0, 0, 2, 5]),
    leaseSeed: random.uint32(),
  };
}
