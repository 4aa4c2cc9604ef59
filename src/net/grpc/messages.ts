import { status } from '@grpc/grpc-js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { messageBytesMax } from '../../base/limits.js';
import { StatusError } from '../../rpc/method.js';
import { frameHeadBytes } from './unary-message.js';

export interface GrpcMessage {
  /** A copy. */
  readonly bytes: Uint8Array;
  readonly isCompressed: boolean;
}

const nothing: Buffer = Buffer.alloc(0);

/** Cuts the body of a call into its messages. After `add`, call `next` until it returns undefined. */
export class GrpcMessages {
  #part = nothing;
  /** The message that the last parts have begun, with its head. */
  readonly #begun = new GatheredBytes();

  /** Memory for an incomplete message. */
  get heldBytes(): number {
    return this.#begun.heldBytes;
  }

  add(part: Buffer): void {
    this.#part = part;
  }

  /** Throws StatusError if the message is too large. */
  next(): GrpcMessage | undefined {
    this.#gather(frameHeadBytes);
    const begun = this.#begun;
    if (begun.byteLength < frameHeadBytes) return undefined;
    const [flag = 0, a = 0, b = 0, c = 0, d = 0] = begun.bytes;
    const length = ((a << 24) | (b << 16) | (c << 8) | d) >>> 0;
    if (length > messageBytesMax) {
      const why = `Received message larger than max (${length} vs ${messageBytesMax})`;
      throw new StatusError(status.RESOURCE_EXHAUSTED, why);
    }
    const end = frameHeadBytes + length;
    this.#gather(end);
    if (begun.byteLength < end) return undefined;
    const bytes = begun.bytes.subarray(frameHeadBytes);
    begun.clear();
    return { bytes, isCompressed: flag === 1 };
  }

  clear(): void {
    this.#begun.clear();
    this.#part = nothing;
  }

  /** Moves bytes of the part to the message that has begun, until that one has `wanted` bytes. */
  #gather(wanted: number): void {
    const lacks = Math.max(0, wanted - this.#begun.byteLength);
    const more = this.#part.subarray(0, lacks);
    if (more.byteLength === 0) return;
    this.#part = this.#part.subarray(lacks);
    this.#begun.add(more, wanted);
  }
}
