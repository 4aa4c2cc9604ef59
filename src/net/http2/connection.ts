import { HpackError } from '../hpack/header-decoder.js';
import { CallSlots, type StreamPool } from './call-slots.js';
import { FloodGuard } from './flood-guard.js';
import {
  ConnectionError,
  type ErrorCode,
  errorCode,
  FrameReader,
  flag,
  frameBytesDefault,
  frameType,
  setting,
  tinyGrant,
  tooWide,
  windowDefault,
  windowMax,
} from './frames.js';
import { Output } from './output.js';
import { connectionWindow, streamWindow } from './receiver.js';
import {
  type ArrivedHeaders,
  HeaderBlocks,
  type RequestHead,
  refuseCircle,
} from './request-head.js';
import { type Http2Stream, Sender, type StreamOwner } from './stream.js';
import { Streams } from './streams.js';

export interface ConnectionLimits {
  /** Short calls that run at a time. */
  readonly slots: number;
  readonly pool: StreamPool;
  readonly headerBytesMax: number;
  readonly headersMax: number;
}

/** The world around a connection. */
export interface ConnectionPort {
  /** The output has its first bytes: send it at the end of the turn. */
  wake(): void;
  /** Send the output, then end the socket. */
  over(): void;
  /** A client has sent the headers of a request. */
  opened(stream: Http2Stream, head: RequestHead): StreamOwner;
}

const preface = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
const settingBytes = 6;
const frameBytesMax = 0xff_ffff;
const lastPing = Buffer.from('goodbye!');
/**
 * grpc-go sends this ping after each response, to size its window. Each ping wakes the server, and each reply the client. So the reply
 * waits until the window may matter, or until a request comes after this many milliseconds, and then leaves with the next response.
 * Meanwhile grpc-go sends no further one.
 */
const windowPing = Buffer.from([2, 4, 16, 16, 9, 14, 7, 7]);
const windowPingMs = 100;

/** The server's side of one HTTP/2 connection, without a socket: bytes in, calls of the port and `sender.output` out. */
export class Http2Connection {
  readonly sender: Sender;
  readonly streams: Streams;
  readonly #output: Output;
  readonly #port: ConnectionPort;
  readonly #reader = new FrameReader();
  readonly #headers: HeaderBlocks;
  readonly #flood = new FloodGuard();
  /** When the window ping came that has no reply yet. */
  #windowPingAt: number | undefined;
  #prefaceBytes = 0;
  #isGreeted = false;
  #isDraining = false;
  #isOver = false;

