import type { Cancel, Clock } from '../../base/clock.js';
import type { WatchLag, WatchLags } from '../../gen/keychaindb/v1/kv.js';

/* Our client takes changes off the stream at once, and buffers them for each watch. So only the client can tell a proxy of a slow reader. */

/** Milliseconds between two reports of a watch. A reader that is less far behind is not reported. */
export const lagReportMs = 1_000;

interface LagReportsOptions<Watch> {
  readonly clock: Clock;
  readonly watches: ReadonlySet<Watch>;
  behindMsOf(watch: Watch): number;
  /** Calls `next` when the stream has room. */
  send(): void;
}

/** What a client has to report on its present stream. */
export class LagReports<Watch extends { readonly id: number }> {
  readonly #options: LagReportsOptions<Watch>;
  readonly #due = new Set<Watch>();
  /** The ids under which the proxy lists the paused watches. */
  readonly #paused = new Map<Watch, number>();
  #cancel: Cancel | undefined;

  constructor(options: LagReportsOptions<Watch>) {
    this.#options = options;
  }

  get due(): number {
    return this.#due.size;
  }

  /** The watch has a new id. */
  started(watch: Watch): void {
    this.#check(watch);
    this.#cancel ??= this.#options.clock.after(lagReportMs, () => this.#tick());
  }

  /** Call this while the watch still has its id. */
  paused(watch: Watch): void {
    this.#paused.set(watch, watch.id);
    this.#due.add(watch);
  }

  /** The id to cancel, if the watch is paused. */
  takePaused(watch: Watch): number | undefined {
    const id = this.#paused.get(watch);
    this.#paused.delete(watch);
    return id;
  }

  next(limit: number): WatchLags | undefined {
    const watches: WatchLag[] = [];
    for (const watch of this.#due.values().take(limit)) {
      this.#due.delete(watch);
      const id = this.#paused.get(watch) ?? watch.id;
      if (id !== 0)
        watches.push({ id, behindMs: this.#options.behindMsOf(watch), paused: watch.id === 0 });
    }
    return watches.length === 0 ? undefined : { watches };
  }

  /** The stream is gone. */
  clear(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    this.#due.clear();
    this.#paused.clear();
  }

  #tick(): void {
    this.#cancel = this.#options.clock.after(lagReportMs, () => this.#tick());
    for (const watch of this.#options.watches) this.#check(watch);
    this.#options.send();
  }

  #check(watch: Watch): void {
    if (this.#options.behindMsOf(watch) >= lagReportMs) this.#due.add(watch);
  }
}
