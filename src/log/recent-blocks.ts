import { copyOf } from '../base/bytes.js';
import { memoryBounds } from '../base/memory-bounds.js';
import { decodeBlock, type LogBlock } from './block.js';

/** Bytes of the ring of older blocks, so that a follower that keeps up reads no disk. */
export const recentBytesMax = memoryBounds.recentBlocks.all;
/** The number of blocks that are on the disk, too. */
export const recentBlocksMax = 256;
/** The newest block stays as it came, and so do earlier blocks up to this many bytes. */
const decodedBytesMax = 128 << 10;

/** A block in the ring. */
interface Copied {
  /** Log indexes of the entry before the block, and of its last entry. */
  readonly previous: number;
  readonly end: number;
  /** Counts on when the ring begins again. */
  readonly at: number;
  readonly length: number;
}

/**
 * The newest blocks of a log, durable or not, without gaps: a reader that keeps up reads no disk. Most of them are copies in one ring.
 * So the entries and buffers of a block die young, and need no full garbage collection (decision 62).
 */
export class RecentBlocks {
  /** Oldest first, and before all decoded ones. */
  #copied: Copied[] = [];
  #ring: Uint8Array | undefined;
  #ringEnd = 0;
  /** Oldest first. */
  readonly #decoded: LogBlock[] = [];
  #decodedBytes = 0;

  /** @param synced later blocks always stay, because the disk does not have them */
  add(block: LogBlock, synced: number): void {
    const decoded = this.#decoded;
    for (let [oldest] = decoded; oldest && oldest.end.index <= synced; [oldest] = decoded) {
      if (this.#decodedBytes <= decodedBytesMax && decoded.length < recentBlocksMax) break;
      decoded.shift();
      this.#decodedBytes -= oldest.bytes.length;
      this.#copy(oldest);
    }
    decoded.push(block);
    this.#decodedBytes += block.bytes.length;
    this.#copied.splice(0, this.#copied.length + decoded.length - recentBlocksMax);
  }

  #copy({ bytes, previous, end }: LogBlock): void {
    const { length } = bytes;
    const free = recentBytesMax - (this.#ringEnd % recentBytesMax);
    // A block lies in one piece.
    const at = this.#ringEnd + (length > free ? free : 0);
    this.#ringEnd = at + length;
    const copied = this.#copied;
    copied.push({ previous: previous.index, end: end.index, at, length });
    while ((copied[0]?.at ?? Infinity) < this.#ringEnd - recentBytesMax) copied.shift();
    if (copied.length === 0) return;
    this.#ring ??= new Uint8Array(recentBytesMax);
    this.#ring.set(bytes, at % recentBytesMax);
  }

  cutAfter(index: number): void {
    while ((this.#decoded.at(-1)?.end.index ?? 0) > index)
      this.#decodedBytes -= this.#decoded.pop()?.bytes.length ?? 0;
    this.#copied = this.#copied.filter(({ end }) => end <= index);
  }

  /** The block with the entry after this index; undefined: it is not in memory. */
  after(index: number): LogBlock | undefined {
    // Most readers are at the end.
    const decoded = this.#decoded.findLast(({ previous }) => previous.index <= index);
    if (decoded !== undefined) return decoded.end.index > index ? decoded : undefined;
    const copied = this.#copied.findLast(({ previous }) => previous <= index);
    if (this.#ring === undefined || copied === undefined || copied.end <= index) return undefined;
    const at = copied.at % recentBytesMax;
    // The reader may keep the block for longer than the ring does.
    return decodeBlock(copyOf(this.#ring.subarray(at, at + copied.length)));
  }
}
