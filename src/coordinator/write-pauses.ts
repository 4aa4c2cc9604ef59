import type { NodeHeartbeat, View } from '../gen/keychaindb/v1/coordinator.js';
import type { PastPauses } from '../gen/keychaindb/v1/server.js';
import { isShort, servingOf } from '../model/view.js';
import { recentMs } from '../telemetry/traffic.js';

/*
 * When the chain could commit no write, as one coordinator hears it. A write needs every serving member. So the chain is known to have
 * worked up to the oldest of its members' last heartbeats, if all of them take part in the view, and the view has enough copies. A pause
 * lasts from there until that is known again. It is an upper bound, by about two heartbeat intervals.
 *
 * A coordinator that is cut off hears a pause where there was none. `src/api/status/pauses.ts` therefore compares all coordinators.
 */

export type Beat = Pick<NodeHeartbeat, 'id' | 'incarnation' | 'activeEpoch'> & {
  readonly vitals?: { readonly stalledMs?: number | undefined } | undefined;
};

interface Heard extends Pick<Beat, 'incarnation' | 'activeEpoch'> {
  readonly at: number;
  /** Earlier than `at` while entries wait for their commit. */
  readonly workedAt: number;
}

interface Causes {
  /** The members that were silent, or were evicted. */
  readonly lost: Set<string>;
  wasShort: boolean;
}

const pausesMax = 200;

/** All times are monotonic milliseconds. */
export class WritePauses {
  readonly #heard = new Map<string, Heard>();
  readonly #pauses: (Causes & { readonly from: number; readonly to: number })[] = [];
  #causes: Causes = { lost: new Set(), wasShort: false };
  /** Undefined: this process has never heard a chain that works. */
  #known: { since: number; workedAt: number; readonly silenceMs: number } | undefined;

  /** An eviction makes a pause, however short that is. */
  evicted(id: string): void {
    this.#causes.lost.add(id);
  }

  /** @param silenceMs a shorter silence is no pause */
  heard(
    { id, incarnation, activeEpoch, vitals }: Beat,
    view: View,
    { now, silenceMs }: { readonly now: number; readonly silenceMs: number },
  ): void {
    const serving = servingOf(view);
    if (serving.some((member) => member.id === id && member.incarnation === incarnation)) {
      const workedAt = now - (vitals?.stalledMs ?? 0);
      this.#heard.set(id, { incarnation, activeEpoch, at: now, workedAt });
    }
    let workedAt = serving.length === 0 || isShort(view) ? Number.NEGATIVE_INFINITY : now;
    this.#causes.wasShort ||= isShort(view);
    for (const member of serving) {
      const heard = this.#heard.get(member.id);
      const isActive = heard?.incarnation === member.incarnation && heard.activeEpoch >= view.epoch;
      workedAt = Math.min(workedAt, isActive ? heard.workedAt : Number.NEGATIVE_INFINITY);
      const isSilent = heard?.incarnation === member.incarnation && now - heard.at > silenceMs;
      if (isSilent) this.#causes.lost.add(member.id);
    }
    if (now - workedAt <= silenceMs) this.#works({ workedAt, now, silenceMs });
  }

  /** Undefined: this coordinator can't tell. */
  until(now: number): PastPauses | undefined {
    if (this.#known === undefined) return undefined;
    const { since, workedAt, silenceMs } = this.#known;
    const lasts = now - workedAt > silenceMs;
    const open = lasts ? [{ ...this.#causes, from: workedAt, to: undefined }] : [];
    return {
      watchedMs: now - since,
      pauses: [...this.#pauses.filter(({ to }) => to > now - recentMs), ...open].map((pause) => ({
        fromAgoMs: now - pause.from,
        toAgoMs: pause.to === undefined ? undefined : now - pause.to,
        lost: [...pause.lost].sort(),
        wasShort: pause.wasShort,
      })),
    };
  }

  #works({ workedAt, now, silenceMs }: Record<'workedAt' | 'now' | 'silenceMs', number>): void {
    const { lost, wasShort } = this.#causes;
    const known = this.#known;
    const hasCause = lost.size > 0 || wasShort;
    if (known === undefined) this.#known = { since: now, workedAt: now, silenceMs };
    else if (hasCause || workedAt - known.workedAt > silenceMs) {
      this.#pauses.push({ lost, wasShort, from: known.workedAt, to: now });
      if (this.#pauses.length > pausesMax) known.since = this.#pauses.shift()?.to ?? now;
      known.workedAt = now;
    } else known.workedAt = Math.max(known.workedAt, workedAt);
    if (hasCause) this.#causes = { lost: new Set(), wasShort: false };
    // Only former members can be silent now.
    for (const [id, { at }] of this.#heard) if (now - at > silenceMs) this.#heard.delete(id);
  }
}
