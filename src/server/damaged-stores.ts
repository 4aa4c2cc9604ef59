import { type Cancel, every, pause } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { commandLine } from '../base/shell-command.js';
import { servingOf } from '../chain/protocol/views.js';
import { lastCopyError, type Peer } from '../chain/store/open-store.js';
import { type ClusterStatusResponse, MemberState } from '../gen/keychaindb/v1/coordinator.js';
import { type DataFolder, newIdentity, recordIdentity } from '../log/data-folder.js';
import { everything, type Put } from '../log/engine.js';
import { recordSponsor } from '../raft/durable-record.js';
import { isVoter } from '../raft/group.js';
import type { RaftHandle } from '../raft/runtime.js';
import { askStatus, joinUnderFreeName } from './admission.js';
import type { Host } from './host.js';
import { verbsOf } from './host.js';
import { dropCopiesWhenWhole } from './old-copies.js';

/*
 * Replaces a store that is too damaged to be used, before its role starts. The damaged files are set aside first.
 *
 * A node with an empty store is a new copy, and the chain resyncs it. A coordinator has lost votes and acknowledged entries, so it
 * leaves the group and joins under a new id, as with `--replace`. A group of two can't decide that without it. But in such a group
 * the other member has every committed entry, and has voted for every leader. So there the coordinator keeps its id, and that member
 * becomes its sponsor (src/raft/state.ts).
 */

/** Milliseconds that the coordinators may take to answer, and the pause before they are asked again. */
const askMs = 5_000;
const pauseMs = 500;
/** Milliseconds for which a damaged coordinator waits for the others. Then the process exits, and tries again at its next start. */
const waitMsMax = 60_000;
/** Milliseconds between two checks of a running coordinator's tables, which are small. */
const checkMs = 60_000;

/** A role whose store is damaged. */
export interface Damaged {
  readonly id: string;
  readonly dir: string;
  /** host:port of this process. */
  readonly address: string;
  /** host:port of coordinators, or of servers that know them. */
  readonly coordinators: readonly string[];
  /** With `--cluster` an empty store finds its place by itself (R35). */
  readonly isListed?: boolean;
}

/** Is it damage of a store of ours? A store that may belong to another program is never touched. */
function isRepairable(error: unknown): error is KeychainError {
  const { reason, metadata } = KeychainError.from(error);
  return reason === 'CORRUPT' && !('mayBeForeign' in metadata);
}

/** Returns such damage, and throws any other error. */
export function repairable(error: unknown): KeychainError {
  if (isRepairable(error)) return error;
  throw error;
}

/** Asks the leader for the other serving members, from which the node `id` could be resynced. Never rejects. */
export async function askForPeer(
  id: string,
  coordinators: readonly string[],
  host: Host,
): Promise<Peer> {
  const verbs = verbsOf(coordinators, host);
  try {
    const { members } = await verbs.members(askMs);
    const served: readonly MemberState[] = [MemberState.SERVING, MemberState.LASTSRV];
    const others = members.filter((member) => member.id !== id && served.includes(member.state));
    if (others.length === 0) return 'none';
    const { nodes } = await verbs.chainStatus(askMs);
    const serving = servingOf({ members: others }).map((member) => member.id);
    return nodes.some((node) => serving.includes(node.id) && node.damage === '')
      ? 'healthy'
      : 'unwell';
  } catch {
    return 'unknown';
  }
}

/** Gives a node whose store can't be opened an empty one. Rejects with CORRUPT, and changes nothing, if it is the last copy. */
export async function replaceNodeStore(
  node: Damaged,
  { message }: KeychainError,
  host: Host,
): Promise<DataFolder> {
  const { id, dir, address, coordinators } = node;
  const { directories, telemetry } = host;
  const peer = await askForPeer(id, coordinators, host);
  // A leader may need the vote of this server, which does not listen yet. Setting a store aside loses nothing.
  const isAlone =
    peer === 'unknown' ? coordinators.every((each) => each === address) : peer === 'none';
  if (isAlone) throw lastCopyError(message, id, dir);
  const copy = await directories.setAside(dir, true);
  await directories.emptyAtNextOpen(dir, []);
  telemetry.log.warn(
    `${message}. It was emptied and resyncs from the chain; until then its files are in ${copy}`,
  );
  return directories.open('node', dir, id, false);
}

/** Starts a coordinator. If its store is damaged, replaces the store, and starts the coordinator with the new one. */
export async function startOrReplaceStore<Place>(
  own: Damaged,
  host: Host,
  start: () => Promise<Place>,
): Promise<Place> {
  try {
    return await start();
  } catch (error) {
    await replaceCoordinatorStore(own, repairable(error), host);
    return start();
  }
}

/** Gives a coordinator a new store, with which it can start. Rejects with CORRUPT if the other coordinators can't refill it. */
async function replaceCoordinatorStore(
  own: Damaged,
  { message }: KeychainError,
  host: Host,
): Promise<void> {
  const { clock, directories, telemetry } = host;
  const others = own.coordinators.filter((each) => each !== own.address);
  if (others.length === 0) throw lastCoordinatorError(own, message, 'no other one is known');
  telemetry.log.warn(
    `${message}. ${own.id} votes no more with it, and asks the other coordinators for a new place`,
  );
  for (const deadline = clock.monotonic() + waitMsMax; ; await pause(clock, pauseMs)) {
    try {
      await directories.emptyAtNextOpen(own.dir, await newPlace(own, others, host));
      return;
    } catch (thrown) {
      const error = KeychainError.from(thrown);
      if (
        ['MEMBER_NOT_FOUND', 'MEMBER_EXISTS'].includes(error.reason) ||
        clock.monotonic() > deadline
      ) {
        throw lastCoordinatorError(own, message, error.message);
      }
    }
  }
}

