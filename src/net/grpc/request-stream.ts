import type { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import type { Arrival, Arriving } from '../../rpc/request-memory.js';
import type { StreamOwner } from '../http2/stream.js';
import type { Rpc } from './call.js';
import { unpacked } from './compression.js';
import { GrpcMessages } from './messages.js';

/** Serves a call with many request messages. */
export interface StreamCallee {
  /** Throws if the message is unreadable. */
  decode(bytes: Uint8Array): unknown;
  /** @param message as decoded */
  message(message: unknown): void;
  /** The client sends nothing more. */
  ended(): void;
  /** The answer has left, or nobody waits for it. */
  closed(): void;
}

/** The receiving side of a call with many request messages. */
export class RequestStream implements Arrival, StreamOwner {
  readonly #rpc: Rpc;
  readonly #arriving: Arriving;
  readonly #callee: StreamCallee;
  readonly #messages = new GrpcMessages();
  heldBytes = 0;
  begunAtLook = 0;
  #isCounted = false;

  constructor(rpc: Rpc, arriving: Arriving, callee: StreamCallee) {
    this.#rpc = rpc;
    this.#arriving = arriving;
    this.#callee = callee;
  }

  get connection(): object {
    return this.#rpc.stream.connection;
  }

  data(part: Buffer): void {
    const rpc = this.#rpc;
    const messages = this.#messages;
    messages.add(part);
    while (!rpc.isOver) {
      const message = this.#next();
      if (message === undefined) break;
      this.#callee.message(message.decoded);
    }
    if (!rpc.isOver) this.#count(messages.heldBytes);
  }

  #next(): { readonly decoded: unknown } | undefined {
    const rpc = this.#rpc;
    try {
      const message = this.#messages.next();
      if (message === undefined) return undefined;
      // Each message has its own time to arrive.
      this.#uncount();
      const { bytes, isCompressed } = message;
      const whole = isCompressed ? unpacked(bytes, rpc.encoding, messageBytesMax) : bytes;
      return { decoded: this.#callee.decode(whole) };
    } catch (error) {
      rpc.breakWith(error);
      return undefined;
    }
  }

  ended(): void {
    this.#uncount();
    this.#callee.ended();
  }

  closed(): void {
    this.#uncount();
    this.#messages.clear();
    this.#rpc.closed();
    this.#callee.closed();
  }

  refuse(error: KeychainError): void {
    this.#rpc.refuse(error);
  }

  #count(bytes: number): void {
    if (bytes === 0) return;
    if (!this.#isCounted) this.#arriving.begin(this);
    this.#isCounted = true;
    this.#arriving.holds(this, bytes);
  }

  #uncount(): void {
    if (this.#isCounted) this.#arriving.end(this);
    this.#isCounted = false;
  }
}
