import { flag, frameBytesDefault, frameType, windowDefault } from './codes.js';
import type { Output } from './output.js';

/** Bytes of messages that leave in one write; the rest follows when the socket has taken them. */
const turnBytesMax = 256 << 10;

interface Part {
  readonly bytes: Uint8Array;
  readonly taken: (() => void) | undefined;
}

/** Messages of one stream that wait for a window, or for the socket, and the headers that end the stream. */
export class Outgoing {
  readonly streamId: number;
  /** Bytes that the client takes now. */
  window: number;
  readonly parts: Part[] = [];
  /** Bytes of the first part that have left. */
  offset = 0;
  trailers: Uint8Array | undefined;
  /** The last frame has left. */
  readonly ended: () => void;

  constructor(streamId: number, window: number, ended: () => void) {
    this.streamId = streamId;
    this.window = window;
    this.ended = ended;
  }
}

/** Sends the messages of one connection, as its windows and its socket allow; the streams take turns. */
export class Sender {
  readonly output: Output;
  /** Bytes that the client takes now, on all streams together. */
  window = windowDefault;
  /** The socket takes nothing more for the moment. */
  isBlocked = false;
  readonly #ready = new Set<Outgoing>();
  #taken: (() => void)[] = [];

  constructor(output: Output) {
    this.output = output;
  }

  get #hasRoom(): boolean {
    return !this.isBlocked && this.output.byteLength < turnBytesMax;
  }

  /** @param taken called in a later turn, when the message has gone to the socket or the stream is over */
  send(stream: Outgoing, bytes: Uint8Array, taken?: () => void): void {
    const isFirst = stream.parts.length === 0;
    const length = bytes.byteLength;
    const isShort = length <= frameBytesDefault && length <= this.window && length <= stream.window;
    if (isFirst && isShort && this.#hasRoom) {
      this.#frame(stream, bytes);
      if (taken !== undefined) this.#taken.push(taken);
      return;
    }
    stream.parts.push({ bytes, taken });
    if (isFirst) this.resume(stream);
  }

  /** Ends the stream when its messages have left. */
  end(stream: Outgoing, trailers: Uint8Array): void {
    stream.trailers = trailers;
    if (stream.parts.length === 0) this.#finish(stream);
  }

  /** The stream may have room for its next message. */
  resume(stream: Outgoing): void {
    if (stream.parts.length === 0) return;
    this.#ready.add(stream);
    this.pump();
  }

  /** The stream is over. */
  drop(stream: Outgoing): void {
    if (stream.parts.length === 0) return;
    this.#ready.delete(stream);
    for (const { taken } of stream.parts.splice(0)) this.#later(taken);
  }

  /** Sends as much as windows and socket allow, one frame of each stream in turn. */
  pump(): void {
    for (const stream of this.#ready) {
      if (this.window <= 0 || !this.#hasRoom) return;
      this.#ready.delete(stream);
      this.#next(stream);
      if (stream.parts.length > 0 && stream.window > 0) this.#ready.add(stream);
    }
  }

  /** Call this when the output has gone to the socket. */
  flushed(): void {
    if (this.#taken.length === 0) return;
    const taken = this.#taken;
    this.#taken = [];
    for (const each of taken) each();
  }

  #next(stream: Outgoing): void {
    const [part] = stream.parts;
    if (part === undefined) return;
    const { bytes, taken } = part;
    const from = stream.offset;
    const left = bytes.byteLength - from;
    const length = Math.min(left, frameBytesDefault, this.window, stream.window);
    if (length <= 0 && left > 0) return;
    stream.offset = from + length;
    this.#frame(stream, bytes.subarray(from, from + length));
    if (length < left) return;
    stream.parts.shift();
    stream.offset = 0;
    this.#later(taken);
    if (stream.parts.length === 0 && stream.trailers !== undefined) this.#finish(stream);
  }

  #frame(stream: Outgoing, bytes: Uint8Array): void {
    const length = bytes.byteLength;
    this.window -= length;
    stream.window -= length;
    this.output.frame(frameType.data, 0, stream.streamId, length);
    this.output.add(bytes);
  }

  #finish(stream: Outgoing): void {
    const { streamId, trailers } = stream;
    if (trailers === undefined) return;
    if (trailers.byteLength === 0) this.output.frame(frameType.data, flag.endStream, streamId, 0);
    else this.output.headers(streamId, trailers, true);
    stream.ended();
  }

  #later(taken: (() => void) | undefined): void {
    if (taken !== undefined) this.#taken.push(taken);
  }
}
