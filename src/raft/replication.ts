import { assert } from '../base/assert.js';
import { noBytes, unpooled } from '../base/bytes.js';
import type { EntryId } from '../gen/keychaindb/v1/log.js';
import type { AppendRequest, AppendResponse } from '../gen/keychaindb/v1/raft.js';
import { decodeBlock, encodeBlock, payloadChecksum } from '../log/block.js';
import { type LogBlock, origin } from '../log/event-log.js';
import { isAlone, isMajority, isSeen, majorityIndex } from './group.js';
import { appendBytesMax, appendEntriesMax, learnerHeartbeatMs } from './limits.js';
import {
  acknowledgedBy,
  carried,
  matched,
  mayCarry,
  type Progress,
  probeFrom,
} from './progress.js';
import { sendSnapshot } from './snapshot.js';
import { currentGroup, groupAt, knowsCommits, others, type RaftState } from './state.js';
import type { Turn } from './turn.js';

/** One entry, one block. */
export function appendAsLeader(turn: Turn, payload: Uint8Array, isGroup = false): EntryId {
  const { state } = turn;
  const { log, term } = state.durable;
  const index = log.last.index + 1;
  // The wall clock never goes back in the log.
  state.lastAt = Math.max(state.lastAt, Math.floor(turn.wall));
  const entry = {
    generation: term,
    index,
    at: state.lastAt,
    request: undefined,
    trace: noBytes,
    payload,
    checksum: payloadChecksum(payload),
    isGroup,
  };
  const { bytes } = encodeBlock({ chainId: 0, previous: log.last, entries: [entry] });
  // The block stays in memory until the next snapshot, which may take days.
  const block = decodeBlock(unpooled(bytes));
  turn.emit({ type: 'EntriesAppended', blocks: [block] });
  state.uncommittedBytes += payload.byteLength;
  return block.end;
}

/** Sends every other member the entries that it lacks, or a heartbeat. No round waits for a learner, so it gets few heartbeats. */
export function broadcast(turn: Turn): void {
  const { state, now } = turn;
  state.round += 1;
  for (const { id, learner } of others(state)) {
    const { told = 0, sentAt = now } = state.progress.get(id) ?? {};
    const isDue = told < state.commit || now - sentAt >= learnerHeartbeatMs;
    sendAppend(turn, id, !learner || isDue || id === state.voterChange?.id);
  }
}

/** lone-voter.ts: does this leader send only entries that its own disk has? */
export function syncsFirst({ durable, commit, id }: RaftState): boolean {
  return isAlone(groupAt(durable, commit), id);
}

/** Sends a follower the entries that it lacks. If there are none, sends an empty message only for a `heartbeat`. */
export function sendAppend(turn: Turn, to: string, heartbeat: boolean): void {
  const { state } = turn;
  const { log } = state.durable;
  const progress = state.progress.get(to);
  if (progress === undefined) return;
  if (progress.next <= log.base.index) sendSnapshot(turn, to, progress);
  const blocks = mayCarry(progress) ? batchFrom(state, progress.next) : [];
  if (blocks.length === 0 && !heartbeat) return;
  progress.sentAt = turn.now;
  const request = {
    // While a snapshot is under way, the message compares no logs and only names the leader.
    previous: progress.mode === 'snapshot' ? origin : log.at(progress.next - 1),
    blocks: blocks.map((block) => block.bytes),
    commit: state.commit,
    round: state.round,
    acknowledged: acknowledgedBy(progress, log),
  };
  if (blocks.length > 0) {
    const bytes = blocks.reduce((sum, block) => sum + block.bytes.byteLength, 0);
    carried(progress, progress.next + blocks.length - 1, bytes);
  }
  if (progress.mode === 'replicate') {
    progress.told = Math.min(state.commit, request.previous.index + blocks.length);
  }
  // Don't wait for the leader's own sync: its disk counts for a commit only after that sync (thesis §10.2.1).
  turn.send(to, { $case: 'appendRequest', value: request }, { afterSync: false });
}

function batchFrom(state: RaftState, from: number): readonly LogBlock[] {
  const { log } = state.durable;
  const blocks: LogBlock[] = [];
  let bytes = 0;
  const last = syncsFirst(state) ? state.synced : log.last.index;
  for (const block of log.between(from, Math.min(last, from + appendEntriesMax - 1))) {
    bytes += block.bytes.byteLength;
    if (blocks.length > 0 && bytes > appendBytesMax) break;
    blocks.push(block);
  }
  return blocks;
}

/** The receiver's part (figure 2, AppendEntries); the request is of the own term. */
export function onAppendRequest(
  turn: Turn,
  from: string,
  request: AppendRequest,
  received: readonly LogBlock[],
): void {
  const { state } = turn;
  const { log } = state.durable;
  const answer = (response: Omit<AppendResponse, 'round'>): void =>
    turn.send(
      from,
      { $case: 'appendResponse', value: { ...response, round: request.round } },
      { afterSync: true },
    );
  let previous = request.previous ?? origin;
  let blocks = received;
  if (previous.index < state.commit) {
    // Entries that are committed here are the same everywhere: they need no comparison and are never cut.
    blocks = received.filter(({ end }) => end.index > state.commit);
    previous = log.at(state.commit);
  }
  if (log.termAt(previous.index) !== previous.generation) {
    answer({ accepted: false, match: 0, conflict: conflictAt(state, previous.index) });
    return;
  }
  const match = previous.index + blocks.length;
  take(turn, blocks);
  answer({ accepted: true, match, conflict: undefined });
  commitThrough(turn, Math.min(request.commit, match));
  if (state.commit >= request.commit) noteCaughtUp(state);
}

