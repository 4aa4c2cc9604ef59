import {
  ConnectionError,
  errorCode,
  frameBytesDefault,
  setting,
  windowDefault,
  windowMax,
} from './codes.js';
import type { FrameReader } from './frame-reader.js';

const frameBytesMax = 0xff_ffff;
const settingBytes = 6;

/** The settings of a client that change how it is answered. The others are only checked. */
export class ClientSettings {
  /** Bytes that each new stream may send at first. */
  window = windowDefault;

  /** Throws ConnectionError for a forbidden value. */
  read({ bytes, begin, end }: FrameReader): void {
    if ((end - begin) % settingBytes !== 0) {
      throw new ConnectionError(errorCode.frameSize, 'settings have a broken length');
    }
    for (let at = begin; at < end; at += settingBytes) {
      this.#take(bytes.readUInt16BE(at), bytes.readUInt32BE(at + 2));
    }
  }

  #take(id: number, value: number): void {
    if (id === setting.initialWindowSize) {
      if (value > windowMax)
        throw new ConnectionError(errorCode.flowControl, 'a window is too large');
      this.window = value;
    } else if (id === setting.enablePush && value > 1) {
      throw new ConnectionError(errorCode.protocol, 'ENABLE_PUSH is neither 0 nor 1');
    } else if (
      id === setting.maxFrameSize &&
      (value < frameBytesDefault || value > frameBytesMax)
    ) {
      throw new ConnectionError(errorCode.protocol, 'MAX_FRAME_SIZE is out of its range');
    }
  }
}
