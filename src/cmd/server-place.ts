import { pause, systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { AskStatus } from '../coordinator/group.js';
import type { DataFolder } from '../log/data-folder.js';
import type { Handshake } from '../net/grpc/handshake.js';
import { type ClusterVerbs, clusterVerbs } from '../retry/cluster-verbs.js';
import type { Logger } from '../telemetry/log.js';
import type { ServerFlags } from './flags/server-flags.js';
import { hasStore, openFolder } from './host/role-folder.js';
import { dropBlank } from './host/server-folders.js';

/** Servers that run a coordinator; more coordinators would make every decision slower, and bear little more. */
export const coordinatorsMax = 5;
/** Milliseconds that one request to the cluster may take, and the pause before it is sent again. */
const tryMs = 10_000;
const pauseMs = 500;
/** Milliseconds that a process may take to show that it runs. */
const askMs = 1_000;

/** The part that a server takes in the group of coordinators. */
export interface ServerPlace {
  /** Undefined: this server runs no coordinator. */
  readonly folder: DataFolder | undefined;
  /** The first coordinators, by id; empty if this one joins them. */
  readonly founders: ReadonlyMap<string, string>;
  /** host:port of coordinators. */
  readonly coordinators: readonly string[];
}

export interface PlaceOptions {
  readonly flags: ServerFlags;
  /** host:port at which the other servers reach this one. */
  readonly address: string;
  /** The folder of the coordinator. */
  readonly dir: string;
  readonly log: Logger;
  readonly handshake: Handshake;
  readonly ask: AskStatus;
}

export async function findPlace(options: PlaceOptions): Promise<ServerPlace> {
  const { flags, address, dir } = options;
  const { id, initialCluster, join, replace } = flags;
  if ((initialCluster === undefined) === (join === undefined)) {
    throw new KeychainError(
      'BAD_REQUEST',
      'one of --initial-cluster (the first servers) and --join (one more) is wanted',
    );
  }
  const first = new Map([...(initialCluster ?? [])].slice(0, coordinatorsMax));
  const named = join ?? [...first.values()];
  const others = named.filter((other) => other !== address);
  if (replace !== undefined && (await hasStore(dir))) await dropBlank(dir);
  if (await hasStore(dir)) {
    const folder = await openFolder('coordinator', { id, dataDir: dir, keepsId: true });
    const isFounder = first.has(folder.id);
    return { folder, founders: isFounder ? first : new Map(), coordinators: named };
  }
  if (initialCluster !== undefined && replace === undefined) {
    if (!initialCluster.has(id)) {
      throw new KeychainError('BAD_REQUEST', `--initial-cluster does not name ${id} (--id)`);
    }
    if (!first.has(id)) return { folder: undefined, founders: new Map(), coordinators: named };
    const folder = await openFolder('coordinator', { id, dataDir: dir });
    return { folder, founders: first, coordinators: named };
  }
  const { name, coordinators } = await joined(options, others);
  const folder =
    name === undefined ? undefined : await openFolder('coordinator', { id: name, dataDir: dir });
  return { folder, founders: new Map(), coordinators };
}

interface Joined {
  /** The name of the new coordinator; undefined: there are enough. */
  readonly name: string | undefined;
  readonly coordinators: readonly string[];
}

/** Asks until the running cluster has given this server its place. */
async function joined(options: PlaceOptions, addresses: readonly string[]): Promise<Joined> {
  const { flags, log, handshake } = options;
  const verbs = clusterVerbs({ addresses, clock: systemClock, handshake });
  try {
    for (;;) {
      try {
        if (flags.replace !== undefined) await giveUp(flags.replace, options, verbs);
        return await takePlace(options, verbs);
      } catch (thrown) {
        const error = KeychainError.from(thrown);
        const isPassing = error.status === 'UNAVAILABLE' || error.status === 'DEADLINE_EXCEEDED';
        if (!isPassing && error.reason !== 'MEMBER_BEHIND') throw error;
        log.warn({ reason: error.reason }, `not taken in yet: ${error.message}`);
        await pause(systemClock, pauseMs);
      }
    }
  } finally {
    verbs.close();
  }
}

/** Removes the coordinator, and under another id also the node, of a server with a lost disk. */
async function giveUp(
  lost: string,
  { flags, ask }: PlaceOptions,
  verbs: ClusterVerbs,
): Promise<void> {
  const { members } = await verbs.status(tryMs);
  const view = await verbs.members(tryMs);
  const node = [...view.members, ...view.others].find(({ id }) => id === lost);
  // After an earlier replacement the coordinator has another name than its server, but the same address as the node.
  const votes = Object.entries(members).filter(([id, at]) => id === lost || at === node?.address);
  if (votes.length === 0 && node === undefined) {
    // This succeeds if an earlier try has removed the coordinator.
    await verbs.removeFromCluster(lost, tryMs);
  }
  for (const [id, at] of votes) {
    const answer = await ask(at, askMs).catch(() => undefined);
    if (answer?.coordinators.some((c) => c.id === id && c.answered) === true) {
      const message = `${lost} runs at ${at}: end it before another server takes its place`;
      throw new KeychainError('MEMBER_EXISTS', message);
    }
    await verbs.removeFromCluster(id, tryMs);
  }
  if (node !== undefined && lost !== flags.id) {
    await verbs.removeMember({ id: lost, expectedEpoch: 0 }, tryMs);
  }
}

async function takePlace({ flags, address }: PlaceOptions, verbs: ClusterVerbs): Promise<Joined> {
  const { members } = await verbs.status(tryMs);
  const coordinators = Object.values(members);
  // An earlier try may have ended before the folder was made. A coordinator that has voted is refused when its log is opened.
  const known = Object.entries(members).find(([, at]) => at === address);
  if (known !== undefined) return { name: known[0], coordinators };
  if (coordinators.length >= coordinatorsMax) return { name: undefined, coordinators };
  for (let count = 1; ; count += 1) {
    // The name of a removed coordinator is never used again.
    const name = count === 1 ? flags.id : `${flags.id}-${count}`;
    try {
      await verbs.joinCluster(name, address, tryMs);
      return { name, coordinators };
    } catch (thrown) {
      if (KeychainError.from(thrown).reason !== 'MEMBER_REMOVED') throw thrown;
    }
  }
}
