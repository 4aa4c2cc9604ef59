import { promiseMs, type Timing } from '../../base/timing.js';
import {
  type LinkReport,
  type Member,
  MemberState,
  type NodeHeartbeat,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { fedOf, isEligible, isShort, servingOf } from '../../model/view.js';
import { isUnreadable } from './evidence.js';
import { heldForMs } from './flapping.js';
import { copiesToKeep } from './limits.js';
import { hasFailed, isBroken, linksTo } from './links.js';
import { wantedSpares } from './standby.js';
import { type DetectorState, isHeard } from './state.js';
import { isOfLineage, isTooSmall, lacksRoom, readsRecords } from './stores.js';

/** Chooses the node that the tail feeds. There is one such place (R9), and the chain may be short until that node serves. */
export class Admission {
  readonly #view: View;
  readonly #state: DetectorState;
  readonly #timing: Timing;
  readonly #now: number;
  readonly #serving: readonly Member[];
  /** Otherwise no node is held back: another copy is worth more than a quiet or a fast chain. */
  readonly #hasCopies: boolean;
  readonly #badlyLinked: readonly Member[];

  constructor(
    view: View,
    state: DetectorState,
    timing: Timing,
    now: number,
    badlyLinked: readonly Member[],
  ) {
    this.#badlyLinked = badlyLinked;
    this.#view = view;
    this.#state = state;
    this.#timing = timing;
    this.#now = now;
    this.#serving = servingOf(view);
    this.#hasCopies = this.#serving.length >= copiesToKeep(view);
  }

  /** A store that remembers longer read leases than this cluster's comes last (R5): it keeps the others out until it may serve. */
  next(): Member | undefined {
    const { readLeaseMs, drift } = this.#timing;
    const usual = Math.ceil(promiseMs(readLeaseMs, drift));
    const may = this.#candidates();
    const well = may.filter((m) => !this.isOnProbation(m) && !this.#awaitsProof(m));
    return well.find((m) => (this.#beatOf(m)?.bootWaitMs ?? 0) <= usual) ?? well[0] ?? may[0];
  }

  /** A member on probation gives its place to any other one, and a member that is far behind to one that can serve much sooner. */
  isInTheWay(fed: Member): boolean {
    const next = this.next();
    if (next === undefined || this.isOnProbation(next) || this.#awaitsProof(next)) return false;
    if (this.isOnProbation(fed)) return true;
    if (this.#awaitsProof(fed)) return this.#isCurrent(fed) || this.#failedJoins(next) === 0;
    if (fed.state !== MemberState.SYNCING || this.#isCurrent(fed)) return false;
    return this.#stepsIn(next) || this.#overtakes(next, fed);
  }

  /** Does a node wait for the place behind the tail? One that has failed there counts only while writes wait, too. */
  get isPlaceWanted(): boolean {
    const next = this.next();
    return next !== undefined && (isShort(this.#view) || this.#failedJoins(next) === 0);
  }

  isOnProbation({ id }: Member): boolean {
    return this.#hasCopies && this.#state.slow.isOnProbation(id);
  }

  /** N2, N3: may commits wait for this node? A short view has nothing to lose. */
  hasProvedLinks(fed: Member): boolean {
    if (isShort(this.#view)) return true;
    if (!this.#hasCopies) return !this.#awaitsProof(fed);
    const beat = this.#beatOf(fed);
    const knowsMembers = beat?.vitals?.links === undefined || beat.seenEpoch === this.#view.epoch;
    return knowsMembers && this.#unprovedLinks(fed).length === 0;
  }

  /** A member whose links flap may be unable to leave before another node serves. It must not keep that node out. */
  #unprovedLinks(node: Member): readonly LinkReport[] {
    const links = linksTo(this.#serving, this.#beatOf(node));
    const excused = this.#badlyLinked.map(({ id }) => id);
    return links.filter((link) => !excused.includes(link.peer) || isBroken(link));
  }

  /** While copies are missing, a link that works now is good enough. */
  #awaitsProof(node: Member): boolean {
    return this.#unprovedLinks(node).some(this.#hasCopies ? hasFailed : isBroken);
  }

  /**
   * Most nodes catch up within a detection time. A node that has lost the place does not take it back: two state transfers could
   * interrupt each other for ever.
   */
  #overtakes(next: Member, fed: Member): boolean {
    if (this.#now - this.#state.viewSince < this.#timing.detectionMs) return false;
    return this.#failedJoins(next) === 0 && 2 * this.#lagOf(next) < this.#lagOf(fed);
  }

  /** The nodes that may be fed next, the best one first. Nodes whose joins fail take turns. */
  #candidates(): readonly Member[] {
    const view = this.#view;
    const soonest = (a: Member, b: Member): number =>
      this.#failedJoins(a) - this.#failedJoins(b) || this.#lagOf(a) - this.#lagOf(b);
    const ready = view.others.filter((m) => this.#isReady(m)).sort(soonest);
    // No spare is current in a short view, and none is worth waiting for because of its zone.
    if (isShort(view))
      return ready.filter((m) => !m.spare || view.length > 0 || isEligible(view, m));
    // A damaged member that can't be evicted, because it is the last one, needs a spare to resync from.
    const spares = wantedSpares(
      this.#serving.filter((m) => !isUnreadable(this.#beatOf(m))),
      view.length,
      view.others.filter((m) => m.spare && ready.includes(m)),
      {
        isCurrent: (m) => this.#isCurrent(m),
        wasSlow: ({ id }) => this.#state.slow.mayRelapse(id, this.#now),
      },
    );
    return [
      ...spares.filter((m) => this.#stepsIn(m)),
      ...ready.filter((m) => !m.spare),
      ...spares.filter((m) => !this.#stepsIn(m)),
    ];
  }

  /** Committed entries that the node lacks. All nodes follow one log, so the one that lacks fewer entries lacks fewer bytes. */
  #lagOf(member: Member): number {
    const committed = Math.max(...this.#serving.map((m) => this.#beatOf(m)?.watermark?.index ?? 0));
    return Math.max(0, committed - (this.#beatOf(member)?.last?.index ?? 0));
  }

  #failedJoins({ id }: Member): number {
    return this.#state.failedJoins.get(id) ?? 0;
  }

  /** Is it a spare that gives the chain a missing copy at once? */
  #stepsIn(member: Member): boolean {
    return this.#serving.length < this.#view.length && member.spare && this.#isCurrent(member);
  }

  #isCurrent({ id }: Member): boolean {
    return this.#state.heard.get(id)?.beat.replica?.current === true;
  }

  #beatOf(member: Member): NodeHeartbeat | undefined {
    if (!isHeard(this.#state, member, this.#timing, this.#now)) return undefined;
    return this.#state.heard.get(member.id)?.beat;
  }

  #isReady(member: Member): boolean {
    const view = this.#view;
    const { flaps, slow } = this.#state;
    const isHeld =
      heldForMs(flaps, member.id, this.#now) > 0 || slow.isStalling(member.id, this.#now);
    const mayWait = this.#hasCopies || isTooSmall(this.#state, member, this.#serving);
    return (
      !(isHeld && mayWait) &&
      member.state === MemberState.WAITING &&
      (!member.drained || isShort(view)) &&
      this.#beatOf(member) !== undefined &&
      readsRecords(this.#state, member, view) &&
      (isShort(view) || !linksTo(this.#serving.slice(-1), this.#beatOf(member)).some(isBroken)) &&
      !lacksRoom(this.#state, member, view) &&
      // A store of another lineage is wiped first; the node joins under its next incarnation.
      isOfLineage(this.#state, member, view.lineage) &&
      // While its old incarnation has its place, the node may yet have to go on alone (R10).
      !view.members.some(({ id }) => id === member.id)
    );
  }
}

/** Counts the nodes that have left the place behind the tail without serving. The counts start again when the serving members change. */
export function noteJoins({ failedJoins }: DetectorState, before: View, after: View): void {
  const names = (view: View): string =>
    servingOf(view)
      .map(({ id, incarnation }) => `${id}/${incarnation}`)
      .join();
  const fed = fedOf(before);
  if (names(before) !== names(after)) failedJoins.clear();
  else if (fed !== undefined && !after.members.some(({ id }) => id === fed.id)) {
    failedJoins.set(fed.id, (failedJoins.get(fed.id) ?? 0) + 1);
  }
}
