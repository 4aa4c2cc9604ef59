import { memoryBounds } from '../base/memory-bounds.js';

/** Entries and bytes that a leader holds uncommitted before it answers OVERLOADED. */
export const uncommittedEntriesMax = 1_024;
export const uncommittedBytesMax = memoryBounds.raftUncommitted.all;
/** Entries and bytes of one append message; one entry may be larger. */
export const appendEntriesMax = 128;
export const appendBytesMax = 1 << 20;
/** Append messages to one follower that wait for their answer, and their bytes. */
export const inFlightMax = 16;
export const inFlightBytesMax = memoryBounds.raftLink.each;
/** Milliseconds before a lost link to a peer is dialed again. */
export const redialMs = 100;
/** Milliseconds that the kernel at a leader's address may take to answer, and the pause before it is asked again. */
export const probeMs = 100;
export const probeAgainMs = 20;
/** A part of the election timeout by which each further voter waits with its election, so that one of them wins. */
export const standApart = 0.2;
/** Proposals of this process that wait for their outcome; reads that wait for the leader's word. */
export const proposalsMax = 1_024;
export const readsMax = 1_024;
/** Applied entries between two snapshots, and how many entries stay in the log behind a snapshot. */
export const snapshotEntriesDefault = 4_096;
export const keptEntriesDefault = 1_024;
/** Ids of removed members that are remembered. */
export const removedIdsMax = 1_000;
/** Entries that a learner may lack when a majority depends on its new vote. */
export const learnerLagMax = 64;
/** Members of other groups, or not known yet, to which a link is kept. */
export const strangersMax = 16;
/** Milliseconds between two heartbeats to a learner that lacks nothing, and of silence after which it or its leader counts as gone. */
export const learnerHeartbeatMs = 1_000;
export const learnerSilenceMs = 3 * learnerHeartbeatMs;
/** Rounds of pre-votes in which a member gives way to a voter with a newer log, after a restart. */
export const deferredRoundsMax = 10;
