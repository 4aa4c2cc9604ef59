import { filter, firstValueFrom, merge, Observable } from 'rxjs';
import type { AwakeClock } from '../base/awake-clock.js';
import { type Clock, pause } from '../base/clock.js';
import { isReason, KeychainError } from '../base/errors.js';
import { isZoneName, zoneNames } from '../base/limits.js';
import { recordLevelFloor } from '../base/record-level.js';
import { commandLine } from '../base/shell-command.js';
import type { Timing } from '../base/timing.js';
import {
  type AddMemberRequest,
  type AddWitnessRequest,
  type ChangeEtcdMemberRequest,
  type ChooseCopyRequest,
  type DrainMemberRequest,
  type Member,
  type ReadmitMemberRequest,
  type RecoverChainRequest,
  RegistryCommand,
  RegistryResult,
  type RemoveMemberRequest,
  type ReorderChainRequest,
  ServerVote,
  type SetChainLengthRequest,
  type SetChainZonesRequest,
  type SetMinCopiesRequest,
  type View,
} from '../gen/keychaindb/v1/coordinator.js';
import type { GroupMember } from '../gen/keychaindb/v1/log.js';
import {
  answersClients,
  etcdMembersOf,
  isShort,
  listedIn,
  nodesOf,
  removedIn,
} from '../model/view.js';
import { serverIds, voteOf } from '../model/votes.js';
import type { ProposeOutcome, RaftMember, RaftStatus } from '../raft/raft.js';
import { factsOf } from './detector/detector.js';
import { isTied, whyNotChosen } from './detector/evidence.js';
import type { Facts } from './detector/facts.js';
import { hasStandIn } from './detector/leavers.js';
import { isMember } from './detector/notices.js';
import { whyTooFewCopies } from './detector/removal.js';
import { type DetectorState, hasJustStarted } from './detector/state.js';
import { whyNotRecovered } from './detector/status.js';
import { chainLengthMax, checkMember, checkNamed, whyFull } from './registry/member-name.js';
import { wrongZones } from './registry/placement.js';
import { decide } from './registry/registry.js';
import type { RegistryMachine } from './registry-machine.js';
import { isLeaderless, noLeaderMs, retried, triesMs } from './retries.js';

/** What the operator's requests are checked against. */
export interface OperatorOptions {
  readonly raft: RaftMember;
  readonly registry: RegistryMachine;
  readonly detector: DetectorState;
  readonly clock: Clock;
  /** The clock of the detector. */
  readonly awake: AwakeClock;
  readonly timing: Timing;
  /** Does this coordinator know which entries are committed? */
  readonly isInformed: () => boolean;
  /** Notifies a node that its state is chosen. */
  readonly choose: (id: string) => void;
}

/**
 * Changes of the chain that an operator asks for. Each may be repeated. They reject with KeychainError; OUTCOME_UNKNOWN: the change may
 * have been made.
 */
export class Operator {
  readonly #options: OperatorOptions;
  readonly #clock: Clock;
  #proposedAt: number | undefined;

  constructor(options: OperatorOptions) {
    this.#options = options;
    this.#clock = options.clock;
  }

  /** When the present command was proposed, in monotonic milliseconds; undefined: none is being decided. */
  get proposedAt(): number | undefined {
    return this.#proposedAt;
  }

  async addMember(request: AddMemberRequest, timeoutMs: number): Promise<void> {
    checkMember(request.id, request.address);
    const { state } = this.#options.registry;
    const why = isMember(state, request.id) ? '' : whyFull(state.view);
    if (why !== '') throw new KeychainError('BAD_REQUEST', why);
    const learner =
      (state.view.ofServers && !this.voteOf(request.id, request.address)) || undefined;
    await this.#command({ $case: 'addMember', value: { ...request, learner } }, timeoutMs);
  }

  async readmitMember(request: ReadmitMemberRequest, timeoutMs: number): Promise<void> {
    await this.#learns(0, timeoutMs);
    const { view } = this.#options.registry.state;
    checkNamed('id', [request.id], view);
    await this.#command({ $case: 'readmitMember', value: request }, timeoutMs);
  }

  /** The coordinator of a server. Among separate processes a similar name proves nothing. */
  voteOf(id: string, at?: string): GroupMember | undefined {
    const { raft, registry } = this.#options;
    const { view } = registry.state;
    const address = at ?? listedIn(view).findLast((m) => m.id === id)?.address;
    const noted = removedIn(view).find((each) => each.id === id)?.coordinator;
    const { members } = raft.status.group;
    const vote =
      members.find((each) => each.id === noted) ??
      voteOf({ id, address }, members, serverIds(view, id));
    return view.ofServers === true || vote?.address === address ? vote : undefined;
  }

