import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { CallSlots, CountedStream } from './call-slots.js';
import type { FloodGuard } from './flood-guard.js';
import {
  type ErrorCode,
  errorCode,
  flag,
  frameBytesDefault,
  frameType,
  tinyGrant,
  windowDefault,
} from './frames.js';
import type { Output } from './output.js';
import type { Receiver, ReceivingStream } from './receiver.js';

/** Serves a stream. Nothing is called after `closed`. */
export interface StreamOwner {
  /** @param part belongs to a larger buffer: copy the bytes that you keep */
  data(part: Buffer): void;
  /** The client sends nothing more. */
  ended(): void;
  /** The answer has left, or the client or the connection is gone. */
  closed(): void;
}

/** The part of a connection that its streams need. */
export interface StreamConnection {
  readonly sender: Sender;
  readonly receiver: Receiver;
  readonly slots: CallSlots;
  /** The server has sent everything, or gives the stream up with this error. */
  finish(stream: Http2Stream, code: ErrorCode): void;
  /** Gives up all streams, and tells the client why. */
  end(code: ErrorCode, message: string): void;
}

/** One request and its answer. */
export class Http2Stream implements CountedStream, ReceivingStream {
  readonly id: number;
  readonly connection: StreamConnection;
  owner: StreamOwner | undefined;
  /** Bytes that the client has announced and not sent yet. */
  bodyBytes: number | undefined;
  granted = 0;
  allowedBytes = 0;
  isHeld = false;
  /** When it was opened, on the clock of the flood guard. */
  openedAt = 0;
  ownBytes = 0;
  paidBytes = 0;
  isUnpaid = false;
  hasSlot = false;
  /** The client has ended its side. */
  isWhole = false;
  /** Both sides are over. */
  isClosed = false;
  /** Bytes that the client takes now. */
  window: number;
  /** Messages that wait for a window or for the socket, and the bytes of the first one that have left. */
  readonly parts: Part[] = [];
  offset = 0;
  trailers: Uint8Array | undefined;

  constructor(id: number, connection: StreamConnection, window: number) {
    this.id = id;
    this.connection = connection;
    this.window = window;
  }

  /** No message waits, and the next one can leave in this turn if the windows allow. */
  get hasRoom(): boolean {
    return !this.isClosed && this.parts.length === 0 && this.connection.sender.hasRoom;
  }

  /** Keeps the window shut until `allow` is called. @param isCrowded the first bytes of held streams take too much memory */
  hold(isCrowded: boolean): void {
    if (!this.isClosed) this.connection.receiver.hold(this, isCrowded);
  }

  /** Lets the client send so many bytes without a pause. */
  allow(bytes: number): void {
    this.allowedBytes = bytes;
    this.connection.receiver.release(this);
    this.connection.receiver.grant(this);
  }

  /** As `Call.lasts`. */
  lasts(): void {
    if (this.isClosed || this.connection.slots.lasts(this)) return;
    const message =
      'the memory of this process for open streams is used up: put many watches or leases on one stream, or use another server';
    throw new KeychainError('OVERLOADED', message);
  }

  /** Sends the first headers. */
  begin(headers: Uint8Array): void {
    if (!this.isClosed) this.connection.sender.output.headers(this.id, headers, false);
  }

  /**
   * @param bytes must not change any more
   * @param taken called in a later turn, when the bytes have gone to the socket or the stream is over
   * @param head a few bytes to send first; both are copied at once then
   */
  send(bytes: Uint8Array, taken?: () => void, head: Uint8Array = noBytes): void {
    if (!this.isClosed) this.connection.sender.send(this, head, bytes, taken);
  }

  /** @param trailers the last headers; also the first ones if there is no message. Empty: the body ends without any. */
  end(trailers: Uint8Array): void {
    if (!this.isClosed) this.connection.sender.end(this, trailers);
  }

  reset(code: ErrorCode): void {
    if (!this.isClosed) this.connection.finish(this, code);
  }
}

/** Bytes of messages that leave in one write; the rest follows when the socket has taken them. */
const turnBytesMax = 256 << 10;
/** The connections that write in one turn of the event loop share so many bytes. */
const sharedTurnBytes = 1 << 20;

interface Part {
  readonly bytes: Uint8Array;
  readonly taken: (() => void) | undefined;
}

