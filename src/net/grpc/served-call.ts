import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { Metadata, type MethodDefinition, type StatusObject, status } from '@grpc/grpc-js';
import { asBuffer, toBase64 } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { messageBytesMax } from '../../base/limits.js';
import type { Header } from '../hpack/header-encoder.js';
import { errorCode } from '../http2/codes.js';
import type { RequestHead } from '../http2/request-head.js';
import type { Rpc } from './call.js';
import type { StreamCallee } from './request-stream.js';
import { statusHeaders } from './rpc-error.js';
import { frameHeadBytes } from './unary-message.js';
import type { UnaryCallee } from './unary-request.js';

export type Method = MethodDefinition<unknown, unknown>;

/** The handler of a method, as the services of grpc-js have them. */
export type Handle = (call: ServedCall, answer: Answer) => void;

type Answer = (error: Partial<StatusObject> | null, message?: unknown, trailers?: Metadata) => void;

/** The answer of a unary call, encoded, in parts. The next part is asked for when the socket has taken the one before. */
export class MessageInParts {
  /** Of all parts together. */
  readonly bytes: number;
  readonly parts: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

  constructor(bytes: number, parts: MessageInParts['parts']) {
    this.bytes = bytes;
    this.parts = parts;
  }
}

/** Bytes that go to the socket at a time, and milliseconds in which the client must take them. */
const pieceBytes = 240 << 10;
const stallMsMax = 60_000;

export interface CallOptions {
  readonly rpc: Rpc;
  readonly method: Method;
  readonly handle: Handle;
  /** Bytes of the largest message that may be sent. */
  readonly sentBytesMax: number;
}

/**
 * A call of any kind for handlers that are written for grpc-js: this class has the parts of its `ServerUnaryCall`,
 * `ServerWritableStream` and `ServerDuplexStream` that our services use.
 */
export class ServedCall extends EventEmitter implements UnaryCallee, StreamCallee {
  readonly bytesMax = messageBytesMax;
  request: unknown;
  cancelled = false;
  readonly #options: CallOptions;
  #metadata: Metadata | undefined;

  constructor(options: CallOptions) {
    super();
    this.#options = options;
    const { requestStream } = options.method;
    if (requestStream) this.#begin();
  }

  get metadata(): Metadata {
    this.#metadata ??= metadataOf(this.#options.rpc.head);
    return this.#metadata;
  }

  get socket(): Socket {
    return this.#options.rpc.socket;
  }

  getPeer(): string {
    const { remoteAddress, remotePort } = this.#options.rpc.socket;
    return `${remoteAddress}:${remotePort}`;
  }

  getHost(): string {
    return this.#options.rpc.head.authority;
  }

  getPath(): string {
    return this.#options.method.path;
  }

  getDeadline(): number {
    return this.#options.rpc.deadline ?? Number.POSITIVE_INFINITY;
  }

  getAuthContext(): object {
    const { socket } = this.#options.rpc;
    if (!(socket instanceof TLSSocket) || !socket.authorized) return {};
    return { transportSecurityType: 'ssl', sslPeerCertificate: socket.getPeerCertificate() };
  }

  sendMetadata(metadata: Metadata): void {
    const { rpc, method } = this.#options;
    rpc.addHeaders(headersOf(metadata));
    // The only message of an answer brings the headers along.
    if (method.requestStream || method.responseStream) rpc.begin();
  }

  /** @param taken called in a later turn, when the message has gone to the socket or the call is over */
  write(message: unknown, taken?: () => void): boolean {
    const { rpc, method, sentBytesMax } = this.#options;
    if (rpc.isOver) return false;
    let bytes: Uint8Array;
    try {
      bytes = method.responseSerialize(message);
    } catch {
      rpc.break(status.INTERNAL, 'Error serializing response');
      return false;
    }
    if (bytes.byteLength > sentBytesMax) {
      const why = `Sent message larger than max (${bytes.byteLength} vs. ${sentBytesMax})`;
      rpc.break(status.RESOURCE_EXHAUSTED, why);
      return false;
    }
    const frame = Buffer.allocUnsafe(frameHeadBytes + bytes.byteLength);
    frame[0] = 0;
    frame.writeUInt32BE(bytes.byteLength, 1);
    frame.set(bytes, frameHeadBytes);
    rpc.send(frame, taken);
    return true;
  }

