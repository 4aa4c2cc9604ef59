import { status } from '@grpc/grpc-js';
import type { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import type { Arrival, Arriving } from '../../rpc/request-memory.js';
import type { StreamOwner } from '../http2/stream.js';
import type { Rpc } from './call.js';
import { unpacked } from './compression.js';
import { UnaryMessage } from './unary-message.js';

/** Serves a call with one request message. */
export interface UnaryCallee {
  /** Bytes of the largest message that can be valid. */
  readonly bytesMax: number;
  /** Takes the request. May throw if the message is unreadable. */
  take(bytes: Uint8Array): void;
  /** The request is complete. */
  run(): void;
  /** The error for a message above `bytesMax`, of which a part has arrived. */
  tooLarge(bytes: number, part: Uint8Array): KeychainError;
  /** The answer has left, or nobody waits for it. */
  closed(): void;
}

/** The receiving side of a call with one request message. */
export class UnaryRequest implements Arrival, StreamOwner {
  readonly #rpc: Rpc;
  readonly #arriving: Arriving;
  readonly #callee: UnaryCallee;
  readonly #body: UnaryMessage;
  heldBytes = 0;
  begunAtLook = 0;
  #hasMessage = false;

  constructor(rpc: Rpc, arriving: Arriving, callee: UnaryCallee) {
    this.#rpc = rpc;
    this.#arriving = arriving;
    this.#callee = callee;
    this.#body = new UnaryMessage(callee.bytesMax);
    arriving.begin(this);
  }

  get connection(): object {
    return this.#rpc.stream.connection;
  }

  data(part: Buffer): void {
    const rpc = this.#rpc;
    const body = this.#body;
    const arrived = body.add(part);
    this.#arriving.holds(this, body.heldBytes);
    if (rpc.isOver) return;
    if (arrived === 'too large') this.#refuseLarge();
    else if (arrived === 'second message') {
      const why = `Received a second request message for server streaming method ${rpc.head.path}`;
      rpc.break(status.UNIMPLEMENTED, why);
    } else if (arrived === 'message') this.#take();
  }

  ended(): void {
    this.#arriving.end(this);
    const rpc = this.#rpc;
    if (this.#hasMessage) this.#callee.run();
    else {
      const why = `Received no request message for server streaming method ${rpc.head.path}`;
      rpc.break(status.UNIMPLEMENTED, why);
    }
  }

  closed(): void {
    this.#arriving.end(this);
    this.#body.drop();
    this.#rpc.closed();
    this.#callee.closed();
  }

  refuse(error: KeychainError): void {
    this.#rpc.refuse(error);
  }

  #take(): void {
    const { message, isCompressed } = this.#body;
    if (this.#hasMessage || message === undefined) return;
    this.#hasMessage = true;
    const { bytesMax } = this.#callee;
    try {
      const { encoding } = this.#rpc;
      this.#callee.take(isCompressed ? unpacked(message, encoding, bytesMax) : message);
    } catch (error) {
      this.#rpc.breakWith(error);
    }
  }

  #refuseLarge(): void {
    const { length, part } = this.#body;
    if (length <= messageBytesMax) this.#rpc.refuse(this.#callee.tooLarge(length, part));
    else {
      const why = `Received message larger than max (${length} vs ${messageBytesMax})`;
      this.#rpc.break(status.RESOURCE_EXHAUSTED, why);
    }
  }
}
