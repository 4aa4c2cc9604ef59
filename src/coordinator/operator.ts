import { filter, firstValueFrom, merge, Observable } from 'rxjs';
import type { AwakeClock } from '../base/awake-clock.js';
import { type Clock, pause } from '../base/clock.js';
import { isReason, KeychainError } from '../base/errors.js';
import { idBytesMax, isZoneName, zoneNames } from '../base/limits.js';
import { recordLevelFloor, recordLevelOfMemberIds } from '../base/record-level.js';
import { commandLine } from '../base/shell-command.js';
import type { Timing } from '../base/timing.js';
import {
  type AddMemberRequest,
  type AdmitServer,
  type ChangeEtcdMemberRequest,
  type ChooseCopyRequest,
  type DrainMemberRequest,
  type HelloRequest,
  type Member,
  type RaiseRecords,
  type ReadmitMemberRequest,
  type RecoverChainRequest,
  RegistryCommand,
  RegistryResult,
  type RemoveMemberRequest,
  type ReorderChainRequest,
  type SetChainLengthRequest,
  type SetChainZonesRequest,
  type SetMinCopiesRequest,
  type View,
} from '../gen/keychaindb/v1/coordinator.js';
import type { GroupMember } from '../gen/keychaindb/v1/log.js';
import { hasMemberIds, retiredIn, voteOf } from '../model/servers.js';
import {
  answersClients,
  etcdMembersOf,
  isShort,
  kindOf,
  listedIn,
  nodesOf,
  removedIn,
} from '../model/view.js';
import type { ProposeOutcome, RaftMember, RaftStatus } from '../raft/raft.js';
import { factsOf } from './detector/detector.js';
import { isTied, whyNotChosen } from './detector/evidence.js';
import type { Facts } from './detector/facts.js';
import { type HelloVerdict, judgeHello } from './detector/hello.js';
import { hasStandIn } from './detector/leavers.js';
import { isMember } from './detector/notices.js';
import type { LevelState } from './detector/record-level.js';
import { whyTooFewCopies } from './detector/removal.js';
import { type DetectorState, hasJustStarted } from './detector/state.js';
import { whyNotRecovered } from './detector/status.js';
import type { PrepareRecords } from './prepare-records.js';
import { chainLengthMax, checkMember, checkNamed, whyFull } from './registry/member-name.js';
import { wrongZones } from './registry/placement.js';
import { decide } from './registry/registry.js';
import type { RegistryMachine } from './registry-machine.js';
import { isLeaderless, noLeaderMs, retried, triesMs } from './retries.js';

/** Every view carries them. */
const peerUrlsLengthMax = 2_048;

type MemberChange = Extract<
  RegistryCommand['command'],
  { $case: 'addMember' | 'admitServer' | 'removeMember' | 'changeEtcdMember' }
>;

