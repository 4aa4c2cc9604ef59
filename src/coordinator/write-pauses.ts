import type { NodeHeartbeat, View } from '../gen/keychaindb/v1/coordinator.js';
import type { PastPauses } from '../gen/keychaindb/v1/server.js';
import { isShort, servingOf } from '../model/view.js';
import { recentMs } from '../telemetry/traffic.js';

/*
 * When the chain could commit no write, as one coordinator hears it. A write needs every serving member. So the chain is known to have
 * worked up to the oldest of its members' last heartbeats, if all of them take part in the view, and the view has enough copies. A pause
 * lasts from there until that is known again. It is an upper bound, by about two heartbeat intervals.
 *
 * A coordinator that stalls, or is cut off, hears a pause where there was none. When the heartbeats return, they may show that.
 * It then resets its record, and the time before is unknown. Until then `src/api/status/pauses.ts` compares all coordinators.
 */

export type Beat = Pick<NodeHeartbeat, 'id' | 'incarnation' | 'activeEpoch'> & {
  readonly vitals?: { readonly stalledMs?: number | undefined } | undefined;
};

interface Heard extends Pick<Beat, 'incarnation' | 'activeEpoch'> {
  readonly at: number;
  /** Earlier than `at` while entries wait for their commit. */
  readonly workedAt: number;
}

interface Pause {
  readonly from: number;
  /** The members that were silent, or were evicted, and when each was last heard. */
  readonly lost: Map<string, number>;
  wasShort: boolean;
  readonly beganEarlier: boolean;
}

interface Moment {
  readonly now: number;
  /** A shorter silence is no pause. */
  readonly silenceMs: number;
}

const pausesMax = 200;

/** All times are monotonic milliseconds. */
export class WritePauses {
  /** By id, for serving members. */
  readonly #heard = new Map<string, Heard>();
  /** By id, for all nodes. */
  readonly #newest = new Map<string, Pick<Heard, 'incarnation' | 'at'>>();
  readonly #pauses: (Pause & { readonly to: number })[] = [];
  #last: Moment | undefined;
  /** The record is complete from here on. */
  #since = 0;
  #staleUntil = 0;
  /** The time since the chain was last known to work. It becomes a pause if it gets a cause, or lasts. */
  #pending: Pause = pauseFrom(0, true);
  /** The newest epoch that was known then. */
  #epoch = 0;

  /** An eviction makes a pause, however short that is. */
  evicted(id: string, epoch: number): void {
    if (epoch > this.#epoch) this.#lose(id);
  }

  heard(beat: Beat, view: View, moment: Moment): void {
    const { id, incarnation, activeEpoch, vitals } = beat;
    const { now, silenceMs } = moment;
    const hasMissed = this.#hasMissed(beat, moment);
    // After a stall, the heartbeats that waited in the sockets arrive first.
    if (hasMissed && this.#last && now - this.#last.now > silenceMs)
      this.#staleUntil = now + silenceMs;
    if (hasMissed || now < this.#staleUntil) {
      this.#since = now;
      this.#pending = pauseFrom(now, true);
      this.#epoch = Math.max(this.#epoch, view.epoch, activeEpoch);
      this.#heard.clear();
    }
    this.#last = moment;
    this.#newest.set(id, { incarnation, at: now });
    const serving = servingOf(view);
    if (serving.some((member) => member.id === id && member.incarnation === incarnation)) {
      const workedAt = now - (vitals?.stalledMs ?? 0);
      this.#heard.set(id, { incarnation, activeEpoch, at: now, workedAt });
    }
    let workedAt = serving.length === 0 || isShort(view) ? Number.NEGATIVE_INFINITY : now;
    this.#pending.wasShort ||= isShort(view);
    for (const member of serving) {
      const heard = this.#heard.get(member.id);
      const isActive = heard?.incarnation === member.incarnation && heard.activeEpoch >= view.epoch;
      workedAt = Math.min(workedAt, isActive ? heard.workedAt : Number.NEGATIVE_INFINITY);
      if (heard?.incarnation === member.incarnation && now - heard.at > silenceMs)
        this.#lose(member.id);
    }
    if (now - workedAt <= silenceMs && now >= this.#staleUntil)
      this.#works(workedAt, view.epoch, moment);
  }

  /** Undefined: this coordinator can't tell. */
  until(now: number): PastPauses | undefined {
    const pending = this.#pending;
    if (this.#last === undefined || pending.beganEarlier) return undefined;
    const open = now - pending.from > this.#last.silenceMs ? [{ ...pending, to: undefined }] : [];
    return {
      watchedMs: now - this.#since,
      pauses: [...this.#pauses.filter(({ to }) => to > now - recentMs), ...open].map((pause) => {
        const lost = [...pause.lost].sort(([a], [b]) => (a < b ? -1 : 1));
        return {
          fromAgoMs: now - pause.from,
          toAgoMs: pause.to === undefined ? undefined : now - pause.to,
          lost: lost.map(([id]) => id),
          lostAgoMs: lost.map(([, at]) => now - at),
          wasShort: pause.wasShort,
          beganEarlier: pause.beganEarlier,
        };
      }),
    };
  }

  /** Does this heartbeat show that its node ran, while this coordinator took the silence for a pause? */
  #hasMissed(beat: Beat, { now, silenceMs }: Moment): boolean {
    if (this.#last === undefined) return true;
    const newest = this.#newest.get(beat.id);
    const heardAt = newest?.incarnation === beat.incarnation ? newest.at : undefined;
    const isPaused = this.#pending.beganEarlier || now - this.#pending.from > silenceMs;
    if (!isPaused || (heardAt !== undefined && now - heardAt <= silenceMs)) return false;
    const heardNobody = now - this.#last.now > silenceMs;
    return beat.activeEpoch > this.#epoch || (heardNobody && heardAt !== undefined);
  }

  #lose(id: string): void {
    const { lost, from } = this.#pending;
    if (!lost.has(id)) lost.set(id, this.#heard.get(id)?.at ?? from);
  }

  #works(workedAt: number, epoch: number, { now, silenceMs }: Moment): void {
    const pending = this.#pending;
    // Nodes take a while to dial a new coordinator, so its first silence counts only if a member was lost.
    const isPause =
      pending.lost.size > 0 ||
      (!pending.beganEarlier && (pending.wasShort || workedAt - pending.from > silenceMs));
    if (isPause) this.#pauses.push({ ...pending, to: now });
    else if (pending.beganEarlier) this.#since = now;
    if (this.#pauses.length > pausesMax)
      this.#since = Math.max(this.#since, this.#pauses.shift()?.to ?? now);
    const from = isPause || pending.beganEarlier ? now : Math.max(pending.from, workedAt);
    this.#pending = pauseFrom(from, false);
    if (epoch <= this.#epoch) return;
    this.#epoch = epoch;
    // Only former members can be silent now.
    for (const nodes of [this.#heard, this.#newest])
      for (const [id, { at }] of nodes) if (now - at > silenceMs) nodes.delete(id);
  }
}

function pauseFrom(from: number, beganEarlier: boolean): Pause {
  return { from, lost: new Map(), wasShort: false, beganEarlier };
}
