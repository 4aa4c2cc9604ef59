import { catchUpDetections, promiseMs } from '../../base/timing.js';
import { type Member, MemberState } from '../../gen/keychaindb/v1/coordinator.js';
import { fedOf, isServing, isShort, mayEnter } from '../../model/view.js';
import { restartEvidence } from '../registry/registry.js';
import { nextToJoin, obstaclesOf } from './admission.js';
import { isUnreadable, memberToResync } from './evidence.js';
import type { Facts } from './facts.js';
import { isOutlived, isOutlivedByProbe } from './last-copy.js';
import { fullMember, slowMember, stayingMembers } from './leavers.js';
import { doubtedDetections, stuckMsMax, vouchedDetections } from './limits.js';
import { severedMember } from './severed.js';
import { lengthOf, outsideZones, surplusSpare } from './standby.js';
import { type Heard, hasJustStarted } from './state.js';
import { fillTogether } from './stores.js';

/* R13: why a member loses its place. */

interface Finding {
  readonly member: Member;
  /** The figures, for people. */
  readonly evidence: string;
}

interface Rule {
  readonly find: (facts: Facts) => Finding | undefined;
  /** The process may be well. If it returns at once, the leader has made a mistake, and waits longer next time (decision 21). */
  readonly isGuess?: true;
}

/** In order: the first rule that finds a member which can go decides. The keys are the causes that users see. */
const rules = {
  restarted: { find: restarted },
  refused: { find: refused },
  silent: { find: silent, isGuess: true },
  'late-join': { find: lateJoin },
  idle: { find: idle, isGuess: true },
  'bad-link': { find: badLink },
  severed: { find: severed, isGuess: true },
  stuck: { find: stuck },
  slow: { find: slow },
  full: { find: full },
  damaged: { find: damaged },
  unready: { find: unready },
  surplus: { find: surplus },
} satisfies Record<string, Rule>;

/** The last two are those of a reinstatement. */
export const causes = [
  ...(Object.keys(rules) as (keyof typeof rules)[]),
  'shorter-log',
  'blocked',
] as const;

export interface Verdict extends Finding {
  readonly cause: (typeof causes)[number];
}

export function eviction(facts: Facts): Verdict | undefined {
  for (const [cause, { find, isGuess }] of Object.entries<Rule>(rules)) {
    const finding = find(facts);
    if (finding === undefined) continue;
    const { member } = finding;
    // No data rests on a member that is fed, but its silence means nothing to a leader that hears nobody.
    if (!isOutlived(facts, member) && cause !== 'unready') continue;
    if (isGuess) facts.state.pace.takenForDead.set(member.id, member.incarnation);
    return { ...finding, cause: cause as Verdict['cause'] };
  }
  return undefined;
}

/** Mostly the registry takes the place away itself, when it registers the new process. */
function restarted(facts: Facts): Finding | undefined {
  const member = facts.view.members.find((m) => {
    const newer = newerProcessOf(m, facts);
    return newer !== undefined && isOutlived(facts, m, newer.since);
  });
  return member && { member, evidence: restartEvidence };
}

function newerProcessOf({ id, incarnation }: Member, { state }: Facts): Heard | undefined {
  const heard = state.heard.get(id);
  return heard !== undefined && heard.beat.incarnation > incarnation ? heard : undefined;
}

/** The kernel says that the process is gone (decision 13). */
function refused(facts: Facts): Finding | undefined {
  const member = facts.view.members.find((m) => {
    const goneSince = facts.state.probes.goneSince(m, facts.timing.heartbeatMs);
    return goneSince <= facts.now && isOutlivedByProbe(facts, m, goneSince);
  });
  const evidence = `its process is gone: ${member?.address} refuses connections`;
  return member && { member, evidence };
}