/** What the operator's requests are checked against. */
export interface OperatorOptions {
  readonly raft: RaftMember;
  readonly registry: RegistryMachine;
  readonly detector: DetectorState;
  readonly level: Pick<LevelState, 'known'>;
  readonly clock: Clock;
  /** The clock of the detector. */
  readonly awake: AwakeClock;
  readonly timing: Timing;
  /** Absent: the level of records stays as it is. */
  readonly prepareRecords?: PrepareRecords | undefined;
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
    await this.#learns(request.expectedEpoch, timeoutMs);
    const { state } = this.#options.registry;
    const isNew = !isMember(state, request.id);
    if (isNew && whyFull(state.view) !== '')
      throw new KeychainError('BAD_REQUEST', whyFull(state.view));
    const value = { ...request, learner: state.view.ofServers };
    const expectedEpoch = isNew
      ? await this.#allowChange({ $case: 'addMember', value }, timeoutMs)
      : request.expectedEpoch;
    await this.#command({ $case: 'addMember', value: { ...value, expectedEpoch } }, timeoutMs);
  }

  async readmitMember(request: ReadmitMemberRequest, timeoutMs: number): Promise<void> {
    await this.#learns(0, timeoutMs);
    const { view } = this.#options.registry.state;
    checkNamed('id', [request.id], view);
    await this.#command({ $case: 'readmitMember', value: request }, timeoutMs);
  }

  /** Call this after a read of the group. Throws the refusal. */
  judgeHello(hello: HelloRequest, placed: ReadonlySet<string> | undefined): HelloVerdict {
    const { name, address, memberId, formerId, witness } = hello;
    checkMember(name, address);
    if (!isZoneName(witness?.zone ?? ''))
      throw new KeychainError('BAD_REQUEST', `zone: ${zoneNames}`, { field: 'zone' });
    if (memberId === '' || memberId.length + formerId.length > 4 * idBytesMax)
      throw new KeychainError('BAD_REQUEST', 'member_id: empty or too long', {
        field: 'member_id',
      });
    return judgeHello(this.#facts(), this.#options.raft.appliedEntry.group, hello, placed);
  }

  async admitServer(command: AdmitServer, timeoutMs: number): Promise<void> {
    const expectedEpoch = await this.#allowChange(
      { $case: 'admitServer', value: command },
      timeoutMs,
    );
    const admission = { $case: 'admitServer', value: { ...command, expectedEpoch } } as const;
    this.#mustKeepCopies(admission);
    await this.#command(admission, timeoutMs);
  }

  voteOf(id: string): GroupMember | undefined {
    const { raft, registry } = this.#options;
    return voteOf(registry.state.view, raft.status.group, id);
  }

  /** Resolves with false if the group still has a coordinator of this removed server when the time is up. */
  async losesVote(id: string, timeoutMs: number): Promise<boolean> {
    const { raft, registry } = this.#options;
    const { view } = registry.state;
    const ids = [
      ...retiredIn(view).flatMap(({ name, memberId }) => (name === id ? memberId : [])),
      ...removedIn(view).flatMap((each) => (each.id === id && each.coordinator) || []),
    ];
    let isToldSo = false;
    const isLost = (): boolean =>
      isToldSo || raft.appliedEntry.group.members.every((m) => !ids.includes(m.id));
    // A removed coordinator does not get the entry that removes it.
    const told = raft.removed.then(() => {
      isToldSo = ids.includes(raft.id);
    });
    await Promise.race([told, this.#until(isLost, triesMs(timeoutMs))]);
    return isLost();
  }

  /** Changes only the view. `removeServer` in server-changes.ts is the whole removal. */
  async removeMember(asked: RemoveMemberRequest, timeoutMs: number): Promise<void> {
    const until = this.#clock.monotonic() + timeoutMs;
    await this.#learns(asked.expectedEpoch, timeoutMs);
    const isListed = listedIn(this.#options.registry.state.view).some(({ id }) => id === asked.id);
    const expectedEpoch = isListed
      ? await this.#allowChange({ $case: 'removeMember', value: asked }, timeoutMs)
      : asked.expectedEpoch;
    const request = { ...asked, expectedEpoch };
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
    const { id, node, change, urls = '' } = request;
    if (!/^\d{1,20}$/.test(id))
      throw new KeychainError('BAD_REQUEST', 'id: a number of 64 bits is wanted', { field: 'id' });
    if (urls.length > peerUrlsLengthMax) {
      const message = `the peer URLs of a member have at most ${peerUrlsLengthMax} letters together: name fewer`;
      throw new KeychainError('BAD_REQUEST', message, { field: 'urls' });
    }
    if (change?.$case === 'add') checkMember(id, change.value.address);
    if (change?.$case === 'address') checkMember(id, change.value);
    await this.#learns(0, timeoutMs);
    checkNamed('node', [node], this.#options.registry.state.view);
    await this.#allowChange({ $case: 'changeEtcdMember', value: request }, timeoutMs);
    const until = this.#clock.monotonic() + timeoutMs;
    if (change?.$case === 'promote') {
      await this.#promote(node, timeoutMs);
      // Until this is noted, a repeated MemberPromote waits again.
      if (!etcdMembersOf(this.#options.registry.state.view).some((each) => each.id === id)) return;
    }
    const leftMs = Math.max(1, until - this.#clock.monotonic());
    await this.#command({ $case: 'changeEtcdMember', value: request }, leftMs);
  }

  /** S3: returns when the member serves and votes. Operators then go on with the next server. */
  async #promote(id: string, timeoutMs: number): Promise<void> {
    const { raft, registry, timing } = this.#options;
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
      const vote = voteOf(registry.state.view, raft.appliedEntry.group, id);
      return beat.memberId === undefined || kindOf(node) === 'replica' || vote?.learner === false;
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
      registry.state.clusterId.byteLength > 0 && raft.status.isCaughtUp;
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

  /**
   * S6: servers change only at a level with member ids. The leader raises the level when all processes read it. For a change it is enough
   * that those which run do: a dead server must not block its own replacement. Returns the epoch that stands for `expectedEpoch` now.
   */
  async #allowChange(command: MemberChange, timeoutMs: number): Promise<number> {
    const { view, timing, registry } = this.#facts();
    const expectedEpoch = 'expectedEpoch' in command.value ? command.value.expectedEpoch : 0;
    if (hasMemberIds(view) || !(command.$case === 'admitServer' || view.ofServers))
      return expectedEpoch;
    const records = recordLevelOfMemberIds;
    const promotes = 'change' in command.value && command.value.change?.$case === 'promote';
    // A change that is refused must not end the time for going back (R41). These two take other steps first.
    if (!promotes && !this.#waitsForSpare(command)) {
      const { reason, message } = decide({ ...registry, view: { ...view, records } }, { command });
      if (reason !== '') throw new KeychainError(reason, message);
      this.#mustKeepCopies(command);
    }
    const raise = { records, expectedEpoch, because: 'the members changed' };
    await this.#raiseLevel(raise, timeoutMs, {
      heardWithinMs: timing.detectionMs,
      refusal: (why) =>
        `the members can't change during an upgrade (${why}): upgrade all servers that run first`,
    });
    return expectedEpoch && expectedEpoch + 1;
  }

  /** R41: ends the time in which a process can go back to the previous release. */
  async finishUpgrade(_request: object, timeoutMs: number): Promise<void> {
    await this.#learns(0, timeoutMs);
    const { registry, level } = this.#options;
    if (registry.state.view.records >= level.known) return;
    const raise = {
      records: level.known,
      expectedEpoch: 0,
      because: 'an operator finished the upgrade',
    };
    await this.#raiseLevel(raise, timeoutMs, {
      heardWithinMs: Infinity,
      refusal: (why) =>
        `the upgrade is not complete (${why}): upgrade these first; nothing was changed`,
    });
  }

  async #raiseLevel(
    raise: RaiseRecords,
    timeoutMs: number,
    { heardWithinMs, refusal }: { readonly heardWithinMs: number; refusal(why: string): string },
  ): Promise<void> {
    const { raft, registry, prepareRecords } = this.#options;
    const { state, now } = this.#facts();
    const { records } = raise;
    this.#mustHaveListened();
    const older = [...state.heard.values()].flatMap(({ beat, at }) =>
      beat.records < records && now - at < heardWithinMs ? beat.id : [],
    );
    // The reason is final: the next address may be a server that would make the change by the former rules.
    const refused = (why: string): KeychainError => new KeychainError('BAD_REQUEST', refusal(why));
    if (older.length > 0) throw refused(`the previous release runs on ${older.sort().join(', ')}`);
    const voters = raft.status.group.members.flatMap((m) => (m.learner ? [] : m.address));
    await prepareRecords?.(voters, records, 'majority').catch((thrown: unknown) => {
      const { reason, message } = KeychainError.from(thrown);
      throw reason === 'VERSION_UNKNOWN'
        ? refused(message)
        : new KeychainError('NO_LEADER', message);
    });
    await this.#command({ $case: 'raiseRecords', value: raise }, timeoutMs);
    if (registry.state.view.records < records) throw this.#tooEarly();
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
