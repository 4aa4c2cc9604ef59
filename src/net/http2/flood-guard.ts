import { ConnectionError, errorCode } from './frames.js';

/** Frames without content that a client may send in a row, and the milliseconds after which they are forgotten. */
const idleFramesMax = 10_000;
const forgottenMs = 10_000;
/** A client may answer a frame of ours with an update of each window, a ping and a reset. */
const repliesPerFrame = 4;
const repliesMax = 1_000_000;
/** Streams that the settings of a client may make the server visit, until they are forgotten. */
const visitsMax = 5_000_000;

/** Bounds the frames that cost work and carry nothing: pings, settings, resets, empty data, tiny windows. */
export class FloodGuard {
  /** Milliseconds that never go back. */
  now = 0;
  #frames = 0;
  #since = 0;
  /** Replies to our own frames that the client has not sent yet. */
  #replies = 0;
  #visits = 0;
  #visitsSince = 0;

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

  /** The server has sent a frame that a client cannot cause for free. */
  sent(): void {
    this.#replies = Math.min(this.#replies + repliesPerFrame, repliesMax);
  }

  /** As `idle`, for a frame that may be a reply. */
  replied(): void {
    if (this.#replies > 0) this.#replies -= 1;
    else this.idle();
  }

  /** Throws ConnectionError when there are too many. */
  visited(streams: number): void {
    if (this.now - this.#visitsSince > forgottenMs) {
      this.#visits = 0;
      this.#visitsSince = this.now;
    }
    this.#visits += streams;
    if (this.#visits <= visitsMax) return;
    throw new ConnectionError(errorCode.enhanceYourCalm, 'the initial window changes too often');
  }
}