/** Returns the records of the new store. A later call completes the work of one that was interrupted. */
async function newPlace(
  own: Damaged,
  others: readonly string[],
  host: Host,
): Promise<readonly Put[]> {
  const { id, dir, address } = own;
  const { directories, random } = host;
  const identityOf = (name: string): Put =>
    recordIdentity({ ...newIdentity('coordinator', name, random), startedAs: id });
  const answers = await statusesAt(others, host);
  const pair = pairIn(answers, address);
  if (pair !== undefined) {
    await directories.setAside(dir, true);
    return [identityOf(pair.ownId), ...recordSponsor(pair.ownId, pair.group, pair.sponsor)];
  }
  const known = new Set([...others, ...answers.flatMap(({ members }) => Object.values(members))]);
  const verbs = verbsOf(
    [...known].filter((each) => each !== address),
    host,
  );
  // Only a leader answers this, so a group that can decide nothing is left as it is.
  await verbs.members(askMs);
  if (own.isListed === true) {
    await directories.setAside(dir, true);
    return [];
  }
  const { coordinators } = await verbs.status(askMs);
  const former = coordinators.find((each) => each.address === address);
  if (former?.answered === true) {
    throw new KeychainError('MEMBER_EXISTS', `another process runs as ${former.id} at ${address}`);
  }
  // The copy shows that an earlier try has removed this coordinator, and not an operator.
  if (former === undefined && (await directories.copiesIn(dir)).length === 0) {
    throw new KeychainError('MEMBER_NOT_FOUND', `the group has no member at ${address}`);
  }
  await directories.setAside(dir, true);
  if (former !== undefined) await verbs.removeFromCluster(former.id, askMs);
  return [identityOf(await joinUnderFreeName(id, address, verbs, askMs))];
}

/** The answers of the coordinators that know a group. */
async function statusesAt(
  addresses: readonly string[],
  host: Host,
): Promise<ClusterStatusResponse[]> {
  const ask = askStatus(host.network);
  const asked = await Promise.allSettled(addresses.map((address) => ask(address, 2 * pauseMs)));
  const answers = asked.flatMap((each) => (each.status === 'fulfilled' ? each.value : []));
  return answers.filter(({ coordinators }) => coordinators.length > 0);
}

/** Undefined unless all that answer know the same group of two voters, with one at this address. */
function pairIn(answers: readonly ClusterStatusResponse[], address: string) {
  const [first] = answers;
  const own = first?.coordinators.find((each) => each.address === address);
  const other = first?.coordinators.find((each) => each.address !== address);
  if (first === undefined || own === undefined || other?.answered !== true) return undefined;
  // A member without an entry may be waiting for a sponsor itself.
  if (other.last === 0) return undefined;
  const isPair = ({ coordinators }: ClusterStatusResponse): boolean =>
    coordinators.length === 2 &&
    coordinators.every(({ id, learner }) => !learner && (id === own.id || id === other.id));
  if (!answers.every(isPair)) return undefined;
  const members = [own, other].map(({ id, address }) => ({
    id,
    address,
    learner: false,
    seen: true,
  }));
  return {
    ownId: own.id,
    group: { members, removed: [] },
    sponsor: { id: other.id, term: first.term + 1 },
  };
}

/**
 * Checks the tables of a running coordinator, which reads them only at its start. With damage it exits, and its next start replaces
 * the store. A sole coordinator goes on from memory. Also deletes the damaged copy when the coordinator votes again.
 */
export function watchCoordinatorStore(
  { engine, dir }: DataFolder,
  raft: RaftHandle,
  host: Host,
): Cancel {
  const isWhole = (): boolean =>
    raft.status.leader !== undefined && isVoter(raft.appliedEntry.group, raft.id);
  const stopDropping = dropCopiesWhenWhole(dir, isWhole, host);
  const stopChecking = every(host.clock, checkMs, () => {
    engine.verify?.(everything).catch((error: unknown) => {
      if (!isRepairable(error)) return;
      if (raft.status.group.members.length > 1 && isWhole()) {
        host.fatal(
          new KeychainError(
            'CORRUPT',
            `${error.message}: start ${raft.id} again, and the other coordinators refill it`,
          ),
        );
        return;
      }
      const way =
        'while it runs, add a coordinator, or save its state with `keychaindb cluster snapshot`';
      host.telemetry.log.error(
        { reason: 'CORRUPT' },
        `${error.message}. ${raft.id} can't start with it again: ${way}`,
      );
    });
  });
  return () => {
    stopDropping();
    stopChecking();
  };
}

function lastCoordinatorError({ id, dir }: Damaged, what: string, why: string): KeychainError {
  const remove = commandLine(['cluster', 'remove'], [id]);
  return new KeychainError(
    'CORRUPT',
    `${what}. ${id} votes no more with it, and no other coordinator has given it a new place (${why}). It holds the membership only: no key is lost with it. If other coordinators exist, start them, then start ${id} again; or replace it (${remove}, and --replace or a new --id). Otherwise move ${dir} away, and begin a new group with \`keychaindb cluster restore\`, from a file of \`cluster snapshot\` or from the data directory of a node`,
    { dir },
  );
}