/** The longest silence first. */
function silent(facts: Facts): Finding | undefined {
  const { view, state, timing, now } = facts;
  let longest: Member | undefined;
  let silentMs = timing.detectionMs;
  for (const member of view.members) {
    if (newerProcessOf(member, facts) !== undefined) continue;
    const heard = state.heard.get(member.id);
    const isOwn = heard?.beat.incarnation === member.incarnation;
    const ms = now - Math.max(isOwn ? heard.at : 0, state.startedAt);
    if (ms < silentMs || (isOwn && isSilenceExcused(member, ms, facts))) continue;
    [longest, silentMs] = [member, ms];
  }
  const evidence = `silent for ${Math.round(silentMs)} ms, and the limit is ${Math.round(timing.detectionMs)} (--detection-ms)`;
  return longest && { member: longest, evidence };
}

/**
 * N2: its own catch-up may hold up the heartbeats of a SYNCING member, and an eviction helps only a node that waits for its place.
 *
 * N4: the leader's own link may be the bad one. It may if links between other nodes fail, too, or if another member has just got a
 * promise from the silent one, and none misses it.
 */
function isSilenceExcused(member: Member, silentMs: number, facts: Facts): boolean {
  const { view, state, timing, now } = facts;
  const { detectionMs, readLeaseMs } = timing;
  if (member.state === MemberState.SYNCING)
    return silentMs < catchUpDetections * detectionMs && nextToJoin(facts) === undefined;
  if (!isServing(member) || silentMs >= vouchedDetections * detectionMs) return false;
  if (facts.links.isAnyKnown && silentMs < doubtedDetections * detectionMs) return true;
  const peers = facts.serving.flatMap((m) => (facts.hears(m) && state.heard.get(m.id)) || []);
  const hasPromise = ({ beat, at }: Heard): boolean =>
    beat.activeEpoch === view.epoch &&
    beat.readLeaseMs > 0 &&
    now - at + readLeaseMs - beat.readLeaseMs < 0.75 * detectionMs;
  return peers.some(hasPromise) && !peers.some(({ beat }) => beat.silentPeers.includes(member.id));
}

/** The last member that has not activated the view within W + 2T. */
function idleMember({ view, state, timing, now, beatOf }: Facts): Member | undefined {
  const allowedMs = promiseMs(timing.readLeaseMs, timing.drift) + 2 * timing.detectionMs;
  if (now - Math.max(state.viewSince, state.leaderSince) < allowedMs) return undefined;
  return view.members.findLast((m) => (beatOf(m)?.activeEpoch ?? view.epoch) < view.epoch);
}

/**
 * The members wait for the promise of a JOINING one (R3), and commits for its acknowledgments (N2). And if the last serving member of a
 * short view is idle, the join fails, so that an eligible store can take over (C4).
 */
function lateJoin(facts: Facts): Finding | undefined {
  const member = fedOf(facts.view);
  if (member === undefined) return undefined;
  const waiting = idleMember(facts);
  if (waiting !== undefined && waiting !== member) {
    const isStuck = isShort(facts.view) && !isOutlived(facts, waiting);
    const evidence = `${waiting.id} could not begin epoch ${facts.view.epoch} with it for ${Math.round(facts.viewMs)} ms`;
    if (member.state === MemberState.JOINING || isStuck) return { member, evidence };
  }
  const evidence = `commits have waited for it for ${Math.round(facts.links.stalledMs)} ms`;
  return facts.links.lateJoiner() && { member, evidence };
}

function idle(facts: Facts): Finding | undefined {
  const { members, epoch } = facts.view;
  const member = idleMember(facts);
  if (!members.some((m) => facts.beatOf(m)?.activeEpoch === epoch)) return undefined;
  const evidence = `it has not begun epoch ${epoch} for ${Math.round(facts.viewMs)} ms, and another member has`;
  return member && { member, evidence };
}

/** N1 (links.ts). */
function badLink({ links }: Facts): Finding | undefined {
  const member = links.culprit();
  return member && { member, evidence: links.describe(member) };
}

