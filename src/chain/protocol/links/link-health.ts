import { Backoff } from '../../../base/backoff.js';
import { uint32Max } from '../../../base/limits.js';
import { type LinkReport, LinkSymptom } from '../../../gen/keychaindb/v1/coordinator.js';
import type { NodeTiming } from '../state.js';

/*
 * What the probes of one node say about its link to one peer (N1, N3).
 *
 * Heartbeats and promises are small, and pass a link that loses every full packet. A large message that is lost blocks its whole TCP
 * stream, and so looks like silence. Probes therefore have a stream of their own. After a timeout the node dials again and sends a ping
 * first: if pings pass and large probes do not, the size is the cause.
 *
 * An outage is a time without an answer that the pauses of the two processes do not explain. TCP repairs a single lost packet within
 * that limit, after 200 ms. But a write crosses a link several times, and waits behind other writes. So a link with many such delays
 * counts as one that flaps. Losses are random, and one link of a lossy server reaches that count seconds before the others. The others
 * must be witnesses by then, or the healthy end of the first link may be evicted. So a few delays already ask for a proof, and a late
 * promise or commit starts the count at all links together.
 */

/** `out` carries padding to the peer, and `in` asks for padding. */
export type Probe = 'ping' | 'out' | 'in';

/** Large probes in a row that must be lost while pings pass. */
const lostProbesMin = 3;
/** A link flaps with so many outages within `flapDetections`. */
const outagesMin = 3;
/** Or with so many delays within `delayDetections`, which takes a loss of 2 to 3 % of the packets. At 5 %, many writes take over a second. */
const delaysMin = 7;
/** After so many delays, the link must work for as long as after its first outage. */
const witnessDelaysMin = 2;
/** The following times are multiples of the detection time. */
const delayDetections = 20;
const flapDetections = 30;
const largeProbeDetections = 3;
const dialDetections = 3;
/** A link must work for this long after its first outage. Each further one doubles the proof, until the link has been well for long. */
const proofDetections = 8;
const proofDetectionsMax = 64;
const memoryDetections = 400;

const never = Number.NEGATIVE_INFINITY;

/** All times are milliseconds on a clock that stops while this process is paused. */
export class LinkHealth {
  readonly #timing: NodeTiming;
  readonly #proof: Backoff;
  #inFlight: { readonly probe: Probe; readonly at: number } | undefined;
  /** Since when no probe was answered. It outlasts streams. */
  #waitingSince: number | undefined;
  /** Has that wait begun during a catch-up? */
  #isBehindCatchUp = false;
  #isOpen = false;
  #isSilent = false;
  #sentAt = never;
  #urgentAt = never;
  #large: { readonly probe: 'out' | 'in'; readonly at: number } = { probe: 'in', at: never };
  /** Large probes that were lost in a row; undefined: this direction is untested. */
  #lost: Record<'out' | 'in', number | undefined> = { out: undefined, in: undefined };
  #roundTripMs: number | undefined;
  #peerGapMs = 0;
  /** The ends of the last outages, oldest first. */
  #outages: readonly number[] = [];
  /** The times of the last answers that came as late as after a retransmission, oldest first. */
  #delays: readonly number[] = [];
  #symptomSince: number | undefined;
  /** It lasts until the proof is over: with outages every 10 s, the symptom itself comes and goes. */
  #flapsSince: number | undefined;

