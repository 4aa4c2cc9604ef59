import { toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { commandLine } from '../../base/shell-command.js';
import { Succession } from '../../gen/keychaindb/v1/recovery.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import { everyoneIn } from '../../model/view.js';
import { isBlank } from '../../raft/durable-record.js';
import type { RaftOptions } from '../../raft/runtime.js';
import type { FreshCoordinator } from '../admission.js';
import { verbsOf } from '../host.js';
import { adoptStored, type StoredCluster } from '../stored-cluster.js';
import { askForPeer, findingOfUnopened, isUnreadable } from '../stores/findings.js';
import { haltAdvice } from '../stores/keeper.js';
import type { VoteStore } from '../stores/vote-store.js';
import { type Admitted, EmptyServer } from './empty-server.js';
import { inOrder } from './founding.js';
import {
  closeVote,
  type Found,
  type FoundVote,
  inspect,
  inspectVote,
  openFolder,
  openVote,
  type Starting,
} from './inspect.js';
import { coordinatorsMax } from './intent.js';
import { serverOf } from './joining.js';
import { replaceVote } from './lost-vote.js';
import { joinAsOrdered } from './ordered-join.js';
import { finishMove, isGroupSuperseded, moveWitness, successorOf } from './recovery-stores.js';
import { clusterOfSameBackup } from './restored-server.js';

/** How a coordinator enters its group. */
export interface CoordinatorPlan
  extends Pick<FreshCoordinator, 'address' | 'founders' | 'join' | 'remedy'> {
  readonly store: VoteStore;
  readonly rolledBack?: RaftOptions['rolledBack'];
  /** The id of the node in the same process; undefined: there is none. */
  readonly node?: string | undefined;
  /** Set with `--cluster`. R35 has then made sure that the id is unused, and the server deals with a removal. */
  readonly listed?: RaftOptions['listed'];
}

/** The part that a process takes in its cluster. */
interface Membership {
  /** Undefined: it runs none. */
  readonly coordinator?: CoordinatorPlan;
  /** host:port. */
  readonly coordinators: readonly string[];
  /** A spare runs no coordinator, so its death never costs the majority. */
  readonly isSpare?: boolean;
}

export interface Plan extends Membership, Pick<Found, 'node' | 'nodeDamage' | 'stored'> {}

/** Brings the data directory into a state from which the roles can start. Waits for other servers if it needs them. */
export async function bootstrap(own: Starting, found: Found): Promise<Plan> {
  const { node, nodeDamage, stored, vote } = found;
  const { peers } = own.host.handshake;
  peers.restore((node ?? ('folder' in vote ? vote.folder : undefined))?.addresses ?? {});
  if (stored?.view !== undefined) peers.expect(everyoneIn(stored.view));
  const hasMoved = own.isServer && (await moveToOtherCluster(own, found));
  const membership = hasMoved ? 'changed' : await membershipOf(own, found);
  if (membership !== 'changed') return { ...membership, node, nodeDamage, stored };
  await node?.engine.close();
  return bootstrap(own, await inspect(own));
}

/** The directory of the node is made or replaced last, when the coordinator of this process can be asked. */
export async function nodeFolderOf(own: Starting, plan: Plan): Promise<DataFolder> {
  const { id, address, dirs, host, keeper } = own;
  const { node, nodeDamage, coordinators } = plan;
  if (nodeDamage !== undefined) {
    host.life$.next({ type: 'StoreRefused', role: 'node', fault: 'damaged' });
    const knowsOthers = coordinators.some((each) => each !== address);
    const finding = await findingOfUnopened(
      { id, knowsOthers },
      nodeDamage,
      verbsOf(coordinators, host),
    );
    await keeper.resolve({ id, dir: dirs.node }, finding);
  }
  return node ?? openFolder('node', own);
}

/** R36, R39: the cluster was recovered, or another server has restored the same backup. False: the server stays in its cluster. */
async function moveToOtherCluster(
  own: Starting,
  { node, stored, vote, restoredFrom }: Found,
): Promise<boolean> {
  if (stored === undefined) return false;
  if (node === undefined) {
    const successor = await successorOf(own, stored, undefined);
    if (successor === undefined) return false;
    await closeVote(vote);
    await moveWitness(own, successor);
    return true;
  }
  if (node.succession === undefined) {
    const other = await (restoredFrom
      ? clusterOfSameBackup(own, restoredFrom)
      : successorOf(own, stored, node));
    if (other === undefined) return false;
    await node.beginSuccession(Succession.encode(other).finish());
  }
  await closeVote(vote);
  await finishMove(own, node);
  return true;
}

/** 'changed': the data directory must be inspected again. */
async function membershipOf(own: Starting, found: Found): Promise<Membership | 'changed'> {
  const { address, config, dirs, named, host } = own;
  const { stored } = found;
  // R34: no role may dial before the process knows its cluster.
  if (stored !== undefined) adoptStored(host.handshake.cluster, stored.clusterId, dirs.node);
  if (address !== '') host.handshake.advertise(address);
  if (config.coordinator === undefined) return { coordinators: named };
  let { vote } = found;
  if (vote.state === 'damaged') {
    if (isUnreadable(vote.error)) await requireSource(own, othersKnown(own, stored), vote.error);
    await replaceVote(own, othersKnown(own, stored), vote.error.message);
    vote = await inspectVote(own);
  }
  if (own.isAutomatic) return automaticMembership(own, vote, stored);
  return own.isServer ? orderedMembership(own, { ...found, vote }) : separateCoordinator(own, vote);
}

/** A server on a machine without its engine keeps its vote unless its data can be refilled, too. So it can move back as it was. */
async function requireSource(
  { id, dirs, host }: Starting,
  others: readonly string[],
  { reason, message, metadata }: KeychainError,
): Promise<void> {
  if ((await askForPeer(id, verbsOf(others, host))) === 'healthy') return;
  host.life$.next({ type: 'Halted', cause: 'noSource' });
  const advice = haltAdvice.noSource({ id, dir: dirs.coordinator });
  throw new KeychainError(reason, `${message}. ${advice}`, metadata);
}

/** R35: a server with data starts without asking anybody. An empty one first founds or joins a cluster. */
async function automaticMembership(
  own: Starting,
  vote: FoundVote,
  stored: StoredCluster | undefined,
  admitted?: Admitted,
): Promise<Membership | 'changed'> {
  const coordinators = admitted?.coordinators ?? addressesToAsk(own, stored);
  if (vote.state === 'member')
    return { coordinator: listedPlan(own, vote), coordinators: [own.address, ...coordinators] };
  await closeVote(vote);
  if (own.host.handshake.cluster.hex === '') {
    const result = await new EmptyServer(own, 'folder' in vote ? vote.folder : undefined).enter();
    return result === 'restored'
      ? 'changed'
      : automaticMembership(own, await inspectVote(own), stored, result);
  }
  // A later start with `--join` would take an unused store for a coordinator.
  // That of a witness may hold its only way to a successor.
  const hasContact = 'folder' in vote && vote.folder.contact !== undefined;
  if (!hasContact) await own.keeper.dropUnusedVote(own.dirs.coordinator);
  return { coordinators, isSpare: (admitted ?? stored)?.isSpare ?? false };
}

function listedPlan({ id, address, dirs, servers }: Starting, store: VoteStore): CoordinatorPlan {
  const { pledge, voters } = store.folder.founding ?? {};
  return {
    address,
    store,
    founders: new Map(pledge === toHex(store.folder.clusterId) ? voters : []),
    remedy: `Remove ${dirs.coordinator}, and start ${id} again`,
    listed: (coordinator) => {
      const listed = servers.get(serverOf(coordinator, servers) ?? '');
      return listed === undefined ? [...servers.values()] : [listed];
    },
  };
}

/** One coordinator names the others. Of a long list all are asked only if the stored addresses may be outdated. */
function addressesToAsk(
  { address, servers }: Starting,
  stored: StoredCluster | undefined,
): readonly string[] {
  const listed = inOrder(servers).map(([, at]) => at);
  const known = storedAddresses(stored);
  const isCurrent = known.length > 0 && known.every((at) => listed.includes(at));
  const all = new Set([...(isCurrent ? listed.slice(0, coordinatorsMax) : listed), ...known]);
  return [...all].filter((at) => at !== address);
}

/** A server with `--initial-cluster` or `--join` goes on with its vote, founds the cluster, or asks to be admitted. */
async function orderedMembership(own: Starting, found: Found): Promise<Membership> {
  const { id, replaces, dirs } = own;
  const { node, stored, vote } = found;
  const isSuperseded =
    own.founders !== undefined && replaces === undefined && (await isGroupSuperseded(own, node));
  const founders = isSuperseded ? undefined : own.founders;
  const named = founders === undefined ? own.named : [...founders.values()];
  const known = othersKnown({ ...own, named }, stored);
  if ('folder' in vote) {
    // A start that was refused has left a store without a vote.
    const isLeftOver = isBlank(vote.durable) && (replaces !== undefined || (isSuperseded && !node));
    // After damage a sole founder has joined again, under another id.
    const isRenamed = vote.folder.id !== id && !founders?.has(vote.folder.id);
    if (!isLeftOver)
      return voting(
        own,
        vote,
        isRenamed ? [...new Set([...own.named, ...storedAddresses(stored)])] : named,
        founders,
      );
    await closeVote(vote);
    await own.keeper.dropUnusedVote(dirs.coordinator);
  }
  if (founders !== undefined && replaces === undefined) {
    checkFounder(own);
    return founders.has(id)
      ? voting(own, await openVote(own), named, founders)
      : { coordinators: known };
  }
  if (replaces === undefined && stored !== undefined && stored.clusterId.byteLength > 0) {
    // This server gets no vote, so it has nothing to ask: it serves local reads even if nobody else runs.
    // After a recovery it may be a full member, in spite of its flag (V3).
    const isSpare = stored.isSpare ?? (own.wantsSpare && node?.contact?.isReturning !== true);
    if (isSpare || stored.coordinators.length >= coordinatorsMax)
      return { coordinators: known, isSpare };
  }
  const { name, coordinators, isSpare } = await joinAsOrdered(own, known, stored !== undefined);
  if (name !== undefined) return voting(own, await openVote({ ...own, id: name }), coordinators);
  // The group may still list the former addresses of coordinators that have just moved.
  return {
    coordinators: [...coordinators, ...(isSpare ? othersKnown({ ...own, named }) : [])],
    isSpare,
  };
}

/** A separate coordinator joins when it runs (coordinator.ts). After damage it may have another id than in its flags. */
async function separateCoordinator(own: Starting, vote: FoundVote): Promise<Membership> {
  checkFounder(own);
  const store = 'folder' in vote ? vote : await openVote(own);
  return voting(own, store, own.named, store.folder.id === own.id ? own.founders : undefined);
}

function voting(
  { id, address, dirs, isServer }: Starting,
  store: VoteStore,
  coordinators: readonly string[],
  founders?: Starting['founders'],
): Membership {
  const remedy = isServer
    ? `If the disk of ${id} is lost or damaged, remove ${dirs.coordinator} and start ${id} once with --replace ${id}`
    : `Replace it: ${commandLine(['cluster', 'remove'], [id])}, then start another one under a new --id, with an empty --data-dir and --join`;
  const origin = founders?.has(store.folder.id)
    ? { founders }
    : { founders: new Map(), join: coordinators.filter((each) => each !== address) };
  return { coordinator: { address, store, remedy, ...origin }, coordinators };
}

function checkFounder({ id, founders, servers }: Starting): void {
  if (founders === undefined || servers.has(id)) return;
  throw new KeychainError('BAD_REQUEST', `--initial-cluster does not name ${id} (--id)`);
}

/** host:port of the other processes that the flags name, or that the node has stored. */
function othersKnown({ named, address }: Starting, stored?: StoredCluster): readonly string[] {
  return [...new Set([...named, ...storedAddresses(stored)])].filter((each) => each !== address);
}

function storedAddresses(stored: StoredCluster | undefined): readonly string[] {
  if (stored === undefined) return [];
  return stored.coordinators.length > 0 ? stored.coordinators : stored.members;
}
