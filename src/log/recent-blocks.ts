import { decodeBlock } from './block.js';
import type { LogBlock } from './event-log.js';
import { decodedBytesMax, recentBlocksMax, recentBytesMax } from './limits.js';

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
    this.#forgetEntries();
    const recent = { bytes, previous: previous.index, end: end.index, decoded: block };
    this.#blocks.push(recent);
    this.#bytes += bytes.byteLength;
    this.#decoded.push(recent);
    this.#decodedBytes += bytes.byteLength;
    while (this.#bytes > recentBytesMax || this.#blocks.length > recentBlocksMax) {
      if (!this.#dropOldest(synced)) break;
    }
  }

  cutAfter(index: number): void {
    while ((this.#blocks.at(-1)?.end ?? 0) > index) {
      this.#bytes -= this.#blocks.pop()?.bytes.byteLength ?? 0;
    }
  }

  dropThrough(index: number): void {
    while (this.#dropOldest(index));
  }

  /** At most `limit` blocks between two log indexes; none if the first of these blocks is not in memory. */
  between(range: {
    readonly after: number;
    readonly through: number;
    readonly limit: number;
  }): readonly LogBlock[] {
    const blocks = this.#blocks;
    if ((blocks[0]?.previous ?? 0) > range.after) return [];
    let low = 0;
    let high = blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((blocks[middle]?.end ?? 0) <= range.after) low = middle + 1;
      else high = middle;
    }
    const found: LogBlock[] = [];
    let decodedBytes = 0;
    for (const { end, bytes, decoded } of blocks.slice(low, low + range.limit)) {
      // A reader may need only the first block.
      if (end > range.through || decodedBytes > decodedBytesMax) break;
      if (decoded === undefined) decodedBytes += bytes.byteLength;
      found.push(decoded ?? decodeBlock(bytes));
    }
    return found;
  }

  /** False: no block ends at or before this index. */
  #dropOldest(through: number): boolean {
    const oldest = this.#blocks[0];
    if (oldest === undefined || oldest.end > through) return false;
    this.#blocks.shift();
    this.#bytes -= oldest.bytes.byteLength;
    return true;
  }

  #forgetEntries(): void {
    while (this.#decodedBytes > decodedBytesMax) {
      const oldest = this.#decoded.shift();
      if (oldest === undefined) return;
      this.#decodedBytes -= oldest.bytes.byteLength;
      oldest.decoded = undefined;
    }
  }
}
