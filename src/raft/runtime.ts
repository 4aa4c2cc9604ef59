import { BehaviorSubject } from 'rxjs';
import { assert } from '../base/assert.js';
import { equalBytes, noBytes, unpooled } from '../base/bytes.js';
import { type Cancel, type Clock, every } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { Lateness } from '../base/lateness.js';
import type { Random } from '../base/random.js';
import { commandLine } from '../base/shell-command.js';
import type { Timing } from '../base/timing.js';
import type { GroupMember, RaftGroup } from '../gen/keychaindb/v1/log.js';
import type { GroupChange, RaftMessage } from '../gen/keychaindb/v1/raft.js';
import { decodeBlock } from '../log/block.js';
import type { EventLog, LogBlock } from '../log/event-log.js';
import { Loop } from '../log/loop/loop.js';
import type { Subscribers } from '../log/loop/subscribers.js';
import type { Records } from '../log/records.js';
import type { Acceptor, Dialer } from '../rpc/streams/channel.js';
import { Keepalive } from '../rpc/streams/keepalive.js';
import { pings } from '../rpc/streams/pings.js';
import type { Prober } from '../rpc/streams/probe.js';
import {
  answerApplied,
  answerRestored,
  assertInvariants,
  isIdle,
  startState,
  step,
} from './core.js';
import { isBlank, isFounded, persist, readDurable } from './durable-record.js';
import { isAnswering } from './election.js';
import { groupOf, isAlone, isVoter } from './group.js';
import type { Occurrence, RaftEffect, RaftInput } from './inputs.js';
import { keptEntriesDefault, proposalsMax, snapshotEntriesDefault } from './limits.js';
import { PeerLinks, probeLeader } from './peer-links.js';
import type {
  Change,
  Deadline,
  ProposeOutcome,
  RaftMember,
  RaftStatus,
  ReadOutcome,
  ReplicatedStateMachine,
} from './raft.js';
import {
  currentGroup,
  evolve,
  groupAt,
  others,
  type RaftEvent,
  type RaftState,
  snapshotId,
} from './state.js';

export interface RaftOptions {
  readonly id: string;
  /** host:port at which the other members reach this one. */
  readonly address: string;
  /** The group that this member founds; empty: it joins one. Once it has known a group, only the addresses are used. */
  readonly founders: ReadonlyMap<string, string>;
  /** No other directory can have a founder's id, so all founders count as seen (decision 16). */
  readonly isPledged?: boolean;
  /** The host:port to try for another member, in order. By default the one in `founders`, and the group's. */
  readonly addressesOf?: ((member: GroupMember) => readonly string[]) | undefined;
  /** While this returns true, the only voter of a group does not elect itself (lone-voter.ts). */
  readonly isListening?: (() => boolean) | undefined;
  /**
   * Called once if the folder is empty. Resolves with the newest term of the other members when it is certain that they depend
   * on nothing that a lost folder may have held. Until then this member takes no part. Absent: it takes part at once.
   */
  readonly admission?: () => Promise<number>;
  readonly clock: Clock;
  readonly random: Random;
  readonly timing: Timing;
  readonly log: EventLog;
  readonly records: Records;
  readonly dialer: Dialer<RaftMessage, RaftMessage>;
  /** Tells whether the process of a lost leader is gone. Absent: an election waits for its timeout. */
  readonly prober?: Prober;
  readonly machine: ReplicatedStateMachine;
  /** Applied entries between snapshots, and how many are kept behind one. */
  readonly snapshotEntries?: number;
  readonly keptEntries?: number;
  /** The cluster id from the data folder, or empty if it is not known yet. Messages of another cluster are ignored. */
  readonly clusterId: () => Uint8Array;
  /**
   * Called if the store turns out to be an older copy. This member then takes no part any more. Absent: that is fatal.
   * @param caller host:port of the voter that has shown it, if this member has taken itself for the only one
   */
  readonly rolledBack?: ((caller?: string) => void) | undefined;
  /** Called once; after it the process must end. */
  readonly fatal: (error: unknown) => void;
}

