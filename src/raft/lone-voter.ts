import type { EntryId, RaftSnapshot } from '../gen/keychaindb/v1/log.js';
import type { RaftMessage } from '../gen/keychaindb/v1/raft.js';
import { emptyGroup, isAlone, isVoter, votersOf } from './group.js';
import {
  currentGroup,
  groupAt,
  isUpToDate,
  type RaftState,
  snapshotId,
  sponsorOf,
} from './state.js';

/*
 * A copy of a directory from the time when its member was the only voter needs nobody's vote, so no leader ever checks it (decision 18).
 * Only the members that have got their votes since can show that it is old.
 *
 * A lone voter makes every later entry itself, and sends none before its own disk has it. So its log has the promotion of every member
 * that has become a voter since. If such a voter exists and the log lacks it, the log is an older copy. Every member that has the promotion then
 * ignores the copy, which would otherwise cut committed entries. The copy gives up at the first message of the voter.
 */

/**
 * The entry since which this member is the only voter, or the oldest that the log still knows; undefined if there are other voters.
 * A later change of a learner or of an address must not move it: a copy makes such changes in a term that the real voters may never reach.
 */
export function aloneSince({ id, durable }: RaftState): EntryId | undefined {
  // A member that its sponsor refills passes through the groups of its own past.
  if (sponsorOf(durable) !== undefined) return undefined;
  const { groups, log } = durable;
  const first = groups[groups.findLastIndex(({ group }) => !isAlone(group, id)) + 1];
  return first && log.at(Math.max(first.index, log.base.index));
}

/** Does this log have a second voter from after the sender, by its own word, has become the only one? */
export function isFromOlderCopy(state: RaftState, said: RaftMessage): boolean {
  const { from, aloneSince, message } = said;
  if (aloneSince === undefined) return false;
  const { durable } = state;
  const voters = votersOf(currentGroup(durable).group).filter((id) => id !== from);
  if (voters.length > 0 && isUpToDate(durable.log.last, aloneSince)) return true;
  // A copy that has compacted its log names a later entry. Only its snapshot could then replace this log.
  const snapshot = message?.$case === 'snapshotRequest' ? message.value.snapshot : undefined;
  if (snapshot === undefined || !isAhead(state, snapshot)) return false;
  const { members, removed } = snapshot.group ?? emptyGroup;
  const committed = groupAt(durable, state.commit);
  // A voter was added before its promotion was proposed, and never becomes a learner again.
  const isKnown = (id: string): boolean =>
    removed.includes(id) ||
    members.some((m) => m.id === id && !(m.learner && isVoter(committed, id)));
  return !voters.every(isKnown);
}

/** A leader's snapshot of this kind covers every entry that is committed in this log. */
function isAhead({ durable, commit }: RaftState, snapshot: RaftSnapshot): boolean {
  const { index, generation } = snapshotId(snapshot);
  return index > commit && durable.log.termAt(index) !== generation;
}

/** Has the sender got its vote after this member, by its own log, has become the only voter? */
export function provesOlderCopy(state: RaftState, { from, term, message }: RaftMessage): boolean {
  const since = aloneSince(state);
  if (since === undefined || currentGroup(state.durable).group.removed.includes(from)) return false;
  // Its promotion comes after `since`. So the empty log of a stranger proves nothing.
  if (message?.$case === 'voteRequest') return !isUpToDate(since, message.value.last ?? since);
  const isLeaders = message?.$case === 'appendRequest' || message?.$case === 'snapshotRequest';
  return isLeaders && term >= since.generation;
}