function severed(facts: Facts): Finding | undefined {
  const member = severedMember(facts);
  if (member === undefined) return undefined;
  const misses = (a: Member, b: Member): boolean =>
    facts.beatOf(a)?.silentPeers.includes(b.id) === true;
  const peers = facts.view.members.filter((m) => misses(m, member) || misses(member, m));
  const ids = peers.map(({ id }) => id).join(' and ') || 'other nodes';
  return { member, evidence: `it is cut off from ${ids}, though the leader hears it` };
}

/** A member with a disk that hangs still sends heartbeats. If all members are stuck, an eviction helps nobody. */
function stuck({ view, serving, hears, beatOf }: Facts): Finding | undefined {
  const stuckMs = (m: Member): number => beatOf(m)?.stuckMs ?? 0;
  if (!serving.some((m) => hears(m) && stuckMs(m) < stuckMsMax)) return undefined;
  const member = view.members.findLast((m) => stuckMs(m) >= stuckMsMax);
  return member && { member, evidence: `its disk has synced nothing for ${stuckMs(member)} ms` };
}

function slow(facts: Facts): Finding | undefined {
  const { state, now } = facts;
  const member = slowMember(facts);
  if (member === undefined || !facts.canSpare(member)) return undefined;
  const { cause, delayMs, othersMs } = state.slow.findingOf(member.id, now) ?? {};
  const evidence = `${cause}: it needs ${delayMs} ms, and the others at most ${othersMs} (--slow-member-ms)`;
  return { member, evidence };
}

function full(facts: Facts): Finding | undefined {
  const { state, now } = facts;
  if (fillTogether(facts)) state.filledAt = now;
  const member = fullMember(facts);
  if (member === undefined || !facts.canSpare(member)) return undefined;
  const { diskFreeBytes = 0 } = facts.beatOf(member)?.vitals ?? {};
  return { member, evidence: `its disk has only ${Math.floor(diskFreeBytes / 2 ** 20)} MiB free` };
}

/** R18: there is evidence against its store, which is then resynced. */
function damaged({ view, beatOf }: Facts): Finding | undefined {
  const member = memberToResync(view, beatOf);
  if (member === undefined) return undefined;
  // The finding itself may name a key, and stays in the member's own log.
  const what = isUnreadable(beatOf(member)) ? 'has failed a check' : 'differs from the others';
  return { member, evidence: `its store ${what}` };
}

/**
 * R9: a member that is fed keeps its place only while nothing stands in its way, or no other node could use the place. Without a source it
 * leaves at once: only a waiting store can be reinstated, or named in `chain recover`.
 */
function unready(facts: Facts): Finding | undefined {
  const { view, state, timing, now } = facts;
  const member = fedOf(view);
  const settledMs = now - Math.max(state.viewSince, state.leaderSince);
  if (member === undefined || !facts.hears(member) || settledMs < timing.detectionMs) return;
  const [obstacle] = obstaclesOf(member, facts);
  if (obstacle === undefined || hasJustStarted(state, timing, now)) return undefined;
  const isWanted = member.state === MemberState.SYNCING && isReady(nextToJoin(facts), facts);
  const isHopeless = obstacle.kind === 'no-source' || obstacle.kind === 'older-source';
  return isHopeless || isWanted ? { member, evidence: obstacle.why } : undefined;
}

function isReady(node: Member | undefined, facts: Facts): boolean {
  return node !== undefined && facts.isCurrent(node) && !facts.hasFailed(node);
}

/** R32, V4: a spare leaves a chain that is longer than it should be, or is meant for other zones, once all members work in it. */
function surplus(facts: Facts): Finding | undefined {
  const { view, serving, beatOf } = facts;
  const { epoch, minCopies = 1 } = view;
  if (!serving.every((m) => beatOf(m)?.activeEpoch === epoch)) return undefined;
  const [staying, length] = [stayingMembers(facts), lengthOf(view)];
  const stranger = serving.find((m) => !mayEnter(view, m));
  if (stranger !== undefined && staying.length >= minCopies)
    return { member: stranger, evidence: outsideZones(view) };
  const member = surplusSpare(staying, length);
  return member && { member, evidence: `a spare, and the chain has its length of ${length}` };
}