/** Appends new entries. If an entry conflicts, it is cut first, with all entries behind it (§5.3). */
function take(turn: Turn, blocks: readonly LogBlock[]): void {
  const { state } = turn;
  const { log } = state.durable;
  const first = blocks.findIndex(({ end }) => log.termAt(end.index) !== end.generation);
  const [block] = first < 0 ? [] : blocks.slice(first);
  if (block === undefined) return;
  const { index } = block.end;
  if (index <= log.last.index) {
    assert(index > state.commit, 'a committed entry is never cut', { index, commit: state.commit });
    turn.emit({ type: 'SuffixCut', after: index - 1 });
  }
  turn.emit({ type: 'EntriesAppended', blocks: blocks.slice(first) });
  state.lastAt = Math.max(state.lastAt, blocks.at(-1)?.entries[0]?.at ?? 0);
}

/** Tells the leader where to go back to: the conflicting entry's term and its first index, or the log's end (§5.3). */
function conflictAt({ durable: { log } }: RaftState, index: number): EntryId {
  const term = log.termAt(index);
  if (term === undefined) return { generation: 0, index: log.last.index + 1 };
  return { generation: term, index: log.firstOfTerm(index) };
}

export function onAppendResponse(turn: Turn, from: string, response: AppendResponse): void {
  const { state, now } = turn;
  const { log } = state.durable;
  const progress = state.progress.get(from);
  if (progress === undefined) return;
  progress.heardAt = now;
  progress.round = Math.max(progress.round, response.round);
  if (response.accepted) {
    const match = Math.min(response.match, log.last.index);
    // While a snapshot is under way, an answer to an older message says nothing about the snapshot. If the follower has
    // reached the kept log in the meantime, the snapshot needs no answer (B11).
    const needed = Math.min(progress.snapshotIndex, log.base.index);
    if (progress.mode !== 'snapshot' || match >= needed) matched(progress, match);
    advanceCommit(turn);
  } else if (progress.mode !== 'snapshot') {
    const conflict = response.conflict ?? { generation: 0, index: 1 };
    // The follower says that it lacks entries which it has acknowledged: the answer is old, or its disk was lost. Asking
    // again at once would get the same answer (B11).
    if (conflict.generation === 0 && conflict.index <= progress.match) return;
    backUp(state, progress, conflict);
  }
  const isFed = progress.mode === 'replicate';
  const lacksCommit = isFed && Math.min(state.commit, progress.match) > progress.told;
  if (state.role === 'leader') sendAppend(turn, from, !response.accepted || lacksCommit);
}

function backUp({ durable: { log } }: RaftState, progress: Progress, conflict: EntryId): void {
  const ours = conflict.generation === 0 ? undefined : log.lastOfTerm(conflict.generation);
  const next = ours === undefined ? conflict.index : Math.min(ours + 1, progress.next - 1);
  probeFrom(progress, Math.max(1, Math.min(next, log.last.index + 1)));
}

/** §5.3, §5.4.2: an entry of the own term on a majority's disks commits everything up to it. */
export function advanceCommit(turn: Turn): void {
  const { state } = turn;
  if (state.role !== 'leader' || state.commit === state.durable.log.last.index) return;
  // The leader's own disk counts only when it is synced, like the others (B4), and not at all if the leader is no voter.
  const { group } = currentGroup(state.durable);
  const matchOf = (id: string): number =>
    id === state.id ? state.synced : (state.progress.get(id)?.match ?? 0);
  const index = majorityIndex(group, matchOf);
  // Count only voters that the log up to this entry marks as taking part: every member that has the entry then knows them,
  // so none of them is taken for new after it has lost its folder (decision 16).
  const then = groupAt(state.durable, index);
  if (!isMajority(group, (id) => matchOf(id) >= index && isSeen(then, id))) return;
  if (index > state.commit && state.durable.log.termAt(index) === state.durable.term) {
    commitThrough(turn, index);
    noteCaughtUp(state);
    // Tell the followers at once, so that the answer to a proposal doesn't wait for a heartbeat.
    broadcast(turn);
  }
}

/** Call this when the commit index is the leader's. Before an entry of its own term, the leader's may be old. */
function noteCaughtUp(state: RaftState): void {
  if (knowsCommits(state)) state.caughtUpAt = Math.min(state.caughtUpAt, state.commit);
}

function commitThrough(turn: Turn, index: number): void {
  const { state } = turn;
  if (index <= state.commit) return;
  for (const { entries } of state.durable.log.between(state.commit + 1, index)) {
    state.uncommittedBytes -= entries[0]?.payload.byteLength ?? 0;
  }
  state.uncommittedBytes = Math.max(0, state.uncommittedBytes);
  state.commit = index;
  turn.effect({ type: 'apply', through: index });
}