  /** Changes only the view. `removeServer` in remove-server.ts is the whole removal. */
  async removeMember(request: RemoveMemberRequest, timeoutMs: number): Promise<void> {
    const until = this.#clock.monotonic() + timeoutMs;
    await this.#learns(request.expectedEpoch, timeoutMs);
    // V3: the drain lets a spare join first. It checks the epoch, and changes it.
    const isDrainedFirst = this.#waitsForSpare({ $case: 'removeMember', value: request });
    if (isDrainedFirst) await this.drainMember(request, timeoutMs);
    const rest = isDrainedFirst ? { ...request, expectedEpoch: 0 } : request;
    await this.#takeOut('removeMember', rest, Math.max(1, until - this.#clock.monotonic()));
  }

  /** V3: if the chain needs the member's copy and a spare is ready, this waits until the spare has joined and the member has left. */
  async drainMember(request: DrainMemberRequest, timeoutMs: number): Promise<void> {
    const { id } = request;
    const deadline = this.#clock.monotonic() + triesMs(timeoutMs);
    const isLeaving = (): boolean =>
      this.#options.registry.state.view.members.some((m) => m.id === id && m.leaving === true);
    if (!isLeaving()) await this.#takeOut('drainMember', request, timeoutMs);
    if (!isLeaving()) return;
    await this.#until(() => !isLeaving(), deadline - this.#clock.monotonic());
    const { members, others } = this.#options.registry.state.view;
    if (others.some((m) => m.id === id && m.drained)) return;
    const keep = commandLine(
      ['chain', 'add'],
      [id, members.find((m) => m.id === id)?.address ?? ''],
    );
    const message = isLeaving()
      ? `${id} leaves the chain as soon as a spare has joined it; to keep it: ${keep}`
      : `${id} was evicted, restarted or added again before a spare had joined`;
    throw new KeychainError('OUTCOME_UNKNOWN', message);
  }

  async addWitness(request: AddWitnessRequest, timeoutMs: number): Promise<void> {
    checkMember(request.id, request.address);
    if (!isZoneName(request.zone ?? ''))
      throw new KeychainError('BAD_REQUEST', `zone: ${zoneNames}`, { field: 'zone' });
    await this.#learns(0, timeoutMs);
    const command = { $case: 'addWitness', value: request } as const;
    this.#mustKeepCopies(command);
    await this.#command(command, timeoutMs);
  }

