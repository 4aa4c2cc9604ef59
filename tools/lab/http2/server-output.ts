import { asBuffer } from '../../../src/base/bytes.js';
import { HeaderDecoder } from '../../../src/net/hpack/header-decoder.js';
import {
  errorCode,
  FrameReader,
  flag,
  frameType,
  setting,
  windowDefault,
} from '../../../src/net/http2/frames.js';

/** What a client has seen of one stream. */
export interface SeenStream {
  /** Bytes that the server may still send on it. */
  window: number;
  /** Bytes that the server has granted beyond its initial window, less those that the client has sent. */
  granted: number;
  body: Buffer;
  /** Of the last headers. */
  status: string | undefined;
  isEnded: boolean;
  isReset: boolean;
  /** The code of the reset, or of the end of the connection. */
  code: number;
}

/** The client's view of one connection. Throws if the server breaks a rule of HTTP/2. */
export class ServerOutput {
  readonly streams = new Map<number, SeenStream>();
  /** Bytes that the server may still send, and that the client may still send, on all streams together. */
  window = windowDefault;
  sends = windowDefault;
  initialWindow = windowDefault;
  /** Frames were sent that may have opened any stream, and any window. */
  isWild = false;
  /** The server has ended the connection with this error. */
  fault: number | undefined;
  readonly #reader = new FrameReader();
  readonly #headers = new HeaderDecoder({ bytesMax: 1 << 20, countMax: 1_000 });
  #isGreeted = false;
  #initialSends = windowDefault;

  opened(streamId: number): SeenStream {
    const stream: SeenStream = {
      window: this.initialWindow,
      granted: 0,
      body: Buffer.alloc(0),
      status: undefined,
      isEnded: false,
      isReset: false,
      code: errorCode.none,
    };
    this.streams.set(streamId, stream);
    return stream;
  }

  /** Bytes that the client may send on a stream now. */
  sendsOn({ granted }: SeenStream): number {
    return Math.max(0, Math.min(this.sends, this.#initialSends + granted));
  }

  take(bytes: Uint8Array): void {
    this.#reader.add(asBuffer(bytes));
    while (this.#reader.next()) this.#frame(this.#reader);
  }

  #granted(streamId: number, bytes: number): void {
    const stream = this.streams.get(streamId);
    if (streamId === 0) this.sends += bytes;
    else if (stream !== undefined) stream.granted += bytes;
  }

  #frame({ type, flags, streamId, bytes, begin, end }: FrameReader): void {
    if (!this.#isGreeted && type !== frameType.settings) throw new Error('no settings at first');
    this.#isGreeted = true;
    if (this.fault !== undefined) throw new Error('a frame after the last one');
    const payload = bytes.subarray(begin, end);
    switch (type) {
      case frameType.goaway:
        if (payload.readUInt32BE(4) !== errorCode.none) this.fault = payload.readUInt32BE(4);
        return;
      case frameType.windowUpdate:
        this.#granted(streamId, payload.readUInt32BE());
        return;
      case frameType.settings:
        for (let at = 0; at < payload.byteLength; at += 6) {
          if (payload.readUInt16BE(at) === setting.initialWindowSize)
            this.#initialSends = payload.readUInt32BE(at + 2);
        }
        return;
      case frameType.ping:
        return;
    }
    const stream = this.streams.get(streamId) ?? (this.isWild ? this.opened(streamId) : undefined);
    if (stream === undefined) throw new Error(`stream ${streamId} was never opened`);
    if (type === frameType.reset) {
      stream.isReset = true;
      stream.code = payload.readUInt32BE();
      return;
    }
    if (stream.isEnded || stream.isReset) throw new Error(`stream ${streamId} is over`);
    stream.isEnded = (flags & flag.endStream) !== 0;
    if (type === frameType.data) {
      stream.window -= payload.byteLength;
      this.window -= payload.byteLength;
      const isTooMuch = Math.min(stream.window, this.window) < 0 && payload.byteLength > 0;
      if (isTooMuch && !this.isWild) {
        throw new Error(`stream ${streamId} ignores a window`);
      }
      stream.body = Buffer.concat([stream.body, payload]);
      return;
    }
    if (type !== frameType.headers) throw new Error(`a frame of type ${type}`);
    const fields = this.#headers.decode(payload, 0, payload.byteLength) ?? [];
    stream.status = fields.find(({ name }) => name === 'grpc-status')?.value;
  }
}
