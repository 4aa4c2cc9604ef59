import type { Timing } from '../../base/timing.js';
import {
  type LinkReport,
  LinkSymptom,
  type Member,
  MemberState,
  type NodeHeartbeat,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { isServing, isShort, servingOf } from '../../model/view.js';
import { copiesToKeep } from './limits.js';

/*
 * N1: which member leaves because of a bad link. A link has two ends, and one of them must go. The fault is usually at one server, so
 * the end with more bad links goes; nodes outside the chain count as witnesses.
 */

/** Detection times that a symptom must last, so that the other links of the same server have shown theirs. */
const symptomDetections = 2;
/** The same for flapping, while no witness tells the ends apart. At a low loss, a link may have no delay for seconds. */
const tieDetections = 10;
/** Detection times without a commit after which a link that holds entries up is bad, whatever its probes say. */
const stallDetections = 10;
/** A longer proof than this follows three outages or more (N3). */
const flapProofDetections = 16;

/** The newest heartbeat of a node that is heard. */
type BeatOf = (member: Member) => NodeHeartbeat | undefined;

interface BadLink {
  readonly ends: readonly Member[];
  /** `blocks`: some writes can't pass. `witness`: it only tells which end of another link is at fault. */
  readonly weight: 'blocks' | 'delays' | 'witness';
  readonly symptomMs: number;
}

/** The links of a node to these members that are not known to be well. */
export function linksTo(
  members: readonly Member[],
  beat: NodeHeartbeat | undefined,
): readonly LinkReport[] {
  return (
    beat?.vitals?.links?.peers.filter(({ peer }) => members.some(({ id }) => id === peer)) ?? []
  );
}

export function isBroken({ symptom }: LinkReport): boolean {
  return symptom !== LinkSymptom.UNSPECIFIED && symptom !== LinkSymptom.FLAPS;
}

/** Otherwise the link is only untested. */
export function hasFailed({ symptom, proofMs }: LinkReport): boolean {
  return symptom !== LinkSymptom.UNSPECIFIED || proofMs > 0;
}

export class BadLinks {
  readonly #view: View;
  readonly #beatOf: BeatOf;
  readonly #timing: Timing;
  readonly #serving: readonly Member[];
  /** For how long no commit was made in this view, although entries wait. */
  readonly stalledMs: number;
  readonly #links: readonly BadLink[];

  /** @param viewMs the age of the view */
  constructor(view: View, beatOf: BeatOf, timing: Timing, viewMs: number) {
    this.#view = view;
    this.#beatOf = beatOf;
    this.#timing = timing;
    this.#serving = servingOf(view).filter(beatOf);
    const stalls = this.#serving.map((m) => beatOf(m)?.vitals?.stalledMs ?? 0);
    this.stalledMs = isShort(view) ? 0 : Math.min(viewMs, Math.max(0, ...stalls));
    const probed = [...view.members, ...view.others].flatMap((m) => this.#reportedBy(m));
    this.#links = [...probed, ...this.#withoutProgress()];
  }

  /** The members with the most bad links, in the order of the chain. */
  get worst(): readonly Member[] {
    const causes = this.#causes;
    const ends = this.#view.members.filter((m) => causes.some(({ ends }) => ends.includes(m)));
    const most = Math.max(...ends.map((m) => this.#countAt(m)));
    return ends.filter((m) => this.#countAt(m) === most);
  }

  get #causes(): readonly BadLink[] {
    return this.#links.filter(({ weight }) => weight !== 'witness');
  }

  /** The member to evict. */
  culprit(): Member | undefined {
    const { member, isBlocking } = this.suspect() ?? {};
    const rest = this.#serving.filter((m) => m !== member);
    const isNeeded =
      isBlocking && this.stalledMs >= this.#timing.detectionMs && this.#canGoOn(rest);
    return rest.length >= copiesToKeep(this.#view) || isNeeded ? member : undefined;
  }

  /** The member that should leave if the chain can do without it. In a tie, links that are only witnesses do not count; then it is the one nearer the tail. */
  suspect(): { readonly member: Member; readonly isBlocking: boolean } | undefined {
    const causes = this.#causes;
    const causesAt = (m: Member): number => this.#countAt(m, causes);
    const [worst, second] = this.worst.toSorted((a, b) => causesAt(a) - causesAt(b)).reverse();
    if (worst === undefined) return undefined;
    if (causes.some(({ ends, weight }) => weight === 'blocks' && ends.includes(worst)))
      return { member: worst, isBlocking: true };
    const rest = this.#serving.filter((m) => m !== worst);
    // If all links flap, the machines are probably starved.
    const isAlone =
      causes.every(({ ends }) => ends.includes(worst)) && !this.#hasFlappedAmong(rest);
    const tieMs = tieDetections * this.#timing.detectionMs;
    const isTie = second !== undefined && causesAt(second) === causesAt(worst);
    const isDecided = !isTie || causes.some((link) => link.symptomMs >= tieMs);
    const mayEvict = isAlone && this.#timing.slowMemberMs !== 0;
    return mayEvict && isDecided ? { member: worst, isBlocking: false } : undefined;
  }

  /** For people: the bad links of a member. */
  describe(member: Member): string {
    const texts = this.#causes
      .filter(({ ends }) => ends.includes(member))
      .map(({ ends, weight }) => {
        const peer = ends.find((end) => end !== member)?.id;
        return `its link to ${peer} ${weight === 'blocks' ? 'does not carry writes' : 'flaps'}`;
      });
    return [...new Set(texts)].join(', and ');
  }

  /** R13 has chosen this end of a silent pair. The probes may know that the other end is cut off from more nodes. */
  worseEnd(member: Member): Member {
    const ends = this.#links.flatMap(({ ends }) => (ends.includes(member) ? ends : []));
    return ends.find((m) => isServing(m) && this.#countAt(m) > this.#countAt(member)) ?? member;
  }

  /** Has a link between two nodes that are heard failed lately? */
  get isAnyKnown(): boolean {
    return this.#links.length > 0;
  }

  #countAt(member: Member, links: readonly BadLink[] = this.#links): number {
    return new Set(links.flatMap(({ ends }) => (ends.includes(member) ? ends : []))).size;
  }

  /** A fault of all links does not begin or end at each of them at the same time. */
  #hasFlappedAmong(members: readonly Member[]): boolean {
    const hasFlapped = ({ symptom, proofMs }: LinkReport): boolean =>
      symptom === LinkSymptom.FLAPS || proofMs > flapProofDetections * this.#timing.detectionMs;
    return members.some((m) => linksTo(members, this.#beatOf(m)).some(hasFlapped));
  }

  /** C5: a view may get short only if a node that reaches the remaining members can fill it. */
  #canGoOn(rest: readonly Member[]): boolean {
    const { members, others, minCopies = 1 } = this.#view;
    const fits = (m: Member): boolean =>
      !isServing(m) &&
      this.#beatOf(m) !== undefined &&
      !linksTo(rest, this.#beatOf(m)).some(isBroken);
    return rest.length + [...members, ...others].filter(fits).length >= minCopies;
  }

  #reportedBy(node: Member): readonly BadLink[] {
    const counts = isServing(node) || node.state === MemberState.JOINING;
    return linksTo(this.#serving, this.#beatOf(node))
      .filter(hasFailed)
      .map(({ peer, symptom, symptomMs }) => {
        const ends = [node, ...this.#serving.filter(({ id }) => id === peer)];
        const hasLasted = symptomMs >= symptomDetections * this.#timing.detectionMs;
        // Promises notice silence sooner (R13). And a peer that takes no new connection may still serve its old ones.
        if (!counts || !hasLasted || symptom === LinkSymptom.SILENT)
          return { ends, weight: 'witness', symptomMs };
        return { ends, weight: symptom === LinkSymptom.FLAPS ? 'delays' : 'blocks', symptomMs };
      });
  }

  /** The link at which the oldest staged entry has stopped. A stuck disk and a view that is not active have their own rules. */
  #withoutProgress(): readonly BadLink[] {
    const { detectionMs } = this.#timing;
    if (this.stalledMs < stallDetections * detectionMs) return [];
    const beats = servingOf(this.#view).map(this.#beatOf);
    const isWorking = (beat: NodeHeartbeat | undefined): boolean =>
      beat?.activeEpoch === this.#view.epoch && beat.stuckMs < detectionMs;
    const committed = beats[0]?.watermark?.index ?? 0;
    const at = beats.findIndex((beat) => (beat?.last?.index ?? 0) <= committed);
    if (at < 1 || !beats.every(isWorking)) return [];
    const ends = this.#serving.slice(at - 1, at + 1);
    return [{ ends, weight: 'blocks', symptomMs: this.stalledMs }];
  }

  /** N2: the tail has entries on its disk, and commits none because it waits for the JOINING member. */
  lateJoiner(): Member | undefined {
    const { detectionMs } = this.#timing;
    const joining = this.#view.members.find(({ state }) => state === MemberState.JOINING);
    const tail = this.#serving.at(-1);
    if (joining === undefined || tail === undefined || this.stalledMs < detectionMs)
      return undefined;
    const [ofJoining, ofTail] = [this.#beatOf(joining), this.#beatOf(tail)];
    const lacksEntries = (ofJoining?.last?.index ?? 0) < (ofTail?.watermark?.index ?? 0);
    const isStuck = (ofJoining?.stuckMs ?? 0) > detectionMs + 2 * (ofTail?.vitals?.syncPeakMs ?? 0);
    return ofTail?.activeEpoch === this.#view.epoch && (lacksEntries || isStuck)
      ? joining
      : undefined;
  }
}
