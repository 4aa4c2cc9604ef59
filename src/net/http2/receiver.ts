import { frameType, setting } from './frames.js';
import type { Output } from './output.js';

/*
 * The windows that the server grants.
 *
 * The window of the connection always opens again: if it stayed shut, a few half-sent requests would block all others. Backpressure
 * comes from the windows of the streams. A new stream may send enough to name the length of its request. Its owner then holds it, or
 * allows the whole rest at once, so a request of any length takes two round trips.
 *
 * Thousands of held streams would fill the memory with their first windows alone. So a crowded connection gets a narrow initial window
 * until none of its streams is held.
 */

/** Bytes that a stream may send unasked: usually, and on a crowded connection. */
export const streamWindow = 64 << 10;
const narrowWindow = 1 << 10;
/** At least 2 MiB of it are always open: more than the largest request of etcd. */
export const connectionWindow = 3 << 20;
const connectionGrant = 1 << 20;

/** The part of a stream that its window depends on. */
export interface ReceivingStream {
  readonly id: number;
  readonly isWhole: boolean;
  readonly isClosed: boolean;
  /** Bytes that the owner has allowed, and that have not arrived yet. */
  readonly allowedBytes: number;
  /** Bytes that were granted beyond the initial window, less those that have arrived. */
  granted: number;
  /** The window does not open. */
  isHeld: boolean;
}

export class Receiver {
  readonly #output: Output;
  readonly #streams: () => Iterable<ReceivingStream>;
  readonly #sentSettings: () => void;
  #initial = streamWindow;
  /** Bytes that have arrived on all streams since the last grant. */
  #ungranted = 0;
  #held = 0;

  constructor(output: Output, streams: () => Iterable<ReceivingStream>, sentSettings: () => void) {
    this.#output = output;
    this.#streams = streams;
    this.#sentSettings = sentSettings;
  }

  /** Counts a frame against the window of the connection. */
  arrived(bytes: number): void {
    this.#ungranted += bytes;
    if (this.#ungranted < connectionGrant) return;
    this.#output.windowUpdate(0, this.#ungranted);
    this.#ungranted = 0;
  }

  /** Opens the window of a stream as far as its owner allows; if the owner has said nothing, when half of it is used. */
  grant(stream: ReceivingStream): void {
    if (stream.isHeld || stream.isWhole || stream.isClosed) return;
    const window = this.#initial + stream.granted;
    if (window >= (stream.allowedBytes || this.#initial / 2)) return;
    const more = stream.allowedBytes + this.#initial - window;
    stream.granted += more;
    this.#output.windowUpdate(stream.id, more);
  }

  hold(stream: ReceivingStream, isCrowded: boolean): void {
    if (!stream.isHeld) this.#held += 1;
    stream.isHeld = true;
    if (!isCrowded || this.#initial === narrowWindow) return;
    this.#setInitial(narrowWindow);
    // The setting narrows the windows of open streams, too.
    for (const each of this.#streams()) this.grant(each);
  }

  release(stream: ReceivingStream): void {
    if (!stream.isHeld) return;
    stream.isHeld = false;
    this.#held -= 1;
    if (this.#held === 0 && this.#initial === narrowWindow) this.#setInitial(streamWindow);
  }

  #setInitial(window: number): void {
    this.#initial = window;
    this.#output.frame(frameType.settings, 0, 0, 6);
    this.#output.setting(setting.initialWindowSize, window);
    this.#sentSettings();
  }
}
