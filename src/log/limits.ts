/** Bytes of newest blocks kept in memory, so that a follower that keeps up reads no disk. */
export const recentBytesMax = 8 << 20;
/** The number of these blocks: a small block keeps a larger buffer alive, which it shares with other messages. */
export const recentBlocksMax = 2_048;
/** The newest block keeps its decoded entries, and so do earlier blocks up to this many bytes. */
export const decodedBytesMax = 128 << 10;
/** Blocks read from the disk at a time by a cursor. */
export const readBlocksMax = 64;
/** A cursor reads no further block from the disk once it holds this many bytes. */
export const readBytesMax = 2 << 20;
/** Markers that are kept, of batches without a block or with a cut, so that a missing batch is noticed. */
export const markersMax = 16_384;
/** Dropped blocks that one batch deletes. */
export const dropBlocksMax = 4_096;