  end(trailers?: Metadata): void {
    this.#options.rpc.succeed(trailers === undefined ? [] : headersOf(trailers));
  }

  /** Handlers refuse a call by an `error` event, as with grpc-js. */
  override emit(event: string, ...given: readonly unknown[]): boolean {
    if (event === 'error') this.#fail(given[0] as Partial<StatusObject>);
    return event !== 'error' || this.listenerCount(event) > 0 ? super.emit(event, ...given) : true;
  }

  decode(bytes: Uint8Array): unknown {
    return this.#options.method.requestDeserialize(asBuffer(bytes));
  }

  message(message: unknown): void {
    this.emit('data', message);
  }

  take(bytes: Uint8Array): void {
    this.request = this.decode(bytes);
  }

  run(): void {
    this.#begin();
  }

  ended(): void {
    this.emit('end');
  }

  tooLarge(bytes: number): KeychainError {
    return new KeychainError('REQUEST_TOO_LARGE', `the message has ${bytes} bytes`);
  }

  closed(): void {
    this.cancelled = true;
    // A handler may be ending the call just now, and has its own reason.
    process.nextTick(() => this.emit('cancelled', 'cancelled'));
  }

  #begin(): void {
    const { rpc, handle } = this.#options;
    const isUnary = !this.#options.method.responseStream;
    if (isUnary) rpc.runs();
    try {
      handle(this, this.#answer);
    } catch {
      if (isUnary) rpc.ran();
      rpc.break(status.UNKNOWN, 'Unknown error');
    }
  }

  readonly #answer: Answer = (error, message, trailers) => {
    this.#options.rpc.ran();
    if (error !== null) this.#fail(error, trailers);
    else if (message instanceof MessageInParts) this.#sendParts(message).catch(() => this.#reset());
    else if (this.write(message)) this.end(trailers);
  };

  async #sendParts({ bytes, parts }: MessageInParts): Promise<void> {
    const { rpc } = this.#options;
    if (rpc.isOver) return;
    const head = Buffer.alloc(frameHeadBytes);
    head.writeUInt32BE(bytes, 1);
    rpc.send(head);
    const stall = setTimeout(() => this.#reset(), stallMsMax).unref();
    let wake = (): void => undefined;
    this.once('cancelled', () => wake());
    let left = bytes;
    try {
      for await (const part of parts) {
        left -= part.length;
        for (let at = 0; at < part.length && left >= 0; at += pieceBytes) {
          if (this.cancelled) return;
          await new Promise<void>((taken) => {
            wake = taken;
            rpc.send(part.subarray(at, at + pieceBytes), taken);
          });
          stall.refresh();
        }
      }
    } finally {
      clearTimeout(stall);
    }
    if (left === 0) this.end();
    else this.#reset();
  }

  /** The length of the message has left already, so no status can follow a part of it. */
  #reset(): void {
    this.#options.rpc.stream.reset(errorCode.internal);
  }

  #fail(error: Partial<StatusObject>, trailers?: Metadata): void {
    const { code = status.UNKNOWN, details = 'Unknown Error', metadata = trailers } = error;
    const more = metadata ? headersOf(metadata) : [];
    this.#options.rpc.fail([...statusHeaders(code, details), ...more]);
  }
}

/** The connection of a call; undefined: grpc-js serves it. */
export function socketOf(call: unknown): Socket | undefined {
  return call instanceof ServedCall ? call.socket : undefined;
}

/** Headers that belong to gRPC and not to the caller. */
const ownHeaders: ReadonlySet<string> = new Set([
  ...['grpc-timeout', 'grpc-encoding', 'grpc-accept-encoding'],
  ...['accept-encoding', 'te', 'content-type'],
]);

function metadataOf({ fields }: RequestHead): Metadata {
  const metadata = new Metadata();
  for (const { name, value } of fields) {
    if (ownHeaders.has(name)) continue;
    if (!name.endsWith('-bin')) metadata.add(name, value);
    else for (const each of value.split(',')) metadata.add(name, Buffer.from(each, 'base64'));
  }
  return metadata;
}

function headersOf(metadata: Metadata): readonly Header[] {
  return Object.keys(metadata.getMap()).flatMap((name) =>
    metadata
      .get(name)
      .map((value): Header => [name, typeof value === 'string' ? value : toBase64(value)]),
  );
}
