import type { Observable } from 'rxjs';
import type { EntryId, RaftGroup } from '../gen/keychaindb/v1/log.js';
import type { GroupChange } from '../gen/keychaindb/v1/raft.js';
import type { Refusal } from './inputs.js';
import type { Role } from './state.js';

export type ProposeOutcome =
  | { readonly type: 'applied'; readonly index: number; readonly result: Uint8Array }
  /** Nothing was appended anywhere. */
  | {
      readonly type: 'refused';
      readonly reason: Exclude<Refusal, 'OUTCOME_UNKNOWN'> | 'SHUTTING_DOWN';
    }
  /** Leadership was lost or the deadline passed: the proposal may still be applied. */
  | { readonly type: 'unknown' };

export type ReadOutcome =
  /** The state machine here is at least as new as the call. */
  | { readonly type: 'current'; readonly index: number }
  | { readonly type: 'refused'; readonly reason: 'NO_LEADER' | 'OVERLOADED' | 'SHUTTING_DOWN' };

export interface RaftStatus {
  readonly id: string;
  readonly role: Role;
  readonly term: number;
  /** Undefined if no leader is known. */
  readonly leader: string | undefined;
  readonly commit: number;
  readonly applied: number;
  readonly last: EntryId;
  /** The first entry that the log keeps, and the last entry in the snapshot; 0: there is no snapshot. */
  readonly first: number;
  readonly snapshot: number;
  /** The current group, committed or not. */
  readonly group: RaftGroup;
  /** A leader that has applied an entry of its own term: its state machine lacks nothing committed. */
  readonly isCurrent: boolean;
  /** This process has once applied all that a leader has named as committed. Until then its state machine replays the past. */
  readonly isCaughtUp: boolean;
}

/** A committed entry. Leaders' no-ops (with an empty payload) and changes of the group don't reach the state machine. */
export interface CommittedEntry {
  /** Wall clock of the leader that appended the entry, in milliseconds; never goes back within a log. */
  readonly at: number;
  readonly payload: Uint8Array;
}

export type Change = NonNullable<GroupChange['change']>;

export interface Deadline {
  readonly timeoutMs: number;
}

/** The state that the group replicates. `apply` is synchronous, and called in log order, once per start and entry. */
export interface ReplicatedStateMachine {
  apply(entry: CommittedEntry): Uint8Array;
  /** The whole state after the entries applied so far. */
  snapshot(): Uint8Array;
  /** Replaces the state by that of a snapshot. */
  restore(snapshot: Uint8Array): void;
}

/** The interface of this folder: one member of the group. */
export interface RaftMember {
  readonly id: string;
  /** Emits the present status first. */
  readonly status$: Observable<RaftStatus>;
  readonly status: RaftStatus;
  /** The newest entry that is applied here: its id, its wall clock in milliseconds, and the group at that entry. */
  readonly appliedEntry: {
    readonly at: EntryId;
    readonly time: number;
    readonly group: RaftGroup;
  };
  /** Ids of members that have written to this process. */
  readonly heard: readonly string[];
  /** At a leader: host:port of the members that answer it. */
  readonly answering: readonly string[];
  /** Resolves when the entry is applied here (leader) or at the leader (follower: forwarded once). */
  propose(payload: Uint8Array, deadline: Deadline): Promise<ProposeOutcome>;
  /** Adds, promotes or removes a member, or hands leadership over. */
  change(change: Change, deadline: Deadline): Promise<ProposeOutcome>;
  /** ReadIndex: resolves when the state machine here is as new as this call; no entry is written. */
  read(deadline: Deadline): Promise<ReadOutcome>;
  /** Resolves when this member sees that it was removed from the group, for ever. */
  readonly removed: Promise<void>;
  close(): Promise<void>;
}
