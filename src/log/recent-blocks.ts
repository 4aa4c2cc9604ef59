import { memoryBounds } from '../base/memory-bounds.js';
import { decodeBlock, type LogBlock } from './block.js';

/** Bytes of newest blocks kept in memory, so that a follower that keeps up reads no disk. */
export const recentBytesMax = memoryBounds.recentBlocks.all;
/** The number of these blocks: a small block keeps a buffer of 64 KiB alive, which it shares with other messages. */
export const recentBlocksMax = 256;
/** The newest block keeps its decoded entries, and so do earlier blocks up to this many bytes. */
const decodedBytesMax = 128 << 10;

interface Recent {
  readonly bytes: Uint8Array;
  /** Log indexes of the entry before the block, and of its last entry. */
  readonly previous: number;
  readonly end: number;
  decoded: LogBlock | undefined;
}

/**
 * The newest blocks of a log, durable or not, without gaps: a reader that keeps up reads no disk. Most of them are kept as bytes,
 * because decoded entries take more memory than their bytes, and the garbage collector has to move each entry that lives long.
 */
export class RecentBlocks {
  /** Oldest first. */
  readonly #blocks: Recent[] = [];
  #bytes = 0;
  /** The blocks that still have their entries, oldest first. */
  readonly #decoded: Recent[] = [];
  #decodedBytes = 0;

  /** @param synced later blocks always stay, because the disk does not have them */
  add(block: LogBlock, synced: number): void {
    const { bytes, previous, end } = block;
    while (this.#decodedBytes > decodedBytesMax) {
      const oldest = this.#decoded.shift() as Recent;
      this.#decodedBytes -= oldest.bytes.byteLength;
      oldest.decoded = undefined;
    }
    const recent = { bytes, previous: previous.index, end: end.index, decoded: block };
    this.#blocks.push(recent);
    this.#bytes += bytes.byteLength;
    this.#decoded.push(recent);
    this.#decodedBytes += bytes.byteLength;
    while (this.#bytes > recentBytesMax || this.#blocks.length > recentBlocksMax) {
      if ((this.#blocks[0] as Recent).end > synced) break;
      this.#bytes -= (this.#blocks.shift() as Recent).bytes.byteLength;
    }
  }

  cutAfter(index: number): void {
    while ((this.#blocks.at(-1)?.end ?? 0) > index) {
      this.#bytes -= this.#blocks.pop()?.bytes.byteLength ?? 0;
    }
  }

  /** The block with the entry after this index; undefined: it is not in memory. */
  after(index: number): LogBlock | undefined {
    // Most readers are at the end.
    const recent = this.#blocks.findLast(({ previous }) => previous <= index);
    if (recent === undefined || recent.end <= index) return undefined;
    return recent.decoded ?? decodeBlock(recent.bytes);
  }
}
