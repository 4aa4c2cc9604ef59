import type { GroupMember, RaftGroup, RaftSnapshot } from '../gen/keychaindb/v1/log.js';
import type { GroupChange, RaftMessage } from '../gen/keychaindb/v1/raft.js';
import type { LogBlock } from '../log/event-log.js';

/** `now`: monotonic milliseconds; `chance` in [0, 1): draws the next election timeout. */
export interface Moment {
  readonly now: number;
  readonly chance: number;
  /** Wall clock in milliseconds. */
  readonly wall: number;
}

/** The group that a member founds (empty if it joins one), and the newest term of the others; 0: there was no election. */
export interface Admission {
  readonly group: RaftGroup;
  readonly term: number;
}

export type RaftInput = Moment & Occurrence;

export type Occurrence =
  /** A member that started with an empty folder takes part from now on. */
  | ({ readonly type: 'Admitted' } & Admission)
  /** `lateMs`: how late the timers of this process are; absent: they are on time. */
  | { readonly type: 'Ticked'; readonly lateMs?: number }
  /** The kernel at the leader's address refuses connections: the leader's process is gone. */
  | { readonly type: 'LeaderRefused'; readonly leader: string }
  | {
      readonly type: 'MessageReceived';
      readonly message: RaftMessage;
      /** The blocks of an append request, decoded and checked. */
      readonly blocks: readonly LogBlock[];
    }
  | { readonly type: 'Proposed'; readonly token: number; readonly payload: Uint8Array }
  | { readonly type: 'ChangeProposed'; readonly token: number; readonly change: GroupChange }
  | { readonly type: 'ReadAsked'; readonly token: number }
  /** The events of the step that asked for this report are on the disk, and all before them. */
  | { readonly type: 'Stored'; readonly id: number }
  /** The state machine after the applied entry `index`. */
  | { readonly type: 'SnapshotMade'; readonly index: number; readonly state: Uint8Array };

/** Nothing was done, except perhaps with OUTCOME_UNKNOWN. */
export type Refusal =
  | 'NO_LEADER'
  | 'OVERLOADED'
  | 'OUTCOME_UNKNOWN'
  /** Another change of the group, or the leader's first entry, is not committed yet. */
  | 'CHANGE_PENDING'
  | 'MEMBER_EXISTS'
  | 'ADDRESS_IN_USE'
  | 'MEMBER_NOT_FOUND'
  /** The id belonged to a member that was removed. */
  | 'MEMBER_REMOVED'
  /** Of the voters after the change, those that are heard are no majority. */
  | 'LAST_MAJORITY'
  /** A member has to catch up first. */
  | 'MEMBER_BEHIND'
  /** No other member took over in time. */
  | 'TRANSFER_FAILED';

export type RaftEffect =
  /** Answer with `Stored` when the events of this step, and all before them, are on the disk. */
  | { readonly type: 'reportStored'; readonly id: number }
  | { readonly type: 'send'; readonly message: RaftMessage }
  /** Entries through this index are committed: apply the ones that were not. */
  | { readonly type: 'apply'; readonly through: number }
  /** Replace the state of the state machine by this snapshot, which is committed. */
  | { readonly type: 'restore'; readonly snapshot: RaftSnapshot }
  /** The log has grown: take a snapshot of the state machine and answer with `SnapshotMade`. */
  | { readonly type: 'takeSnapshot' }
  /** A request of this process that gets no result. */
  | { readonly type: 'refuse'; readonly token: number; readonly reason: Refusal }
  /** A proposal that the leader applied. */
  | {
      readonly type: 'resolve';
      readonly token: number;
      readonly index: number;
      readonly result: Uint8Array;
    }
  /** A read: the state machine here is now at least as new as the request. */
  | { readonly type: 'read'; readonly token: number; readonly index: number }
  /** This member was removed from the group, for ever. */
  | { readonly type: 'removed' }
  /** This member's folder lacks an entry that it has acknowledged: it is an older copy (decision 18). */
  | { readonly type: 'forgot'; readonly index: number }
  /** It is an older copy from the time when this member was the only voter. A later voter has called. */
  | { readonly type: 'outgrown'; readonly by: Pick<GroupMember, 'id' | 'address'> };
