import { uint32Max } from '../../base/limits.js';

/** Milliseconds of work before the first estimate. */
const measuredMsMin = 2_000;

/** What a node that catches up still lacks: the chunks of a snapshot, or else the entries of the log. */
export interface Backlog {
  /** The link that brings them. */
  readonly dial: number;
  readonly unit: 'chunks' | 'entries';
  readonly count: number;
}

/** Estimates when a backlog will be gone, from the pace at which it has shrunk since it was longest. */
export class TimeLeft {
  #longest: (Backlog & { readonly at: number }) | undefined;

  /** Milliseconds; undefined: there is no backlog, or it does not shrink. @param now monotonic milliseconds */
  estimate(backlog: Backlog | undefined, now: number): number | undefined {
    const longest = this.#longest;
    if (backlog === undefined || backlog.count <= 0) {
      this.#longest = undefined;
      return undefined;
    }
    const { dial, unit, count } = backlog;
    if (longest?.dial !== dial || longest.unit !== unit || count >= longest.count) {
      this.#longest = { dial, unit, count, at: now };
      return undefined;
    }
    const measuredMs = now - longest.at;
    if (measuredMs < measuredMsMin) return undefined;
    return Math.min(uint32Max, Math.ceil((count * measuredMs) / (longest.count - count)));
  }
}
