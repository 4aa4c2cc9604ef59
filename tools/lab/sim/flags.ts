import { nodeDefaults, type ProxySettings, proxyDefaults } from '../../../src/base/settings.js';
import type { Timing } from '../../../src/base/timing.js';
import {
  type ComparePace,
  comparePaceDefault,
} from '../../../src/chain/protocol/divergence/comparison.js';
import type { CompactionOptions } from '../../../src/chain/store/compaction.js';
import type { OperationLimits } from '../../../src/model/operations/limits.js';
import { nodesOf } from '../../../src/model/view.js';
import { noPages } from '../../../src/net/http/web-pages.js';
import type { ServerConfig } from '../../../src/server/config.js';
import { type ListFlags, placementOf } from '../../../src/server/placement.js';
import type { Layout } from '../base/layouts.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { SimArchive } from './archive.js';
import type { Machine } from './machine.js';
import { clientAddressOf } from './machine.js';
import type { World } from './observer.js';
import type { SimProcess } from './process.js';

export interface SpareOptions {
  /** Further nodes or servers, which start with --spare. */
  readonly count: number;
  /** The length of the chain, which an operator sets at the start; 0: none. */
  readonly length: number;
  /** Of the nodes, in their order. Empty: the cluster has no zones. */
  readonly zones: readonly string[];
}

export interface ClusterOptions {
  /** Machines with one role each. */
  readonly coordinators?: number;
  readonly nodes?: number;
  readonly proxies?: number;
  /** If set, the cluster consists of this many servers, of which `founders` (by default all) found it. The numbers of roles don't count then. */
  readonly servers?: { readonly count: number; readonly founders?: number } | undefined;
  /** The servers start with etcd's flags in place of --cluster. An operator adds those that are no founders as learners, and promotes them. */
  readonly hasEtcdFlags?: boolean;
  /** At a restart a server may get a list of itself alone, or none. */
  readonly variesLists?: boolean;
  /** The cluster closes itself with a key when it gets users. */
  readonly usesKey?: boolean;
  readonly spares?: SpareOptions | undefined;
  /** With `servers`: it names the machines, in place of `servers.count`. An operator makes its settings at the start. */
  readonly layout?: Layout | undefined;
  /** An operator runs `chain min-copies` at the start. */
  readonly minCopies?: number;
  /** The machines begin with the previous release. Drawn by chance if absent. */
  readonly isMixed?: boolean;
  readonly archive?: SimArchive | undefined;
  readonly proxySettings?: Partial<ProxySettings> | undefined;
  readonly random: SeededRandom;
  /** Drawn by chance if absent. */
  readonly timing?: Timing;
  /** Disks report syncs that they don't do: a defect that the checks must catch. */
  readonly ignoreSync?: boolean;
  /** Clocks run wrong by up to this part, even beyond the bound that the processes know. */
  readonly drift?: number;
  readonly trace?: (line: string) => void;
  /** For nodes. Drawn by chance if absent, small in most runs, so that logs lose their beginnings. */
  readonly compaction?: Partial<CompactionOptions>;
  /** Milliseconds between two comparisons of the nodes' states. */
  readonly compareMs?: number;
  /** Milliseconds of silence after which nodes forget the requests of a client; absent: longer than a run. */
  readonly sessionSilenceMs?: number | undefined;
  /** Clients have their operations traced. */
  readonly isTraced?: boolean;
  /** Values are large, and a process has memory for one response at a time. */
  readonly hasTinyBudget?: boolean;
  /** Nodes keep small values in blob files, too. */
  readonly hasBlobs?: boolean;
  /** By default 8 KiB. */
  readonly valueBytesMax?: number;
}

function limitsOf({ valueBytesMax = 8 << 10 }: ClusterOptions): OperationLimits {
  return { keyBytesMax: 64, valueBytesMax, namedDeletionsMax: 1 };
}

/** The configuration with which each machine starts. */
export class Flags {
  readonly #cluster: World;
  readonly #options: ClusterOptions;
  /** Small in most runs, so that logs lose their beginnings. */
  readonly #raftLimits: { readonly snapshotEntries: number; readonly keptEntries: number };
  readonly #compaction: Partial<CompactionOptions>;
  readonly #compare: ComparePace;
  readonly #sessionSilence: { readonly sessionSilenceMs?: number };

