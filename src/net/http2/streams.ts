import { copyEvery, youngMap } from '../../base/young-copy.js';
import {
  ConnectionError,
  type ErrorCode,
  errorCode,
  type FrameReader,
  flag,
  tooWide,
  windowDefault,
  windowMax,
} from './frames.js';
import {
  type ArrivedHeaders,
  areTrailers,
  type RequestHead,
  requestHeadOf,
} from './request-head.js';
import { Http2Stream, type Sender, type StreamConnection, type StreamOwner } from './stream.js';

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
  /** Bytes that have arrived on all streams since the last grant. */
  #ungranted = 0;
  /** Bytes that each new stream may send at first. */
  #sends = windowDefault;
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
    for (const stream of [...this.#open.values()]) this.#close(stream, false);
  }

  finish(stream: Http2Stream, code: ErrorCode): void {
    const isCut = code !== errorCode.none || !stream.isWhole;
    if (isCut) this.sender.output.reset(stream.id, code);
    else this.#port.patience.worked();
    this.#close(stream, isCut);
  }

  /** The client has changed the window of all its streams. */
  resize(window: number): void {
    const more = window - this.#sends;
    this.#sends = window;
    if (more === 0) return;
    for (const stream of this.#open.values()) {
      stream.window += more;
      if (stream.window > windowMax) tooWide();
      if (stream.window > 0) this.sender.resume(stream);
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
    const { streamId, flags } = frame;
    const padded = frame.end - frame.begin;
    frame.unpad();
    const length = frame.end - frame.begin;
    this.#ungranted = this.#grant(0, this.#ungranted + padded, connectionWindow);
    const stream = this.#open.get(streamId);
    if (stream === undefined || stream.isWhole) {
      this.#late(streamId, stream);
      return;
    }
    const isLast = (flags & flag.endStream) !== 0;
    if (length > 0) this.#port.patience.worked();
    else if (!isLast) this.#port.patience.idle();
    if (stream.bodyBytes !== undefined) stream.bodyBytes -= length;
    if ((stream.bodyBytes ?? 0) < 0) {
      stream.reset(errorCode.protocol);
      return;
    }
    stream.ungranted = this.#grant(streamId, stream.ungranted + padded, streamWindow);
    if (length > 0) stream.owner?.data(frame.payload);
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
    stream.window += bytes;
    if (bytes === 0) stream.reset(errorCode.protocol);
    else if (stream.window > windowMax) stream.reset(errorCode.flowControl);
    else this.sender.resume(stream);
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
    const stream = new Http2Stream(streamId, this, this.#sends);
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

  /**
   * Owners take all data at once, and count the memory of incomplete requests themselves. So a window opens again when half of it is
   * used, and no frame can exceed it. Returns the bytes that stay ungranted.
   */
  #grant(streamId: number, ungranted: number, window: number): number {
    if (ungranted < window / 2) return ungranted;
    this.sender.output.windowUpdate(streamId, ungranted);
    return 0;
  }

  /** @param isReset by the server */
  #close(stream: Http2Stream, isReset: boolean): void {
    if (!this.#open.delete(stream.id)) return;
    stream.isClosed = true;
    this.#closed.add(stream.id, isReset);
    this.sender.drop(stream);
    stream.owner?.closed();
    this.#port.closed();
  }
}

/** The newest streams that are over. Frames of a client that arrive after a stream was reset are no fault of the client. */
class ClosedStreams {
  /** Odd numbers, as clients use them; plus one if the server has reset the stream. */
  readonly #ids = new Int32Array(256);
  #next = 0;

  add(id: number, isReset: boolean): void {
    this.#ids[this.#next] = isReset ? id + 1 : id;
    this.#next = (this.#next + 1) % this.#ids.length;
  }

  isReset(id: number): boolean {
    return this.#ids.includes(id + 1);
  }

  has(id: number): boolean {
    return this.#ids.includes(id) || this.isReset(id);
  }
}

/** Frames without content that a client may send in a row, and the milliseconds after which they are forgotten. */
const idleFramesMax = 10_000;
const forgottenMs = 10_000;

/** Bounds the frames that cost work and carry nothing: pings, settings, resets, empty data, tiny windows. */
export class Patience {
  /** Milliseconds that never go back. */
  now = 0;
  #frames = 0;
  #since = 0;

  /** Throws ConnectionError when there are too many. */
  idle(): void {
    if (this.now - this.#since > forgottenMs) this.worked();
    this.#frames += 1;
    if (this.#frames <= idleFramesMax) return;
    const message = `more than ${idleFramesMax} frames without content`;
    throw new ConnectionError(errorCode.enhanceYourCalm, message);
  }

  /** A call was answered, or a part of a message has arrived. */
  worked(): void {
    this.#frames = 0;
    this.#since = this.now;
  }
}
