import { join as joinPath } from 'node:path';
import { toHex } from '../base/bytes.js';
import { pause } from '../base/clock.js';
import { isUnanswered, KeychainError } from '../base/errors.js';
import { commandLine } from '../base/shell-command.js';
import { isChainFull } from '../coordinator/registry/member-name.js';
import { CoordinatorService, type Member, type View } from '../gen/keychaindb/v1/coordinator.js';
import type { DataFolder, FolderKind } from '../log/data-folder.js';
import type { ClusterVerbs } from '../retry/cluster-verbs.js';
import { askStatus, joinUnderFreeName } from './admission.js';
import { askAll } from './ask-all.js';
import type { CoordinatorConfig } from './config.js';
import type { CoordinatorPlan } from './coordinator.js';
import type { Directories, Host } from './host.js';
import { verbsOf } from './host.js';
import { checkReachable } from './reachable.js';
import type { StoredCluster } from './stored-cluster.js';

/** Servers that run a coordinator; more coordinators would make every decision slower, and bear little more. */
export const coordinatorsMax = 5;
/** Milliseconds that one request to the cluster may take, and the pause before it is sent again. */
const tryMs = 10_000;
const pauseMs = 500;
/** Milliseconds that a process may take to show that it runs. */
const askMs = 1_000;
/** Milliseconds that a named server may take to say which cluster it belongs to. */
const findMs = 1_500;

/** The part that a process takes in the group of coordinators. */
export interface Place {
  /** Undefined: it runs no coordinator. */
  readonly coordinator: CoordinatorPlan | undefined;
  /** host:port of coordinators. */
  readonly coordinators: readonly string[];
  /** Its node asks to be a spare. A spare runs no coordinator, so its death never costs the majority. */
  readonly isSpare?: boolean;
}

export interface PlaceOptions extends CoordinatorConfig {
  readonly id: string;
  /** host:port at which the others reach this process. */
  readonly address: string;
  /** host:port on which it listens for them. */
  readonly listen: string;
  readonly host: Host;
  /** Of a server: it was started with --spare, and what its node has stored; undefined: the node has no store. */
  readonly spare?: boolean | undefined;
  readonly stored?: StoredCluster | undefined;
}

/**
 * The directory of each role of a server: `coordinator` and `node` in the server's directory. A directory that a separate node or
 * coordinator has written may be the server's: that role goes on in it, and the other role gets a directory inside.
 */
export async function roleDirectories(
  dataDir: string,
  directories: Directories,
): Promise<Readonly<Record<FolderKind, string>>> {
  const kind = (await directories.ownerOf(dataDir))?.kind;
  const dirOf = (role: FolderKind): string => (kind === role ? dataDir : joinPath(dataDir, role));
  return { coordinator: dirOf('coordinator'), node: dirOf('node') };
}

/** Throws BAD_REQUEST unless the configuration either founds a cluster or joins one. */
function checkOrigin(
  { initialCluster, join }: CoordinatorConfig,
  first: 'servers' | 'coordinators',
): void {
  if ((initialCluster === undefined) !== (join === undefined)) return;
  const usual = first === 'servers' ? ', or --cluster in place of both' : '';
  const message = `one of --initial-cluster (the first ${first}) and --join (one more) is wanted${usual}`;
  throw new KeychainError('BAD_REQUEST', message);
}

function checkFounder({ id, initialCluster }: PlaceOptions): void {
  if (initialCluster === undefined || initialCluster.has(id)) return;
  throw new KeychainError('BAD_REQUEST', `--initial-cluster does not name ${id} (--id)`);
}

/** A separate coordinator has the place that its configuration names. */
export async function placeOfCoordinator(options: PlaceOptions): Promise<Place> {
  const { id, address, dataDir, initialCluster: founders = new Map(), join, host } = options;
  checkOrigin(options, 'coordinators');
  checkFounder(options);
  const folder = await host.directories.open('coordinator', dataDir, id, false);
  const remedy = `Replace it: ${commandLine(['cluster', 'remove'], [id])}, then start another one under a new --id, with an empty --data-dir and --join`;
  // After damage the coordinator may have joined under another id.
  const named = join ?? [...founders.values()].filter((each) => each !== address);
  const origin = folder.id === id ? { founders, join } : { founders: new Map(), join: named };
  return { coordinator: { address, folder, remedy, ...origin }, coordinators: [] };
}

