import { Backoff } from '../../base/backoff.js';
import { slowMemberMsDefault, type Timing } from '../../base/timing.js';
import type {
  Member,
  NodeHeartbeat,
  NodeVitals,
  Slowness,
  View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { isServing, servingOf } from '../../model/view.js';
import { afterSlowness } from './limits.js';

/*
 * R13: finds a member that is much slower than its peers. A write waits for every serving member, so one sick server slows all.
 *
 * No fixed limit fits all machines and loads. A member is therefore compared with the other serving members, and every doubt counts
 * for it: its median against their peaks, the best of its witnesses, and no blame for time that it spent on its own work. If all
 * members are slow, none is. If one of them runs a release that measures nothing, none is either.
 *
 * Every coordinator judges on its own, from the heartbeats that all of them get, so a new leader knows the verdicts. A restarted
 * coordinator may admit a slow member too early; the member is then evicted again.
 */

/** A member is slow in a second in which its delay is this many times that of the slowest other member. */
const slowFactor = 5;
/** A slow second adds 2 to the score, and a good one takes 1 away. At these scores the member is named, and evicted. */
const scoreNamed = 6;
const scoreMax = 16;
/** A sync hangs after this many detection times, and never sooner than after so many milliseconds. */
const hungDetections = 1.7;
const hungMsMin = 1_200;
/** Pauses in half a minute that make a member slow, if no other member had one. */
const pausesMax = 3;
/** Milliseconds for which a slow sync counts against a serving member with a disk that is idle since. */
const findingMs = 30_000;

/** The evidence against one member; by its id, so that a restart clears nothing. */
interface Standing {
  score: number;
  /** Of the newest slow second. */
  finding: Slowness;
  foundAt: number;
  /** It is running while the member is on probation. Each slow second begins it again. */
  readonly probation: Backoff;
}

/** The part of `Heard` (state.ts) that matters here. */
interface Heard {
  readonly beat: NodeHeartbeat;
  readonly at: number;
  readonly gap: { readonly ms: number };
}

type HeardNodes = ReadonlyMap<string, Heard>;

/** A member that is heard, and reports its vitals. */
interface Measured {
  readonly member: Member;
  readonly heard: Heard;
  readonly vitals: NodeVitals;
}

export class SlowMembers {
  readonly #standings = new Map<string, Standing>();
  #scoredAt = Number.NEGATIVE_INFINITY;

  /** Is it time to score another second? */
  isDue(now: number): boolean {
    return now - this.#scoredAt >= 1_000;
  }

  /** Call this when it is due, and at every tick while a disk is stuck. `timing` has the detection time that counts now. */
  judge(view: View, heard: HeardNodes, timing: Timing, now: number): void {
    const isSecond = this.isDue(now);
    if (isSecond) this.#scoredAt = now;
    const hungMs = Math.max(hungMsMin, hungDetections * timing.detectionMs);
    const all = [...view.members, ...view.others];
    for (const id of this.#standings.keys()) if (!all.some((m) => m.id === id)) this.pardon(id);
    const measured = all.flatMap((member) => measure(member, heard, timing, now) ?? []);
    const serving = measured.filter(({ member }) => isServing(member));
    if (serving.length < servingOf(view).length) return;
    for (const own of measured) {
      const isHung = Math.min(own.heard.beat.stuckMs, own.vitals.syncMs) >= hungMs;
      if (!isSecond && !isHung) continue;
      const peers = serving.filter(({ member }) => member.id !== own.member.id);
      if (peers.length === 0) continue;
      const finding = compare(own, peers, serving, timing);
      if (finding === undefined) {
        if (isSecond && !isUndecided(own, peers, timing)) this.#goodSecond(own, now);
        continue;
      }
      const hangsAlone = isHung && finding.cause === 'disk' && haveSynced(peers);
      const isCertain = hangsAlone || finding.cause === 'pauses';
      // A new member that catches up works harder than the others.
      const isFair = isServing(own.member) || this.findingOf(own.member.id, now);
      if (isCertain || (isSecond && isFair)) this.#slowSecond(own, finding, isCertain, timing, now);
    }
  }

  #goodSecond({ member, vitals }: Measured, now: number): void {
    const standing = this.#standings.get(member.id);
    if (standing === undefined) return;
    // An idle disk proves nothing. But a serving member syncs only for writes, and would be named for as long as none comes.
    if (standing.finding.cause === 'disk' && !vitals.syncIsRecent) {
      const isStale = isServing(member) && now - standing.foundAt > findingMs;
      if (isStale) standing.score = 0;
      else if (standing.probation.leftMs(now) > 0 && !isServing(member))
        standing.probation.restart(now);
      return;
    }
    standing.score = Math.max(0, standing.score - 1);
  }

  #slowSecond(
    { member }: Measured,
    finding: Slowness,
    isCertain: boolean,
    timing: Timing,
    now: number,
  ) {
    const standing = this.#standings.get(member.id) ?? {
      ...{ score: 0, finding, foundAt: now },
      probation: new Backoff(afterSlowness),
    };
    this.#standings.set(member.id, standing);
    standing.finding = finding;
    standing.foundAt = now;
    standing.score = isCertain ? scoreMax : Math.min(scoreMax, standing.score + 2);
    const { probation, score } = standing;
    if (probation.leftMs(now) > 0) probation.restart(now);
    else if (score === scoreMax && timing.slowMemberMs !== 0) probation.fail(now);
  }

  /** Has the member been slow for so long that it should leave the chain? */
  isConvicted(id: string, now: number): boolean {
    return this.heldMs(id, now) > 0 && this.#standings.get(id)?.score === scoreMax;
  }

  /** For how long the member must still be well before it joins (N3). */
  heldMs(id: string, now: number): number {
    return this.#standings.get(id)?.probation.leftMs(now) ?? 0;
  }

  /** A far member looks well outside the chain, where no write waits for it. */
  mayRelapse(id: string, now: number): boolean {
    return this.#standings.get(id)?.probation.hasFailed(now) === true;
  }

  pardon(id: string): void {
    this.#standings.delete(id);
  }

  /** For people; undefined if the member is well. */
  findingOf(id: string, now: number): Slowness | undefined {
    const standing = this.#standings.get(id);
    if (standing === undefined) return undefined;
    const probationSeconds = Math.ceil(this.heldMs(id, now) / 1_000);
    if (standing.score < scoreNamed && probationSeconds === 0) return undefined;
    return { ...standing.finding, probationSeconds };
  }
}

