/** Share of the time for making a base, feeding a SYNCING member and deleting dropped blocks. */
export const compactionShareDefault = 0.2;
/** Bytes of the records of one chunk of a base. */
export const chunkBytesMax = 256 << 10;
/** Milliseconds that commits may wait to be stored. */
export const storeDelayMs = 100;
/** Entries that are committed and not stored: all their outcomes are encoded in one turn. */
export const unstoredEntriesMax = 1_024;
/** Bytes of memory for one version of history, at most: its row, and the name of its key if that was deleted. */
export const indexBytesOfVersion = 150;
