import { copyEvery, youngMap } from '../../base/young-copy.js';
import { Allowance } from './allowance.js';
import { ClosedStreams } from './closed-streams.js';
import {
  ConnectionError,
  type ErrorCode,
  errorCode,
  flag,
  tooWide,
  windowDefault,
  windowMax,
} from './codes.js';
import type { Patience } from './flood-limit.js';
import { type FrameReader, unpadded } from './frame-reader.js';
import type { ArrivedHeaders } from './header-blocks.js';
import { areTrailers, type RequestHead, requestHeadOf } from './request-head.js';
import type { Sender } from './sender.js';
import { Http2Stream, type StreamConnection, type StreamOwner } from './stream.js';

/** Bytes that a client may send before it is granted more: on one stream, and on the connection. */
export const streamWindow = 256 << 10;
export const connectionWindow = 1 << 20;

/** The part of a connection that its streams depend on. */
export interface StreamsPort {
  readonly sender: Sender;
  readonly patience: Patience;
  readonly streamsMax: number;
  opened(stream: Http2Stream, head: RequestHead): StreamOwner;
  /** A stream is over. */
  closed(): void;
  /** Ends the connection. */
  end(code: ErrorCode, message: string): void;
}

/** The streams of one connection, and the frames that belong to them. */
export class Streams implements StreamConnection {
  readonly sender: Sender;
  readonly #port: StreamsPort;
  #open = new Map<number, Http2Stream>();
  #opened = 0;
  readonly #closed = new ClosedStreams();
  readonly #allowance = new Allowance(connectionWindow);
  /** Bytes that each new stream may send at first. */
  #sends = windowDefault;
  #isGone = false;
  lastId = 0;
  abandoned = 0;
  /** New streams are refused. */
  isFinal = false;

  constructor(port: StreamsPort) {
    this.#port = port;
    this.sender = port.sender;
  }

  get size(): number {
    return this.#open.size;
  }

  end(code: ErrorCode, message: string): void {
    this.#port.end(code, message);
  }