/** An input that gets an outcome, without its token. */
type Request =
  | { readonly type: 'Proposed'; readonly payload: Uint8Array }
  | { readonly type: 'ChangeProposed'; readonly change: GroupChange }
  | { readonly type: 'ReadAsked' };

interface Waiting {
  readonly settle: (outcome: ProposeOutcome | ReadOutcome) => void;
  readonly cancel: Cancel;
}

/** Starts a member on its log. */
export async function startRaft(options: RaftOptions): Promise<RaftHandle> {
  const { id, timing, clock, random, founders, machine, admission } = options;
  const durable = await readDurable(options);
  const unsure = admission !== undefined && isBlank(durable);
  if (!unsure && !isFounded(durable) && founders.size > 0) {
    const founded: RaftEvent = {
      type: 'GroupFounded',
      group: groupOf(founders, options.isPledged),
    };
    evolve(durable, founded);
    persist(options, founded, durable);
  }
  if (durable.snapshot !== undefined) machine.restore(durable.snapshot.state);
  const limits = {
    electionMs: timing.electionMs,
    // Each tick of a leader sends heartbeats: no tick follows another one sooner than this.
    heartbeatMs: tickMsOf(timing) / 4,
    snapshotEntries: options.snapshotEntries ?? snapshotEntriesDefault,
    keptEntries: options.keptEntries ?? keptEntriesDefault,
  };
  const own = { id, address: options.address, unsure };
  const state = startState(own, limits, durable, clock.monotonic(), random.float());
  const runtime = new RaftHandle(options, state);
  if (unsure) admission().then((term) => runtime.admit(term), options.fatal);
  return runtime;
}

function tickMsOf({ heartbeatMs, electionMs }: Timing): number {
  return Math.min(heartbeatMs, electionMs / 3);
}

/** One member: the loop of its core, its links to the others, and the requests that wait. */
export class RaftHandle implements RaftMember {
  readonly id: string;
  /** For tests, tools and assertions; only code of this folder changes the state. */
  readonly state: RaftState;
  readonly status$: BehaviorSubject<RaftStatus>;
  readonly accept: Acceptor<RaftMessage, RaftMessage>;
  readonly removed: Promise<void>;
  #onRemoved: () => void = () => undefined;
  readonly #options: RaftOptions;
  readonly #clock: Clock;
  readonly #loop: Loop<RaftInput, RaftEvent, RaftEffect>;
  readonly #watch: Keepalive;
  readonly #links: PeerLinks;
  readonly #waiting = new Map<number, Waiting>();
  readonly #lateness: Lateness;
  readonly #stopTicks: Cancel;
  #cancelElection: Cancel | undefined;
  #linked: { readonly group: RaftGroup; readonly leader: string | undefined } | undefined;
  #nextToken = 1;

