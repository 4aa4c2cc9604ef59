import { asBuffer } from '../../base/bytes.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { HeaderDecoder, type HeaderLimits } from '../hpack/header-decoder.js';
import type { HeaderField } from '../hpack/header-field.js';
import { ConnectionError, errorCode, flag, frameType } from './codes.js';
import { type FrameReader, unpadded } from './frame-reader.js';

/** Frames in which the headers of one request may come. */
const framesMax = 16;

export interface ArrivedHeaders {
  readonly streamId: number;
  readonly isLast: boolean;
  /** Undefined: they are larger than the limits. */
  readonly fields: readonly HeaderField[] | undefined;
}

/** Puts the headers of a request together, which may come in several frames. */
export class HeaderBlocks {
  readonly #decoder: HeaderDecoder;
  readonly #bytesMax: number;
  readonly #begun = new GatheredBytes();
  #frames = 0;
  #streamId = 0;
  #isLast = false;

  constructor(limits: HeaderLimits) {
    this.#decoder = new HeaderDecoder(limits);
    this.#bytesMax = limits.bytesMax;
  }

  /** The next frame must continue the headers. */
  get isOpen(): boolean {
    return this.#frames > 0;
  }

  /** Takes HEADERS. Undefined: more must come. */
  begin(frame: FrameReader): ArrivedHeaders | undefined {
    const { flags, streamId, bytes } = frame;
    const part = unpadded(frame);
    let { begin } = part;
    const { end } = part;
    if ((flags & flag.priority) !== 0) {
      if (end - begin >= 5) refuseCircle(bytes.readUInt32BE(begin), streamId);
      begin += 5;
    }
    if (begin > end) {
      throw new ConnectionError(errorCode.protocol, 'headers are shorter than their priority');
    }
    if (streamId % 2 === 0) {
      throw new ConnectionError(errorCode.protocol, 'streams of clients have odd numbers');
    }
    this.#streamId = streamId;
    this.#isLast = (flags & flag.endStream) !== 0;
    return this.#add(frame, begin, end);
  }

  /** Takes the frame after unfinished headers. */
  continue(frame: FrameReader): ArrivedHeaders | undefined {
    if (frame.type !== frameType.continuation || frame.streamId !== this.#streamId) {
      throw new ConnectionError(errorCode.protocol, 'headers are not continued');
    }
    return this.#add(frame, frame.begin, frame.end);
  }

  #add({ bytes, flags }: FrameReader, begin: number, end: number): ArrivedHeaders | undefined {
    const isWhole = (flags & flag.endHeaders) !== 0;
    const isFirst = this.#frames === 0;
    if (isWhole && isFirst) return this.#decode(bytes, begin, end);
    this.#frames += 1;
    this.#begun.add(bytes.subarray(begin, end));
    if (this.#frames > framesMax || this.#begun.byteLength > this.#bytesMax) {
      const message = `headers have more than ${this.#bytesMax} bytes or ${framesMax} frames`;
      throw new ConnectionError(errorCode.enhanceYourCalm, message);
    }
    if (!isWhole) return undefined;
    const block = asBuffer(this.#begun.bytes);
    this.#frames = 0;
    this.#begun.clear();
    return this.#decode(block, 0, block.byteLength);
  }

  #decode(bytes: Buffer, begin: number, end: number): ArrivedHeaders {
    const fields = this.#decoder.decode(bytes, begin, end);
    return { streamId: this.#streamId, isLast: this.#isLast, fields };
  }
}

/** @param dependency the stream that it depends on, and one bit more */
export function refuseCircle(dependency: number, streamId: number): void {
  if ((dependency & 0x7fff_ffff) !== streamId) return;
  throw new ConnectionError(errorCode.protocol, `stream ${streamId} depends on itself`);
}
