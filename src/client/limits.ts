/** Operations that may wait for their answer, reads and writes. */
export const operationsMax = 65_536;
/**
 * Bytes and operations of one message to a proxy; one operation may be larger. With all operations in one message, client and proxy
 * would work in turns.
 */
export const messageLimits = { itemsMax: 128, bytesMax: 2 << 20 } as const;
/** Bytes that an operation gains when it is sent, at most: its ids, and the token with the user's name. */
export const operationOverheadBytes = 2 << 10;
/** Milliseconds that one endpoint may take to connect before the next is tried. */
export const connectMs = 1_000;
/** Milliseconds without a connection before the client dials afresh; doubles up to the longest, for slow lookups and handshakes. */
export const redialMsFirst = 2_500;
export const redialMsLongest = 20_000;
/** Milliseconds without a message after which a stream is in doubt, if operations wait for it. */
export const silenceMs = 400;
/** How a watch notices that its proxy is silent: a proxy sends a message each second, or each third of a longer detection time. */
export const watchLook = { everyMs: 500, silenceMs: 5_000 } as const;
/** Retired streams to one endpoint with operations that still wait for an answer. */
export const retiredMax = 4;
/** A stream is ended after this many milliseconds without an operation, or up to twice as many. */
export const idleMs = 250;
/** Milliseconds between two looks for the answer while a connection is checked. */
export const checkLookMs = 250;
/** Milliseconds after an answer in which silence alone is no reason to ask again. */
export const aliveMs = 1_000;
/** Looks without an answer after which the connection is dead. */
export const deadLooks = 3;
/** The same for a proxy with a connection that was found dead in the last `patientMs` milliseconds. */
export const patientLooks = 8;
export const patientMs = 30_000;
/** A client spreads its reads after it has read so often, and for so many milliseconds. */
export const spreadAfter = { reads: 100, ms: 2_000 } as const;
/** A run of reads at one server ends after so many reads, or milliseconds. */
export const runReads = 64;
export const runMs = 10;
/** Milliseconds without an answer before a server gets a trial; doubles up to the longest while trials fail. */
export const trialMsFirst = 1_000;
export const trialMsLongest = 16_000;
/** Reads for each trial, at least. */
export const readsPerTrial = 16;
/** Milliseconds between two requests for the member list. */
export const discoveryMs = 5_000;
/** Milliseconds for which a watch that has not begun holds later operations back. */
export const watchStartMs = 2_000;