  constructor(timing: NodeTiming) {
    const { detectionMs } = timing;
    this.#timing = timing;
    this.#proof = new Backoff({
      firstMs: proofDetections * detectionMs,
      maxMs: proofDetectionsMax * detectionMs,
      memoryMs: memoryDetections * detectionMs,
    });
  }

  /**
   * The probe to send now, if any.
   * @param pace `rare` for a peer that no commit waits for; `urgent` while something is wrong with the chain
   * @param isCatchingUp one end catches up. Its backlog may fill a thin link, and the probe then waits behind it
   */
  next(now: number, pace: 'rare' | 'usual' | 'urgent', isCatchingUp = false): Probe | undefined {
    if (pace === 'urgent') this.#urgentAt = now;
    if (this.#inFlight !== undefined) return undefined;
    const probe = this.#due(now, pace);
    if (probe === undefined) return undefined;
    this.#inFlight = { probe, at: now };
    if (this.#waitingSince === undefined) this.#isBehindCatchUp = isCatchingUp;
    this.#waitingSince ??= now;
    this.#sentAt = now;
    if (probe !== 'ping') this.#large = { probe, at: now };
    return probe;
  }

  #due(now: number, pace: 'rare' | 'usual' | 'urgent'): Probe | undefined {
    const { heartbeatMs, detectionMs } = this.#timing;
    const largeMs = largeProbeDetections * detectionMs;
    const isPingDue = now - this.#sentAt >= (pace === 'rare' ? largeMs : heartbeatMs);
    if (!this.#isOpen) return isPingDue ? 'ping' : undefined;
    const { probe: last, at } = this.#large;
    const [other, lost = 0] = [last === 'in' ? 'out' : 'in', this.#lost[last]] as const;
    if (lost > 0 && lost < lostProbesMin) return last;
    const isUntested = this.#lost[other] === undefined || this.#lost[last] === undefined;
    if (isUntested || now - at >= (pace === 'urgent' ? detectionMs : largeMs)) return other;
    return isPingDue && this.#isSuspect(now) ? 'ping' : undefined;
  }

  /**
   * @param gapMs the longest recent pause of this process; `peerGapMs`: of the peer
   * @param bothServe otherwise one end may be catching up, and so fill the link and cause delays itself
   */
  answered(
    now: number,
    { gapMs, peerGapMs }: Readonly<Record<'gapMs' | 'peerGapMs', number>>,
    bothServe: boolean,
  ): void {
    if (this.#inFlight === undefined) return;
    const { probe, at } = this.#inFlight;
    this.#peerGapMs = peerGapMs;
    const isLate = now - (this.#waitingSince ?? now) > this.#limitMs(1 / 2, gapMs);
    // Before its first answer, the peer may still have been starting.
    const isExcused =
      this.#roundTripMs === undefined || (this.#isBehindCatchUp && !this.#proof.hasFailed(now));
    if (isLate && !isExcused) this.#outageEnded(now);
    const delayMs = Math.max(this.#timing.detectionMs / 4, this.#limitMs(0, gapMs));
    const counts = this.#isOpen && (bothServe || this.#recentDelays(now).length > 0);
    if (counts && now - at > delayMs + (this.#roundTripMs ?? 0)) this.#delayed(now);
    this.#roundTripMs = Math.min(now - at, this.#roundTripMs ?? Infinity);
    if (probe !== 'ping') this.#lost[probe] = 0;
    this.#inFlight = undefined;
    this.#waitingSince = undefined;
    this.#isOpen = true;
    this.#isSilent = false;
  }

  /** Call this at every tick. True: the probe in flight is lost, and its stream must be closed. */
  timesOut(now: number, gapMs: number): boolean {
    if (now - (this.#waitingSince ?? now) > this.#limitMs(dialDetections, gapMs)) {
      this.#isSilent = true;
      this.#lost = { out: undefined, in: undefined };
    }
    const { probe, at = now } = this.#inFlight ?? {};
    if (now - at <= this.#limitMs(this.#isOpen ? 1 : dialDetections, gapMs)) return false;
    if (probe === 'out' || probe === 'in') this.#lost[probe] = (this.#lost[probe] ?? 0) + 1;
    return true;
  }

  streamClosed(): void {
    this.#inFlight = undefined;
    this.#isOpen = false;
  }

  /** Undefined: the link is well, and has proved it. */
  report(peer: string, now: number): LinkReport | undefined {
    const symptom = this.#symptom(now);
    const isWell = symptom === LinkSymptom.UNSPECIFIED;
    this.#symptomSince = isWell ? undefined : (this.#symptomSince ?? now);
    const proofMs = Math.ceil(this.#proofMs(now));
    if (symptom === LinkSymptom.FLAPS) this.#flapsSince ??= this.#symptomSince;
    else if (proofMs === 0) this.#flapsSince = undefined;
    const isOverdue = now - (this.#waitingSince ?? now) > this.#limitMs(1 / 2, 0);
    const isTested = this.#lost.out === 0 && this.#lost.in === 0 && !isOverdue;
    if (isWell && isTested && proofMs === 0) return undefined;
    const since = symptom === LinkSymptom.FLAPS ? this.#flapsSince : this.#symptomSince;
    const symptomMs = Math.min(Math.floor(now - (since ?? now)), uint32Max);
    return { peer, symptom, symptomMs, proofMs };
  }

  #symptom(now: number): LinkSymptom {
    if (this.#isSilent) return LinkSymptom.SILENT;
    const loses = (probe: 'out' | 'in'): boolean => (this.#lost[probe] ?? 0) >= lostProbesMin;
    if (loses('out')) return loses('in') ? LinkSymptom.LOSES_LARGE : LinkSymptom.LOSES_LARGE_OUT;
    if (loses('in')) return LinkSymptom.LOSES_LARGE_IN;
    const since = this.#outages.at(-outagesMin) ?? never;
    const flaps = now - since < flapDetections * this.#timing.detectionMs;
    return flaps ? LinkSymptom.FLAPS : LinkSymptom.UNSPECIFIED;
  }

  #outageEnded(now: number): void {
    this.#outages = [...this.#outages.slice(1 - outagesMin), now];
    this.#proof.fail(now);
  }

  #delayed(now: number): void {
    this.#delays = [...this.#recentDelays(now).slice(1 - delaysMin), now];
    if (this.#delays.length < delaysMin) return;
    for (let count = 0; count < outagesMin; count += 1) this.#outageEnded(now);
  }

  #recentDelays(now: number): readonly number[] {
    return this.#delays.filter((at) => now - at < delayDetections * this.#timing.detectionMs);
  }

  #proofMs(now: number): number {
    const leastMs = proofDetections * this.#timing.detectionMs;
    const delayedAt = this.#delays.length < witnessDelaysMin ? never : Math.max(...this.#delays);
    return Math.max(this.#proof.leftMs(now), delayedAt + leastMs - now);
  }

  /** Frequent pings notice the next outage, however short. */
  #isSuspect(now: number): boolean {
    const wasUrgent = now - this.#urgentAt < proofDetections * this.#timing.detectionMs;
    return wasUrgent || this.#proofMs(now) > 0 || this.#recentDelays(now).length > 0;
  }

  /** A new stream takes several round trips, and a message waits for a busy process at both ends. */
  #limitMs(detections: number, gapMs: number): number {
    const explainedMs = 4 * (this.#roundTripMs ?? 0) + 2 * (gapMs + this.#peerGapMs);
    return detections * this.#timing.detectionMs + explainedMs;
  }
}