/** A server founds the cluster, goes on in its place, or asks the running cluster for one. */
export async function placeOfServer(options: PlaceOptions): Promise<Place> {
  const { id, address, dataDir, initialCluster, join, replace, stored } = options;
  const { directories } = options.host;
  checkOrigin(options, 'servers');
  const first = new Map([...(initialCluster ?? [])].slice(0, coordinatorsMax));
  const named = join ?? [...first.values()];
  const others = (all: readonly string[]): readonly string[] =>
    all.filter((each) => each !== address);
  const remedy = `If the disk of ${id} is lost or damaged, remove ${dataDir} and start ${id} once with --replace ${id}`;
  const placed = (folder: DataFolder, isFounder: boolean, coordinators = named): Place => {
    const origin = isFounder
      ? { founders: first }
      : { founders: new Map(), join: others(coordinators) };
    return { coordinator: { address, folder, remedy, ...origin }, coordinators };
  };

  if (replace !== undefined && (await directories.hasStore(dataDir)))
    await directories.dropBlank(dataDir);
  if (await directories.hasStore(dataDir)) {
    const folder = await directories.open('coordinator', dataDir, id, true);
    // After damage a sole founder joins again, under another id.
    if (folder.id !== id && !first.has(folder.id))
      return placed(folder, false, knownCoordinators(options));
    return placed(folder, first.has(folder.id));
  }
  if (initialCluster !== undefined && replace === undefined) {
    checkFounder(options);
    if (!first.has(id)) {
      const all = new Set([...named, ...storedAddresses(stored)]);
      return { coordinator: undefined, coordinators: [...all] };
    }
    return placed(await directories.open('coordinator', dataDir, id, false), true);
  }
  if (replace !== undefined && others(named).length === 0) {
    const message = `--replace needs a running server to ask, and no other one is named: start ${id} with --join and the other servers, without --initial-cluster`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const known = others([...new Set([...named, ...storedAddresses(stored)])]);
  if (replace === undefined && stored !== undefined && stored.clusterId.byteLength > 0) {
    // This server gets no vote, so it has nothing to ask: it serves local reads even if nobody else runs.
    const isSpare = options.spare === true || stored.isSpare;
    if (isSpare || stored.coordinators.length >= coordinatorsMax)
      return { coordinator: undefined, coordinators: known, isSpare };
  }
  const { name, coordinators, isSpare } = await joined(options, known);
  if (name === undefined) {
    // The group may still list the former addresses of coordinators that have just moved.
    const all = new Set([...coordinators, ...(isSpare ? others(named) : [])]);
    return { coordinator: undefined, coordinators: [...all], isSpare };
  }
  return placed(await directories.open('coordinator', dataDir, name, false), false, coordinators);
}

/** host:port of the servers in the flags. */
export function namedIn({
  cluster,
  initialCluster,
  join = [],
}: CoordinatorConfig): readonly string[] {
  return [...((cluster ?? initialCluster)?.values() ?? []), ...join];
}

/** host:port of the coordinators that the flags name, or that the node has stored. */
export function knownCoordinators(options: PlaceOptions): readonly string[] {
  return [...new Set([...namedIn(options), ...storedAddresses(options.stored)])];
}

export function storedAddresses(stored: StoredCluster | undefined): readonly string[] {
  if (stored === undefined) return [];
  return stored.coordinators.length > 0 ? stored.coordinators : stored.members;
}

interface Joined {
  /** The name of the new coordinator; undefined: there are enough, or the server is a spare. */
  readonly name: string | undefined;
  readonly coordinators: readonly string[];
  readonly isSpare: boolean;
}

/** Asks until the running cluster has given this server its place. */
async function joined(options: PlaceOptions, addresses: readonly string[]): Promise<Joined> {
  const { clock, handshake, telemetry } = options.host;
  const verbs = verbsOf(addresses, options.host);
  for (;;) {
    try {
      if (handshake.cluster.hex === '')
        handshake.cluster.adopt(await clusterAt(addresses, options.host));
      if (options.stored === undefined) {
        const { members } = await verbs.status(tryMs, true);
        await checkReachable(
          options,
          Object.values(members).filter((at) => at !== options.address),
        );
      }
      const isSpare = await joinsAsSpare(options, verbs);
      if (isSpare && options.stored === undefined) await addSpare(options, verbs);
      return await takePlace(options, verbs, isSpare);
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      if (!isUnanswered(error) && !['MEMBER_BEHIND', 'STALE_EPOCH'].includes(error.reason))
        throw error;
      telemetry.log.warn({ reason: error.reason }, `not admitted yet: ${error.message}`);
      await pause(clock, pauseMs);
    }
  }
}

/** R34: the one cluster that answers at these addresses. Rejects with NO_LEADER if none does, or several do. */
async function clusterAt(addresses: readonly string[], { network }: Host): Promise<Uint8Array> {
  const ask = async (address: string) => {
    const { view } = await network.call(
      address,
      CoordinatorService.getMembers,
      { stale: true },
      { timeoutMs: findMs },
    );
    if (!view?.clusterId.byteLength)
      throw new KeychainError('NO_LEADER', `${address} knows no cluster yet`);
    return { address, clusterId: view.clusterId };
  };
  const { answers: found, errors } = await askAll(addresses, ask);
  const [first] = found;
  if (first === undefined) {
    // A refusal that lasts, such as that of a certificate, says more than a server that is down.
    throw (
      errors.find((error) => !isUnanswered(error)) ??
      new KeychainError(
        'NO_LEADER',
        errors.map(({ message }) => message).join('; ') || 'no other server is named',
      )
    );
  }
  if (found.every(({ clusterId }) => toHex(clusterId) === toHex(first.clusterId)))
    return first.clusterId;
  const list = found
    .map(({ address, clusterId }) => `${address} to ${toHex(clusterId)}`)
    .join(', ');
  throw new KeychainError(
    'NO_LEADER',
    `the named servers belong to different clusters (${list}): name only those of one cluster`,
  );
}

function nodeIn({ members, others }: View, id: string): Member | undefined {
  return [...members, ...others].find((member) => member.id === id);
}

/** Decides between spare and full member, and removes the server that this one replaces. */
async function joinsAsSpare(options: PlaceOptions, verbs: ClusterVerbs): Promise<boolean> {
  const { id, address, replace, spare = false, stored } = options;
  if (spare && replace === undefined) return true;
  const hasRun = stored !== undefined;
  if (hasRun && replace === undefined) {
    const { members } = await verbs.status(tryMs, true);
    if (Object.keys(members).length >= coordinatorsMax) return false;
  }
  // A restart must not need a leader, so it takes the view of any coordinator.
  let view = await verbs.members(tryMs, hasRun);
  const own = nodeIn(view, id);
  if (replace === undefined) {
    // A node with data that the view lacks was removed, or is of a cluster before a restore: it gets no vote.
    if (own?.spare ?? (hasRun || isChainFull(view))) return true;
  } else {
    if (own?.spare === true && replace !== id && nodeIn(view, replace)?.spare === false) {
      const message = `${id} is a spare, and can't take the place of the full member ${replace}: start the replacement under a new --id, with an empty --data-dir`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    if (hasRun && own?.spare === true) return true;
    const wasSpare = (nodeIn(view, replace) ?? own)?.spare === true;
    await giveUp(replace, options, verbs);
    if (wasSpare) return true;
    view = await verbs.members(tryMs);
  }
  // Claim the place before the vote. Else another server might fill the chain first, and this one would be a spare with a coordinator.
  // The coordinators also admit no node by themselves under an id that was removed.
  if (!hasRun && nodeIn(view, id) === undefined) {
    await verbs.addMember({ id, address, spare: false, expectedEpoch: view.epoch }, tryMs);
  }
  return false;
}

/** The coordinators admit a new spare by themselves, unless its id was removed before. */
async function addSpare({ id, address }: PlaceOptions, verbs: ClusterVerbs): Promise<void> {
  if (nodeIn(await verbs.members(tryMs), id) !== undefined) return;
  try {
    await verbs.addMember({ id, address, spare: true, expectedEpoch: 0 }, tryMs);
  } catch (thrown) {
    // At an address for clients a spare is no operator. Its heartbeats still ask, and get the reason of any other refusal.
    if (isUnanswered(thrown)) throw thrown;
  }
}

/** Removes the coordinator, and under another id also the node, of a server with a lost disk. */
async function giveUp(
  lost: string,
  { id: own, host }: PlaceOptions,
  verbs: ClusterVerbs,
): Promise<void> {
  const { members } = await verbs.status(tryMs);
  const node = nodeIn(await verbs.members(tryMs), lost);
  // After an earlier replacement the coordinator has another name than its server, but the same address as the node.
  const votes = Object.entries(members).filter(([id, at]) => id === lost || at === node?.address);
  if (votes.length === 0 && node === undefined) {
    // This succeeds if an earlier try has removed the coordinator.
    await verbs.removeFromCluster(lost, tryMs);
  }
  const ask = askStatus(host.network, host.handshake.cluster.hex);
  for (const [id, at] of votes) {
    const answer = await ask(at, askMs).catch(() => undefined);
    if (answer?.coordinators.some((c) => c.id === id && c.answered)) {
      const message = `${lost} runs at ${at}: end it before another server takes its place`;
      throw new KeychainError('MEMBER_EXISTS', message);
    }
    await verbs.removeFromCluster(id, tryMs);
  }
  if (node !== undefined && lost !== own) {
    await verbs.removeMember({ id: lost, expectedEpoch: 0 }, tryMs);
  }
}

async function takePlace(
  { id, address }: PlaceOptions,
  verbs: ClusterVerbs,
  isSpare: boolean,
): Promise<Joined> {
  const { members } = await verbs.status(tryMs);
  const coordinators = Object.values(members);
  // A coordinator with an empty log knows no group. With its answer this server would have nobody to ask, and block all later joins.
  if (coordinators.length === 0) throw new KeychainError('NO_LEADER', 'no group is known yet');
  // An earlier try may have ended before the folder was made. A coordinator that has voted is refused when its log is opened.
  const known = Object.entries(members).find(([, at]) => at === address);
  if (known !== undefined) return { name: known[0], coordinators, isSpare: false };
  if (isSpare || coordinators.length >= coordinatorsMax)
    return { name: undefined, coordinators, isSpare };
  return { name: await joinUnderFreeName(id, address, verbs, tryMs), coordinators, isSpare };
}
