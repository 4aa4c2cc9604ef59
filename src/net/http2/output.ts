import { flag, frameBytesDefault, frameHeadBytes, frameType } from './codes.js';

const firstBytes = 1 << 10;
/** A larger buffer is given back after each turn. */
const keptBytes = 64 << 10;
/** Holds the frames of a full turn (sender.ts). */
const largeBytes = 320 << 10;
/** Large buffers that all connections share: a new one would cost a page fault for every 4 KiB of a list. */
const spares: Buffer<ArrayBuffer>[] = [];
const sparesMax = 8;

/** Frames that leave in one write at the end of the turn. */
export class Output {
  /** The buffer that this connection keeps. */
  #own = Buffer.allocUnsafeSlow(firstBytes);
  #room = this.#own;
  #filled = 0;
  readonly #begun: () => void;

  /** @param begun called for the first frame of a turn */
  constructor(begun: () => void) {
    this.#begun = begun;
  }

  get byteLength(): number {
    return this.#filled;
  }

  /** All frames since the last call, in a buffer that `reuse` may give back. */
  take(): Buffer {
    const bytes = this.#room.subarray(0, this.#filled);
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
    if (this.#filled === 0) this.#begun();
    const end = this.#filled + frameHeadBytes + length;
    if (end > this.#room.byteLength) this.#grow(end);
    const room = this.#room;
    const at = this.#filled;
    room[at] = length >>> 16;
    room[at + 1] = length >>> 8;
    room[at + 2] = length;
    room[at + 3] = type;
    room[at + 4] = flags;
    this.#filled = at + 5;
    this.add32(streamId);
  }

  add(payload: Uint8Array): void {
    this.#room.set(payload, this.#filled);
    this.#filled += payload.byteLength;
  }

  add32(value: number): void {
    const room = this.#room;
    const at = this.#filled;
    room[at] = value >>> 24;
    room[at + 1] = value >>> 16;
    room[at + 2] = value >>> 8;
    room[at + 3] = value;
    this.#filled = at + 4;
  }

  setting(id: number, value: number): void {
    this.#room[this.#filled] = 0;
    this.#room[this.#filled + 1] = id;
    this.#filled += 2;
    this.add32(value);
  }

  /** @param block encoded headers; cut into several frames if they are long */
  headers(streamId: number, block: Uint8Array, isLast: boolean): void {
    const frameBytesMax = frameBytesDefault;
    const end = isLast ? flag.endStream : 0;
    if (block.byteLength <= frameBytesMax) {
      this.frame(frameType.headers, end | flag.endHeaders, streamId, block.byteLength);
      this.add(block);
      return;
    }
    for (let at = 0; at < block.byteLength; at += frameBytesMax) {
      const part = block.subarray(at, at + frameBytesMax);
      const type = at === 0 ? frameType.headers : frameType.continuation;
      const last = at + frameBytesMax >= block.byteLength ? flag.endHeaders : 0;
      this.frame(type, (at === 0 ? end : 0) | last, streamId, part.byteLength);
      this.add(part);
    }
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
