import { KeychainError } from '../../base/errors.js';
import { commandLine } from '../../base/shell-command.js';
import type {
  ClusterStatusResponse,
  CoordinatorStatus,
} from '../../gen/keychaindb/v1/coordinator.js';
import { newIdentity, recordIdentity } from '../../log/directory/data-folder.js';
import type { Put } from '../../log/engine/engine.js';
import { recordSponsor } from '../../raft/durable-record.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { askStatus } from '../admission.js';
import { askAll } from '../ask-all.js';
import type { Host } from '../host.js';
import { verbsOf } from '../host.js';
import type { LifeInput } from '../life.js';
import type { Starting } from './inspect.js';

/*
 * Replaces the store of a coordinator that is damaged or rolled back, before it starts. It has lost votes and acknowledged entries, so it
 * leaves the group and joins under a new id. A group of two can't decide that without it. But in such a group
 * the other member has every committed entry, and has voted for every leader. So there the coordinator keeps its id, and that member
 * becomes its sponsor (src/raft/state.ts).
 */

/** Milliseconds that the coordinators may take to answer, and each one with its own status. */
const askMs = 5_000;
const statusMs = 1_000;

export interface LostVote {
  /** host:port of coordinators, or of servers that know them. */
  readonly others: readonly string[];
  /** host:port of removed servers that the group has lost. Such a server may not know that, and then lacks all later decisions. */
  readonly retired: readonly string[];
  readonly why: string;
}

/** Reports the loss. Throws CORRUPT if no other coordinator is known. */
export function announceLoss(own: Starting, lost: LostVote): void {
  const { life$ } = own.host;
  life$.next({ type: 'StoreRefused', role: 'coordinator', fault: 'damaged' });
  if (lost.others.length === 0) giveUpVote(own, lost, 'no other one is known');
  life$.next({ type: 'VoteLost', coordinator: own.id, cause: 'damaged', why: lost.why });
}

/** Makes one attempt. Returns the obstacle; undefined: the store is replaced. */
export async function replaceVote(own: Starting, lost: LostVote): Promise<LifeInput | undefined> {
  try {
    await own.keeper.resetVote(own.dirs.coordinator, await rejoin(own, lost));
    return undefined;
  } catch (thrown) {
    const { reason, message } = KeychainError.from(thrown);
    const isLasting = reason === 'MEMBER_NOT_FOUND' || reason === 'MEMBER_EXISTS';
    return { type: 'Blocked', why: message, isLasting };
  }
}

/** Throws CORRUPT: the other coordinators can't refill the store. */
export function giveUpVote(own: Starting, { why }: LostVote, obstacle: string): never {
  own.host.life$.next({ type: 'Halted', cause: 'lastCoordinator' });
  throw lastCoordinatorError(own, why, obstacle);
}

/** Returns the records of the new store. A later call completes the work of one that was interrupted. */
async function rejoin(own: Starting, { others, retired, why }: LostVote): Promise<readonly Put[]> {
  const { id, dirs, address, host, keeper } = own;
  const identityOf = (name: string): Put =>
    recordIdentity({ ...newIdentity('coordinator', name, host.random), startedAs: id });
  const quarantine = (): Promise<void> => keeper.quarantineVote(dirs.coordinator, why);
  const answers = await statusesAt(others, host);
  const isOutdated = ({ coordinators }: ClusterStatusResponse): boolean =>
    coordinators.some((each) => retired.includes(each.address));
  const pair = pairIn(
    answers.filter((answer) => !isOutdated(answer)),
    address,
  );
  if (pair !== undefined) {
    await quarantine();
    return [identityOf(pair.ownId), ...recordSponsor(pair.ownId, pair.group, pair.sponsor)];
  }
  const known = new Set([...others, ...answers.flatMap(({ members }) => Object.values(members))]);
  known.delete(address);
  const admin = verbsOf([...known], host);
  // Only a leader answers this, so a group that can decide nothing is left as it is.
  await admin.members(askMs);
  // A server draws a member id for an empty store, and says hello.
  if (own.isServer) return quarantine().then(() => []);
  await leaveGroup(own, admin, quarantine);
  return [identityOf(await joinUnderNewName(own, admin))];
}

/** Removes the coordinator that the group has at the address of this separate one. */
async function leaveGroup(
  { address, dirs, host }: Starting,
  admin: ClusterVerbs,
  quarantine: () => Promise<void>,
): Promise<void> {
  const { coordinators } = await admin.status(askMs);
  const former = coordinators.find((each) => each.address === address);
  if (former?.answered) {
    const message = `${former.id} runs at ${address}: end it before another one takes its place`;
    throw new KeychainError('MEMBER_EXISTS', message);
  }
  if (former !== undefined) {
    await quarantine();
    return admin.removeFromCluster(former.id, askMs);
  }
  if (coordinators.length === 0) throw new KeychainError('NO_LEADER', 'no group is known yet');
  // The copy shows that this process has removed the coordinator, and not an operator.
  if ((await host.directories.copiesIn(dirs.coordinator)).length === 0)
    throw new KeychainError('MEMBER_NOT_FOUND', `the group has no member at ${address}`);
}

/** It may know only an address for clients, which does not list the removed names. So it learns those from refusals. */
async function joinUnderNewName({ id, address }: Starting, admin: ClusterVerbs): Promise<string> {
  for (let count = 2; ; count += 1) {
    try {
      await admin.joinCluster(`${id}-${count}`, address, askMs);
      return `${id}-${count}`;
    } catch (thrown) {
      if (KeychainError.from(thrown).reason !== 'MEMBER_REMOVED') throw thrown;
    }
  }
}

/** The answers of the voters. */
async function statusesAt(
  addresses: readonly string[],
  host: Host,
): Promise<ClusterStatusResponse[]> {
  const ask = askStatus(host.network);
  const answers = await askAll(addresses, (address) => ask(address, statusMs));
  // A learner may have missed any number of changes, since no decision needs it.
  return answers.filter((answer) => votersIn(answer).some(({ answered }) => answered));
}

/** Under their ids in Raft. */
function votersIn({ coordinators }: ClusterStatusResponse): readonly CoordinatorStatus[] {
  return coordinators.flatMap((each) =>
    each.learner ? [] : { ...each, id: each.memberId ?? each.id },
  );
}

/** Undefined unless all that answer know the same group of two voters, with one at this address. */
function pairIn(answers: readonly ClusterStatusResponse[], address: string) {
  const [first] = answers;
  const own = first && votersIn(first).find((each) => each.address === address);
  const other = first && votersIn(first).find((each) => each.address !== address);
  if (first === undefined || own === undefined || other?.answered !== true) return undefined;
  // A member without an entry may be waiting for a sponsor itself.
  if (other.last === 0) return undefined;
  const isPair = (answer: ClusterStatusResponse): boolean =>
    votersIn(answer).length === 2 &&
    votersIn(answer).every(({ id }) => id === own.id || id === other.id);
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

function lastCoordinatorError({ id, dirs }: Starting, what: string, why: string): KeychainError {
  const dir = dirs.coordinator;
  const remove = commandLine(['cluster', 'remove'], [id]);
  return new KeychainError(
    'CORRUPT',
    `${what}. ${id} votes no more with it, and no other coordinator has given it a new place (${why}). It holds the membership only: no key is lost with it. If other coordinators exist, start them, then start ${id} again; or, if it is a separate coordinator, replace it (${remove}, and a new --id). Otherwise move ${dir} away, and begin a new group with \`keychaindb cluster restore\`, from a file of \`cluster snapshot\` or from the data directory of a node`,
    { dir },
  );
}
