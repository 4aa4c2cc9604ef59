import { EventEmitter } from 'node:events';
import { type IncomingHttpHeaders, validateHeaderValue } from 'node:http';
import type { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { noBytes } from '../../base/bytes.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { encodedHeaders } from '../hpack/header-encoder.js';
import { errorCode } from '../http2/frames.js';
import type { RequestHead } from '../http2/request-head.js';
import type { Http2Stream, StreamOwner } from '../http2/stream.js';
import type { HttpMessage, HttpResponse } from './exchange.js';

/** The window of a body without a length, each time that its reader resumes it. */
const unknownBodyBytes = 2 << 20;

/** A request on a stream of HTTP/2. Its body waits until a route listens for it. */
export class Http2Message extends EventEmitter implements HttpMessage, StreamOwner {
  readonly httpVersion = '2.0';
  readonly method: string;
  readonly url: string;
  readonly headers: IncomingHttpHeaders;
  readonly socket: Socket;
  /** An unread body harms no other request of the connection. */
  readonly readableFlowing = null;
  readonly stream: Http2Stream;
  readonly response: Http2Response;
  complete = false;
  #isRunning = false;
  #isAbandoned = false;
  /** Undefined when the body is being read. */
  #early: GatheredBytes | undefined = new GatheredBytes();

  constructor(stream: Http2Stream, head: RequestHead, socket: Socket) {
    super();
    this.stream = stream;
    this.method = head.method;
    this.url = head.path;
    this.headers = headersOf(head);
    this.socket = socket;
    this.response = new Http2Response(this);
    // The listener for the end is added in the same turn.
    this.on('newListener', (event) => event === 'data' && process.nextTick(() => this.#flow()));
  }

  /** A route that runs on keeps its slot, so that a client can't start any number of them by cancelling each. */
  runsUntil(answered: Promise<void>): void {
    this.#isRunning = true;
    void answered.finally(() => {
      this.#isRunning = false;
      if (this.#isAbandoned) this.stream.connection.slots.abandonedEnded();
    });
  }

  pause(isCrowded = false): void {
    this.stream.hold(isCrowded);
  }

  resume(): void {
    this.stream.allow(this.#early === undefined ? (this.stream.bodyBytes ?? unknownBodyBytes) : 0);
  }

  data(part: Buffer): void {
    const { stream } = this;
    if (this.#early === undefined) this.emit('data', Buffer.from(part));
    else if (!stream.connection.slots.charge(stream, 2 * part.length)) {
      stream.reset(errorCode.enhanceYourCalm);
    } else {
      this.#early.add(part);
      this.pause();
    }
  }

  ended(): void {
    this.complete = true;
    this.stream.allow(0);
    if (this.#early === undefined) this.emit('end');
  }

  closed(): void {
    this.#isAbandoned = this.#isRunning;
    if (this.#isAbandoned) this.stream.connection.slots.abandoned += 1;
    if (!this.complete && this.#early === undefined) this.emit('aborted');
    // The response may still be waiting to hear that its last bytes have left.
    this.response.destroy();
  }

  #flow(): void {
    const early = this.#early;
    if (early === undefined) return;
    this.#early = undefined;
    this.stream.connection.receiver.release(this.stream);
    if (early.byteLength > 0) this.emit('data', early.bytes);
    if (this.complete) this.emit('end');
    else if (this.stream.isClosed) this.emit('aborted');
    else this.stream.connection.receiver.grant(this.stream);
  }
}

/** As Node gives them for HTTP/1.1. */
function headersOf({ authority, fields }: RequestHead): IncomingHttpHeaders {
  const headers: Record<string, string> = Object.create(null);
  for (const { name, value } of fields) {
    if (name.startsWith(':')) continue;
    headers[name] = name in headers ? `${headers[name]}, ${value}` : value;
  }
  if (authority !== '') headers['host'] = authority;
  return headers;
}

/** Bytes of a body that go to the stream at a time: each piece shows that the client still reads. */
const pieceBytes = 64 << 10;

export class Http2Response extends Writable implements HttpResponse {
  readonly req: Http2Message;
  readonly socket = { bytesWritten: 0 };
  headersSent = false;
  readonly #headers = new Map([[':status', '200']]);
  #timer: NodeJS.Timeout | undefined;

  constructor(req: Http2Message) {
    super();
    this.req = req;
    // As with HTTP/1.1, a write after the client has gone is no fault.
    this.on('error', () => undefined);
  }

  /** Throws if HTTP has no letters for the value. */
  setHeader(name: string, value: string): void {
    validateHeaderValue(name, value);
    if (name !== 'connection') this.#headers.set(name.toLowerCase(), value);
  }

  writeHead(status: number, headers: Record<string, string | number> = {}): this {
    for (const [name, value] of Object.entries(headers)) this.setHeader(name, String(value));
    this.#headers.set(':status', String(status));
    this.headersSent = true;
    this.req.stream.begin(encodedHeaders([...this.#headers]));
    return this;
  }

  setTimeout(milliseconds: number, callback: () => void): this {
    this.#timer = setTimeout(callback, milliseconds).unref();
    return this;
  }

  override _write(chunk: Buffer, _encoding: string, taken: () => void): void {
    if (!this.headersSent) this.writeHead(200);
    this.#timer?.refresh();
    if (this.req.method === 'HEAD' || chunk.length === 0) {
      taken();
      return;
    }
    const piece = chunk.subarray(0, pieceBytes);
    this.socket.bytesWritten += piece.length;
    this.req.stream.send(piece, () => this._write(chunk.subarray(pieceBytes), '', taken));
  }

  /** The writes that have waited leave together. */
  override _writev(writes: readonly { readonly chunk: Buffer }[], taken: () => void): void {
    for (const { chunk } of writes.slice(0, -1))
      if (this.req.method !== 'HEAD') this.req.stream.send(chunk);
    this._write(writes.at(-1)?.chunk ?? Buffer.alloc(0), '', taken);
  }

  override _final(done: () => void): void {
    if (!this.headersSent) this.writeHead(200);
    done();
    this.req.stream.end(noBytes);
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    clearTimeout(this.#timer);
    const { stream } = this.req;
    if (stream.trailers === undefined) stream.reset(errorCode.internal);
    done(error);
  }
}
