import type { SingleBar } from 'cli-progress';
import { systemClock } from './clock.js';
import { beforeNextMessage, say } from './terminal-text.js';

/** Work that ends sooner shows no bar. */
const barAfterMs = 1_000;
const lineEveryMs = 5_000;

export interface ProgressOptions {
  /** What is counted: "keys restored". */
  readonly unit: string;
  readonly total?: number | undefined;
  /** The count at the start. It does not add to the rate. */
  readonly from?: number;
  /** The work prints to stdout meanwhile: a bar must not share a terminal with that. */
  readonly printsData?: boolean;
  readonly say?: (text: string) => void;
}

/** The progress of long work on stderr: a bar at a terminal, and a line every five seconds elsewhere. */
export class Progress {
  readonly #options: ProgressOptions;
  readonly #startedAt = systemClock.monotonic();
  readonly #hasBar: boolean;
  #nextAt: number;
  #bar: SingleBar | undefined;
  #library: typeof import('cli-progress') | undefined;

  constructor(options: ProgressOptions) {
    this.#options = options;
    this.#hasBar = process.stderr.isTTY && !(options.printsData === true && process.stdout.isTTY);
    this.#nextAt = this.#startedAt + (this.#hasBar ? barAfterMs : lineEveryMs);
    // Loaded on demand, so that short commands start as fast as without it.
    if (this.#hasBar) void this.#loadLibrary();
  }

  at(count: number, total = this.#options.total): void {
    const now = systemClock.monotonic();
    if (now < this.#nextAt) return;
    this.#nextAt = now + (this.#hasBar ? 100 : lineEveryMs);
    const text = progressText({ ...this.#options, count, total, elapsedMs: now - this.#startedAt });
    if (this.#hasBar) this.#draw(count, total, text);
    else (this.#options.say ?? say)(text);
  }

  /** Prints how long the work took. */
  end(done: number): void {
    const elapsedMs = Math.max(1, systemClock.monotonic() - this.#startedAt);
    const took = `${counted(done)} ${this.#options.unit} in ${(elapsedMs / 1_000).toFixed(1)} s`;
    (this.#options.say ?? say)(`${took}, ${counted((1_000 * done) / elapsedMs)} a second`);
  }

  /** Removes the bar. The next message, and the exit of the process, do this too. */
  readonly clear = (): void => {
    this.#bar?.stop();
    this.#bar = undefined;
    process.off('exit', this.clear);
  };

  async #loadLibrary(): Promise<void> {
    this.#library = await import('cli-progress');
  }

  #draw(count: number, total: number | undefined, text: string): void {
    if (this.#bar === undefined && this.#library !== undefined) {
      const format = total === undefined ? '{text}' : '[{bar}] {text}';
      // With `linewrap` the library cuts the line, and leaves the modes of the terminal alone.
      const options = { format, barsize: 12, clearOnComplete: true, linewrap: true };
      this.#bar = new this.#library.SingleBar(options);
      this.#bar.start(total ?? count, count, { text });
      beforeNextMessage(this.clear);
      process.once('exit', this.clear);
    }
    this.#bar?.update(count, { text });
  }
}

interface Measured {
  readonly unit: string;
  readonly count: number;
  readonly total: number | undefined;
  readonly from?: number;
  readonly elapsedMs: number;
}

/** "2,000 of 8,000 keys, 25 %, 400/s, 15 s left" */
export function progressText({ unit, count, total, from = 0, elapsedMs }: Measured): string {
  const perSecond = (1_000 * (count - from)) / Math.max(1, elapsedMs);
  const rate = `${counted(perSecond)}/s`;
  // Clients may add keys while a backup runs.
  if (total === undefined || count > total || perSecond <= 0) {
    return `${counted(count)} ${unit}, ${rate}`;
  }
  const left = leftText((total - count) / perSecond);
  const percent = Math.floor((100 * count) / total);
  return `${counted(count)} of ${counted(total)} ${unit}, ${percent} %, ${rate}, ${left}`;
}

/** "15 s left" */
export function leftText(exactSeconds: number): string {
  const seconds = Math.ceil(exactSeconds);
  return seconds < 120 ? `${seconds} s left` : `${Math.round(seconds / 60)} min left`;
}

/** 1,234,567 */
export function counted(count: number): string {
  return String(Math.round(count)).replace(/\B(?=(\d{3})+$)/g, ',');
}
