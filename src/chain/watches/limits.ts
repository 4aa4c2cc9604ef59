/** Watches of one node. */
export const watchesMax = 250_000;
/** Milliseconds after which watches hear how far they have come, if nothing changed for them. */
export const markMs = 5_000;
/** A watch that lacks fewer revisions than this waits for no watch that lacks more. */
export const nearRevisions = 10_000;
/** Open watches renew their tokens at least this often, in milliseconds. */
export const keepTokensMsMax = 1_000;
