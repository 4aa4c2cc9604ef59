import { patienceMs } from '../base/timing.js';
import type { EntryId, GroupMember, RaftGroup, RaftSnapshot } from '../gen/keychaindb/v1/log.js';
import { type LogBlock, origin } from '../log/event-log.js';
import { emptyGroup, type GroupAt, groupIn } from './group.js';
import type { RaftEffect } from './inputs.js';
import type { Progress } from './progress.js';
import { RaftLog } from './raft-log.js';

/** The state that survives a restart: the fold of the events, and nothing else (Raft §5, figure 2: persistent state). */
export interface DurableState {
  term: number;
  /** The candidate that this member voted for in `term`; '' for none. */
  vote: string;
  /** Replaces the entries through `snapshot.at`; the log may still hold some of them. */
  snapshot: RaftSnapshot | undefined;
  readonly log: RaftLog;
  /**
   * The group before the kept log, then the groups that the kept log decides, oldest first. The newest group is in force,
   * committed or not (thesis §4.1).
   */
  groups: GroupAt[];
  sponsor?: Sponsor;
}

/**
 * The other voter of a group of two, if this member has lost its log to damage and has kept its id. Every commit and every election
 * of such a group needs both members, so the sponsor has all that was decided. But a part of the log may name an old group, in which
 * this member could win alone or elect a removed one. So until it has caught up, it votes for the sponsor only, and never stands.
 */
export interface Sponsor {
  readonly id: string;
  /** Higher than every term that had a leader before the loss. */
  readonly term: number;
}

/** The sponsor, until the log has an entry that was made after the loss, and so all committed ones before it. */
export function sponsorOf({ sponsor, log }: DurableState): string | undefined {
  return sponsor !== undefined && log.last.generation < sponsor.term ? sponsor.id : undefined;
}

/** A stored fact. The event is on the disk before any effect that depends on it. */
export type RaftEvent =
  | { readonly type: 'GroupFounded'; readonly group: RaftGroup }
  | { readonly type: 'SponsorNamed'; readonly sponsor: Sponsor }
  | { readonly type: 'TermVoted'; readonly term: number; readonly vote: string }
  | { readonly type: 'EntriesAppended'; readonly blocks: readonly LogBlock[] }
  | { readonly type: 'SuffixCut'; readonly after: number }
  /** A snapshot of this member's state machine. The log forgets the entries through `dropped`. */
  | {
      readonly type: 'SnapshotTaken';
      readonly snapshot: RaftSnapshot;
      readonly dropped: number;
    }
  /** A snapshot from the leader. A log that holds the snapshot's last entry is kept; any other log is discarded. */
  | { readonly type: 'SnapshotInstalled'; readonly snapshot: RaftSnapshot };

export function emptyDurable(): DurableState {
  return {
    term: 0,
    vote: '',
    snapshot: undefined,
    log: new RaftLog(),
    groups: [{ index: 0, group: emptyGroup }],
  };
}

/** The only way the durable state changes; replay runs this alone. */
export function evolve(state: DurableState, event: RaftEvent): void {
  switch (event.type) {
    case 'GroupFounded':
      state.groups = [{ index: 0, group: event.group }];
      return;
    case 'SponsorNamed':
      state.sponsor = event.sponsor;
      return;
    case 'TermVoted':
      state.term = event.term;
      state.vote = event.vote;
      return;
    case 'EntriesAppended':
      for (const block of event.blocks) {
        state.log.append(block);
        const group = groupIn(block);
        if (group !== undefined) state.groups.push({ index: block.end.index, group });
      }
      return;
    case 'SuffixCut':
      state.log.cutAfter(event.after);
      state.groups = state.groups.filter(({ index }) => index <= event.after);
      return;
    case 'SnapshotTaken':
      state.snapshot = event.snapshot;
      state.log.dropThrough(event.dropped);
      dropGroups(state);
      return;
    case 'SnapshotInstalled':
      install(state, event.snapshot);
      return;
  }
}

