import type { Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import type { KeychainError } from '../../base/errors.js';
import { encodedHeaders, type Header } from '../hpack/header-encoder.js';
import { headerOf, type RequestHead } from '../http2/request-head.js';
import type { Http2Stream } from '../http2/stream.js';
import { errorHeaders } from './errors.js';
import { RpcError, statusHeaders } from './rpc-error.js';
import { parseGrpcTimeout } from './timeout.js';

const firstHeaders: readonly Header[] = [
  [':status', '200'],
  ['content-type', 'application/grpc+proto'],
];
const answerHead = encodedHeaders(firstHeaders);
const okTrailers = encodedHeaders([['grpc-status', '0']]);

/** The answering side of one call: its headers, its deadline and its end. */
export class Rpc {
  readonly stream: Http2Stream;
  readonly head: RequestHead;
  readonly socket: Socket;
  /** Of messages that are marked as compressed. */
  readonly encoding: string;
  /** Milliseconds since 1970. */
  readonly deadline: number | undefined;
  readonly #timer: NodeJS.Timeout | undefined;
  readonly #more: Header[] = [];
  #hasBegun = false;
  #isOver = false;
  #isRunning = false;
  #isAbandoned = false;

  /** Over at once if the deadline is unreadable. */
  constructor(stream: Http2Stream, head: RequestHead, socket: Socket) {
    this.stream = stream;
    this.head = head;
    this.socket = socket;
    this.encoding = headerOf(head, 'grpc-encoding') ?? 'identity';
    const timeout = headerOf(head, 'grpc-timeout');
    if (timeout === undefined) return;
    const timeoutMs = parseGrpcTimeout(timeout);
    if (timeoutMs === undefined) {
      this.break(status.INTERNAL, `Invalid grpc-timeout value "${timeout}"`);
      return;
    }
    this.deadline = Date.now() + timeoutMs;
    this.#timer = setTimeout(expire, timeoutMs, this);
  }

  /** The last headers were given, or nobody waits for them. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Adds to the first headers. */
  addHeaders(headers: readonly Header[]): void {
    this.#more.push(...headers);
  }

  /** Sends the first headers, if they have not left. */
  begin(): void {
    if (this.#hasBegun || this.#isOver) return;
    this.#hasBegun = true;
    const isUsual = this.#more.length === 0;
    this.stream.begin(isUsual ? answerHead : encodedHeaders([...firstHeaders, ...this.#more]));
  }

  /**
   * @param frame a message with its frame head; must not change any more
   * @param taken called in a later turn, when the message has gone to the socket or the call is over
   */
  send(frame: Uint8Array, taken?: () => void): void {
    this.begin();
    this.stream.send(frame, taken);
  }

  succeed(trailers: readonly Header[] = []): void {
    if (this.#isOver) return;
    this.begin();
    this.#end(
      trailers.length === 0 ? okTrailers : encodedHeaders([['grpc-status', '0'], ...trailers]),
    );
  }

  fail(trailers: readonly Header[]): void {
    if (this.#isOver) return;
    // Headers that were added come first, as for an answer.
    if (this.#more.length > 0) this.begin();
    this.#end(encodedHeaders(this.#hasBegun ? trailers : [...firstHeaders, ...trailers]));
  }

  refuse(error: KeychainError): void {
    this.fail(Object.entries(errorHeaders(error)));
  }

  /** Refuses the call with the same status and text as grpc-js. */
  break(code: status, message: string): void {
    this.fail(statusHeaders(code, message));
  }

  /** @param thrown RpcError, or anything else if the request is unreadable */
  breakWith(thrown: unknown): void {
    if (thrown instanceof RpcError) this.break(thrown.code, thrown.message);
    else this.break(status.INTERNAL, 'Error deserializing request');
  }

  /** The operation begins. Call `ran` at its end, even if nobody waits for the answer. */
  runs(): void {
    this.#isRunning = true;
  }

  ran(): void {
    this.#isRunning = false;
    if (this.#isAbandoned) this.stream.connection.abandoned -= 1;
    this.#isAbandoned = false;
  }

  /** The stream is over. */
  closed(): void {
    this.#settle();
    this.#isAbandoned = this.#isRunning;
    if (this.#isAbandoned) this.stream.connection.abandoned += 1;
  }

  #end(trailers: Uint8Array): void {
    this.#settle();
    this.stream.end(trailers);
  }

  #settle(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
  }
}

function expire(rpc: Rpc): void {
  rpc.break(status.DEADLINE_EXCEEDED, 'Deadline exceeded');
}
