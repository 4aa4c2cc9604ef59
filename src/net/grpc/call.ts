import { status } from '@grpc/grpc-js';
import { lengthOf, noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import { Call, type Connection } from '../../rpc/call.js';
import { type Definition, EncodedMessage, StatusError } from '../../rpc/method.js';
import { stallMsMax } from '../../rpc/response-budget.js';
import { encodedHeaders, type Header } from '../hpack/header-encoder.js';
import { errorCode } from '../http2/frames.js';
import { headerOf, type RequestHead } from '../http2/request-head.js';
import type { Http2Stream } from '../http2/stream.js';
import { errorHeaders, escaped, fitted } from './errors.js';

export const firstHeaders: readonly Header[] = [
  [':status', '200'],
  ['content-type', 'application/grpc+proto'],
];
const responseHead = encodedHeaders(firstHeaders);
const okTrailers = encodedHeaders([['grpc-status', '0']]);

/** Bytes before a message: whether it is compressed, and its length (gRPC over HTTP/2). */
export const messageHeadBytes = 5;
const messageHead = new Uint8Array(messageHeadBytes);
const messageHeadView = new DataView(messageHead.buffer);
/** A larger message is not copied behind its head. If it is the encoded response of a unary call, it leaves in pieces. */
const wholeBytesMax = 16 << 10;
/** Bytes of an encoded message that go to the socket at a time. */
const pieceBytes = 240 << 10;

/** A call on a stream of HTTP/2: its headers, its deadline, and the sending side. */
export class GrpcCall extends Call {
  readonly stream: Http2Stream;
  readonly head: RequestHead;
  /** Milliseconds since 1970. */
  readonly #deadline: number | undefined;
  readonly #timer: NodeJS.Timeout | undefined;
  /** As `StreamMethod.errorOf`. */
  errorOf: ((thrown: unknown) => StatusError) | undefined;
  #headers: Header[] | undefined;
  #hasBegun = false;
  #isOver = false;
  /** A message of a stream leaves in pieces, and nothing may come between them. */
  #isMidMessage = false;

  /** Over at once if the deadline is unreadable. */
  constructor(stream: Http2Stream, head: RequestHead, connection: Connection) {
    super('grpc', connection);
    this.stream = stream;
    this.head = head;
    const timeout = headerOf(head, 'grpc-timeout');
    if (timeout === undefined) return;
    const timeoutMs = parseGrpcTimeout(timeout);
    if (timeoutMs === undefined) {
      this.break(status.INTERNAL, `Invalid grpc-timeout value "${timeout}"`);
      return;
    }
    this.#deadline = Date.now() + timeoutMs;
    // Node makes a list for each duration, and keeps that of an unreferenced timer. So similar deadlines share a duration.
    const delayMs =
      timeoutMs < 1_000 ? timeoutMs : Math.min(Math.ceil(timeoutMs / 100) * 100, longestMs);
    this.#timer = setTimeout(expire, delayMs, this).unref();
  }

  get authority(): string {
    return this.head.authority;
  }

  get leftMs(): number | undefined {
    return this.#deadline === undefined ? undefined : this.#deadline - Date.now();
  }

  /** The trailers were given, or nobody waits for them. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** Can the next message of a stream leave in this turn? */
  get hasRoom(): boolean {
    return !this.#isMidMessage && this.stream.hasRoom;
  }

  header(name: string): string | undefined {
    return headerOf(this.head, name);
  }

  setHeader(name: string, value: string): void {
    this.#headers = [...(this.#headers ?? firstHeaders), [name, value]];
  }

  override lasts(): void {
    this.stream.lasts();
  }

  /** Sends the first headers, if they have not left. */
  begin(): void {
    if (this.#hasBegun || this.#isOver) return;
    this.#hasBegun = true;
    this.stream.begin(this.#headers === undefined ? responseHead : encodedHeaders(this.#headers));
  }

  /** Sends the one response of a unary call. */
  respond(definition: Definition, response: unknown): void {
    if (this.#isOver) return;
    if (!(response instanceof EncodedMessage)) this.write(definition, response, messageBytesMax);
    else if (response.parts instanceof Uint8Array && response.bytes <= wholeBytesMax) {
      this.#send(response.parts);
    } else {
      this.#sendInPieces(response, () => this.succeed()).catch(() => this.reset());
      return;
    }
    this.succeed();
  }

  /** @param taken called in a later turn, when the message has gone to the socket or the call is over */
  write(definition: Definition, message: unknown, bytesMax: number, taken?: () => void): void {
    if (this.#isMidMessage) this.reset();
    if (this.#isOver) return;
    if (message instanceof EncodedMessage) {
      this.#writeInPieces(message, taken);
      return;
    }
    let bytes: Uint8Array | readonly Uint8Array[];
    try {
      bytes = definition.responsePieces?.(message) ?? definition.responseSerialize(message);
    } catch {
      this.break(status.INTERNAL, 'Error serializing response');
      return;
    }
    if (!(bytes instanceof Uint8Array)) {
      this.#sendShared(bytes, taken);
      return;
    }
    this.onSent?.(bytes.byteLength);
    if (bytes.byteLength <= bytesMax) this.#send(bytes, taken);
    else {
      const why = `Sent message larger than max (${bytes.byteLength} vs. ${bytesMax})`;
      this.break(status.RESOURCE_EXHAUSTED, why);
    }
  }

  succeed(): void {
    if (this.#isOver) return;
    this.begin();
    this.#end(okTrailers);
  }

  /** Takes anything that was thrown. */
  refuse(thrown: unknown): void {
    const cause = thrown instanceof KeychainError ? thrown.cause : thrown;
    const plain = cause instanceof StatusError ? cause : this.errorOf?.(thrown);
    if (plain !== undefined) this.break(plain.code, plain.message);
    else this.#fail(Object.entries(errorHeaders(KeychainError.from(thrown))));
  }

  /** Ends the call with a plain status. For faults of gRPC itself, status and text are those of grpc-js. */
  break(code: status, message: string): void {
    this.#fail([
      ['grpc-status', String(code)],
      ['grpc-message', escaped(message)],
    ]);
  }

  override gone(): void {
    this.#settle();
    super.gone();
  }

  /** @param length of the whole message, if these are only its first bytes */
  #send(message: Uint8Array, taken?: () => void, length = message.length): void {
    this.begin();
    messageHeadView.setUint32(1, length);
    const isLarge = message.length > wholeBytesMax;
    if (isLarge) this.stream.send(noBytes, undefined, messageHead);
    this.stream.send(message, taken, isLarge ? noBytes : messageHead);
  }

  #sendShared(pieces: readonly Uint8Array[], taken?: () => void): void {
    const length = lengthOf(pieces);
    this.onSent?.(length);
    this.#send(noBytes, undefined, length);
    for (const [at, piece] of pieces.entries()) {
      if (piece.length > 0) this.stream.send(piece, at === pieces.length - 1 ? taken : undefined);
    }
  }

  #writeInPieces(message: EncodedMessage, taken?: () => void): void {
    this.onSent?.(message.bytes);
    this.#isMidMessage = true;
    this.#sendInPieces(message, () => {
      this.#isMidMessage = false;
      taken?.();
    }).catch(() => this.reset());
  }

  async #sendInPieces({ bytes, parts }: EncodedMessage, sent: () => void): Promise<void> {
    this.#send(noBytes, undefined, bytes);
    const stall = setTimeout(() => this.reset(), stallMsMax).unref();
    let wake = (): void => undefined;
    const forget = this.whenGone(() => wake());
    let left = bytes;
    try {
      for await (const part of parts instanceof Uint8Array ? [parts] : parts) {
        left -= part.length;
        for (let at = 0; at < part.length && left >= 0; at += pieceBytes) {
          if (this.isGone) return;
          await new Promise<void>((taken) => {
            wake = taken;
            this.stream.send(part.subarray(at, at + pieceBytes), taken);
          });
          stall.refresh();
          this.connection.account.responses.fetched();
        }
      }
    } finally {
      clearTimeout(stall);
      forget();
    }
    if (left === 0) sent();
    else this.reset();
  }

  /** Sends no status: none can follow a part of a message. */
  override reset(): void {
    this.stream.reset(errorCode.internal);
  }

  #fail(trailers: readonly Header[]): void {
    if (this.#isOver) return;
    // Headers that were added come first, as for a response.
    if (this.#headers !== undefined) this.begin();
    const all = this.#hasBegun ? trailers : [...firstHeaders, ...trailers];
    this.#end(encodedHeaders(fitted(all, this.stream.connection.sender.headerBytesMax)));
  }

  #end(trailers: Uint8Array): void {
    this.#settle();
    if (this.#isMidMessage) this.reset();
    else this.stream.end(trailers);
  }

  #settle(): void {
    this.#isOver = true;
    clearTimeout(this.#timer);
  }
}

function expire(call: GrpcCall): void {
  call.break(status.DEADLINE_EXCEEDED, 'Deadline exceeded');
}

/** Milliseconds of each unit of `grpc-timeout`. */
const unitMs: Readonly<Record<string, number>> = {
  H: 3_600_000,
  M: 60_000,
  S: 1_000,
  m: 1,
  u: 0.001,
  n: 0.000_001,
};

/** The longest that a timer of Node takes. */
const longestMs = 2 ** 31 - 1;

/**
 * Whole milliseconds of a `grpc-timeout`: at most eight digits and a unit (gRPC over HTTP/2, section requests). Undefined
 * for any other header.
 */
export function parseGrpcTimeout(header: string): number | undefined {
  const unit = unitMs[header.slice(-1)];
  if (unit === undefined || !/^\d{1,8}.$/.test(header)) return undefined;
  return Math.min(Math.trunc(Number.parseInt(header, 10) * unit), longestMs);
}
