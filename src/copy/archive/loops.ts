import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { repeat } from '../../base/sequences.js';
import { BlocksDropped } from '../../log/event-log.js';

/** The pause after a failure doubles, up to a bound. */
const backoffMs = (tried: number): number => Math.min(250 * 2 ** (tried - 1), 5_000);

/** Background loops that retry their steps, and stop together. Call `tick` several times a second: it ends their waits. */
export class Loops {
  /** By the name of the work: why its last attempt has failed. */
  readonly errors = new Map<string, string>();
  readonly #clock: Clock;
  readonly #failed: (message: string) => void;
  readonly #stopping = new AbortController();
  readonly #running: Promise<void>[] = [];
  /** The loops that wait, each with the condition that ends its wait. */
  readonly #waiting = new Map<() => boolean, () => void>();

  constructor(clock: Clock, failed: (message: string) => void) {
    this.#clock = clock;
    this.#failed = failed;
  }

  get signal(): AbortSignal {
    return this.#stopping.signal;
  }

  get now(): number {
    return this.#clock.monotonic();
  }

  start(name: string, step: () => Promise<void>): void {
    const loop = async (): Promise<void> => {
      // `retried` has reported every error but that of the stop.
      while (!this.signal.aborted) await this.retried(name, Infinity, step).catch(() => undefined);
    };
    this.#running.push(loop());
  }

  tick(): void {
    for (const [isDue, wake] of this.#waiting) {
      if (!this.signal.aborted && !isDue()) continue;
      this.#waiting.delete(isDue);
      wake();
    }
  }

  async stop(): Promise<void> {
    this.#stopping.abort(
      new KeychainError('NOT_SERVING', 'this node no longer writes the archive: try again'),
    );
    this.tick();
    await Promise.all(this.#running);
  }

  /** Rejects when the loops stop. */
  async until(isDue: () => boolean): Promise<void> {
    if (!this.signal.aborted && !isDue())
      await new Promise<void>((wake) => this.#waiting.set(isDue, wake));
    this.signal.throwIfAborted();
  }

  pause(milliseconds: number): Promise<void> {
    const due = this.now + milliseconds;
    return this.until(() => this.now >= due);
  }

  async retried(name: string, tries: number, work: () => Promise<void>): Promise<void> {
    for await (const tried of repeat(this.#clock, backoffMs, this.signal)) {
      try {
        await work();
        this.errors.delete(name);
        return;
      } catch (error) {
        if (tried >= tries) throw error;
        this.errors.set(name, this.report(error));
      }
    }
    this.signal.throwIfAborted();
  }

  /** One attempt, whose failure does not end the step. */
  async attempt(name: string, work: () => Promise<void>): Promise<void> {
    await this.retried(name, 1, work).catch((error: unknown) =>
      this.errors.set(name, this.report(error)),
    );
  }

  report(error: unknown): string {
    this.signal.throwIfAborted();
    const message =
      error instanceof BlocksDropped
        ? 'compaction has overtaken the archive, which goes on with a new snapshot: states in between may be missing'
        : KeychainError.from(error).message;
    this.#failed(message);
    return message;
  }
}
