import { equalBytes } from '../../base/bytes.js';
import { catchUpDetections, patienceMsMax, promiseMs, type Timing } from '../../base/timing.js';
import {
  type ChangeView,
  type Member,
  MemberState,
  type NodeHeartbeat,
  type RegistryCommand,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import {
  fedOf,
  isAwaited,
  isEligible,
  isServing,
  isShort,
  mayReinstate,
  servingOf,
} from '../../model/view.js';
import { isChainFull, mayShareAddress, whyFull } from '../registry/member-name.js';
import { highestIncarnation, type RegistryState } from '../registry/registry-state.js';
import { Admission } from './admission.js';
import { isSound, memberToResync } from './evidence.js';
import { blamesAllPeers } from './legacy.js';
import {
  copiesToKeep,
  doubtedDetections,
  failedJoinsMax,
  freeingMs,
  soundStoreDetections,
  stuckMsMax,
  vouchedDetections,
} from './limits.js';
import { BadLinks } from './links.js';
import { surplusSpare } from './standby.js';
import { type DetectorState, type Heard, isHeard, patientTiming } from './state.js';
import { fillTogether, isFilling, isIntact, lacksRoom, olderCopy, readsRecords } from './stores.js';

/**
 * The command that the leader proposes now, if any. One command at a time: the next one is decided after the outcome is known.
 * Pure but for the waiting times that `state` keeps.
 */
export function detect(
  registry: RegistryState,
  state: DetectorState,
  timing: Timing,
  now: number,
): RegistryCommand | undefined {
  if (now - state.leaderSince < timing.heartbeatMs) return undefined;
  const look = new Look(registry, state, patientTiming(registry.view, state, timing, now), now);
  return (
    look.newProcess() ??
    look.survivor() ??
    look.refusedMember() ??
    look.silentMember() ??
    look.idleMember() ??
    look.badlyLinkedMember() ??
    look.severedMember() ??
    look.stuckMember() ??
    look.slowMember() ??
    look.fullMember() ??
    look.damagedMember() ??
    look.reported() ??
    look.strandedMember() ??
    look.surplusMember() ??
    look.blockedSurvivor() ??
    look.nextToSync()
  );
}

/** The part of `detect` that adds and registers nodes. */
export function newProcess(
  registry: RegistryState,
  state: DetectorState,
  timing: Timing,
  now: number,
): RegistryCommand | undefined {
  return new Look(registry, state, timing, now).newProcess();
}

/**
 * Does the chain serve, with nothing wrong and nobody waiting? Then `detect` has nothing to do that is urgent, and it is enough to
 * call it once a second. Each of its rules that waits for a time begins with a sign that is checked here.
 */
export function isSteady(view: View, state: DetectorState, timing: Timing, now: number): boolean {
  if (now - Math.max(state.viewSince, state.leaderSince) < timing.detectionMs) return false;
  let heardLately = 0;
  for (const { at } of state.heard.values()) if (now - at < patienceMsMax) heardLately += 1;
  if (heardLately !== view.members.length || heardLately === 0) return false;
  for (const member of view.members) {
    const heard = state.heard.get(member.id);
    if (heard === undefined || now - heard.at >= 2 * timing.heartbeatMs) return false;
    const { incarnation, activeEpoch, silentPeers, stuckMs, damage, outlier } = heard.beat;
    const serves = isServing(member) && incarnation === member.incarnation;
    const isConnected = silentPeers.length === 0 && !state.probes.hasEnded(member);
    const isQuiet = stuckMs < timing.heartbeatMs && damage === '' && outlier === '';
    const isWell = serves && activeEpoch === view.epoch && isConnected && isQuiet;
    if (!isWell || isFilling(state, member)) return false;
  }
  return true;
}

/**
 * Does the peer complain of this member, too, or another member of the peer? A pair that is cut, one way or both, lacks both promises:
 * each needs a question and an answer. So both complain. One member alone may lie, or have a fault of its own.
 */
function isConfirmed(all: Map<string, readonly string[]>, of: string, by: string): boolean {
  if (all.get(of)?.includes(by) === true) return true;
  return [...all].some(([other, peers]) => other !== by && peers.includes(of));
}

class Look {
  readonly #registry: RegistryState;
  readonly #state: DetectorState;
  readonly #timing: Timing;
  readonly #now: number;
  readonly #serving: readonly Member[];
  readonly #isServed: boolean;
  readonly #admission: Admission;
  readonly #links: BadLinks;

  constructor(registry: RegistryState, state: DetectorState, timing: Timing, now: number) {
    this.#registry = registry;
    this.#state = state;
    this.#timing = timing;
    this.#now = now;
    this.#serving = servingOf(registry.view);
    this.#isServed = this.#serving.some((m) => this.#hears(m));
    this.#links = new BadLinks(
      registry.view,
      (m) => this.#beatOf(m),
      timing,
      now - state.viewSince,
    );
    this.#admission = new Admission(registry.view, state, timing, now, this.#links.worst);
  }

  /** The newest heartbeat of a member that is heard. */
  #beatOf(member: Member): NodeHeartbeat | undefined {
    return this.#hears(member) ? this.#state.heard.get(member.id)?.beat : undefined;
  }

  #hears(member: Member): boolean {
    return isHeard(this.#state, member, this.#timing, this.#now);
  }

  /** R10: has another serving member been heard after this time? */
  #isServedSince(id: string, since: number): boolean {
    return this.#serving.some(
      (m) => m.id !== id && this.#hears(m) && (this.#state.heard.get(m.id)?.at ?? 0) > since,
    );
  }

  #change($case: NonNullable<ChangeView['change']>['$case'], member: Member): RegistryCommand {
    const change = { $case, value: { id: member.id, incarnation: member.incarnation } };
    const expectedEpoch = this.#registry.view.epoch;
    return { command: { $case: 'changeView', value: { expectedEpoch, change } } };
  }

  /** Registers a process of a higher incarnation. Adds a node that asks to join and never was a member. */
  newProcess(): RegistryCommand | undefined {
    const { view, incarnations } = this.#registry;
    const all = [...view.members, ...view.others];
    for (const { beat, at, since } of this.#state.heard.values()) {
      if (this.#now - at >= this.#timing.detectionMs) continue;
      const { id, incarnation, storeId, address, process, zone } = beat;
      const isKnown = all.some((m) => m.id === id);
      if (isKnown && incarnation > highestIncarnation(this.#registry, id)) {
        const holders = all.filter((m) => m.address === address && m.id !== id);
        if (holders.some((m) => !mayShareAddress(view) || this.#hears(m))) continue;
        const isMember = this.#serving.some((m) => m.id === id);
        // All members may have died together: this one loses its place only when another is heard that has outlived it.
        const keepsPlace = isMember && !this.#isServedSince(id, since);
        if (keepsPlace && this.#now - since < 2 * this.#timing.heartbeatMs) continue;
        const value = { id, incarnation, storeId, address, keepsPlace, process, zone };
        return { command: { $case: 'register', value } };
      }
      const isNew = !isKnown && !incarnations.has(id) && whyFull(view) === '';
      if (beat.join && isNew && !all.some((m) => m.address === address)) {
        const spare = beat.spare === true || isChainFull(view);
        return { command: { $case: 'addMember', value: { id, address, spare, expectedEpoch: 0 } } };
      }
    }
    return undefined;
  }

  /** R10: no serving member is heard. Of the returned stores without damage, the one with the longest log goes on alone. */
  survivor(): RegistryCommand | undefined {
    const { view } = this.#registry;
    if (this.#isServed) {
      this.#state.survivorSince = undefined;
      return undefined;
    }
    const isFirst = this.#serving.length === 0;
    const founders = view.others.filter((m) => !m.drained && (!m.spare || view.length > 0));
    const back = isFirst ? founders.filter((m) => this.#isPresent(m)) : this.#survivors();
    if (back.length === 0) return undefined;
    this.#state.survivorSince ??= this.#now;
    const first = back.find((m) => !m.spare) ?? back[0];
    // If all have returned, there is nothing to wait for. Else a coordinator that has just started may not have heard the
    // serving members yet.
    const isAll = isFirst
      ? founders[0] === first
      : this.#serving.every((s) => back.some((m) => equalBytes(s.storeId, m.storeId)));
    const { detectionMs } = this.#timing;
    const waited = Math.min(
      this.#now - this.#state.survivorSince,
      this.#now - this.#state.startedAt,
      this.#now - this.#state.leaderSince,
    );
    const sound = back.filter((m) => isSound(this.#beatOf(m)));
    const detections = sound.length > 0 ? 1 : soundStoreDetections;
    if (!isAll && waited < detections * detectionMs) return undefined;
    const longest = isFirst ? first : this.#longest(sound.length > 0 ? sound : back);
    return longest && this.#change('reinstate', longest);
  }

  /** Does the node wait with a whole store of this lineage? */
  #isPresent(member: Member): boolean {
    const { view } = this.#registry;
    return (
      member.state === MemberState.WAITING &&
      this.#hears(member) &&
      isIntact(this.#state, member, view.lineage) &&
      readsRecords(this.#state, member, view)
    );
  }

  /** The waiting nodes that have every committed entry. */
  #survivors(): readonly Member[] {
    const { view } = this.#registry;
    return view.others.filter(
      (m) =>
        this.#isPresent(m) &&
        (!m.drained || isEligible(view, m)) &&
        mayReinstate(view, m) &&
        olderCopy(this.#registry, this.#state, m) === '',
    );
  }

  /**
   * C4: the members of a short view are heard, but even an eligible store fails to join them: their disk may hang, or their links may be
   * cut. The chain starts again from that store. This loses nothing, and the members stay eligible.
   */
  blockedSurvivor(): RegistryCommand | undefined {
    const { view } = this.#registry;
    if (!isShort(view) || view.members.length > this.#serving.length) return undefined;
    const blocked = this.#survivors().find(
      (m) => isSound(this.#beatOf(m)) && (this.#state.failedJoins.get(m.id) ?? 0) >= failedJoinsMax,
    );
    return blocked && this.#change('reinstate', blocked);
  }

  #longest(members: readonly Member[]): Member | undefined {
    const last = (m: Member): { generation: number; index: number } =>
      this.#state.heard.get(m.id)?.beat.last ?? { generation: 0, index: 0 };
    return [...members].sort((a, b) => {
      const [x, y] = [last(a), last(b)];
      return y.generation - x.generation || y.index - x.index;
    })[0];
  }

  /**
   * R13, R10: evicts a member when its kernel says that the process is gone, and a later probe of another serving member is
   * accepted: that member has not died with the first.
   */
  refusedMember(): RegistryCommand | undefined {
    const { probes } = this.#state;
    for (const member of this.#registry.view.members) {
      const goneSince = probes.goneSince(member, this.#timing.heartbeatMs);
      if (this.#now < goneSince) continue;
      const isOutlived = this.#serving.some(
        (m) => m.id !== member.id && this.#hears(m) && probes.isThereSince(m, goneSince),
      );
      if (isOutlived) return this.#evict(member);
    }
    return undefined;
  }

  /** R13, R10: silence for T is evidence only while another serving member is heard. */
  silentMember(): RegistryCommand | undefined {
    if (!this.#isServed) return undefined;
    let longest: Member | undefined;
    let silence = this.#timing.detectionMs;
    for (const member of this.#registry.view.members) {
      const heard = this.#state.heard.get(member.id);
      const isOwn = heard?.beat.incarnation === member.incarnation;
      if (this.#hasReturned(member)) continue;
      const since = Math.max(isOwn ? heard.at : 0, this.#state.startedAt);
      if (this.#now - since < silence) continue;
      if (isOwn && this.#doubtsSilenceOf(member, this.#now - since)) continue;
      if (isOwn && this.#mayFillItsLink(member, this.#now - since)) continue;
      silence = this.#now - since;
      longest = member;
    }
    return longest === undefined ? undefined : this.#evictSilent(longest);
  }

  /** N2: its own catch-up may hold up the heartbeats of a SYNCING member. An eviction helps only a node that waits for its place. */
  #mayFillItsLink({ state }: Member, silentMs: number): boolean {
    const isRecent = silentMs < catchUpDetections * this.#timing.detectionMs;
    return state === MemberState.SYNCING && isRecent && !this.#admission.isPlaceWanted;
  }

  /**
   * N4: may the leader's own link be the bad one? It may if links between other nodes fail, too, or if another member has just got a
   * promise from the silent one, and none misses it.
   */
  #doubtsSilenceOf(member: Member, silentMs: number): boolean {
    const { detectionMs, readLeaseMs } = this.#timing;
    if (!isServing(member) || silentMs >= vouchedDetections * detectionMs) return false;
    if (this.#links.isAnyKnown && silentMs < doubtedDetections * detectionMs) return true;
    const peers = this.#serving.flatMap(
      (m) => (this.#hears(m) && this.#state.heard.get(m.id)) || [],
    );
    const hasPromise = ({ beat, at }: Heard): boolean =>
      beat.activeEpoch === this.#registry.view.epoch &&
      beat.readLeaseMs > 0 &&
      this.#now - at + readLeaseMs - beat.readLeaseMs < 0.75 * detectionMs;
    return (
      peers.some(hasPromise) && !peers.some(({ beat }) => beat.silentPeers.includes(member.id))
    );
  }

  /** N1, N2 (links.ts). */
  badlyLinkedMember(): RegistryCommand | undefined {
    const member = this.#links.culprit();
    return member && this.#evict(member);
  }

  /** Is a newer process heard, but no member that has outlived the old process? The newer may have to go on alone (R10). */
  #hasReturned({ id, incarnation }: Member): boolean {
    const heard = this.#state.heard.get(id);
    if (heard === undefined || heard.beat.incarnation <= incarnation) return false;
    return !this.#isServedSince(id, heard.since);
  }

  /** Evicts a member that may be dead, and remembers that it was taken for dead. */
  #evictSilent(member: Member): RegistryCommand | undefined {
    const command = this.#evict(member);
    if (command !== undefined) this.#state.pace.takenForDead.set(member.id, member.incarnation);
    return command;
  }

  #evict(member: Member): RegistryCommand | undefined {
    const { id } = member;
    // If all members die together, one of them was heard last: this is no evidence that it has outlived the others.
    if (!this.#isServedSince(id, this.#now - this.#timing.detectionMs / 2)) return undefined;
    return this.#change('evict', member);
  }

  /** R13: evicts a member that hasn't activated the view within W + 2T, although another member has. */
  idleMember(): RegistryCommand | undefined {
    const { view } = this.#registry;
    const { readLeaseMs, drift, detectionMs } = this.#timing;
    const allowed = promiseMs(readLeaseMs, drift) + 2 * detectionMs;
    if (this.#now - Math.max(this.#state.viewSince, this.#state.leaderSince) < allowed) {
      return undefined;
    }
    const active = (m: Member): number => this.#state.heard.get(m.id)?.beat.activeEpoch ?? 0;
    const isActive = view.members.some((m) => this.#hears(m) && active(m) === view.epoch);
    const idle = view.members.findLast((m) => this.#hears(m) && active(m) < view.epoch);
    // All other members wait for the promise of a JOINING one (R3): it is in the way, even if only one member serves.
    const joining = view.members.find((m) => m.state === MemberState.JOINING);
    if (joining !== undefined && idle !== undefined && idle !== joining) {
      return this.#evict(joining);
    }
    if (!isActive || idle === undefined) return undefined;
    // The last serving member can't be evicted. In a short view the join that waits for it fails instead (`blockedSurvivor`).
    const fed = view.members.find((m) => m.state === MemberState.SYNCING && isShort(view));
    return this.#evictSilent(idle) ?? (fed && this.#evict(fed));
  }

  /**
   * R13: two members lack each other's promise or link, while both are heard. The member that is named more often is evicted;
   * if both are named equally often, the later one in the chain. A SYNCING member that lacks its link is evicted itself if
   * nobody else is named: the chain does not need it. So is a member that alone complains of a serving one.
   */
  severedMember(): RegistryCommand | undefined {
    const { view } = this.#registry;
    const { suspected } = this.#state;
    const named = new Map<string, number>();
    /** The peers that each member misses. */
    const complaints = new Map<string, readonly string[]>();
    let lacking: string | undefined;
    for (const member of view.members) {
      const beat = this.#beatOf(member);
      if (beat?.activeEpoch !== view.epoch) continue;
      if (member.state === MemberState.SYNCING) {
        if (beat.silentPeers.length > 0 && !blamesAllPeers(beat)) lacking = member.id;
        continue;
      }
      complaints.set(member.id, beat.silentPeers);
      // Both are part of the pair, so both are suspected from now on.
      for (const id of beat.silentPeers) named.set(id, 0).set(member.id, 0);
    }
    for (const [by, peers] of complaints) {
      for (const of of peers) {
        const serves = this.#serving.some(({ id }) => id === of);
        const guilty = serves && !isConfirmed(complaints, of, by) ? by : of;
        named.set(guilty, (named.get(guilty) ?? 0) + 1);
      }
    }
    if (lacking !== undefined && named.size === 0) named.set(lacking, 1);
    for (const id of [...suspected.keys()]) if (!named.has(id)) suspected.delete(id);
    for (const [id, often] of named) {
      const { since = this.#now, namedSince = this.#now } = suspected.get(id) ?? {};
      suspected.set(id, { since, namedSince: often > 0 ? namedSince : undefined });
    }
    if (this.#now - this.#state.viewSince < this.#timing.detectionMs) return undefined;
    let worst: Member | undefined;
    for (const member of view.members) {
      const { since = this.#now, namedSince = this.#now } = suspected.get(member.id) ?? {};
      if (this.#now - since < this.#timing.detectionMs) continue;
      // A node that was paused misses all its peers when it wakes, until it has asked them again.
      if (this.#now - namedSince < 3 * this.#timing.heartbeatMs) continue;
      const often = named.get(member.id) ?? 0;
      if (often > 0 && often >= (worst === undefined ? 1 : (named.get(worst.id) ?? 0))) {
        worst = member;
      }
    }
    if (worst === undefined) return undefined;
    return this.#evictSilent(isServing(worst) ? this.#links.worseEnd(worst) : worst);
  }

  /** Evicts a member with a disk that hangs: it still sends heartbeats, but no write is committed while it is in the chain. */
  stuckMember(): RegistryCommand | undefined {
    const stuckMs = (m: Member): number => this.#beatOf(m)?.stuckMs ?? 0;
    // If all members are stuck, taking one out helps nobody.
    const isWell = this.#serving.some((m) => this.#hears(m) && stuckMs(m) < stuckMsMax);
    if (!isWell) return undefined;
    const stuck = this.#registry.view.members.findLast((m) => stuckMs(m) >= stuckMsMax);
    return stuck === undefined ? undefined : this.#evict(stuck);
  }

  /** R13: evicts a member that is much slower than its peers (slowness.ts), unless another one is out for that reason. */
  slowMember(): RegistryCommand | undefined {
    const { members, others } = this.#registry.view;
    const { slow } = this.#state;
    const member = members.findLast((m) => isAwaited(m) && slow.isConvicted(m.id));
    if (member === undefined || !this.#canSpare(member)) return undefined;
    const isOut = (m: Member): boolean =>
      !isAwaited(m) && !m.spare && this.#hears(m) && slow.isOnProbation(m.id);
    return [...members, ...others].some(isOut) ? undefined : this.#evict(member);
  }

  /** R31: evicts a member that alone is short of space, so that the head need not refuse writes. */
  fullMember(): RegistryCommand | undefined {
    const { view } = this.#registry;
    if (fillTogether(this.#state, view)) this.#state.filledAt = this.#now;
    if (this.#now - this.#state.filledAt < freeingMs) return undefined;
    const member = view.members.findLast((m) => this.#hears(m) && lacksRoom(this.#state, m, view));
    return member !== undefined && this.#canSpare(member) ? this.#evict(member) : undefined;
  }

  #canSpare(member: Member): boolean {
    return (
      this.#serving.filter((m) => m !== member && this.#hears(m)).length >=
      copiesToKeep(this.#registry.view)
    );
  }

  /** R18: evicts a member that there is evidence against, so that it is resynced. */
  damagedMember(): RegistryCommand | undefined {
    const damaged = memberToResync(this.#registry.view, (m) => this.#beatOf(m));
    return damaged && this.#evict(damaged);
  }

  /** R9: follows the tail's report if it is of exactly this epoch. */
  reported(): RegistryCommand | undefined {
    const { view } = this.#registry;
    const tail = this.#serving.at(-1);
    const report = tail && this.#beatOf(tail)?.report;
    if (report?.epoch !== view.epoch) return undefined;
    const fed = view.members.at(-1);
    const { id, incarnation } = report;
    if (fed?.id !== id || fed.incarnation !== incarnation || !this.#hears(fed)) return undefined;
    if (fed.state === MemberState.SYNCING && report.next === MemberState.JOINING) {
      if (this.#admission.isOnProbation(fed)) return undefined;
      if (!this.#admission.hasProvedLinks(fed)) return undefined;
      return this.#change('startJoin', fed);
    }
    // Before its boot wait is over, the member could not activate a view in which it serves (R5): the chain would stand still.
    const mayServe = this.#beatOf(fed)?.bootWaitMs === 0;
    if (fed.state === MemberState.JOINING && report.next === MemberState.SERVING && mayServe) {
      return this.#change('promote', fed);
    }
    return undefined;
  }

  /** Nobody feeds a SYNCING or JOINING member while no serving one is heard. It goes back to waiting, where `chain recover` can use it. */
  strandedMember(): RegistryCommand | undefined {
    const fed = fedOf(this.#registry.view);
    if (this.#isServed || fed === undefined || !this.#hears(fed)) return undefined;
    // This coordinator may only have been deaf itself, or have just begun to listen.
    const heardAt = this.#serving.map(({ id, incarnation }) => {
      const heard = this.#state.heard.get(id);
      return (heard?.beat.incarnation === incarnation ? heard.at : heard?.since) ?? 0;
    });
    const since = Math.max(this.#state.startedAt, this.#state.leaderSince, ...heardAt);
    if (this.#now - since < 3 * this.#timing.detectionMs) return undefined;
    return this.#change('evict', fed);
  }

  /** R32: a spare leaves a chain that is longer than it should be, once all members work in it. */
  surplusMember(): RegistryCommand | undefined {
    const { length, epoch } = this.#registry.view;
    const spare = surplusSpare(this.#serving, length);
    const works = (m: Member): boolean => this.#beatOf(m)?.activeEpoch === epoch;
    return spare !== undefined && this.#serving.every(works) ? this.#evict(spare) : undefined;
  }

  /** R9: feeds the best waiting node, or makes room for it. */
  nextToSync(): RegistryCommand | undefined {
    if (!this.#isServed) return undefined;
    const fed = fedOf(this.#registry.view);
    if (fed !== undefined) return this.#admission.isInTheWay(fed) ? this.#evict(fed) : undefined;
    const next = this.#admission.next();
    return next && this.#change('startSync', next);
  }
}