  constructor(options: RaftOptions, state: RaftState) {
    this.#options = options;
    this.#clock = options.clock;
    this.id = options.id;
    this.state = state;
    this.status$ = new BehaviorSubject(this.#status());
    this.removed = new Promise((resolve) => {
      this.#onRemoved = resolve;
    });
    const { clock, timing, dialer } = options;
    const { heartbeatMs: everyMs, detectionMs: silenceMs } = timing;
    this.#watch = new Keepalive({ clock, everyMs, silenceMs });
    const watched = this.#watch.dialer(dialer, pings.raft);
    this.#links = new PeerLinks(watched, clock, (id, address) => this.#lost(id, address));
    this.#loop = this.#newLoop();
    this.#link();
    this.accept = this.#watch.acceptor(
      (channel) => ({
        message: (message) => {
          // This member has the former address of another one. The sender then tries the next address that it knows.
          if (message.to !== '' && message.to !== this.id) channel.close(`this is ${this.id}`);
          else this.#received(message);
        },
        closed: () => channel.close('closed by the peer'),
      }),
      pings.raft,
    );
    this.#lateness = new Lateness(clock, tickMsOf(timing));
    this.#stopTicks = every(clock, tickMsOf(timing), () => {
      this.#lateness.ticked();
      this.#tick();
    });
  }

  #tick(): void {
    const now = this.#clock.monotonic();
    const lateMs = this.#lateness.stallMs;
    if (this.#options.isListening?.() && isAlone(this.status.group, this.id)) return;
    if (!isIdle(this.state, now, lateMs)) this.#give({ type: 'Ticked', lateMs });
    // All members tick at the same moments: elections that are due between two ticks would take each other's votes.
    const left = this.state.electionAt - now;
    if (this.state.role === 'leader' || left <= 0 || left >= tickMsOf(this.#options.timing)) return;
    this.#cancelElection?.();
    this.#cancelElection = this.#clock.after(Math.ceil(left), () => this.#tick());
  }

  #lost(leader: string, address: string): void {
    const { clock, prober } = this.#options;
    if (prober === undefined) return;
    const isWanted = (): boolean =>
      !this.#loop.isClosed && this.state.leader === leader && this.#links.isLost(leader);
    const refused = (): void => {
      this.#give({ type: 'LeaderRefused', leader });
      this.#tick();
    };
    probeLeader(address, { clock, prober, isWanted, refused });
  }

  /** Proposals and reads of this process that wait for their outcome. */
  get waiting(): number {
    return this.#waiting.size;
  }

  get status(): RaftStatus {
    return this.status$.value;
  }

  get appliedEntry(): RaftMember['appliedEntry'] {
    const { durable, applied, lastAt } = this.state;
    // While a snapshot is being restored, `applied` is still behind the beginning of the log.
    const index = Math.max(applied, durable.log.base.index);
    return { at: durable.log.at(index), time: lastAt, group: groupAt(durable, index) };
  }

  get heard(): readonly string[] {
    return this.#links.told;
  }

  get answering(): readonly string[] {
    const now = this.#clock.monotonic();
    const { members } = this.status.group;
    return members.filter((m) => isAnswering(this.state, m, now)).map((m) => m.address);
  }

  async propose(payload: Uint8Array, { timeoutMs }: Deadline): Promise<ProposeOutcome> {
    return asProposed(await this.#ask(timeoutMs, { type: 'Proposed', payload }));
  }

  async change(change: Change, { timeoutMs }: Deadline): Promise<ProposeOutcome> {
    return asProposed(await this.#ask(timeoutMs, { type: 'ChangeProposed', change: { change } }));
  }

  async read({ timeoutMs }: Deadline): Promise<ReadOutcome> {
    const outcome = await this.#ask(timeoutMs, { type: 'ReadAsked' });
    if (outcome.type === 'current') return outcome;
    const reason = outcome.type === 'refused' ? outcome.reason : 'NO_LEADER';
    // A read writes nothing, so a read without an outcome may simply be repeated.
    const isTold = reason === 'OVERLOADED' || reason === 'SHUTTING_DOWN';
    return { type: 'refused', reason: isTold ? reason : 'NO_LEADER' };
  }

  admit(term: number): void {
    this.#give({ type: 'Admitted', group: groupOf(this.#options.founders), term });
  }

  async close(): Promise<void> {
    if (this.#loop.isClosed) return;
    this.#loop.close();
    this.#stopTicks();
    this.#cancelElection?.();
    this.#watch.close();
    this.#links.close();
    for (const token of [...this.#waiting.keys()]) this.#settle(token, { type: 'unknown' });
    this.status$.complete();
    await this.#options.log.settled();
  }

  #ask(timeoutMs: number, request: Request): Promise<ProposeOutcome | ReadOutcome> {
    if (this.#loop.isClosed) return Promise.resolve({ type: 'refused', reason: 'SHUTTING_DOWN' });
    if (this.#waiting.size >= proposalsMax) {
      return Promise.resolve({ type: 'refused', reason: 'OVERLOADED' });
    }
    return new Promise((resolve) => {
      const token = this.#nextToken;
      this.#nextToken += 1;
      const cancel = this.#clock.after(timeoutMs, () => this.#settle(token, { type: 'unknown' }));
      this.#waiting.set(token, { settle: resolve, cancel });
      this.#give({ ...request, token });
    });
  }

  #give(occurrence: Occurrence): void {
    const { clock, random } = this.#options;
    const moment = { now: clock.monotonic(), wall: clock.wall(), chance: random.float() };
    this.#loop.give(Object.assign(occurrence, moment));
  }

  #received(message: RaftMessage): void {
    if (this.#loop.isClosed || this.#isOfOtherCluster(message)) return;
    if (message.message === undefined) return;
    let blocks: readonly LogBlock[] = [];
    if (message.message?.$case === 'appendRequest') {
      try {
        blocks = message.message.value.blocks.map(unpooled).map(decodeBlock);
      } catch {
        // The message was damaged on its way: treat it as lost.
        return;
      }
    }
    this.#links.heard(message.from, message.address);
    if (message.to === this.id || this.#mayBeForSuccessor(message))
      this.#give({ type: 'MessageReceived', message, blocks });
  }

  /**
   * A message for another member can prove that this server runs from an older copy (lone-voter.ts). It proves nothing to a separate
   * coordinator: `cluster restore` keeps the cluster id, and a survivor of the former group may still dial.
   */
  #mayBeForSuccessor({ clusterId }: RaftMessage): boolean {
    const { rolledBack, clusterId: own } = this.#options;
    return rolledBack !== undefined && clusterId.byteLength > 0 && equalBytes(own(), clusterId);
  }

  #isOfOtherCluster({ clusterId }: RaftMessage): boolean {
    const own = this.#options.clusterId();
    return own.byteLength > 0 && clusterId.byteLength > 0 && !equalBytes(own, clusterId);
  }

  #newLoop(): Loop<RaftInput, RaftEvent, RaftEffect> {
    const { log, fatal } = this.#options;
    return new Loop({
      step: (input) => {
        const decision = step(this.state, input);
        assertInvariants(this.state);
        return decision;
      },
      log: {
        store: (event) => {
          persist(this.#options, event, this.state.durable);
          // The core itself keeps effects back until the disk has their events: see `reportStored`.
          return false;
        },
        settled: () => log.settled(),
        keepsOrder: () => false,
      },
      effects: this.#effects(),
      turned: () => {
        this.#link();
        this.#publish();
      },
      fatal,
    });
  }

  #effects(): Subscribers<RaftEffect> {
    const { log, machine, address, clusterId, rolledBack } = this.#options;
    return {
      reportStored: ({ id }) => {
        void log.settled().then(() => this.#give({ type: 'Stored', id }));
      },
      send: ({ message }) => this.#links.send({ ...message, clusterId: clusterId(), address }),
      apply: ({ through }) => this.#apply(through),
      restore: ({ snapshot }) => {
        machine.restore(snapshot.state);
        this.#loop.release(answerRestored(this.state, snapshotId(snapshot).index));
      },
      takeSnapshot: () => {
        this.#give({ type: 'SnapshotMade', index: this.state.applied, state: machine.snapshot() });
      },
      refuse: ({ token, reason }) => {
        const isUnknown = reason === 'OUTCOME_UNKNOWN';
        this.#settle(token, isUnknown ? { type: 'unknown' } : { type: 'refused', reason });
      },
      resolve: ({ token, index, result }) =>
        this.#settle(token, { type: 'applied', index, result }),
      read: ({ token, index }) => this.#settle(token, { type: 'current', index }),
      removed: () => this.#onRemoved(),
      forgot: ({ index }) => {
        if (rolledBack === undefined)
          throw olderCopy(
            this.id,
            `entry ${index}, which ${this.id} has acknowledged, is not in it`,
          );
        rolledBack();
      },
      outgrown: ({ by }) => {
        if (rolledBack === undefined)
          throw olderCopy(this.id, `it knows of no other voter, but ${by.id} is one`);
        rolledBack(by.address);
      },
    };
  }

  /** Applies entries in log order. Leaders' no-ops and changes of the group don't reach the state machine. */
  #apply(through: number): void {
    const { log } = this.state.durable;
    for (const { end, entries } of log.between(this.state.applied + 1, through)) {
      const [entry] = entries;
      const isOwn = entry === undefined || entry.payload.byteLength === 0 || entry.isGroup;
      const result = isOwn ? noBytes : this.#options.machine.apply(entry);
      this.#loop.release(answerApplied(this.state, end.index, result));
    }
  }

  #settle(token: number, outcome: ProposeOutcome | ReadOutcome): void {
    const waiting = this.#waiting.get(token);
    if (waiting === undefined) return;
    this.#waiting.delete(token);
    waiting.cancel();
    waiting.settle(outcome);
  }

  /** Call this when `addressesOf` may have another answer. */
  relink(): void {
    this.#linked = undefined;
    this.#link();
  }

  /** Voters keep links to each other. A learner has only its link to the leader, so that a large group has few of them. */
  #link(): void {
    const { id: own, leader, durable } = this.state;
    const { group } = currentGroup(durable);
    if (group === this.#linked?.group && leader === this.#linked.leader) return;
    this.#linked = { group, leader };
    const { founders, addressesOf = ({ id, address }) => [founders.get(id) ?? address, address] } =
      this.#options;
    const votes = isVoter(group, own);
    const linked = others(this.state).filter(
      ({ id, learner }) => leader === own || id === leader || (votes && !learner),
    );
    this.#links.follow(new Map(linked.map((member) => [member.id, addressesOf(member)])));
  }

  #status(): RaftStatus {
    const { id, role, leader, commit, applied, durable } = this.state;
    const { term, log } = durable;
    const isCurrent = role === 'leader' && log.termAt(applied) === term;
    const { group } = currentGroup(durable);
    const snapshot = snapshotId(durable.snapshot).index;
    const { last, first } = log;
    const isCaughtUp = applied >= this.state.caughtUpAt;
    const indexes = { commit, applied, last, first, snapshot };
    return { id, role, leader, term, ...indexes, group, isCurrent, isCaughtUp };
  }

  /** Most steps are heartbeats, which change none of this. */
  #publish(): void {
    const { role, leader, commit, applied, durable } = this.state;
    const before = this.status$.value;
    const same =
      before.role === role &&
      before.leader === leader &&
      before.term === durable.term &&
      before.commit === commit &&
      before.applied === applied &&
      before.isCaughtUp === applied >= this.state.caughtUpAt &&
      before.group === currentGroup(durable).group &&
      before.snapshot === snapshotId(durable.snapshot).index &&
      before.last.index === durable.log.last.index;
    if (!same) this.status$.next(this.#status());
  }
}

function olderCopy(id: string, evidence: string): KeychainError {
  return new KeychainError(
    'CORRUPT',
    `the data directory of ${id} is an older copy: ${evidence}, and votes may be missing too (or another process runs as ${id}, with a copy). ${id} takes no part with it. Replace it: ${commandLine(['cluster', 'remove'], [id])}, then start another one under a new --id, with an empty --data-dir and --join`,
  );
}

/** A proposal is never answered as a read is. */
function asProposed(outcome: ProposeOutcome | ReadOutcome): ProposeOutcome {
  assert(outcome.type !== 'current', 'a proposal has an outcome');
  return outcome;
}
