import { asBuffer } from '../../base/bytes.js';
import { GatheredBytes } from '../../base/gathered-bytes.js';
import { HeaderDecoder, type HeaderLimits } from '../hpack/header-decoder.js';
import { fieldKind, type HeaderField } from '../hpack/header-table.js';
import { ConnectionError, errorCode, type FrameReader, flag, frameType } from './frames.js';

/** The headers of a request. */
export interface RequestHead {
  readonly method: string;
  readonly path: string;
  readonly authority: string;
  /** Bytes of the body, if the client has named them. */
  readonly contentLength: number | undefined;
  readonly fields: readonly HeaderField[];
  /** Of all names and values. */
  readonly bytes: number;
}

/** The value of a header; of the first one if it was sent twice. */
export function headerOf({ fields }: RequestHead, name: string): string | undefined {
  for (const field of fields) if (field.name === name) return field.value;
  return undefined;
}

/** Undefined if a rule of HTTP/2 is broken (RFC 9113, section 8.3). */
export function requestHeadOf(fields: readonly HeaderField[]): RequestHead | undefined {
  let method: string | undefined;
  let path: string | undefined;
  let scheme: string | undefined;
  let authority: string | undefined;
  let contentLength: number | undefined;
  let hasPlain = false;
  let bytes = 0;
  for (const { kind, name, value } of fields) {
    bytes += name.length + value.length;
    if (kind === fieldKind.plain || (kind === fieldKind.te && value === 'trailers'))
      hasPlain = true;
    else if (kind === fieldKind.contentLength && /^\d{1,15}$/.test(value)) {
      contentLength = Number(value);
      hasPlain = true;
    } else if (hasPlain) {
      // Headers with a colon come first.
      return undefined;
    } else if (kind === fieldKind.method && method === undefined) method = value;
    else if (kind === fieldKind.path && path === undefined) path = value;
    else if (kind === fieldKind.scheme && scheme === undefined) scheme = value;
    else if (kind === fieldKind.authority && authority === undefined) authority = value;
    else return undefined;
  }
  if (method === undefined || scheme === undefined || path === undefined || path === '') {
    return undefined;
  }
  return { method, path, authority: authority ?? '', contentLength, fields, bytes };
}

/** Headers after a body have no colon. */
export function areTrailers(all: readonly HeaderField[]): boolean {
  return all.every(({ kind }) => kind === fieldKind.plain || kind === fieldKind.contentLength);
}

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
    frame.unpad();
    const { flags, streamId, bytes } = frame;
    if ((flags & flag.priority) !== 0) {
      if (frame.end - frame.begin < 5) {
        throw new ConnectionError(errorCode.protocol, 'headers are shorter than their priority');
      }
      refuseCircle(bytes.readUInt32BE(frame.begin), streamId);
      frame.begin += 5;
    }
    if (streamId % 2 === 0) {
      throw new ConnectionError(errorCode.protocol, 'streams of clients have odd numbers');
    }
    this.#streamId = streamId;
    this.#isLast = (flags & flag.endStream) !== 0;
    return this.#add(frame);
  }

  /** Takes the frame after unfinished headers. */
  continue(frame: FrameReader): ArrivedHeaders | undefined {
    if (frame.type !== frameType.continuation || frame.streamId !== this.#streamId) {
      throw new ConnectionError(errorCode.protocol, 'headers are not continued');
    }
    return this.#add(frame);
  }

  #add({ bytes, flags, begin, end }: FrameReader): ArrivedHeaders | undefined {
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
