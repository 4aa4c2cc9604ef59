import { memoryBounds } from '../../base/memory-bounds.js';

/** Operations of callers that wait for their answer at one proxy. */
export const operationsMax = 8_192;
/** Bytes and operations of one message to a node; one operation may be larger. */
export const messageLimits = { itemsMax: 1_024, bytesMax: 2 << 20 } as const;
/** How operations for one node are held until the node has answered. */
export const messagePace = { itemsMin: 32, holdMs: 1 } as const;
/** Milliseconds: a caller with a shorter time-out causes its DEADLINE itself. */
export const shortMs = 1_000;
/** Milliseconds between two checks for due operations, while any operation waits. */
export const tickMs = 20;
/** Milliseconds after which a link that didn't close counts as connected, even without a message. */
export const connectedAfterMs = 100;
/** Milliseconds that `close` waits for running operations. */
export const drainMs = 2_000;
/** Bytes of operations that wait for their answer: 8,192 operations with the largest values would not fit in memory. */
export const operationBytesMax = memoryBounds.operations.all;
/** Part of a retry that each operation adds to the budget for slow or full nodes, and the most retries that are saved. */
export const retryPart = 0.1;
export const retriesSavedMax = 100;
/** Retries that may be spent every second however few operations there are. */
export const retriesPerSecond = 2;
/** A node that answers other requests gets this many times an attempt's time-out. */
export const patienceFactor = 3;
