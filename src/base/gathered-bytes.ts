import { noBytes } from './bytes.js';

/** Joins chunks into one piece. Chunks are copied: a chunk of one byte would keep the whole buffer that was read from the socket. */
export class GatheredBytes {
  #room: Buffer | undefined;
  #filled = 0;
  readonly #trustedBytes: number;

  /** @param trustedBytes a message of known length up to this size is allocated at once */
  constructor(trustedBytes = 0) {
    this.#trustedBytes = trustedBytes;
  }

  /** The bytes so far; not a copy. */
  get bytes(): Uint8Array {
    return this.#room?.subarray(0, this.#filled) ?? noBytes;
  }

  get byteLength(): number {
    return this.#filled;
  }

  /** Memory in use: at most twice the most bytes so far, or `trustedBytes`. */
  get heldBytes(): number {
    return this.#room?.byteLength ?? 0;
  }

  /** @param end bytes that will come in all, if known */
  add(chunk: Uint8Array, end = Number.POSITIVE_INFINITY): void {
    const filled = this.#filled + chunk.byteLength;
    let room = this.#room;
    if (room === undefined || filled > room.byteLength) {
      room = Buffer.allocUnsafeSlow(Math.max(filled, this.#nextSize(filled, end)));
      room.set(this.bytes);
      this.#room = room;
    }
    room.set(chunk, this.#filled);
    this.#filled = filled;
  }

  /** The sizes double, and arrive exactly at a known end. Otherwise a value of 1 MiB and its key would take one copy more. */
  #nextSize(filled: number, end: number): number {
    if (end <= this.#trustedBytes) return end;
    if (end === Number.POSITIVE_INFINITY || this.#filled === 0) return 2 * this.#filled;
    return Math.ceil(end / 2 ** Math.floor(Math.log2(end / filled)));
  }

  /** Begins again in the same memory: further chunks overwrite what `bytes` has returned. */
  rewind(): void {
    this.#filled = 0;
  }

  clear(): void {
    this.#room = undefined;
    this.#filled = 0;
  }
}
