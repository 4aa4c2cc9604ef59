import { asBuffer } from '../../base/bytes.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { type Frame, frameHeadBytes, isFrameKind } from './frame.js';

const nothing: Buffer = Buffer.alloc(0);

/**
 * Cuts the bytes of a connection into frames. A frame that came in one chunk is not copied. After `add`, call `next` until
 * it returns undefined.
 */
export class FrameReader {
  readonly #bodyBytesMax: number;
  #chunk = nothing;
  #at = 0;
  /** The frame that the last chunks have begun. */
  readonly #begun = new GatheredBytes();
  #fault = '';

  constructor(bodyBytesMax: number) {
    this.#bodyBytesMax = bodyBytesMax;
  }

  /** Says why the bytes can't be read any further; '' while they can. */
  get fault(): string {
    return this.#fault;
  }

  /** Memory for an incomplete frame. */
  get heldBytes(): number {
    return this.#begun.heldBytes;
  }

  add(chunk: Buffer): void {
    this.#chunk = chunk;
    this.#at = 0;
  }

  next(): Frame | undefined {
    if (this.#fault !== '') return undefined;
    if (this.#begun.byteLength > 0) return this.#complete();
    const begin = this.#at;
    const end = begin + this.#frameBytes(this.#chunk, begin);
    if (this.#fault !== '') return undefined;
    if (end > this.#chunk.byteLength) {
      this.#gather(end - begin);
      return undefined;
    }
    this.#at = end;
    return frameOf(this.#chunk.subarray(begin, end));
  }

  #complete(): Frame | undefined {
    const begun = this.#begun;
    this.#gather(frameHeadBytes);
    const wanted = this.#frameBytes(asBuffer(begun.bytes), 0);
    if (this.#fault !== '') return undefined;
    this.#gather(wanted);
    if (begun.byteLength < wanted) return undefined;
    const whole = asBuffer(begun.bytes);
    begun.clear();
    return frameOf(whole);
  }

  /** Moves bytes of the chunk to the frame that has begun, until the frame has `wanted` bytes. */
  #gather(wanted: number): void {
    const lacks = wanted - this.#begun.byteLength;
    const part = this.#chunk.subarray(this.#at, this.#at + Math.max(0, lacks));
    this.#at += part.byteLength;
    if (part.byteLength > 0) this.#begun.add(part, wanted);
  }

  /** Length of the frame that begins at `at`; that of its head while the head is incomplete. */
  #frameBytes(bytes: Buffer, at: number): number {
    if (at >= bytes.byteLength) return frameHeadBytes;
    if (!isFrameKind(bytes[at])) {
      this.#fault = 'the other end sends no frames';
      return 0;
    }
    if (bytes.byteLength - at < frameHeadBytes) return frameHeadBytes;
    const length = bytes.readUInt32BE(at + 1);
    if (length > this.#bodyBytesMax) {
      this.#fault = `a message has ${length} bytes and the limit is ${this.#bodyBytesMax}: send less at once`;
    }
    return frameHeadBytes + length;
  }
}

function frameOf(bytes: Buffer): Frame {
  return { kind: bytes[0] ?? 0, body: bytes.subarray(frameHeadBytes) };
}
