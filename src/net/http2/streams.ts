import { RenewingMap } from '../../base/renewing-map.js';
import type { CallSlots } from './call-slots.js';
import type { FloodGuard } from './flood-guard.js';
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
import { Receiver, streamWindow } from './receiver.js';
import {
  type ArrivedHeaders,
  areTrailers,
  type RequestHead,
  requestHeadOf,
} from './request-head.js';
import { Http2Stream, type Sender, type StreamConnection, type StreamOwner } from './stream.js';

/** The memory of an open stream without its headers, about: most of it belongs to the watch or lease that it carries. */
const streamBytes = 4 << 10;
/** A client that cancels a stream after so many milliseconds does not flood: thousands of calls may share a deadline. */
const patientMs = 500;

/** The part of a connection that its streams depend on. */
export interface StreamsPort {
  readonly sender: Sender;
  readonly flood: FloodGuard;
  readonly slots: CallSlots;
  opened(stream: Http2Stream, head: RequestHead): StreamOwner;
  /** A stream is over. */
  closed(): void;
  /** Ends the connection. */
  end(code: ErrorCode, message: string): void;
}

/** The streams of one connection, and the frames that belong to them. */
export class Streams implements StreamConnection {
  readonly sender: Sender;
  readonly receiver: Receiver;
  readonly slots: CallSlots;
  readonly #port: StreamsPort;
  readonly #open = new RenewingMap<number, Http2Stream>();
  readonly #closed = new ClosedStreams();
  /** Bytes that each new stream may send at first. */
  #sends = windowDefault;
  lastId = 0;
  /** New streams are refused. */
  isFinal = false;

  constructor(port: StreamsPort) {
    this.#port = port;
    this.sender = port.sender;
    this.slots = port.slots;
    this.receiver = new Receiver(
      port.sender.output,
      () => this.#open.values(),
      () => port.flood.sent(),
    );
  }

  get size(): number {
    return this.#open.size;
  }

  end(code: ErrorCode, message: string): void {
    this.#port.end(code, message);
  }

  /** The connection is gone. */
  closeAll(): void {
    this.slots.clear();
    for (const stream of [...this.#open.values()]) this.#close(stream, false);
  }

  finish(stream: Http2Stream, code: ErrorCode): void {
    const isCut = code !== errorCode.none || !stream.isWhole;
    if (isCut) this.sender.output.reset(stream.id, code);
    else this.#port.flood.worked();
    this.#close(stream, isCut);
  }

  /** The client has changed the window of all its streams. */
  resize(window: number): void {
    const more = window - this.#sends;
    this.#sends = window;
    if (more === 0) return;
    this.#port.flood.visited(this.size);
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
    else if (this.isFinal) {
      this.#refuse(streamId, errorCode.refusedStream);
    } else this.#begin(streamId, head, isLast);
  }

  data(frame: FrameReader): void {
    const { streamId, flags } = frame;
    const padded = frame.end - frame.begin;
    frame.unpad();
    const length = frame.end - frame.begin;
    this.receiver.arrived(padded);
    const stream = this.#open.get(streamId);
    if (stream === undefined || stream.isWhole) {
      this.#late(streamId, stream);
      return;
    }
    const isLast = (flags & flag.endStream) !== 0;
    if (length > 0) this.#port.flood.worked();
    else if (!isLast) this.#port.flood.idle();
    if (stream.bodyBytes !== undefined) stream.bodyBytes -= length;
    if ((stream.bodyBytes ?? 0) < 0) {
      stream.reset(errorCode.protocol);
      return;
    }
    stream.granted -= padded;
    stream.allowedBytes = Math.max(0, stream.allowedBytes - length);
    // The client may not have heard of a narrower window yet.
    if (streamWindow + stream.granted < 0) {
      stream.reset(errorCode.flowControl);
      return;
    }
    if (length > 0) stream.owner?.data(frame.payload);
    if (!isLast) this.receiver.grant(stream);
    else if (!stream.isClosed) this.#whole(stream);
  }

  /** The client has cancelled a stream. */
  reset(streamId: number): void {
    const stream = this.#known(streamId);
    const { flood } = this.#port;
    if (stream === undefined || flood.now - stream.openedAt < patientMs) flood.replied();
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
    this.#port.flood.idle();
    this.sender.output.reset(streamId, code);
    this.#closed.add(streamId, true);
  }

  #begin(streamId: number, head: RequestHead, isLast: boolean): void {
    const stream = new Http2Stream(streamId, this, this.#sends);
    stream.bodyBytes = head.contentLength;
    stream.openedAt = this.#port.flood.now;
    stream.ownBytes = streamBytes + head.bytes;
    if (!this.slots.open(stream)) {
      this.#refuse(streamId, errorCode.refusedStream);
      return;
    }
    this.#open.set(streamId, stream);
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
    this.#port.flood.idle();
    if (stream !== undefined) stream.reset(errorCode.streamClosed);
    else if (this.#known(streamId) === undefined && !this.#closed.isReset(streamId)) {
      this.sender.output.reset(streamId, errorCode.streamClosed);
    }
  }

  /** @param isReset by the server */
  #close(stream: Http2Stream, isReset: boolean): void {
    if (!this.#open.delete(stream.id)) return;
    stream.isClosed = true;
    this.#closed.add(stream.id, isReset);
    this.sender.drop(stream);
    this.receiver.release(stream);
    stream.owner?.closed();
    this.slots.close(stream);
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