  async setChainZones(request: SetChainZonesRequest, timeoutMs: number): Promise<void> {
    await this.#learns(request.expectedEpoch, timeoutMs);
    // The registry checks this, too, but the log must not get names of any number and length.
    const wrong = wrongZones(request.zones, this.#options.registry.state.view);
    if (wrong !== '') throw new KeychainError('BAD_REQUEST', `zones: ${wrong}`, { field: 'zones' });
    const command = { $case: 'setChainZones', value: request } as const;
    this.#mustKeepCopies(command);
    await this.#command(command, timeoutMs);
  }

  async reorderChain(request: ReorderChainRequest, timeoutMs: number): Promise<void> {
    checkNamed('ids', request.ids, this.#options.registry.state.view);
    await this.#command({ $case: 'reorderChain', value: request }, timeoutMs);
  }

  /** The check depends on the nodes that are heard now, so the change applies only to the view that was checked. */
  async recoverChain(request: RecoverChainRequest, timeoutMs: number): Promise<void> {
    const { registry } = this.#options;
    await this.#learns(request.expectedEpoch, timeoutMs);
    const { view } = registry.state;
    checkNamed('id', [request.id], view);
    checkNamed('lost_ids', request.lostIds, view);
    this.#mustHaveListened();
    const why = whyNotRecovered(this.#facts(), request.id);
    if (why !== '') throw new KeychainError('LAST_SERVING', why);
    const { expectedEpoch } = request;
    const value = { ...request, expectedEpoch: expectedEpoch === 0 ? view.epoch : expectedEpoch };
    await this.#command({ $case: 'recoverChain', value }, timeoutMs);
  }

  /** The chosen node stores the choice, and notifies its rivals (R18). So this waits for its heartbeat, not for the log. */
  async chooseCopy({ id, expectedEpoch }: ChooseCopyRequest, timeoutMs: number): Promise<void> {
    const { registry, detector, timing, choose } = this.#options;
    const until = this.#clock.monotonic() + timeoutMs;
    await this.#learns(expectedEpoch, timeoutMs);
    const { view } = registry.state;
    checkNamed('id', [id], view);
    if (expectedEpoch !== 0 && expectedEpoch !== view.epoch) {
      const message = `the view is of epoch ${view.epoch}, not ${expectedEpoch}`;
      throw new KeychainError('STALE_EPOCH', message);
    }
    this.#mustHaveListened();
    const refusal = whyNotChosen(view, id, this.#facts().beatOf);
    if (refusal !== undefined) throw refusal;
    while (isTied(detector.heard.get(id)?.beat)) {
      if (this.#clock.monotonic() + timing.heartbeatMs >= until) {
        const message = `${id} has not confirmed the choice: see \`keychaindb status\``;
        throw new KeychainError('OUTCOME_UNKNOWN', message);
      }
      choose(id);
      await pause(this.#clock, timing.heartbeatMs);
    }
  }

  async setChainLength(request: SetChainLengthRequest, timeoutMs: number): Promise<void> {
    const { length } = request;
    if (length > chainLengthMax) {
      const message = `length: at most ${chainLengthMax}, not ${length}; 0: not set`;
      throw new KeychainError('BAD_REQUEST', message, { field: 'length' });
    }
    const command = { $case: 'setChainLength', value: request } as const;
    this.#mustKeepCopies(command);
    await this.#command(command, timeoutMs);
  }

  async setMinCopies(request: SetMinCopiesRequest, timeoutMs: number): Promise<void> {
    await this.#learns(request.expectedEpoch, timeoutMs);
    const command = { $case: 'setMinCopies', value: request } as const;
    this.#mustKeepCopies(command);
    await this.#command(command, timeoutMs);
  }

  async changeEtcdMember(request: ChangeEtcdMemberRequest, timeoutMs: number): Promise<void> {
    const { id, node, change } = request;
    if (!/^\d{1,20}$/.test(id))
      throw new KeychainError('BAD_REQUEST', 'id: a number of 64 bits is wanted', { field: 'id' });
    if (change?.$case === 'add') checkMember(id, change.value.address);
    if (change?.$case === 'address') checkMember(id, change.value);
    await this.#learns(0, timeoutMs);
    checkNamed('node', [node], this.#options.registry.state.view);
    const until = this.#clock.monotonic() + timeoutMs;
    if (change?.$case === 'promote') {
      await this.#promote(node, timeoutMs);
      // Until this is noted, a repeated MemberPromote waits again.
      if (!etcdMembersOf(this.#options.registry.state.view).some((each) => each.id === id)) return;
    }
    const leftMs = Math.max(1, until - this.#clock.monotonic());
    await this.#command({ $case: 'changeEtcdMember', value: request }, leftMs);
  }

  /** S3: returns when the member serves, and a vote that was free counts. Operators then go on with the next server. */
  async #promote(id: string, timeoutMs: number): Promise<void> {
    const { registry, timing } = this.#options;
    const deadline = this.#clock.monotonic() + triesMs(timeoutMs);
    const member = (): Member | undefined => undrainedNode(registry.state.view, id);
    const learner = member();
    if (learner === undefined || (learner.learner === true && !this.#facts().hasCaughtUp(learner)))
      throw new KeychainError('MEMBER_BEHIND', 'the learner does not have all data yet');
    const value = { id, incarnation: learner.incarnation };
    if (learner.learner === true)
      await this.#command({ $case: 'promoteLearner', value }, timeoutMs);
    const isDone = (node: Member | undefined): boolean => {
      const beat = node && this.#facts().beatOf(node);
      if (!node || !beat || node.learner === true || !answersClients(node)) return false;
      return beat.vote !== ServerVote.AWAITED && this.voteOf(id)?.learner !== true;
    };
    while (!isDone(member())) {
      if (this.#clock.monotonic() >= deadline)
        throw new KeychainError(
          'OUTCOME_UNKNOWN',
          `${id} is promoted, and does not serve and vote yet`,
        );
      await pause(this.#clock, timing.heartbeatMs / 2);
    }
  }

  /** The check depends on the nodes heard now, so the change applies only to this view: others may leave just now (R10). */
  async #takeOut(
    $case: 'removeMember' | 'drainMember',
    request: RemoveMemberRequest,
    timeoutMs: number,
  ): Promise<void> {
    const until = this.#clock.monotonic() + timeoutMs;
    await this.#learns(request.expectedEpoch, timeoutMs);
    checkNamed('id', [request.id], this.#options.registry.state.view);
    for (;;) {
      const waitsForSpare =
        $case === 'drainMember' && this.#waitsForSpare({ $case, value: request });
      if (!waitsForSpare) this.#mustKeepCopies({ $case, value: request });
      const { epoch } = this.#options.registry.state.view;
      const expectedEpoch = request.expectedEpoch === 0 ? epoch : request.expectedEpoch;
      const remaining = until - this.#clock.monotonic();
      try {
        return await this.#command(
          { $case: waitsForSpare ? 'noteLeaving' : $case, value: { ...request, expectedEpoch } },
          Math.max(1, remaining),
        );
      } catch (error) {
        const isOverdue = this.#clock.monotonic() + noLeaderMs >= until;
        const isStale = KeychainError.from(error).reason === 'STALE_EPOCH';
        if (!isStale || request.expectedEpoch !== 0 || isOverdue) throw error;
        await pause(this.#clock, noLeaderMs);
      }
    }
  }

  #waitsForSpare(command: RegistryCommand['command']): boolean {
    const facts = this.#facts();
    const { reason } = decide(facts.registry, { command });
    return reason === 'LAST_SERVING' && hasStandIn(facts);
  }

  /** Checks use the view that is known here, so a coordinator that is behind first learns the newest view. */
  async #learns(expectedEpoch: number, timeoutMs: number): Promise<void> {
    const { raft, registry } = this.#options;
    const { epoch } = registry.state.view;
    const isCurrent = (): boolean =>
      registry.state.clusterId.byteLength > 0 && this.#options.isInformed();
    if (isCurrent() && epoch >= expectedEpoch) return;
    const outcome = await raft.read({ timeoutMs: triesMs(timeoutMs) });
    if (outcome.type === 'refused' || !isCurrent()) {
      const message = `${raft.id} knows of no leader that says who the members are: nothing was done`;
      throw new KeychainError('NO_LEADER', message);
    }
    const newest = registry.state.view.epoch;
    if (newest >= expectedEpoch) return;
    const message = `the view is of epoch ${newest}, not ${expectedEpoch}`;
    throw new KeychainError('STALE_EPOCH', message);
  }

  #tooEarly(): KeychainError {
    const message = `${this.#options.raft.id} has just started and has not heard who lives: ask again`;
    return new KeychainError('NO_LEADER', message);
  }

  #facts(): Facts {
    const { registry, detector, awake, timing } = this.#options;
    return factsOf(registry.state, detector, timing, awake.monotonic());
  }

  #mustHaveListened(): void {
    const { detector, awake, timing } = this.#options;
    if (hasJustStarted(detector, timing, awake.monotonic())) throw this.#tooEarly();
  }

  #mustKeepCopies(command: RegistryCommand['command']): void {
    const facts = this.#facts();
    const next = decide(facts.registry, { command }).events[0]?.view ?? facts.view;
    const why = whyTooFewCopies(facts, next, { acceptsDamage: command?.$case === 'setMinCopies' });
    if (why === '') return;
    this.#mustHaveListened();
    throw new KeychainError('LAST_SERVING', why);
  }

  /** Proposes a command, and returns when this coordinator has applied it, so that the next request here sees the change. */
  async #command(command: RegistryCommand['command'], timeoutMs: number): Promise<void> {
    const { raft, registry } = this.#options;
    if (registry.state.view.records < recordLevelFloor) {
      const message = `no change was made: the leader must first raise the cluster to record level ${recordLevelFloor}; ask again, or see \`keychaindb status\``;
      throw new KeychainError('NO_LEADER', message);
    }
    const deadline = this.#clock.monotonic() + timeoutMs;
    const payload = RegistryCommand.encode({ command }).finish();
    this.#proposedAt ??= this.#clock.monotonic();
    const propose = (spentMs: number): Promise<ProposeOutcome> =>
      raft.propose(payload, { timeoutMs: timeoutMs - spentMs });
    // Nothing was done, so propose the command again while leadership changes hands.
    const outcome = await retried(this.#clock, timeoutMs, propose, isLeaderless);
    this.#proposedAt = undefined;
    if (outcome.type === 'unknown') {
      throw new KeychainError(
        'OUTCOME_UNKNOWN',
        'the leader was lost: the change may have been made; look at the members',
      );
    }
    if (outcome.type === 'refused') {
      const message = `no change was made: ${raft.id} knows of no leader that takes it`;
      throw new KeychainError(outcome.reason, message);
    }
    const { reason, message } = RegistryResult.decode(outcome.result);
    await this.#until(
      ({ applied }) => applied >= outcome.index,
      deadline - this.#clock.monotonic(),
    );
    if (reason !== '') throw new KeychainError(isReason(reason) ? reason : 'INTERNAL', message);
  }

  /** Returns when the applied log meets the condition, or the time is up. */
  async #until(isMet: (status: RaftStatus) => boolean, timeoutMs: number): Promise<void> {
    const applied$ = this.#options.raft.status$.pipe(filter(isMet));
    const overdue$ = new Observable((to) =>
      this.#clock.after(Math.max(0, timeoutMs), () => to.next(0)),
    );
    await firstValueFrom(merge(applied$, overdue$));
  }
}

/** R16: a drained node neither follows nor joins unless the view is short, so its promotion would never end. */
function undrainedNode(view: View, id: string): Member | undefined {
  const node = nodesOf(view).find((m) => m.id === id);
  if (node?.drained !== true || isShort(view)) return node;
  const add = commandLine(['chain', 'add'], [id, node.address]);
  throw new KeychainError(
    'BAD_REQUEST',
    `${id} is drained, so it can't serve. Restart it, or run \`${add}\`. Then promote it again`,
  );
}
