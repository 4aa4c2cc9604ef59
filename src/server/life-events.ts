import { noBytes } from '../base/bytes.js';
import type { WipeCause } from '../chain/protocol/inputs.js';
import { ServerLife, type Stranger } from '../gen/keychaindb/v1/coordinator.js';
import type { FolderKind } from '../log/directory/data-folder.js';
import type { QuarantinedCopy } from '../log/directory/set-aside.js';
import type { Logger } from '../telemetry/log.js';
import type { MetricTable } from '../telemetry/metrics.js';

/* What happens to a server outside the cores of its roles. Subscribers decide by the fields; `why` is only for people. Cluster ids are hex. */

export type HaltCause = 'lastCopy' | 'repeated' | 'tooManyCopies' | 'noSource';
export type DeletionCause = 'replaced' | 'noSpace';

interface LifeEvents {
  /** The phases of life.ts. `why` is the key of the transition. */
  PhaseChanged: { from: string; to: string; why: string };
  /** `isLong`: the wait is unlikely to end by itself. */
  Waiting: { why: string; isLong: boolean };
  Founded: { clusterId: string };
  Joined: { coordinator: string };
  /** The server has started without the store that the cluster knew. `at`: wall milliseconds. */
  DiskReplaced: { dir: string; at: number };
  VoteLost: { coordinator: string; cause: 'removed' | 'rolledBack' | 'damaged'; why?: string };
  RemovedFromCluster: { why: string };
  MovedToSuccessor: { clusterId: string; isFounder: boolean };
  RecoveryCancelled: object;
  ForeignClusterMet: { peer: Stranger; ownClusterId: string };
  /** Servers of the same list that run in other clusters. */
  RivalsChanged: { rivals: readonly Stranger[] };
  IncarnationEnded: { wipe: boolean; cause: WipeCause | undefined; why: string };
  /** A start has found damage, or a part of a snapshot. */
  StoreRefused: { role: FolderKind; fault: 'damaged' | 'incomplete' };
  StoreQuarantined: { role: FolderKind; copy: QuarantinedCopy; isTemporary: boolean };
  /** The node's store is about to be emptied without a copy. */
  StoreDiscarded: { storeId: string | undefined; why: string };
  CopyDeleted: { role: FolderKind; copy: QuarantinedCopy; cause: DeletionCause };
  CopyRestored: { copy: QuarantinedCopy };
  CopiesListed: { copies: ServerLife['copies'] };
  UpkeepFailed: { dir: string; why: string };
  /** The process exits next, with an error that names the remedy. */
  Halted: { cause: HaltCause | 'lastCoordinator' };
}

type EventOf<Type extends keyof LifeEvents> = Readonly<{ type: Type } & LifeEvents[Type]>;

export type LifeEvent = { [Type in keyof LifeEvents]: EventOf<Type> }[keyof LifeEvents];

type Line = readonly [level: 'info' | 'warn' | 'error', text: string, fields?: object];

const lostVotes = {
  removed: 'was removed',
  rolledBack: 'lacks entries that it has acknowledged, so its data directory is an older copy',
  damaged: 'has no usable store',
} as const;

const lines: { [Type in keyof LifeEvents]?: (event: EventOf<Type>, id: string) => Line } = {
  Waiting: ({ why, isLong }, id) => [isLong ? 'warn' : 'info', `${id} waits: ${why}`],
  Founded: ({ clusterId }, id) => ['info', `${id} founds the new cluster ${clusterId}`],
  Joined: ({ coordinator }, id) => ['info', `${id} joins the cluster as ${coordinator}`],
  DiskReplaced: ({ dir, at }, id) => [
    'warn',
    `${id} runs with an empty --data-dir (${dir}) since ${new Date(at).toJSON()}, and the chain knew ${id} with another store: is its disk mounted?`,
  ],
  VoteLost: ({ coordinator, cause, why }, id) => [
    'warn',
    `the coordinator ${coordinator} ${lostVotes[cause]}${why ? ` (${why})` : ''}: ${id} joins again`,
  ],
  RemovedFromCluster: ({ why }, id) => ['warn', `${id}: ${why}`, { reason: 'MEMBER_REMOVED' }],
  MovedToSuccessor: ({ clusterId, isFounder }, id) => [
    'warn',
    `${id} ${isFounder ? 'founds' : 'joins'} the cluster ${clusterId}, which replaces its former one`,
  ],
  RecoveryCancelled: (_, id) => [
    'error',
    `the recovery is cancelled: ${id} no longer has the store that was to be kept`,
  ],
  ForeignClusterMet: ({ peer: { process, address, cluster }, ownClusterId }) => [
    'warn',
    `${process} at ${address} belongs to cluster ${cluster}, this process to cluster ${ownClusterId}: it is ignored. If that is the cluster to join, start with an empty --data-dir`,
    { address, cluster },
  ],
  RivalsChanged: ({ rivals }, id) =>
    rivals.length === 0
      ? ['info', 'no listed server runs in another cluster any more']
      : [
          'warn',
          `${id} is not in one cluster with ${rivals.map(({ process }) => process).join(', ')}: see \`keychaindb status\``,
        ],
  IncarnationEnded: ({ why }) => ['warn', `${why}; the node starts again`],
  StoreQuarantined: ({ copy, isTemporary }, id) => [
    'warn',
    `${copy.why}. The former store of ${id} is in ${copy.dir}${isTemporary ? ' until its replacement is whole' : ': remove it if nobody misses any write'}`,
  ],
  StoreDiscarded: ({ why }) => ['warn', `${why}. The store was emptied and resyncs from the chain`],
  CopyDeleted: ({ copy, cause }) => [
    'warn',
    `the ${copy.reason} store in ${copy.dir} is deleted: ${cause === 'replaced' ? 'its replacement is whole' : 'the disk has no room, and a serving member has its data'}`,
  ],
  CopyRestored: ({ copy }, id) => [
    'warn',
    `no member can finish the state transfer: ${id} goes back to its former store, from ${copy.dir}`,
  ],
  UpkeepFailed: ({ dir, why }) => ['warn', `the copies in ${dir} can't be tidied: ${why}`],
};

/** Each line names its event in the field `event`. */
export function logLifeEvent(event: LifeEvent, id: string, log: Logger): void {
  const line = lines[event.type]?.(event as never, id);
  if (line === undefined) return;
  const [level, text, fields] = line;
  log[level]({ event: event.type, ...fields }, text);
}

export const uneventfulLife: ServerLife = ServerLife.decode(noBytes);

/** Folds the events into what heartbeats carry to `status` and the console. */
export function evolveLife(life: ServerLife, event: LifeEvent): ServerLife {
  if (event.type === 'CopiesListed') return { ...life, copies: event.copies };
  if (event.type === 'RivalsChanged') return { ...life, rivals: event.rivals };
  return event.type === 'DiskReplaced' ? { ...life, replacedAt: event.at } : life;
}

export const lifeMetrics: MetricTable<ServerLife> = {
  quarantined_bytes: [
    'The size of the former stores of this node that are set aside.',
    ({ copies }) => copies.reduce((sum, { bytes }) => sum + bytes, 0),
  ],
  rival_servers: [
    'Servers of the same list that run in another cluster.',
    ({ rivals }) => rivals.length,
  ],
};
