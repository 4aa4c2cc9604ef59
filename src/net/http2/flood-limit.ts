import { ConnectionError, errorCode } from './codes.js';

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