/** Sends the messages of one connection, as its windows and its socket allow; the streams take turns. */
export class Sender {
  readonly output: Output;
  /** Bytes that the client takes now, on all streams together. */
  window = windowDefault;
  /** The socket takes nothing more for the moment. */
  isBlocked = false;
  /** Bytes of the headers that the client takes, counted as in SETTINGS_MAX_HEADER_LIST_SIZE. */
  headerBytesMax = Infinity;
  readonly #flood: FloodGuard;
  readonly #ready = new Set<Http2Stream>();
  #taken: (() => void)[] = [];
  #turnBytes = turnBytesMax;

  constructor(output: Output, flood: FloodGuard) {
    this.output = output;
    this.#flood = flood;
  }

  get hasRoom(): boolean {
    return !this.isBlocked && this.output.byteLength < this.#turnBytes;
  }

  /** So many connections share this turn, such as the watchers of one large value. Each copies at least one frame. */
  share(connections: number): void {
    this.#turnBytes = Math.max(
      frameBytesDefault,
      Math.min(turnBytesMax, sharedTurnBytes / connections),
    );
  }

  /** `flushed` or `pump` may have work. */
  get isWaiting(): boolean {
    return this.#taken.length > 0 || this.#ready.size > 0;
  }

  send(stream: Http2Stream, head: Uint8Array, bytes: Uint8Array, taken?: () => void): void {
    const isFirst = stream.parts.length === 0;
    const length = head.length + bytes.length;
    const isShort = length <= frameBytesDefault && length <= this.window && length <= stream.window;
    if (isFirst && isShort && this.hasRoom) {
      this.#frame(stream, length);
      this.#flood.sent();
      this.output.add(head);
      this.output.add(bytes);
      this.#later(taken);
      return;
    }
    stream.parts.push({ bytes: head.length === 0 ? bytes : Buffer.concat([head, bytes]), taken });
    if (isFirst) this.resume(stream);
  }

  /** Ends the stream when its messages have left. */
  end(stream: Http2Stream, trailers: Uint8Array): void {
    stream.trailers = trailers;
    if (stream.parts.length === 0) this.#finish(stream);
  }

  /** The stream may have room for its next message. */
  resume(stream: Http2Stream): void {
    if (stream.parts.length === 0) return;
    this.#ready.add(stream);
    this.pump();
  }

  /** The stream is over. */
  drop(stream: Http2Stream): void {
    if (stream.parts.length === 0) return;
    this.#ready.delete(stream);
    for (const { taken } of stream.parts.splice(0)) this.#later(taken);
  }

  /** Sends as much as windows and socket allow, one frame of each stream in turn. */
  pump(): void {
    for (const stream of this.#ready) {
      if (this.window <= 0 || !this.hasRoom) return;
      this.#ready.delete(stream);
      this.#next(stream);
      if (stream.parts.length > 0 && stream.window > 0) this.#ready.add(stream);
    }
  }

  /** Call this when the output has gone to the socket. */
  flushed(): void {
    for (const each of this.#taken.splice(0)) each();
  }

  #next(stream: Http2Stream): void {
    const [part] = stream.parts;
    if (part === undefined) return;
    const { bytes, taken } = part;
    const from = stream.offset;
    const left = bytes.byteLength - from;
    const length = Math.min(left, frameBytesDefault, this.window, stream.window);
    if (length <= 0 && left > 0) return;
    stream.offset = from + length;
    this.#frame(stream, length);
    this.output.add(bytes.subarray(from, from + length));
    // A client can cause any number of tiny frames, by tiny windows.
    if (length === left || length >= tinyGrant) this.#flood.sent();
    if (length < left) return;
    stream.parts.shift();
    stream.offset = 0;
    this.#later(taken);
    if (stream.parts.length === 0) this.#finish(stream);
  }

  #frame(stream: Http2Stream, length: number): void {
    this.window -= length;
    stream.window -= length;
    this.output.frame(frameType.data, 0, stream.id, length);
  }

  #finish(stream: Http2Stream): void {
    if (stream.trailers === undefined) return;
    if (stream.trailers.length === 0)
      this.output.frame(frameType.data, flag.endStream, stream.id, 0);
    else this.output.headers(stream.id, stream.trailers, true);
    stream.reset(errorCode.none);
  }

  #later(taken: (() => void) | undefined): void {
    if (taken !== undefined) this.#taken.push(taken);
  }
}