/** Of the groups before the kept log only the newest one matters. */
function dropGroups(state: DurableState): void {
  const { base } = state.log;
  const older = state.groups.filter(({ index }) => index <= base.index);
  state.groups = [...older.slice(-1), ...state.groups.filter(({ index }) => index > base.index)];
}

function install(state: DurableState, snapshot: RaftSnapshot): void {
  const at = snapshotId(snapshot);
  state.snapshot = snapshot;
  // Keep the entries after the snapshot: this member may have acknowledged them (B9). Conflicting ones are cut later.
  if (keepsLog(state, snapshot)) return;
  state.log.reset(at);
  state.groups = [{ index: at.index, group: snapshot.group ?? emptyGroup }];
}

/** Does the log hold the entry that a snapshot ends with? */
export function keepsLog({ log }: DurableState, snapshot: RaftSnapshot): boolean {
  const at = snapshotId(snapshot);
  return log.termAt(at.index) === at.generation;
}

export function snapshotId(snapshot: RaftSnapshot | undefined): EntryId {
  return snapshot?.at ?? origin;
}

/** The current group, committed or not. */
export function currentGroup({ groups }: DurableState): GroupAt {
  return groups.at(-1) ?? { index: 0, group: emptyGroup };
}

/** The group as it was at an entry. */
export function groupAt({ groups }: DurableState, index: number): RaftGroup {
  return groups.findLast((g) => g.index <= index)?.group ?? emptyGroup;
}

/** The origin of a request that waits at this leader: a caller in this process, or a follower that passed it on. */
export type Proposer =
  | { readonly type: 'local'; readonly token: number }
  | { readonly type: 'remote'; readonly from: string; readonly id: number };

/** A read that waits at the leader until a majority has confirmed that it still leads. */
interface PendingRead {
  readonly reader: Proposer;
  /** The commit index when the read arrived. */
  readonly index: number;
  /** The read is answered when a majority has answered messages of this round or a later one. */
  readonly round: number;
}

/** A voter that is removed, or a learner that is promoted, as soon as a majority of the next voters has answered. */
interface VoterChange {
  readonly id: string;
  readonly proposer: Proposer;
  /** The round that they have to answer. */
  readonly round: number;
  /** Monotonic milliseconds when the change is given up. */
  readonly until: number;
}

/** Leadership that is being handed over. */
interface Transfer {
  readonly to: string;
  /** Monotonic milliseconds when the transfer is given up. */
  readonly until: number;
  readonly proposer: Proposer;
  /** The member `to` was told to stand for election. */
  told: boolean;
}

/** A write that was handed to the disk and is not confirmed yet. */
interface Storing {
  readonly id: number;
  /** The log's end at that time, lowered if the log was cut since: this write proves nothing about newer entries (B8). */
  through: number;
  /** The term at that time. */
  readonly term: number;
  /** The effects that wait for this write, also those of later steps that stored nothing. */
  effects: readonly RaftEffect[];
}

/** What the pre-votes since the last leader have shown. */
export interface ElectionDoubt {
  /** A voter has restarted since, and so may have forgotten entries. */
  hasRestartedVoter: boolean;
  /** A voter has a newer log than this member. */
  isBehind: boolean;
  /** Rounds that this member has won without standing. */
  rounds: number;
}

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader';

export interface RaftLimits {
  /** Milliseconds. */
  readonly electionMs: number;
  /** A leader sends heartbeats at the first tick after about this time. */
  readonly heartbeatMs: number;
  /** Applied entries between two snapshots, and how many entries stay in the log behind a snapshot. */
  readonly snapshotEntries: number;
  readonly keptEntries: number;
}