  constructor(port: ConnectionPort, limits: ConnectionLimits) {
    this.#port = port;
    const { headerBytesMax, headersMax } = limits;
    this.#headers = new HeaderBlocks({ bytesMax: headerBytesMax, countMax: headersMax });
    const output = new Output(() => port.wake());
    this.#output = output;
    this.sender = new Sender(output, this.#flood);
    this.streams = new Streams({
      sender: this.sender,
      flood: this.#flood,
      slots: new CallSlots(limits.slots, limits.pool),
      opened: (stream, head) => port.opened(stream, head),
      closed: () => this.#endIfIdle(),
      end: (code, message) => this.end(code, message),
    });
    output.frame(frameType.settings, 0, 0, 12);
    output.setting(setting.initialWindowSize, streamWindow);
    output.setting(setting.maxHeaderListSize, headerBytesMax);
    output.windowUpdate(0, connectionWindow - windowDefault);
  }

  /** @param now milliseconds that never go back */
  receive(chunk: Buffer, now: number): void {
    if (this.#isOver) return;
    this.#flood.now = now;
    const reader = this.#reader;
    try {
      reader.add(this.#prefaceBytes < preface.byteLength ? this.#greet(chunk) : chunk);
      while (!this.#isOver && reader.next()) this.#frame(reader);
      if (now - (this.#windowPingAt ?? now) >= windowPingMs) this.#answerWindowPing();
    } catch (error) {
      if (error instanceof ConnectionError) this.end(error.code, error.message);
      else if (error instanceof HpackError) this.end(errorCode.compression, error.message);
      else throw error;
    }
  }

  /** Takes no new requests. The port hears when the last stream is over. */
  drain(): void {
    if (this.#isDraining || this.#isOver) return;
    this.#isDraining = true;
    // Requests that are on their way are still served: the answer to the ping follows them.
    this.#goaway(windowMax, errorCode.none, 'shutting down');
    this.ping(lastPing);
  }

  /** @param payload eight bytes */
  ping(payload: Uint8Array): void {
    if (!this.#isOver) this.#output.ping(0, payload);
  }

  /** Gives up all streams, and tells the client why. */
  end(code: ErrorCode, message: string): void {
    if (this.#isOver) return;
    this.#goaway(this.streams.lastId, code, message);
    this.lost();
    this.#port.over();
  }

  /** The socket is closed. */
  lost(): void {
    this.#isOver = true;
    this.streams.closeAll();
  }

  #greet(chunk: Buffer): Buffer {
    const begin = this.#prefaceBytes;
    const bytes = Math.min(preface.byteLength - begin, chunk.byteLength);
    if (preface.compare(chunk, 0, bytes, begin, begin + bytes) !== 0) {
      throw new ConnectionError(errorCode.protocol, 'the connection does not begin as HTTP/2 does');
    }
    this.#prefaceBytes += bytes;
    return chunk.subarray(bytes);
  }

  #frame(frame: FrameReader): void {
    const { type } = frame;
    if (this.#headers.isOpen) this.#arrived(this.#headers.continue(frame));
    else if (!this.#isGreeted && type !== frameType.settings) {
      throw new ConnectionError(errorCode.protocol, 'the first frame has no settings');
    } else if (type === frameType.data) this.streams.data(frame);
    else if (type === frameType.headers) this.#arrived(this.#headers.begin(frame));
    else if (type === frameType.windowUpdate) this.#windowUpdate(frame);
    else {
      if (type === frameType.ping || type === frameType.settings) this.#flood.replied();
      else if (type !== frameType.reset) this.#flood.idle();
      this.#control(frame);
    }
  }

  #arrived(headers: ArrivedHeaders | undefined): void {
    if (headers !== undefined) this.streams.headers(headers);
  }

  #control(frame: FrameReader): void {
    const { type, streamId, flags, bytes, begin, end } = frame;
    const isAck = (flags & flag.ack) !== 0;
    switch (type) {
      case frameType.priority:
        expect(frame, 5, true);
        refuseCircle(bytes.readUInt32BE(begin), streamId);
        return;
      case frameType.reset:
        expect(frame, 4, true);
        this.streams.reset(streamId);
        return;
      case frameType.settings:
        expect(frame, isAck ? 0 : end - begin, false);
        if (!isAck) this.#settingsOf(frame);
        return;
      case frameType.ping:
        expect(frame, 8, false);
        this.#pinged(frame.payload, isAck);
        return;
      case frameType.goaway:
        expect(frame, Math.max(8, end - begin), false);
        this.streams.isFinal = true;
        this.#endIfIdle();
        return;
      case frameType.pushPromise:
      case frameType.continuation:
        throw new ConnectionError(errorCode.protocol, 'a frame comes where it is not allowed');
    }
  }

  #settingsOf(frame: FrameReader): void {
    const { bytes, begin, end } = frame;
    if ((end - begin) % settingBytes !== 0) {
      throw new ConnectionError(errorCode.frameSize, 'settings have a broken length');
    }
    let window: number | undefined;
    for (let at = begin; at < end; at += settingBytes) {
      const id = bytes.readUInt16BE(at);
      const value = bytes.readUInt32BE(at + 2);
      checkSetting(id, value);
      if (id === setting.initialWindowSize) window = value;
      else if (id === setting.headerTableSize) this.#output.limitTable(value);
      else if (id === setting.maxHeaderListSize) this.sender.headerBytesMax = value;
    }
    this.#isGreeted = true;
    this.#output.frame(frameType.settings, flag.ack, 0, 0);
    if (window !== undefined) this.streams.resize(window);
  }

  #pinged(payload: Buffer, isAck: boolean): void {
    if (!isAck && payload.equals(windowPing)) {
      this.#answerWindowPing();
      this.#windowPingAt = this.#flood.now;
    } else if (!isAck) this.#output.ping(flag.ack, payload);
    else if (this.#isDraining && !this.streams.isFinal && payload.equals(lastPing)) {
      // All requests that were sent before the client heard of the end have arrived.
      this.streams.isFinal = true;
      this.#goaway(this.streams.lastId, errorCode.none, '');
      this.#endIfIdle();
    }
  }

  #answerWindowPing(): void {
    if (this.#windowPingAt !== undefined) this.#output.ping(flag.ack, windowPing, true);
    this.#windowPingAt = undefined;
  }

  #windowUpdate(frame: FrameReader): void {
    // The client has used a good part of a window.
    this.#answerWindowPing();
    const { streamId, bytes, begin } = frame;
    expect(frame, 4, undefined);
    const more = bytes.readUInt32BE(begin) & windowMax;
    if (more < tinyGrant) this.#flood.replied();
    if (streamId > 0) {
      this.streams.widen(streamId, more);
      return;
    }
    if (more === 0) throw new ConnectionError(errorCode.protocol, 'a window grows by nothing');
    this.sender.window += more;
    if (this.sender.window > windowMax) tooWide();
    this.sender.pump();
  }

  #endIfIdle(): void {
    if (!this.streams.isFinal || this.streams.size > 0 || this.#isOver) return;
    this.#isOver = true;
    this.#port.over();
  }

  #goaway(lastId: number, code: ErrorCode, message: string): void {
    const text = Buffer.from(message);
    this.#output.frame(frameType.goaway, 0, 0, 8 + text.byteLength);
    this.#output.add32(lastId);
    this.#output.add32(code);
    this.#output.add(text);
  }
}

/** @param hasStream undefined: the frame may be for a stream or for the connection */
function expect(frame: FrameReader, length: number, hasStream: boolean | undefined): void {
  const { begin, end, streamId } = frame;
  if (hasStream !== undefined && hasStream !== streamId > 0) {
    throw new ConnectionError(errorCode.protocol, 'a frame has the wrong stream');
  }
  if (end - begin !== length) {
    throw new ConnectionError(errorCode.frameSize, 'a frame has a wrong length');
  }
}

/** The server pushes nothing, and its frames have the size that every client takes. */
function checkSetting(id: number, value: number): void {
  if (id === setting.initialWindowSize && value > windowMax) {
    throw new ConnectionError(errorCode.flowControl, 'a window is too large');
  }
  if (id === setting.enablePush && value > 1) {
    throw new ConnectionError(errorCode.protocol, 'ENABLE_PUSH is neither 0 nor 1');
  }
  if (id === setting.maxFrameSize && (value < frameBytesDefault || value > frameBytesMax)) {
    throw new ConnectionError(errorCode.protocol, 'MAX_FRAME_SIZE is out of its range');
  }
}