  /** The connection is gone. */
  closeAll(): void {
    this.#isGone = true;
    for (const stream of [...this.#open.values()]) this.#close(stream, false);
  }

  finish(stream: Http2Stream, code: ErrorCode): void {
    const isCut = code !== errorCode.none || !stream.isWhole;
    if (isCut) this.sender.output.reset(stream.id, code);
    else this.#port.patience.worked();
    this.#close(stream, isCut);
  }

  grant(stream: Http2Stream, bytes: number): void {
    this.#grantAll(bytes);
    if (stream.isWhole || stream.isClosed) return;
    const granted = stream.allowance.free(bytes);
    if (granted > 0) this.sender.output.windowUpdate(stream.id, granted);
  }

  /** The client has changed the window of all its streams. */
  resize(window: number): void {
    const more = window - this.#sends;
    this.#sends = window;
    if (more === 0) return;
    for (const { outgoing } of this.#open.values()) {
      outgoing.window += more;
      if (outgoing.window > windowMax) tooWide();
      if (outgoing.window > 0) this.sender.resume(outgoing);
    }
  }

  headers({ streamId, isLast, fields }: ArrivedHeaders): void {
    const stream = this.#open.get(streamId);
    if (stream !== undefined) {
      if (stream.isWhole) stream.reset(errorCode.streamClosed);
      else if (!isLast || fields === undefined || !areTrailers(fields)) {
        stream.reset(errorCode.protocol);
      } else this.#whole(stream);
      return;
    }
    if (streamId <= this.lastId) {
      // The client has sent it before it heard that the stream was reset.
      if (this.#closed.isReset(streamId)) return;
      const code = this.#closed.has(streamId) ? errorCode.streamClosed : errorCode.protocol;
      throw new ConnectionError(code, `stream ${streamId} is over`);
    }
    this.lastId = streamId;
    const head = fields && requestHeadOf(fields);
    if (fields === undefined) this.#refuse(streamId, errorCode.enhanceYourCalm);
    else if (head === undefined) this.#refuse(streamId, errorCode.protocol);
    else if (this.isFinal || this.size + this.abandoned >= this.#port.streamsMax) {
      this.#refuse(streamId, errorCode.refusedStream);
    } else this.#begin(streamId, head, isLast);
  }

  data(frame: FrameReader): void {
    const { streamId, flags, bytes } = frame;
    const length = frame.end - frame.begin;
    if (!this.#allowance.use(length)) tooWide();
    const { begin, end } = unpadded(frame);
    const stream = this.#open.get(streamId);
    if (stream === undefined || stream.isWhole) {
      this.#grantAll(length);
      this.#late(streamId, stream);
      return;
    }
    const isLast = (flags & flag.endStream) !== 0;
    const { patience } = this.#port;
    if (end > begin) patience.worked();
    else if (!isLast) patience.idle();
    const isAllowed = stream.allowance.use(length);
    if (stream.bodyBytes !== undefined) stream.bodyBytes -= end - begin;
    if (!isAllowed || (stream.bodyBytes ?? 0) < 0) {
      this.#grantAll(length);
      stream.reset(isAllowed ? errorCode.protocol : errorCode.flowControl);
      return;
    }
    const kept = stream.isPaced ? end - begin : 0;
    stream.untaken += kept;
    if (length > kept) this.grant(stream, length - kept);
    if (end > begin) stream.owner?.data(bytes.subarray(begin, end));
    if (isLast && !stream.isClosed) this.#whole(stream);
  }

  /** The client has cancelled a stream. */
  reset(streamId: number): void {
    const stream = this.#known(streamId);
    if (stream !== undefined) this.#close(stream, false);
  }

  widen(streamId: number, bytes: number): void {
    const stream = this.#known(streamId);
    if (stream === undefined) return;
    const { outgoing } = stream;
    outgoing.window += bytes;
    if (bytes === 0) stream.reset(errorCode.protocol);
    else if (outgoing.window > windowMax) stream.reset(errorCode.flowControl);
    else this.sender.resume(outgoing);
  }

  /** Undefined if the stream is over. */
  #known(streamId: number): Http2Stream | undefined {
    if (streamId % 2 === 1 && streamId <= this.lastId) return this.#open.get(streamId);
    throw new ConnectionError(errorCode.protocol, `stream ${streamId} is not open`);
  }

  #refuse(streamId: number, code: ErrorCode): void {
    this.#port.patience.idle();
    this.sender.output.reset(streamId, code);
    this.#closed.add(streamId, true);
  }

  #begin(streamId: number, head: RequestHead, isLast: boolean): void {
    const stream = new Http2Stream(streamId, this, streamWindow, this.#sends);
    stream.bodyBytes = head.contentLength;
    this.#open.set(streamId, stream);
    // A client may choose any ids, so the streams are counted.
    this.#opened += 1;
    if (this.#opened % copyEvery === 0) this.#open = youngMap(this.#open);
    const owner = this.#port.opened(stream, head);
    stream.owner = owner;
    if (stream.isClosed) owner.closed();
    else if (isLast) this.#whole(stream);
  }

  #whole(stream: Http2Stream): void {
    if ((stream.bodyBytes ?? 0) !== 0) stream.reset(errorCode.protocol);
    else {
      stream.isWhole = true;
      stream.owner?.ended();
    }
  }

  /** A message has arrived on a stream that its client had ended, or that never was. */
  #late(streamId: number, stream: Http2Stream | undefined): void {
    this.#port.patience.idle();
    if (stream !== undefined) stream.reset(errorCode.streamClosed);
    else if (this.#known(streamId) === undefined && !this.#closed.isReset(streamId)) {
      this.sender.output.reset(streamId, errorCode.streamClosed);
    }
  }

  #grantAll(bytes: number): void {
    const granted = this.#allowance.free(bytes);
    if (granted > 0 && !this.#isGone) this.sender.output.windowUpdate(0, granted);
  }

  /** @param isReset by the server */
  #close(stream: Http2Stream, isReset: boolean): void {
    if (!this.#open.delete(stream.id)) return;
    stream.isClosed = true;
    this.#closed.add(stream.id, isReset);
    this.sender.drop(stream.outgoing);
    this.#grantAll(stream.untaken);
    stream.owner?.closed();
    this.#port.closed();
  }
}
