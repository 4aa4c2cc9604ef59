import { noBytes } from '../base/bytes.js';
import { type Clock, pause } from '../base/clock.js';
import { KeychainError, type Reason } from '../base/errors.js';
import { commandLine } from '../base/shell-command.js';
import {
  type ClusterStatusResponse,
  CoordinatorStatus,
  type SnapshotClusterResponse,
  type View,
} from '../gen/keychaindb/v1/coordinator.js';
import type { GroupMember } from '../gen/keychaindb/v1/log.js';
import { memberIdsOf, nameOf, serverNamed } from '../model/servers.js';
import { removedIn } from '../model/view.js';
import type { Change, ProposeOutcome, RaftMember, ReadOutcome } from '../raft/raft.js';
import type { Copies } from './copies.js';
import { checkMember } from './registry/member-name.js';
import { encodeRegistry } from './registry/registry-state.js';
import type { RegistryMachine } from './registry-machine.js';
import { isLeaderless, noLeaderMs, retried, triesMs } from './retries.js';

/** Asks another coordinator for its status; rejects if there is no answer in time. */
export type AskStatus = (address: string, timeoutMs: number) => Promise<ClusterStatusResponse>;

export interface GroupOptions {
  readonly raft: RaftMember;
  readonly registry: RegistryMachine;
  readonly clock: Clock;
  readonly version: string;
  readonly askStatus: AskStatus;
  /** The id of the node in the same process; undefined: there is none. */
  readonly node?: string | undefined;
  /** host:port by server id, from --cluster. */
  readonly servers?: ReadonlyMap<string, string> | undefined;
  /** The newest view that any role of the process has seen. After a start, the registry has none until a leader speaks. */
  readonly newestView?: () => View | undefined;
  readonly copies?: Pick<Copies, 'place'>;
  readonly coordinator?: Pick<CoordinatorStatus, 'upgradeFinishesAt'>;
}

/** Milliseconds that another coordinator may take to answer with its status. */
const statusMs = 500;
/** Coordinators that are no servers, with those whose join has failed. The leader dials each one. */
const separateMax = 64;

/** The verbs about the coordinators themselves, which any coordinator answers. All reject with KeychainError. */
export class CoordinatorGroup {
  readonly #options: GroupOptions;

  constructor(options: GroupOptions) {
    this.#options = options;
  }