function measure(member: Member, all: HeardNodes, timing: Timing, now: number) {
  const heard = all.get(member.id);
  if (heard?.beat.incarnation !== member.incarnation || heard.beat.vitals === undefined) return;
  if (now - heard.at >= timing.detectionMs) return;
  return { member, heard, vitals: heard.beat.vitals };
}

/** Why the member is slow in this second; undefined if it is not. @param peers the other serving members */
function compare(
  own: Measured,
  peers: readonly Measured[],
  serving: readonly Measured[],
  timing: Timing,
): Slowness | undefined {
  const { heartbeatMs } = timing;
  const { syncMs, tickGapMs, busy, pauses, throttled } = own.vitals;
  const found = (cause: string, delayMs: number, othersMs: number): Slowness => ({
    cause,
    delayMs: Math.round(delayMs),
    othersMs: Math.ceil(othersMs),
    probationSeconds: 0,
  });
  // Nobody asks a member outside the chain for promises, so its heartbeats show how well it answers.
  const serves = isServing(own.member);
  const answerMsOf = (each: Measured): number =>
    serves ? roundTripMs(each, serving) : Math.max(0, each.heard.gap.ms - heartbeatMs);
  const othersMs = Math.max(...peers.flatMap((each) => [each.vitals.syncPeakMs, answerMsOf(each)]));
  if (pauses >= pausesMax && peers.every(({ vitals }) => vitals.pauses === 0)) {
    return found('pauses', own.vitals.pauseMs, othersMs);
  }
  // A process that works through long turns sees a sync end one turn late, and needs up to three turns for an answer.
  const turnMs = busy ? tickGapMs : 0;
  const isComparable = !serves || haveSynced(peers);
  const diskMs = own.vitals.syncIsRecent && isComparable && !throttled ? syncMs - turnMs : 0;
  // Ticks are a quarter of a heartbeat interval apart without any work. Counted three times, that would hide a retransmission.
  const answerMs = answerMsOf(own) - 3 * Math.max(0, turnMs - heartbeatMs / 4);
  const delayMs = Math.max(diskMs, answerMs);
  if (!isFarAbove(delayMs, othersMs, timing)) return;
  // Ticks are at most half a heartbeat interval apart.
  const isStarved = !busy && tickGapMs > 0.75 * heartbeatMs && 3 * tickGapMs > delayMs;
  if (isStarved) return found('process', delayMs, othersMs);
  return diskMs > answerMs ? found('disk', syncMs, othersMs) : found('network', delayMs, othersMs);
}

/** On a noisy machine one peak of a peer hides a slow disk. Such a second counts neither way. */
function isUndecided(
  { member, vitals }: Measured,
  peers: readonly Measured[],
  timing: Timing,
): boolean {
  const usualMs = Math.max(...peers.map((each) => each.vitals.syncMs));
  return isServing(member) && vitals.syncIsRecent && isFarAbove(vitals.syncMs, usualMs, timing);
}

function isFarAbove(delayMs: number, othersMs: number, { slowMemberMs }: Timing): boolean {
  return delayMs >= Math.max(slowMemberMs || slowMemberMsDefault, slowFactor * othersMs);
}

/** Peers that have not synced lately may share the same sick disk. */
function haveSynced(peers: readonly Measured[]): boolean {
  return peers.every(({ vitals }) => vitals.syncIsRecent);
}

/** The shortest round trip that any witness reports: a bad link between two members blames neither. */
function roundTripMs({ member }: Measured, witnesses: readonly Measured[]): number {
  const reported = witnesses.flatMap((each) =>
    each.member.id === member.id
      ? []
      : [each.vitals.roundTrips.find(({ peer }) => peer === member.id)?.ms ?? 0],
  );
  return reported.length === 0 ? 0 : Math.min(...reported);
}
