import { asBuffer, partOf } from '../../base/bytes.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';

const nothing: Buffer = Buffer.alloc(0);

/** Reads the length of the payload from the head at `head`. Throws if the frame is not acceptable. */
export type LengthAt = (bytes: Buffer, head: number) => number;

/**
 * Cuts chunks into frames that begin with a head of a fixed size: those of HTTP/2, our own, and the messages of gRPC. After `add`, call
 * `next` until it returns false; the chunk is not needed any more then. The fields locate the frame that `next` has found.
 */
export class FrameCutter {
  /** The chunk itself, or memory of its own for a frame that came in several chunks. */
  bytes = nothing;
  /** Offsets in `bytes`: of the head, and of both ends of the payload. */
  head = 0;
  begin = 0;
  end = 0;
  readonly #headBytes: number;
  readonly #lengthAt: LengthAt;
  /** The frame that the last chunks have begun. */
  readonly #begun: GatheredBytes;
  #begunBytes = 0;
  #chunk = nothing;
  #at = 0;

  /** @param trustedBytes as for `GatheredBytes` */
  constructor(headBytes: number, lengthAt: LengthAt, trustedBytes = 0) {
    this.#begun = new GatheredBytes(trustedBytes);
    this.#headBytes = headBytes;
    this.#lengthAt = lengthAt;
  }

  /** Not a copy. */
  get payload(): Buffer {
    return partOf(this.bytes, this.begin, this.end);
  }

  /** Memory for an incomplete frame. */
  get heldBytes(): number {
    return this.#begun.heldBytes;
  }

  /** The length of the incomplete frame, and the bytes that it lacks; both 0 until its head is complete. */
  get begunBytes(): number {
    return this.#begunBytes;
  }

  get lackingBytes(): number {
    return Math.max(0, this.#begunBytes - this.#begun.byteLength);
  }

  add(chunk: Buffer): void {
    this.#chunk = chunk;
    this.#at = 0;
  }

  next(): boolean {
    const chunk = this.#chunk;
    const begun = this.#begun;
    const at = this.#at;
    if (chunk.length - at >= this.#headBytes && begun.byteLength === 0) {
      const end = at + this.#headBytes + this.#lengthAt(chunk, at);
      if (end <= chunk.length) {
        this.#at = end;
        return this.#found(chunk, at, end);
      }
    }
    if (at < chunk.length && this.#gather(this.#headBytes)) {
      const end = this.#headBytes + this.#lengthAt(asBuffer(begun.bytes), 0);
      this.#begunBytes = end;
      if (this.#gather(end)) {
        this.#begunBytes = 0;
        const whole = asBuffer(begun.bytes);
        begun.clear();
        return this.#found(whole, 0, end);
      }
    }
    this.#chunk = nothing;
    this.bytes = nothing;
    return false;
  }

  /** Frees an incomplete frame, and drops the rest of the chunk. */
  clear(): void {
    this.#begun.clear();
    this.#begunBytes = 0;
    this.#chunk = nothing;
    this.bytes = nothing;
  }

  /** Moves bytes of the chunk to the frame that has begun. True: that frame has `wanted` bytes now. */
  #gather(wanted: number): boolean {
    const lacks = wanted - this.#begun.byteLength;
    if (lacks <= 0) return true;
    const part = this.#chunk.subarray(this.#at, this.#at + lacks);
    this.#at += part.length;
    this.#begun.add(part, wanted);
    return part.length === lacks;
  }

  #found(bytes: Buffer, head: number, end: number): true {
    this.bytes = bytes;
    this.head = head;
    this.begin = head + this.#headBytes;
    this.end = end;
    return true;
  }
}