  /** Returns when the new coordinator is a member that has no vote yet; it gets one when it has caught up. */
  async join(id: string, address: string, timeoutMs: number): Promise<void> {
    checkMember(id, address);
    const separate = this.#options.raft.status.group.members.filter(
      (m) => m.id !== id && nameOf(this.#view, m.id) === undefined,
    );
    if (separate.length >= separateMax) {
      const message = `there are ${separateMax} separate coordinators, which is the limit: \`keychaindb cluster remove\` one first`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    const value = { id, address, learner: true, seen: false };
    await this.#change({ $case: 'add', value }, timeoutMs);
  }

  async remove(id: string, timeoutMs: number): Promise<void> {
    const name = nameOf(this.#view, this.#memberIdOf(id));
    if (name !== undefined) {
      const message = `${name} is a server, whose vote goes only with it: ${commandLine(['member', 'remove'], [name])}`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    await this.#change({ $case: 'remove', value: id }, timeoutMs);
  }

  /** Returns the id of the new leader, or '' if none is known. `to`: '' for the coordinator with the longest log. */
  async transfer(name: string, timeoutMs: number): Promise<string> {
    const { raft, clock } = this.#options;
    const [to, before] = [this.#memberIdOf(name), raft.status.leader];
    if (to !== '' && to === before) return name;
    await this.#change({ $case: 'transfer', value: to }, timeoutMs, () => {
      const { leader } = raft.status;
      return leader !== undefined && (to === '' ? leader !== before : leader === to);
    });
    const until = clock.monotonic() + timeoutMs;
    while (raft.status.leader === undefined && clock.monotonic() < until) {
      await pause(clock, noLeaderMs);
    }
    return this.#nameOf(raft.status.leader);
  }

  get #view(): View {
    const { registry, newestView } = this.#options;
    return newestView?.() ?? registry.state.view;
  }

  /** People know the coordinator of a server by the server's name. */
  #nameOf(id: string | undefined): string {
    return id === undefined ? '' : (nameOf(this.#view, id) ?? id);
  }

  #memberIdOf(name: string): string {
    return serverNamed(this.#view, name)?.memberId || name;
  }

  /** Does this member run? */
  async answers({ id, address }: GroupMember): Promise<boolean> {
    const answer = await this.#options.askStatus(address, statusMs).catch(() => undefined);
    return answer !== undefined && statusOf(id, answer)?.answered === true;
  }

  /** ReadIndex: resolves when the state applied here is at least as new as this call. */
  async settleReads(timeoutMs: number): Promise<void> {
    const { raft, clock } = this.#options;
    const read = (spentMs: number): Promise<ReadOutcome> =>
      raft.read({ timeoutMs: Math.max(1, triesMs(timeoutMs) - spentMs) });
    const outcome = await retried(clock, timeoutMs, read, isLeaderless);
    if (outcome.type === 'current') return;
    const message = isLeaderless(outcome)
      ? `${raft.id} knows of no leader that a majority follows: what it could say may be old (stale=true asks for that)`
      : `${raft.id} takes no more reads of the group now`;
    throw new KeychainError(outcome.reason, message);
  }

  /** The registry as it is, for `cluster restore`. */
  async snapshot(timeoutMs: number): Promise<SnapshotClusterResponse> {
    await this.settleReads(timeoutMs);
    const { raft, registry } = this.#options;
    const { at, time, group } = raft.appliedEntry;
    const state = encodeRegistry(registry.state);
    return { snapshot: { at, time, group, state }, clusterId: registry.state.clusterId };
  }

  /**
   * The status of this coordinator, and of the others too unless `local`. Replicas and learners of the table have no vote to show, except in
   * their own local status.
   */
  async status(local: boolean): Promise<ClusterStatusResponse> {
    const { raft, askStatus, servers } = this.#options;
    const { leader, term, group } = raft.status;
    if (servers !== undefined && group.members.length === 0)
      throw new KeychainError('NO_LEADER', `${raft.id} is in no group yet`);
    const voteless = memberIdsOf(this.#view, 'replica', 'learner');
    const voting = group.members.filter(({ id, learner }) => !learner || !voteless.has(id));
    const shown = group.members.filter((m) => voting.includes(m) || (local && m.id === raft.id));
    const coordinators = await Promise.all(
      shown.map(async ({ id, address, learner }): Promise<CoordinatorStatus> => {
        const name = this.#nameOf(id);
        const listed = { id: name, address, learner, ...(name !== id && { memberId: id }) };
        if (id === raft.id) return { ...this.#own(), ...listed };
        const unknown = { ...silent, ...listed };
        if (local) return unknown;
        const answer = await askStatus(address, statusMs).catch(() => undefined);
        if (answer === undefined) return unknown;
        const own = statusOf(id, answer);
        // Another coordinator has the address, such as one that this one has replaced.
        if (own === undefined && answer.coordinators.length > 0) return unknown;
        // It has no log yet.
        if (own === undefined) return { ...unknown, answered: true, leader: answer.leader };
        return { ...own, ...listed };
      }),
    );
    const commit = Math.max(0, ...coordinators.map((c) => c.commit));
    const lagOf = (c: CoordinatorStatus): number => (c.version === '' ? 0 : commit - c.applied);
    return {
      members: Object.fromEntries(voting.map(({ id, address }) => [this.#nameOf(id), address])),
      leader: this.#nameOf(leader),
      term,
      heard: [...new Set([...raft.heard, ...group.members.filter((m) => m.seen).map((m) => m.id)])],
      coordinators: coordinators.map((c) => ({ ...c, lag: lagOf(c) })),
    };
  }

  #own(): CoordinatorStatus {
    const { raft, version, copies, node, coordinator } = this.#options;
    const { id, role, term, leader, commit, applied, last, first, snapshot } = raft.status;
    const log = { commit, applied, last: last.index, first, snapshot };
    const place = {
      id,
      role,
      term,
      leader: this.#nameOf(leader),
      neverJoined: this.#neverJoined(),
      upgradeFinishesAt: coordinator?.upgradeFinishesAt,
    };
    return { ...silent, ...place, ...log, answered: true, version, copy: copies?.place, node };
  }

  /** A removed server has joined once, and may stay in the list. A node that a server has taken over has another id. */
  #neverJoined(): string[] {
    const { registry, servers = [] } = this.#options;
    const { view, incarnations } = registry.state;
    const nodes = [...view.members, ...view.others];
    const known = new Set([...incarnations.keys(), ...removedIn(view).map(({ id }) => id)]);
    return [...servers].flatMap(([id, address]) =>
      known.has(id) || nodes.some((node) => node.id === id || node.address === address) ? [] : id,
    );
  }

  /** Tries a change again if it was refused only for the moment. */
  async #change(change: Change, timeoutMs: number, isDone = (): boolean => false): Promise<void> {
    const { raft, clock } = this.#options;
    const outcome = await retried(
      clock,
      timeoutMs,
      (spentMs) => raft.change(change, { timeoutMs: Math.max(1, timeoutMs - spentMs) }),
      (each) => isPassing(each) && !isDone(),
    );
    if (outcome.type === 'applied' || isDone()) return;
    if (outcome.type === 'refused') {
      throw new KeychainError(outcome.reason, messageOf(outcome.reason, change, raft));
    }
    // A leader that hands over may hear of the next leader a moment later.
    await pause(clock, noLeaderMs);
    if (isDone()) return;
    throw new KeychainError(
      'OUTCOME_UNKNOWN',
      'the leader was lost: the change may have been made; look at `keychaindb cluster members`, or ask again: it is made once',
    );
  }
}

/** The entry of the coordinator with this id in Raft. */
export function statusOf(
  id: string,
  { coordinators }: ClusterStatusResponse,
): CoordinatorStatus | undefined {
  return coordinators.find((each) => (each.memberId ?? each.id) === id);
}

/** The status of a coordinator that has not answered: every field is empty. */
const silent = CoordinatorStatus.decode(noBytes);

function isPassing(outcome: ProposeOutcome): boolean {
  return (
    isLeaderless(outcome) || (outcome.type === 'refused' && outcome.reason === 'CHANGE_PENDING')
  );
}

function messageOf(reason: Reason, change: Change, raft: RaftMember): string {
  const id = change.$case === 'add' ? change.value.id : change.value;
  const { members } = raft.status.group;
  switch (reason) {
    case 'MEMBER_EXISTS':
      return `${id} is a coordinator at ${members.find((m) => m.id === id)?.address ?? 'another address'} already`;
    case 'ADDRESS_IN_USE': {
      const address = change.$case === 'add' ? change.value.address : '';
      const user = members.find((m) => m.address === address);
      return `${address} is the address of coordinator ${user?.id ?? 'another'}`;
    }
    case 'MEMBER_NOT_FOUND':
      return id === ''
        ? 'there is no other coordinator'
        : `${id} is not a coordinator of this cluster`;
    case 'MEMBER_REMOVED':
      return `${id} was a coordinator and was removed: what it voted for may be forgotten; add it under a new id, with an empty data directory`;
    case 'LAST_MAJORITY':
      return `without ${id} those that are heard are no majority of the coordinators that are left: start the others first`;
    case 'MEMBER_BEHIND': {
      if (change.$case !== 'add') return `${id} has not caught up, or is not heard`;
      const unheard = members.find(({ learner, seen }) => !learner && !seen)?.id ?? 'a founder';
      return `${unheard} has not been heard since the group was founded: start it, or take it out first: ${commandLine(['cluster', 'remove'], [unheard])}`;
    }
    case 'CHANGE_PENDING':
      return 'another change of the coordinators is under way, or their leader has just begun: nothing was done';
    case 'TRANSFER_FAILED':
      return `${id === '' ? 'no other coordinator took over' : `${id} did not take over`} in time: the leader goes on`;
    default:
      return `no change was made: ${raft.id} knows of no leader that takes it`;
  }
}
