import { uint32At } from '../../base/bytes.js';
import { FrameCutter } from '../socket/frame-cutter.js';

/** Numbers of HTTP/2 (RFC 9113). */
export const frameType = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goaway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

export const flag = { endStream: 1, ack: 1, endHeaders: 4, padded: 8, priority: 32 } as const;

export const errorCode = {
  none: 0,
  protocol: 1,
  internal: 2,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refusedStream: 7,
  cancel: 8,
  compression: 9,
  enhanceYourCalm: 11,
} as const;

export type ErrorCode = (typeof errorCode)[keyof typeof errorCode];

export const setting = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
} as const;

/** Three bytes for the length, one each for type and flags, four for the stream. */
export const frameHeadBytes = 9;
/** Bytes of a frame's payload that every end must take. */
export const frameBytesDefault = 16_384;
/** Bytes that each end may send before the other one has set its window. */
export const windowDefault = 65_535;
export const windowMax = 0x7fff_ffff;
/** A client that grants fewer bytes at a time makes work without content. */
export const tinyGrant = 1 << 10;

/** The client broke a rule that its whole connection depends on. */
export class ConnectionError extends Error {
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

export function tooWide(): never {
  throw new ConnectionError(errorCode.flowControl, 'a window is too large, or was ignored');
}

/** Also reads the head of each frame. `next` throws ConnectionError if the next frame is too long. */
export class FrameReader extends FrameCutter {
  type = 0;
  flags = 0;
  streamId = 0;

  constructor() {
    super(frameHeadBytes, lengthAt);
  }

  override next(): boolean {
    if (!super.next()) return false;
    const { bytes, head } = this;
    this.type = bytes[head + 3] ?? 0;
    this.flags = bytes[head + 4] ?? 0;
    this.streamId = uint32At(bytes, head + 5) & 0x7fff_ffff;
    return true;
  }

  /** Takes the padding off the payload of DATA or HEADERS. */
  unpad(): void {
    if ((this.flags & flag.padded) === 0) return;
    this.end -= this.bytes[this.begin] ?? 0;
    this.begin += 1;
    if (this.begin <= this.end) return;
    throw new ConnectionError(errorCode.protocol, 'a frame has more padding than bytes');
  }
}

function lengthAt(bytes: Buffer, head: number): number {
  const length = uint32At(bytes, head) >>> 8;
  if (length <= frameBytesDefault) return length;
  const message = `a frame has ${length} bytes and the limit is ${frameBytesDefault}`;
  throw new ConnectionError(errorCode.frameSize, message);
}
