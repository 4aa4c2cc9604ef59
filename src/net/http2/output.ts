import { partOf, setUint32 } from '../../base/bytes.js';
import { flag, frameBytesDefault, frameHeadBytes, frameType } from './frames.js';

const firstBytes = 1 << 10;
/** A larger buffer is given back after each turn. */
const keptBytes = 64 << 10;
/** Holds the frames of a full turn (stream.ts). */
const largeBytes = 320 << 10;
/** Large buffers that all connections share: a new one would cost a page fault for every 4 KiB of a list. */
const spares: Buffer<ArrayBuffer>[] = [];
export const sparesMax = 8;
const tableBytesDefault = 4_096;
/** HPACK's update of the table size to 0. */
const emptyTable = Uint8Array.of(0x20);

/** Frames that leave in one write at the end of the turn. */
export class Output {
  /** The buffer that this connection keeps. */
  #own = Buffer.allocUnsafeSlow(firstBytes);
  #room = this.#own;
  #filled = 0;
  #owesTableSize = false;
  readonly #begun: () => void;

  /** @param begun called for each frame that must leave soon */
  constructor(begun: () => void) {
    this.#begun = begun;
  }

  get byteLength(): number {
    return this.#filled;
  }

  /** All frames since the last call, in a buffer that `reuse` may give back. */
  take(): Buffer {
    const bytes = partOf(this.#room, 0, this.#filled);
    this.#filled = 0;
    return bytes;
  }

  /** Call this after `take`, and before the next frame. False: the bytes that were taken are still being read. */
  reuse(isFree: boolean): void {
    const room = this.#room;
    if (room === this.#own) this.#own = isFree ? room : Buffer.allocUnsafeSlow(room.length);
    else if (isFree && room.length === largeBytes && spares.length < sparesMax) spares.push(room);
    this.#room = this.#own;
  }

  /** Adds the head of a frame. The caller adds the payload with `add` or `add32`. */
  frame(type: number, flags: number, streamId: number, length: number): void {
    this.#begun();
    this.#head(type, flags, streamId, length);
  }

  /** @param isLazy it causes no write, and leaves with the next frame */
  ping(flags: number, payload: Uint8Array, isLazy = false): void {
    if (!isLazy) this.#begun();
    this.#head(frameType.ping, flags, 0, 8);
    this.add(payload);
  }

  #head(type: number, flags: number, streamId: number, length: number): void {
    const end = this.#filled + frameHeadBytes + length;
    if (end > this.#room.byteLength) this.#grow(end);
    this.add32((length << 8) | type);
    this.#room[this.#filled++] = flags;
    this.add32(streamId);
  }

  add(payload: Uint8Array): void {
    this.#room.set(payload, this.#filled);
    this.#filled += payload.byteLength;
  }

  add32(value: number): void {
    setUint32(this.#room, this.#filled, value);
    this.#filled += 4;
  }

  setting(id: number, value: number): void {
    this.#filled = this.#room.writeUInt16BE(id, this.#filled);
    this.add32(value);
  }

  /** The encoder uses no table, but must confirm a smaller one in its next headers (RFC 7541, section 4.2). */
  limitTable(bytes: number): void {
    this.#owesTableSize ||= bytes < tableBytesDefault;
  }

  /** @param encoded is cut into several frames if it is long */
  headers(streamId: number, encoded: Uint8Array, isLast: boolean): void {
    const block = this.#owesTableSize ? Buffer.concat([emptyTable, encoded]) : encoded;
    this.#owesTableSize = false;
    let at = 0;
    do {
      const part =
        block.length > frameBytesDefault ? block.subarray(at, at + frameBytesDefault) : block;
      const type = at === 0 ? frameType.headers : frameType.continuation;
      const ends = at === 0 && isLast ? flag.endStream : 0;
      at += part.length;
      this.frame(type, ends | (at === block.length ? flag.endHeaders : 0), streamId, part.length);
      this.add(part);
    } while (at < block.length);
  }

  windowUpdate(streamId: number, bytes: number): void {
    this.frame(frameType.windowUpdate, 0, streamId, 4);
    this.add32(bytes);
  }

  reset(streamId: number, code: number): void {
    this.frame(frameType.reset, 0, streamId, 4);
    this.add32(code);
  }

  #grow(wanted: number): void {
    const bytes = Math.max(wanted, 2 * this.#room.byteLength);
    const isLarge = bytes > keptBytes && bytes <= largeBytes;
    const room = (isLarge && spares.pop()) || Buffer.allocUnsafeSlow(isLarge ? largeBytes : bytes);
    if (bytes <= keptBytes) this.#own = room;
    room.set(this.#room.subarray(0, this.#filled));
    this.#room = room;
  }
}
