/** Share of the time for making a base, feeding a SYNCING member and deleting dropped blocks. */
export const compactionShareDefault = 0.2;
/** Bytes of memory for one version of history, at most: its row, and the name of its key if that was deleted. */
export const indexBytesOfVersion = 150;
/** Bytes of memory for one key besides the heap: its row, and its share of the engine's indexes. */
export const offHeapBytesOfKey = 70;