/** One member of the group. Everything but `durable` is volatile. Only the core changes it. */
export interface RaftState {
  readonly id: string;
  /** host:port at which the other members reach this one; '' if they need not be told. */
  readonly address: string;
  readonly limits: RaftLimits;
  readonly durable: DurableState;
  /** The folder is empty, perhaps because an older one was lost: ignore all messages until admitted (decision 16). */
  unsure: boolean;
  role: Role;
  leader: string | undefined;
  /** Highest index known to be committed, and highest index handed to the state machine. */
  commit: number;
  applied: number;
  /** The first commit index of which this process has known that it was the newest one; infinite until then. */
  caughtUpAt: number;
  /** Highest index of the own log that is on the disk. */
  synced: number;
  /** The term that is on the disk, with the vote in it. */
  storedTerm: number;
  /** Writes under way, oldest first. */
  storing: Storing[];
  nextStore: number;
  /** The answers to this candidate's request for votes, by member. */
  votes: Map<string, boolean>;
  /** This process has known a leader, which would have noticed if its disk had forgotten entries (decision 18). */
  hasKnownLeader: boolean;
  doubt: ElectionDoubt;
  /** Leader only; by member. */
  progress: Map<string, Progress>;
  /** Number of the leader's newest broadcast. */
  round: number;
  /** Monotonic milliseconds. */
  electionAt: number;
  heartbeatAt: number;
  heardLeaderAt: number;
  /** Leader: index of an entry → the proposer that waits for it. */
  proposers: Map<number, Proposer>;
  /** Leader: bytes of payloads not yet committed. */
  uncommittedBytes: number;
  /** Proposals passed on to a leader: id → token of this process. */
  forwarded: Map<number, number>;
  /** Number of the next proposal or read that is passed on to a leader. */
  nextQuestion: number;
  /** Leader: reads that wait for a majority; oldest first. */
  reads: PendingRead[];
  /** Reads passed on to a leader: id → token of this process. */
  askedReads: Map<number, number>;
  /** Reads that wait until their index is applied here. */
  readyReads: { readonly token: number; readonly index: number }[];
  voterChange: VoterChange | undefined;
  transfer: Transfer | undefined;
  /** This member takes no part any more: it saw its own removal, or its folder is an older copy. */
  removed: boolean;
  /** Milliseconds by which the timers of this process are late. */
  lateMs: number;
  /** The last applied entry when the newest snapshot was requested. */
  snapshotAsked: number;
  /** Newest wall clock in the log. */
  lastAt: number;
}

/** The other members of the current group. */
export function others({ id, durable }: RaftState): readonly GroupMember[] {
  return currentGroup(durable).group.members.filter((m) => m.id !== id);
}

/** Milliseconds to which lateness of this process may raise the election timeout. */
const electionMsMax = 3_000;

/**
 * An election timeout, longer while this process is late, because it then hears its leader late too. No promise depends on
 * the timeout, so it may differ from member to member.
 */
export function electionMsOf({ limits, lateMs }: Pick<RaftState, 'limits' | 'lateMs'>): number {
  return patienceMs(limits.electionMs, lateMs, electionMsMax);
}

/** Has this member heard its leader so recently that it votes for no other (thesis §4.2.3)? */
export function hearsLeader(state: RaftState, now: number): boolean {
  if (state.role === 'leader') return true;
  return state.leader !== undefined && now - state.heardLeaderAt < state.limits.electionMs;
}

/** Has this leader committed an entry of its own term, so that it knows all that is committed (§5.4.2, §8)? */
export function knowsCommits({ durable, commit }: RaftState): boolean {
  return durable.log.termAt(commit) === durable.term;
}

/** Adds a request that waits for an answer. Above `max` the oldest is dropped: its caller has a deadline. */
export function keep(map: Map<number, number>, id: number, token: number, max: number): void {
  map.set(id, token);
  const oldest = map.keys().next();
  if (map.size > max && !oldest.done) map.delete(oldest.value);
}

/** §5.4.1: the log with the later term in its last entry is newer; of equal terms the longer one. */
export function isUpToDate(candidate: EntryId, own: EntryId): boolean {
  return (
    candidate.generation > own.generation ||
    (candidate.generation === own.generation && candidate.index >= own.index)
  );
}
