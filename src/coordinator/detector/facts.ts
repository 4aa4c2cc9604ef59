import type { Timing } from '../../base/timing.js';
import {
  type Member,
  MemberState,
  type NodeHeartbeat,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { everyoneIn, isEligible, isSurvivor, mayReinstate, servingOf } from '../../model/view.js';
import { mayBeReinstated } from '../registry/min-copies.js';
import { noProgress, type RegistryState } from '../registry/registry-state.js';
import { isSound } from './evidence.js';
import { copiesToKeep, openingMsMax } from './limits.js';
import { BadLinks } from './links.js';
import { whyOlderCopy } from './older-copy.js';
import { type DetectorState, isHeard } from './state.js';
import { isIntact, readsRecords } from './stores.js';

const nothing = noProgress.committed;

/** What a coordinator knows at one moment. Every rule of the detector, and every explanation for people, is a function of it. */
export class Facts {
  readonly registry: RegistryState;
  readonly view: View;
  readonly state: DetectorState;
  readonly timing: Timing;
  readonly now: number;
  readonly serving: readonly Member[];
  /** Is a serving member heard? */
  readonly isServed: boolean;
  readonly links: BadLinks;

  /** @param timing with the T that counts now (`patientTiming`) */
  constructor(registry: RegistryState, state: DetectorState, timing: Timing, now: number) {
    this.registry = registry;
    this.view = registry.view;
    this.state = state;
    this.timing = timing;
    this.now = now;
    this.serving = servingOf(this.view);
    this.isServed = this.serving.some(this.hears);
    this.links = new BadLinks(this.view, this.beatOf, timing, this.viewMs);
  }

  readonly hears = (member: Member): boolean => isHeard(this.state, member, this.timing, this.now);

  /** The newest heartbeat of a member that is heard. */
  readonly beatOf = (member: Member): NodeHeartbeat | undefined =>
    this.hears(member) ? this.state.heard.get(member.id)?.beat : undefined;

  /** The age of the view. */
  get viewMs(): number {
    return this.now - this.state.viewSince;
  }

  /** Otherwise no node is held back: another copy is worth more than a quiet or a fast chain. A member that leaves is soon gone (V3). */
  get hasCopies(): boolean {
    return this.serving.filter((m) => m.leaving !== true).length >= copiesToKeep(this.view);
  }

  /** C5: do enough others serve that the member may leave although it works? */
  canSpare(member: Member): boolean {
    const others = this.serving.filter((m) => m !== member && this.hears(m));
    return others.length >= copiesToKeep(this.view);
  }

  lastOf(member: Member): EntryId {
    return this.beatOf(member)?.last ?? nothing;
  }

  /**
   * Committed entries that the node lacks, and that any member could feed it: the tail of a short view may never learn of the last commit.
   * All nodes follow one log, so the one that lacks fewer entries lacks fewer bytes.
   */
  lagOf(member: Member): number {
    const committed = this.serving.flatMap((m) => this.beatOf(m)?.watermark?.index ?? []);
    if (committed.length === 0) return 0;
    return Math.max(0, Math.min(...committed) - this.lastOf(member).index);
  }

  /** Could the node join without a copy? Under writes it always lacks a few entries, and in a short view it can't confirm R33. */
  isCurrent(member: Member): boolean {
    const beat = this.beatOf(member);
    return beat?.replica?.current === true || (beat?.incomplete === false && !this.lagOf(member));
  }

  /** S3: does the learner have the data of a chain that is heard? */
  hasCaughtUp(member: Member): boolean {
    return this.isServed && this.isPresent(member) && this.isCurrent(member);
  }

  /** Has the node failed to work with the present serving members? */
  hasFailed({ id }: Member): boolean {
    return Number.isFinite(this.state.losses.failedAt(id));
  }

  /** Does the node wait with a complete store of this lineage? */
  isPresent(member: Member): boolean {
    return (
      member.state === MemberState.WAITING &&
      this.hears(member) &&
      isIntact(this.state, member, this.view.lineage) &&
      readsRecords(this.state, member, this.view)
    );
  }

  /** R10: the waiting nodes from which the chain may go on, the longest log first. */
  get survivors(): readonly Member[] {
    const { view } = this;
    return view.others
      .filter((m) => mayReinstate(view, m) && (!m.drained || isEligible(view, m)))
      .filter((m) => this.isPresent(m) && this.olderCopy(m) === '')
      .sort((a, b) => compareEntries(this.lastOf(b), this.lastOf(a)));
  }

  /** R10: a survivor whose server votes already. Its node speaks only when it has opened its store, which may have the longest log. */
  get opening(): Member | undefined {
    const { view, state, timing, now } = this;
    const isSilent = ({ id }: Member): boolean =>
      now - (state.heard.get(id)?.at ?? Number.NEGATIVE_INFINITY) >= timing.detectionMs;
    return everyoneIn(view).find(
      (m) => isSurvivor(view, m) && state.answering.includes(m.address) && isSilent(m),
    );
  }

  /** That survivor, for as long as the chain waits for it. */
  get awaited(): Member | undefined {
    const { openingSince = this.now } = this.state;
    return this.now - openingSince < openingMsMax ? this.opening : undefined;
  }

  /** R10: why the member's store is known to lack committed entries; '' if it may be complete. */
  olderCopy(member: Member): string {
    const beat = this.beatOf(member);
    if (beat === undefined) return '';
    const last = this.lastOf(member);
    for (const witness of this.view.others.filter((m) => this.isPresent(m))) {
      const { watermark = nothing } = this.beatOf(witness) ?? {};
      // A node stores the view of a new lineage before it empties its store (R1).
      const isOfLineage = watermark.generation >= (this.view.recoveredEpoch ?? 0);
      if (isOfLineage && compareEntries(watermark, last) > 0)
        return `it ends with entry ${last.index}, and ${witness.id} has committed entry ${watermark.index}`;
    }
    return whyOlderCopy(this.registry, this.state.progress, beat);
  }

  /** The serving member with the longest log, if its store may have forgotten entries, and no commit has built on it yet. */
  get unproven(): Member | undefined {
    return mayBeReinstated(this.view) ? this.serving.find(this.hears) : undefined;
  }

  /** R10: would this eligible store have to cut entries that the serving members may have forgotten? */
  isLonger(member: Member): boolean {
    const { unproven } = this;
    if (unproven === undefined || !isEligible(this.view, member)) return false;
    const isUsable = isSound(this.beatOf(member)) || this.olderCopy(unproven) !== '';
    const isAhead = compareEntries(this.lastOf(member), this.lastOf(unproven)) > 0;
    return isAhead && isUsable && this.isPresent(member) && this.olderCopy(member) === '';
  }
}

/** Positive if the first log is the longer one: as in Raft, the later epoch wins, and then the higher index. */
function compareEntries(a: EntryId, b: EntryId): number {
  return a.generation - b.generation || a.index - b.index;
}
