import { assert } from '../../base/assert.js';
import { toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { commandLine } from '../../base/shell-command.js';
import type { HelloRequest } from '../../gen/keychaindb/v1/coordinator.js';
import { Succession } from '../../gen/keychaindb/v1/recovery.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import { hasMemberIds, nameOf, newMemberId } from '../../model/servers.js';
import { everyoneIn, listedIn } from '../../model/view.js';
import type { RaftOptions } from '../../raft/runtime.js';
import type { FreshCoordinator } from '../admission.js';
import { stopTrustingCa, verbsOf } from '../host.js';
import type { Inspection, LifeInput } from '../life.js';
import { adoptStored, retiredVoters } from '../stored-cluster.js';
import { askForPeer, findingOfUnopened, isUnreadable } from '../stores/findings.js';
import { haltAdvice } from '../stores/keeper.js';
import type { VoteStore } from '../stores/vote-store.js';
import { EmptyServer } from './empty-server.js';
import { helloOf } from './hello.js';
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
import { announceLoss, giveUpVote, type LostVote, replaceVote } from './lost-vote.js';
import {
  emptyOutgrownNode,
  finishMove,
  ledgerAtRest,
  moveWitness,
  successorOf,
} from './recovery-stores.js';
import { RemovedServer } from './removed-server.js';
import { RestoredServer } from './restored-server.js';

/** How a coordinator enters its group. */
export interface CoordinatorPlan
  extends Pick<FreshCoordinator, 'address' | 'founders' | 'join' | 'remedy'> {
  readonly store: VoteStore;
  readonly rolledBack?: RaftOptions['rolledBack'];
  /** The id of the node in the same process; undefined: there is none. */
  readonly node?: string | undefined;
  /** This process found the directory empty, so it is no older copy (S10). */
  readonly isNew?: boolean;
}

/** The part that a process takes in its cluster. */
interface Part {
  /** Undefined: it runs none. */
  readonly coordinator?: CoordinatorPlan;
  /** host:port from the flags and the data directory. */
  readonly coordinators: readonly string[];
  /** Set for a server. */
  readonly hello?: HelloRequest;
}

export interface Plan extends Part, Pick<Found, 'node' | 'nodeDamage' | 'stored'> {}

/**
 * The jobs of life.ts before the roles open. They bring the data directory into a state from which the roles can start, and hold its
 * open stores meanwhile.
 */
export class Bootstrap {
  readonly #own: Starting;
  #inspected: Found | undefined;
  /* The shells of the phases that poll. */
  #restored: RestoredServer | undefined;
  #lost: LostVote | undefined;
  #empty: EmptyServer | undefined;
  #removed: RemovedServer | undefined;

  constructor(own: Starting) {
    this.#own = own;
  }

  get #found(): Found {
    assert(this.#inspected !== undefined, 'a life begins with an inspection');
    return this.#inspected;
  }

  /** R36: also asks whether a recovery has replaced the cluster. */
  async inspect(): Promise<LifeInput> {
    const own = this.#own;
    await this.#inspected?.node?.engine.close();
    [this.#restored, this.#lost, this.#empty] = [undefined, undefined, undefined];
    this.#inspected = await inspect(own);
    if (await emptyOutgrownNode(own, this.#inspected)) return this.inspect();
    const { node, stored, vote, restoredFrom } = this.#inspected;
    if (node && own.host.unnamedPeers?.ignoresNames && (await hasUsers(node, own)))
      stopTrustingCa(own.host);
    if (own.config.peers?.isDefault)
      own.address = stored?.address ?? node?.notes.address ?? own.address;
    await takeNewName(own, this.#inspected);
    const { peers, keys } = own.host.handshake;
    peers.list(own.servers, own.named, { id: own.id, address: own.address });
    for (const key of [node?.key, 'folder' in vote ? vote.folder.key : undefined])
      if (key !== undefined) keys?.take(key);
    peers.know(stored?.view);
    peers.restore((node ?? ('folder' in vote ? vote.folder : undefined))?.addresses ?? {});
    if (stored?.view !== undefined) peers.expect(everyoneIn(stored.view));
    let successor: Inspection['successor'];
    if (own.isServer && stored !== undefined) {
      if (node?.succession !== undefined) successor = 'stored';
      else if (restoredFrom) this.#restored = new RestoredServer(own, restoredFrom);
      else successor = await successorOf(own, stored, node);
    }
    const isRestored = this.#restored !== undefined;
    if (successor === undefined && !isRestored) this.#stayInCluster();
    const isVoteDamaged = vote.state === 'damaged';
    const isRemoved = 'folder' in vote && vote.folder.notes.isRemoved === true;
    const isEmpty = this.#isEmpty;
    return { type: 'Inspected', successor, isRestored, isVoteDamaged, isRemoved, isEmpty };
  }

  /** S5. A recovery may also have made another cluster, which must be asked. */
  async awaitReturn(): Promise<LifeInput> {
    const [own, found] = [this.#own, this.#found];
    const { node, vote, stored } = found;
    assert('folder' in vote, 'a removed server has a member id');
    // K3: the key never changes, and whoever gets the disk of a removed server must not get it.
    for (const folder of [node, vote.folder]) await folder?.eraseKey();
    this.#removed ??= new RemovedServer(own, helloWith(own, found, vote), othersKnown(own, found));
    const mayReturn =
      (await this.#removed.mayReturn()) ?? (stored && (await successorOf(own, stored, undefined)));
    if (!mayReturn) return { type: 'Blocked' };
    await this.#removed.close();
    this.#removed = undefined;
    await vote.folder.storeNotes({ isRemoved: false });
    await closeVote(vote);
    return { type: 'Admitted' };
  }

  /** R34: no role may dial before the process knows its cluster. */
  #stayInCluster(): void {
    const [{ address, dirs, host }, { stored }] = [this.#own, this.#found];
    if (stored !== undefined) adoptStored(host.handshake.cluster, stored.clusterId, dirs.node);
    if (address !== '') host.handshake.advertise(address);
  }

  get #isEmpty(): boolean {
    return this.#found.vote.state !== 'member' && this.#own.host.handshake.cluster.hex === '';
  }

  async compareBackups(): Promise<LifeInput> {
    assert(this.#restored !== undefined, 'the directory holds a backup');
    const input = await this.#restored.attempt();
    if (input.type !== 'Admitted') return input;
    this.#stayInCluster();
    // K4.
    const [{ config, keys }, { node }] = [this.#own, this.#found];
    if (config.node?.needsKey || (node && (await hasUsers(node, this.#own)))) keys.closeAtOnce();
    return input;
  }

  /** R36, R39. @param successor undefined: the node's store has it */
  async move(successor: Succession | undefined): Promise<LifeInput> {
    const { node, vote } = this.#found;
    if (successor !== undefined) await node?.beginSuccession(Succession.encode(successor).finish());
    await closeVote(vote);
    if (node !== undefined) await finishMove(this.#own, node);
    else if (successor !== undefined) await moveWitness(this.#own, successor);
    return { type: 'Moved' };
  }

  async replaceVote(): Promise<LifeInput> {
    this.#lost ??= await this.#loseVote();
    const obstacle = await replaceVote(this.#own, this.#lost);
    if (obstacle !== undefined) return obstacle;
    await this.#inspectVote();
    return { type: 'VoteReplaced', isEmpty: this.#isEmpty };
  }

  async #loseVote(): Promise<LostVote> {
    const { vote, stored } = this.#found;
    assert(vote.state === 'damaged', 'only a damaged vote is replaced');
    const others = othersKnown(this.#own, this.#found);
    const lost = { others, retired: retiredVoters(stored), why: vote.error.message };
    if (isUnreadable(vote.error)) await requireSource(this.#own, others, vote.error);
    announceLoss(this.#own, lost);
    return lost;
  }

  async giveUpVote(obstacle: string): Promise<never> {
    assert(this.#lost !== undefined, 'the vote is lost');
    return giveUpVote(this.#own, this.#lost, obstacle);
  }

  async #inspectVote(): Promise<void> {
    this.#inspected = { ...this.#found, vote: await inspectVote(this.#own) };
  }

  /** R35. */
  async foundOrJoin(): Promise<LifeInput> {
    if (this.#empty === undefined) {
      const { vote } = this.#found;
      await closeVote(vote);
      this.#empty = new EmptyServer(this.#own, 'folder' in vote ? vote.folder : undefined);
    }
    const outcome = await this.#empty.attempt();
    if (outcome === 'restored') return { type: 'BackupRestored' };
    if (outcome !== 'admitted') return { type: 'Blocked', isLasting: outcome === 'objection' };
    await this.#inspectVote();
    return { type: 'Admitted' };
  }

  async plan(): Promise<Plan> {
    const { node, nodeDamage, stored } = this.#found;
    return { ...(await this.#part()), node, nodeDamage, stored };
  }

  async #part(): Promise<Part> {
    const [own, found] = [this.#own, this.#found];
    if (own.config.coordinator === undefined) return { coordinators: own.named };
    if (own.isServer) return serverPart(own, found, this.#empty !== undefined);
    return separateCoordinator(own, found.vote);
  }
}

/** A restored or upgraded store has no note, so its log is read. */
async function hasUsers(node: DataFolder, { host }: Starting): Promise<boolean> {
  return node.notes.hasUsers ?? (await ledgerAtRest(node, host))?.users.enabled ?? false;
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

/** S6: a directory takes the name in its flags, once its view has its member id. It keeps its name while another member has the new one. */
async function takeNewName({ id, host }: Starting, { node, stored, vote }: Found): Promise<void> {
  if (node === undefined || node.id === id || vote.state !== 'member') return;
  if (stored?.view === undefined) return;
  const stays = (why: string): void =>
    host.telemetry.log.warn(`${why}, so this one stays ${node.id}`);
  if (!hasMemberIds(stored.view))
    return stays('no server is renamed before `keychaindb upgrade finish`');
  const listed = nameOf(stored.view, vote.folder.id);
  if (listed === undefined) return;
  if (listed === id || listedIn(stored.view).every((m) => m.id !== id)) await node.rename(id);
  else stays(`another member has the name ${id}`);
}

/** R35: a server that knows its cluster starts without asking anybody. If it has no member id, it draws one. */
async function serverPart(own: Starting, found: Found, isNew: boolean): Promise<Part> {
  const { id, address, dirs, host } = own;
  const { vote } = found;
  const store = 'folder' in vote ? vote : await openVote(own);
  const { folder } = store;
  if (vote.state !== 'member')
    await folder.joinAs(newMemberId(id, host.random.bytes(8)), host.handshake.cluster.hex);
  const { pledge, voters = [] } = folder.founding ?? {};
  const isFounder = pledge === toHex(folder.clusterId) && voters.some(([v]) => v === folder.id);
  const founders = new Map(isFounder ? voters : []);
  const remedy = `Remove ${dirs.coordinator}, and start ${id} again`;
  return {
    coordinator: { address, store, founders, remedy, isNew },
    coordinators: othersKnown(own, found),
    hello: helloWith(own, found, store),
  };
}

function helloWith(own: Starting, { node, stored }: Found, { folder }: VoteStore): HelloRequest {
  const { formerId = '' } = folder.notes;
  const hasData = stored?.view !== undefined || formerId !== '';
  return helloOf(own, { memberId: folder.id, name: node?.id ?? own.id, hasData, formerId });
}

/** A separate coordinator joins when it runs (coordinator.ts). After damage it may have another id than in its flags. */
async function separateCoordinator(own: Starting, vote: FoundVote): Promise<Part> {
  const { id, address, founders, named: coordinators } = own;
  if (founders !== undefined && !founders.has(id))
    throw new KeychainError('BAD_REQUEST', `--initial-cluster does not name ${id} (--id)`);
  const store = 'folder' in vote ? vote : await openVote(own);
  const remedy = `Replace it: ${commandLine(['cluster', 'remove'], [id])}, then start another one under a new --id, with an empty --data-dir and --join`;
  const origin =
    founders !== undefined && store.folder.id === id
      ? { founders }
      : { founders: new Map(), join: coordinators.filter((each) => each !== address) };
  return { coordinator: { address, store, remedy, ...origin }, coordinators };
}

/** host:port of the other processes that the flags name, or that the stores have. */
function othersKnown({ named, address }: Starting, { stored, vote }: Found): readonly string[] {
  const { coordinators = [], members = [] } = stored ?? {};
  const contact = ('folder' in vote && vote.folder.contact?.coordinators) || [];
  const known = coordinators.length > 0 ? coordinators : [...members, ...contact];
  return [...new Set([...named, ...known])].filter((each) => each !== address);
}
