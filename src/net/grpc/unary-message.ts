import { GatheredBytes } from '../../base/gathered-bytes.js';

/** Bytes before a message: whether it is compressed, and its length (gRPC over HTTP/2). */
export const frameHeadBytes = 5;

/** The result of a chunk: the call's message is complete, more must come, or an error. */
export type Arrived = 'message' | 'more' | 'too large' | 'second message';

/** Puts together the one message of a unary call from the chunks of its body, however they are cut. */
export class UnaryMessage {
  readonly #bytesMax: number;
  /** A message that comes in several chunks, with its head. */
  readonly #frame = new GatheredBytes();
  /** Bytes of the message that is arriving; undefined before its head is there. */
  #length: number | undefined;
  #message: Uint8Array | undefined;
  #isCompressed = false;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** The complete message. A copy, since a chunk is a view of the whole buffer that was read from the socket. */
  get message(): Uint8Array | undefined {
    return this.#message;
  }

  /** Is the complete message marked as compressed? */
  get isCompressed(): boolean {
    return this.#isCompressed;
  }

  /** Bytes of the message that is arriving, by its head. */
  get length(): number {
    return this.#length ?? 0;
  }

  /** The part of an incomplete message that has arrived. */
  get part(): Uint8Array {
    return this.#frame.bytes.subarray(frameHeadBytes);
  }

  /** Memory in use now. */
  get heldBytes(): number {
    return this.#frame.heldBytes + (this.#message?.byteLength ?? 0);
  }

  add(chunk: Buffer): Arrived {
    const frame = this.#frame;
    const length = chunk.byteLength - frameHeadBytes;
    if (frame.byteLength === 0 && length >= 0 && length <= this.#bytesMax) {
      // Usually the body is one chunk.
      if (this.#message === undefined && chunk.readUInt32BE(1) === length) {
        this.#message = Buffer.from(chunk.subarray(frameHeadBytes));
        this.#isCompressed = chunk[0] === 1;
        return 'message';
      }
    }
    frame.add(chunk, this.#end);
    if (this.#length === undefined) {
      if (frame.byteLength < frameHeadBytes) return 'more';
      this.#length = lengthIn(frame.bytes);
      if (this.#length > this.#bytesMax) return 'too large';
    }
    const end = frameHeadBytes + this.#length;
    if (frame.byteLength < end) return 'more';
    if (this.#message !== undefined) return 'second message';
    const { bytes } = frame;
    this.#message = bytes.subarray(frameHeadBytes, end);
    this.#isCompressed = bytes[0] === 1;
    this.drop();
    if (bytes.byteLength === end) return 'message';
    const next = this.add(Buffer.from(bytes.subarray(end)));
    return next === 'more' ? 'message' : next;
  }

  /** Frees the part of an incomplete message. */
  drop(): void {
    this.#frame.clear();
    this.#length = undefined;
  }

  get #end(): number | undefined {
    return this.#length === undefined ? undefined : frameHeadBytes + this.#length;
  }
}

function lengthIn(frame: Uint8Array): number {
  const [, a = 0, b = 0, c = 0, d = 0] = frame;
  return ((a << 24) | (b << 16) | (c << 8) | d) >>> 0;
}
