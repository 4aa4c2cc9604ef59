import { asBuffer } from '../../base/bytes.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { ConnectionError, errorCode, flag, frameBytesDefault, frameHeadBytes } from './codes.js';

const nothing: Buffer = Buffer.alloc(0);

/**
 * Cuts the bytes of a connection into frames. After `add`, call `next` until it returns false. The fields describe the frame
 * that `next` has found; its payload is a part of `bytes`, and not a copy.
 */
export class FrameReader {
  type = 0;
  flags = 0;
  streamId = 0;
  bytes = nothing;
  begin = 0;
  end = 0;
  #chunk = nothing;
  #at = 0;
  /** The frame that the last chunks have begun. */
  readonly #begun = new GatheredBytes();

  add(chunk: Buffer): void {
    this.#chunk = chunk;
    this.#at = 0;
  }

  /** Throws ConnectionError if the next frame is too long. */
  next(): boolean {
    if (this.#begun.byteLength > 0) return this.#complete();
    const chunk = this.#chunk;
    const head = this.#at;
    if (chunk.byteLength - head < frameHeadBytes) {
      this.#gather(frameHeadBytes);
      return false;
    }
    const bytes = frameHeadBytes + lengthAt(chunk, head);
    if (head + bytes > chunk.byteLength) {
      this.#gather(bytes);
      return false;
    }
    this.#at = head + bytes;
    this.#describe(chunk, head, bytes);
    return true;
  }

  #complete(): boolean {
    const begun = this.#begun;
    this.#gather(frameHeadBytes);
    if (begun.byteLength < frameHeadBytes) return false;
    const bytes = frameHeadBytes + lengthAt(begun.bytes, 0);
    this.#gather(bytes);
    if (begun.byteLength < bytes) return false;
    const frame = asBuffer(begun.bytes);
    begun.clear();
    this.#describe(frame, 0, bytes);
    return true;
  }

  /** Moves bytes of the chunk to the frame that has begun, until that frame has `wanted` bytes. */
  #gather(wanted: number): void {
    const lacks = Math.max(0, wanted - this.#begun.byteLength);
    const part = this.#chunk.subarray(this.#at, this.#at + lacks);
    this.#at += part.byteLength;
    if (part.byteLength > 0) this.#begun.add(part, wanted);
  }

  #describe(bytes: Buffer, head: number, length: number): void {
    this.type = bytes[head + 3] ?? 0;
    this.flags = bytes[head + 4] ?? 0;
    this.streamId = bytes.readUInt32BE(head + 5) & 0x7fff_ffff;
    this.bytes = bytes;
    this.begin = head + frameHeadBytes;
    this.end = head + length;
  }
}

/** The payload without its padding. */
export function unpadded({ flags, bytes, begin, end }: FrameReader): {
  begin: number;
  end: number;
} {
  if ((flags & flag.padded) === 0) return { begin, end };
  const part = { begin: begin + 1, end: end - (bytes[begin] ?? 0) };
  if (part.begin <= part.end) return part;
  throw new ConnectionError(errorCode.protocol, 'a frame has more padding than bytes');
}

function lengthAt(bytes: Uint8Array, head: number): number {
  const length =
    ((bytes[head] ?? 0) << 16) | ((bytes[head + 1] ?? 0) << 8) | (bytes[head + 2] ?? 0);
  if (length <= frameBytesDefault) return length;
  const message = `a frame has ${length} bytes and the limit is ${frameBytesDefault}`;
  throw new ConnectionError(errorCode.frameSize, message);
}
