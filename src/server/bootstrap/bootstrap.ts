import { assert } from '../../base/assert.js';
import { toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { commandLine } from '../../base/shell-command.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { Succession } from '../../gen/keychaindb/v1/recovery.js';
import type { DataFolder } from '../../log/directory/data-folder.js';
import { everyoneIn, isKeptOut } from '../../model/view.js';
import { serverOf } from '../../model/votes.js';
import type { RaftOptions } from '../../raft/runtime.js';
import type { FreshCoordinator } from '../admission.js';
import { verbsOf } from '../host.js';
import type { Inspection, LifeInput } from '../life.js';
import { adoptStored, retiredVoters, type StoredCluster } from '../stored-cluster.js';
import { askForPeer, findingOfUnopened, isUnreadable } from '../stores/findings.js';
import { haltAdvice } from '../stores/keeper.js';
import type { VoteStore } from '../stores/vote-store.js';
import { type Admitted, EmptyServer } from './empty-server.js';
import { inOrder } from './founding.js';
import {
  closeVote,
  type Found,
  type FoundVote,
  hasStore,
  inspect,
  inspectVote,
  openFolder,
  openVote,
  type Starting,
} from './inspect.js';
import { coordinatorsMax } from './intent.js';
import { announceLoss, giveUpVote, type LostVote, replaceVote } from './lost-vote.js';
import { finishMove, ledgerAtRest, moveWitness, successorOf } from './recovery-stores.js';
import { RemovedServer } from './removed-server.js';
import { RestoredServer } from './restored-server.js';

/** How a coordinator enters its group. */
export interface CoordinatorPlan
  extends Pick<FreshCoordinator, 'address' | 'founders' | 'join' | 'remedy'> {
  readonly store: VoteStore;
  readonly rolledBack?: RaftOptions['rolledBack'];
  /** The id of the node in the same process; undefined: there is none. */
  readonly node?: string | undefined;
  /** Set for a server. R35 has then made sure that the id is unused, and the server deals with a removal. */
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
  /** Set when an empty server has got its place. */
  #admitted: Admitted | undefined;
  #returnedIn = 0;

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
    const { node, stored, vote, restoredFrom } = this.#inspected;
    if (own.config.peers?.isDefault)
      own.address = stored?.address ?? node?.notes.address ?? own.address;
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
    const isRemoved = own.isServer && vote.state !== 'member' && this.isKeptOut(stored?.view);
    const isEmpty = this.#isEmpty;
    return { type: 'Inspected', successor, isRestored, isVoteDamaged, isRemoved, isEmpty };
  }

  /** S5: does this view keep the server out, and has no later one let it return? */
  isKeptOut(view: View | undefined): boolean {
    const own = { id: this.#found.node?.id ?? this.#own.id, address: this.#own.address };
    return view !== undefined && view.epoch > this.#returnedIn && isKeptOut(view, own);
  }

  /** @param latest what the roles knew when they closed */
  async awaitReturn(latest: StoredCluster | undefined): Promise<LifeInput> {
    const { node, vote, stored } = this.#found;
    const known = latest ?? stored;
    assert(known !== undefined, 'a removed server knows its cluster');
    const own = { ...this.#own, id: node?.id ?? this.#own.id };
    if (this.#removed === undefined) await this.#deleteKey(latest !== undefined);
    this.#removed ??= new RemovedServer(own, known, othersKnown(own, known));
    if (!(await this.#removed.mayReturn())) return { type: 'Blocked' };
    this.#returnedIn = this.#removed.returnedIn;
    await this.closeProbes();
    if (latest === undefined) await closeVote(vote);
    return { type: 'Admitted' };
  }

  /** K3: the key never changes, and whoever gets the disk of a removed server must not get it. @param isClosed the roles have run */
  async #deleteKey(isClosed: boolean): Promise<void> {
    const [own, { node, vote }] = [this.#own, this.#found];
    if (own.host.handshake.keys?.own === undefined) return;
    if (!isClosed) {
      await node?.eraseKey();
      if ('folder' in vote) await vote.folder.eraseKey();
      return;
    }
    for (const kind of ['node', 'coordinator'] as const) {
      if (!(await hasStore(kind, own))) continue;
      const folder = await openFolder(kind, own);
      await folder.eraseKey().finally(() => folder.engine.close());
    }
  }

  async closeProbes(): Promise<void> {
    await this.#removed?.close();
    this.#removed = undefined;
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
    const [{ config, host, keys }, { node }] = [this.#own, this.#found];
    if (config.node?.needsKey || (node && (await ledgerAtRest(node, host)))?.users.enabled)
      keys.closeAtOnce();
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
    const others = othersKnown(this.#own, stored);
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
    if (typeof outcome !== 'object') return { type: 'Blocked', isLasting: outcome === 'objection' };
    this.#admitted = outcome;
    await this.#inspectVote();
    return { type: 'Admitted' };
  }

  async plan(): Promise<Plan> {
    const { node, nodeDamage, stored } = this.#found;
    return { ...(await this.#membership()), node, nodeDamage, stored };
  }

  async #membership(): Promise<Membership> {
    const [own, found] = [this.#own, this.#found];
    if (own.config.coordinator === undefined) return { coordinators: own.named };
    if (own.isServer) return serverMembership(own, found, this.#admitted);
    return separateCoordinator(own, found.vote);
  }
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

/** R35: a server that knows its cluster starts without asking anybody. */
export async function serverMembership(
  own: Starting,
  { vote, stored }: Found,
  admitted: Admitted | undefined,
): Promise<Membership> {
  const coordinators = addressesToAsk(own, admitted?.coordinators ?? storedAddresses(stored));
  if (vote.state === 'member')
    return { coordinator: listedPlan(own, vote), coordinators: [own.address, ...coordinators] };
  await closeVote(vote);
  // The unused store of a witness may hold its way to a successor.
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

/** One coordinator names the others. Of a long list all are asked only if the known addresses may be outdated. */
function addressesToAsk(
  { address, servers }: Starting,
  known: readonly string[],
): readonly string[] {
  const listed = inOrder(servers).map(([, at]) => at);
  const isCurrent = known.length > 0 && known.every((at) => listed.includes(at));
  const all = new Set([...(isCurrent ? listed.slice(0, coordinatorsMax) : listed), ...known]);
  return [...all].filter((at) => at !== address);
}

/** A separate coordinator joins when it runs (coordinator.ts). After damage it may have another id than in its flags. */
async function separateCoordinator(own: Starting, vote: FoundVote): Promise<Membership> {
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

/** host:port of the other processes that the flags name, or that the node has stored. */
function othersKnown({ named, address }: Starting, stored?: StoredCluster): readonly string[] {
  return [...new Set([...named, ...storedAddresses(stored)])].filter((each) => each !== address);
}

function storedAddresses(stored: StoredCluster | undefined): readonly string[] {
  if (stored === undefined) return [];
  return stored.coordinators.length > 0 ? stored.coordinators : stored.members;
}