  constructor(cluster: World, options: ClusterOptions) {
    this.#cluster = cluster;
    this.#options = options;
    const { random, sessionSilenceMs } = options;
    this.#sessionSilence = sessionSilenceMs === undefined ? {} : { sessionSilenceMs };
    const { compareMs = nodeDefaults.compareInterval } = options;
    const records = compareMs < nodeDefaults.compareInterval ? 2 : comparePaceDefault.records;
    // A scrub reads the whole log, and so takes more of the simulator's time than a pass over a few keys. A node without
    // room waits for the first scrub of a peer (R31).
    const scrubIntervalMs = Math.min(12 * compareMs, 25_000);
    this.#compare = {
      ...comparePaceDefault,
      compareInterval: compareMs,
      scrubIntervalMs,
      records,
      compareShare: 0.4,
    };
    this.#raftLimits = {
      snapshotEntries: random.pick([5, 20, 4_096]),
      keptEntries: random.int(6),
    };
    this.#compaction = options.compaction ?? {
      unsavedMin: 16,
      logEntriesMax: random.pick([4, 12, 60, 4_096]),
      compactionShare: random.pick([0.05, 0.5, 1]),
      chunkBytes: random.pick([1, 200, 100_000]),
    };
  }

  of(machine: Machine, process: SimProcess): ServerConfig {
    const cluster = this.#cluster;
    const { random } = process;
    const { id, address, flags, isSpare, zone } = machine;
    const placement = machine.isServer ? placementOf(this.#listFlags(machine, process)) : undefined;
    const origin = placement
      ? { cluster: placement.cluster }
      : { initialCluster: listOf(cluster.of('coordinator').map((each) => each.machine)) };
    const limits = limitsOf(this.#options);
    const roles = {
      coordinator: { ...this.#raftLimits, ...origin, ...flags.coordinator, dataDir: id },
      node: {
        ...this.#sessionSilence,
        dataDir: id,
        join: true,
        spare: isSpare,
        zone,
        settings: {
          ...nodeDefaults,
          ...limits,
          ...this.#compaction,
          ...this.#compare,
          // Some nodes keep nothing in memory, some the newest two or three objects, some all.
          objectCacheBytes: random.pick([0, 1_200, 1 << 20]),
        },
        // The few clients of a run make a head busy only by a lower measure.
        busyReadsPerMs: random.pick([0, 0.02, 1]),
        indexPageBytes: random.pick([48, 256, 4_096]),
        compaction: this.#compaction,
        compare: this.#compare,
        archive: this.#options.archive?.configOf(process, cluster),
      },
      proxy: {
        listen: clientAddressOf(id),
        pages: noPages,
        settings: { ...proxyDefaults, ...limits, ...this.#options.proxySettings },
      },
    };
    const own = {
      id: flags.id ?? id,
      timing: cluster.timing,
      recordLevel: cluster.programs.levelOf(id),
      goBackMs: 500,
    };
    const peers = { advertise: address, ...placement?.peers, listen: address };
    if (machine.isWitness)
      return { ...own, peers, coordinator: roles.coordinator, witness: { zone } };
    if (machine.isServer) return { ...own, peers, ...roles };
    const { kind } = machine.role('node');
    return {
      ...own,
      coordinators: cluster.of('coordinator').map((each) => each.machine.address),
      [kind]: roles[kind],
      ...(kind !== 'proxy' && { peers }),
    };
  }

  #listFlags(machine: Machine, { random }: SimProcess): ListFlags {
    const { id, address, flags } = machine;
    const { servers, hasEtcdFlags } = this.#options;
    const all = this.#cluster.of('coordinator').map((place) => place.machine);
    const members = all.filter(({ isSpare }) => !isSpare);
    const founders = members.slice(0, servers?.founders);
    // The list of a sole founder names no other server, so an operator gives its replacement another one.
    const isAlone = machine.replaces && founders.every((each) => each === machine);
    const founds = founders.includes(machine) && !isAlone;
    const named = flags.names && all.filter((each) => flags.names?.includes(each.id));
    let list: ListFlags['cluster'] = listOf(named ?? (founds ? founders : members));
    const own = { id: flags.id ?? id, peerListen: address, advertise: flags.advertise };
    // S2: kubeadm's upgrade lists only the server itself, and etcd's manual lets the list go.
    if (this.#options.variesLists && this.#knowsItsCluster(machine)) {
      if (random.chance(1 / 4)) return { id: own.id, peerListen: '0.0.0.0:1' };
      if (random.chance(1 / 3)) list = listOf([machine]);
    }
    if (!hasEtcdFlags) return { ...own, cluster: list };
    return { ...own, initialCluster: list, initialClusterState: founds ? 'new' : 'existing' };
  }

  /** Has it stored the present addresses of all servers, on a disk that has lost nothing since? */
  #knowsItsCluster(machine: Machine): boolean {
    const { seenAt, roles } = machine;
    const servers = this.#cluster.of('node').map((place) => place.machine);
    const isIntact = roles.every((p) => p.disk && !p.needsRefill && !p.older && !p.rotten);
    const isKnown = (each: Machine): boolean =>
      nodesOf(seenAt).some(({ id, address }) => id === each.id && address === each.address);
    return isIntact && !machine.hasForgotten && servers.every(isKnown);
  }
}

function listOf(machines: readonly Machine[]): ReadonlyMap<string, string> {
  return new Map(machines.map(({ id, flags, address }) => [flags.id ?? id, address]));
}
