import { deadlineMsMax } from '../../base/limits.js';
import { memoryBounds } from '../../base/memory-bounds.js';
import { defaultsOf, logSettings } from '../../base/settings.js';

/** Bytes of staged, uncommitted entries at a head before it answers OVERLOADED. */
export const stagedBytesMax = memoryBounds.staged.all;
/** Staged, uncommitted entries at a head before it answers OVERLOADED. */
export const stagedEntriesMax = 65_536;
export const blockBytesMax = 1 << 20;
/** Reads that wait for a read lease or a tail's answer. */
export const parkedReadsMax = 16_384;
/** Outcomes kept for a client. */
export const outcomesMax = 4_096;
/**
 * Outcomes kept for all clients, about 150 bytes each. Above this limit a client with more than its share gets no more; above
 * twice the limit only clients that confirm answers do.
 */
export const outcomesTotalMax = 524_288;
/** Milliseconds of silence after which the head expires a session. */
export const sessionSilenceMs = 3_600_000;
/** How many times in such a silence the head marks how far the chain has committed, and looks for silent clients. */
export const marksInSilence = 120;
export const looksInSilence = 360;
/** Clients with a session. Above this limit the head expires the clients that have been silent longest, */
export const sessionsMax = 65_536;
/** but only after this many milliseconds of silence: no operation is retried for so long. */
export const crowdedSilenceMs = 2 * deadlineMsMax;
/** Clients that one entry expires. */
export const expiredInEntryMax = 1_024;
export { leaseKeyBytesMax, leasesMax } from '../../base/limits.js';
/** The head looks for leases that are over every so many milliseconds, and ends so many of them: 1,000 a second. */
export const leaseLookMs = 256;
export const leasesInBlockMax = 256;
/** Milliseconds for which a key lease outlives its key. */
export const keyLeaseGraceMs = 1_000;
/** Outdated key leases that the head ends before a batch of writes, without waiting for a tick; and the most in one block. */
export const outdatedLeasesMin = 16;
export const outdatedLeasesInBlockMax = 4_096;
/** Up to this TTL, a key that waited for the next look could be more than a tenth late. */
export const shortTtlSecondsMax = 5;
/** Milliseconds between two checkpoints of a lease that gets no keepalives, and checkpoints in one entry. */
export const checkpointMsMin = 500;
export const checkpointMsMax = 300_000;
export const checkpointsInEntryMax = 4_096;
/** Prolonged tokens, about 150 bytes each. Further ones stay valid only at the nodes at which they are used. */
export const tokensMax = 500_000;
/** Tokens that one entry prolongs. */
export const tokensInEntryMax = 1_024;
/** Bytes of the credits that a head remembers (Q3): those of about 25,000 prefixes. Beyond that it forgets them, and measures again. */
export const creditBytesMax = 4 << 20;
/** A SYNCING member that lacks at most so many bytes is near, however long its round trip and its sync take (N2). */
export const joinLagBytes = 64 << 10;
/** Milliseconds that wall and monotonic clock may part between two ticks before all read leases are dropped. */
export const clockMarginMs = 100;
export const logBoundsDefault = defaultsOf(logSettings);
