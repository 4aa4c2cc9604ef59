import { lengthOf } from '../../base/bytes.js';
import { type KeyIndex, noRow, type Row } from './key-index.js';

/*
 * Version records in a ring of large segments outside the V8 heap. The ring grows with the live data, up to a limit. When it is full,
 * the oldest segment is used again: the newest versions of keys slide to its front, and replaced versions go. So busy keys can't push
 * quiet keys out. If the live data is larger than the ring, the oldest segment is simply emptied.
 *
 * Writes alone fill a quarter of the limit. Only cache misses let the ring grow further. It shrinks when the process is short of memory.
 */

const segmentBytesMax = 4 << 20;
/** The limit holds at least so many segments. So the quarter that writes fill is never less than one segment. */
const segmentsMin = 4;
/** The ring may have this many times the bytes of the live data, and one segment more. */
const spareFactor = 1.125;
/** A miss lets the ring grow by this many times its bytes. Otherwise a list would evict the values that it reads next. */
const growthByMiss = 4;

interface Segment {
  readonly number: number;
  /** No Buffer: its `subarray` is several times slower. */
  readonly bytes: Uint8Array;
  filled: number;
  /** Pairs of a row and the offset of its record. */
  listed: number[];
}

export class ValueCache {
  readonly #index: KeyIndex;
  readonly #limit: number;
  readonly #segmentBytes: number;
  readonly #segments: Segment[] = [];
  #current: Segment | undefined;
  /** Bytes that the ring may have now; misses raise it to the limit. */
  #allowed: number;
  #isShrinking = false;

  /** @param limit bytes; 0: nothing is kept */
  constructor(index: KeyIndex, limit: number) {
    this.#index = index;
    this.#limit = limit;
    this.#allowed = limit / segmentsMin;
    this.#segmentBytes = Math.min(segmentBytesMax, Math.floor(limit / segmentsMin));
  }

  get bytes(): number {
    return this.#segments.length * this.#segmentBytes;
  }

  /** Is there room for the newest version of every key? */
  get holdsAll(): boolean {
    return this.#wantedBytes <= this.#allowed;
  }

  /** Would the ring hold them all if it grew to the limit? */
  get mayHoldAll(): boolean {
    return this.#wantedBytes <= this.#limit;
  }

  /** The record of a version, or a part of it. The next `put` may move the bytes: copy them at once. */
  find(row: Row, start = 0, end = this.#index.rows.bytes.of(row)): Uint8Array | undefined {
    const place = this.#index.rows.cached.of(row) - 1;
    if (place < 0) return undefined;
    const offset = place % this.#segmentBytes;
    const segment = this.#segments[(place - offset) / this.#segmentBytes];
    return segment?.bytes.subarray(offset + start, offset + end);
  }

  /** Takes the record of a version, whole or in pieces. */
  put(row: Row, ...pieces: readonly Uint8Array[]): void {
    const length = lengthOf(pieces);
    if (length > this.#segmentBytes || this.#index.rows.cached.of(row) !== 0) return;
    const segment = this.#segmentFor(length);
    let at = this.#place(segment, row);
    for (const piece of pieces) {
      segment.bytes.set(piece, at);
      at += piece.length;
    }
  }

  /** Takes a record that a read has loaded from the disk. */
  putMissed(row: Row, record: Uint8Array): void {
    if (!this.#isShrinking) {
      this.#allowed = Math.min(this.#limit, this.#allowed + growthByMiss * record.length);
    }
    this.put(row, record);
  }

  /** While memory is short, each call frees a quarter of the ring, down to one segment, and the ring does not grow. */
  fit(isMemoryShort: boolean): void {
    this.#isShrinking = isMemoryShort;
    if (!isMemoryShort) return;
    const kept = Math.max(1, Math.floor(0.75 * this.#segments.length));
    for (const segment of this.#segments.splice(kept)) this.#reuse(segment, false);
    if ((this.#current?.number ?? 0) >= kept) this.#current = this.#segments.at(-1);
    this.#allowed = Math.min(this.#allowed, kept * this.#segmentBytes);
  }

  get #wantedBytes(): number {
    return this.#index.live.bytes * spareFactor + this.#segmentBytes;
  }

  #segmentFor(bytes: number): Segment {
    let segment = this.#current ?? this.#grow();
    for (let reused = 0; segment.filled + bytes > this.#segmentBytes; reused += 1) {
      // Large records can leave a gap at the end of every segment, so that a whole round finds no room.
      const isCramped = reused >= this.#segments.length;
      const mayGrow = this.bytes + this.#segmentBytes <= this.#allowed;
      if (mayGrow && (isCramped || this.bytes < this.#wantedBytes)) segment = this.#grow();
      else {
        segment = this.#segments[(segment.number + 1) % this.#segments.length] ?? segment;
        this.#reuse(segment, this.holdsAll && !isCramped);
      }
    }
    this.#current = segment;
    return segment;
  }

  #grow(): Segment {
    const bytes = new Uint8Array(this.#segmentBytes);
    const segment = { number: this.#segments.length, bytes, filled: 0, listed: [] };
    this.#segments.push(segment);
    return segment;
  }

  #reuse(segment: Segment, keepsNewest: boolean): void {
    const { rows } = this.#index;
    const { listed } = segment;
    segment.filled = 0;
    segment.listed = [];
    for (let at = 0; at < listed.length; at += 2) {
      const row = listed[at] ?? noRow;
      const from = listed[at + 1] ?? 0;
      // The row may belong to another version by now.
      if (rows.cached.of(row) !== this.#placeOf(segment, from)) continue;
      if (!keepsNewest || rows.next.of(row) !== noRow || !rows.exists(row)) rows.cached.set(row, 0);
      else {
        const to = this.#place(segment, row);
        if (to !== from) segment.bytes.copyWithin(to, from, from + rows.bytes.of(row));
      }
    }
  }

  /** Gives a row the next bytes of a segment. Returns their offset. */
  #place(segment: Segment, row: Row): number {
    const { rows } = this.#index;
    const offset = segment.filled;
    rows.cached.set(row, this.#placeOf(segment, offset));
    segment.listed.push(row, offset);
    segment.filled += rows.bytes.of(row);
    return offset;
  }

  #placeOf({ number }: Segment, offset: number): number {
    return number * this.#segmentBytes + offset + 1;
  }
}
