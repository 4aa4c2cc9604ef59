import { fillOf } from '../../chain/protocol/compaction/retention.js';
import { bytesLeft } from '../../chain/protocol/writes/space.js';
import type { ShippingParts } from './shipping.js';

/*
 * R37: a node keeps compacted history while the archive needs it. Only what that hold keeps counts against it: live data and the
 * history that clients have not compacted take their space in any case, and giving up the hold would free none of it.
 */

/** Above this number, every second mark is dropped, which only overstates what is held. */
const marksMax = 1_024;
/** A hold within this share of the quota and of the log's bounds is never worth a gap, up to so many bytes. */
const negligibleShare = 1 / 128;
const negligibleBytesMax = 1 << 20;

/** A committed state. */
interface Mark {
  readonly revision: number;
  readonly index: number;
  /** The bytes of the log so far, less the live ones. Between two states this grows by what a compaction of the first one frees. */
  readonly garbageBytes: number;
}

export class HeldHistory {
  readonly #node: ShippingParts['node'];
  /** A snapshot of another node brings a new ledger, which counts its bytes anew. */
  #ledger: object | undefined;
  /** Oldest first. */
  #marks: Mark[] = [];

  constructor(node: ShippingParts['node']) {
    this.#node = node;
    this.tick();
  }

  /** Call this several times a second. */
  tick(): void {
    const { ledger, kept } = this.#node.state;
    if (ledger !== this.#ledger) [this.#ledger, this.#marks] = [ledger, []];
    if (this.#marks.at(-1)?.index === ledger.watermark.index) return;
    this.#marks.push(this.#present());
    while ((this.#marks[1]?.revision ?? Infinity) < kept.base.revision) this.#marks.shift();
    if (this.#marks.length > marksMax) this.#marks = this.#marks.filter((_, at) => at % 2 === 0);
  }

  /**
   * May the node keep the states from this revision on? They may take half of the space that would be free without them. Long before
   * they cost a write, the archive gets a gap instead.
   */
  mayHold(revision: number): boolean {
    const { state } = this.#node;
    const { bounds, space, ledger } = state;
    if (revision >= ledger.historyFrom) return true;
    const { bytes, entries } = this.#heldFrom(revision);
    const bytesMax = Math.min(bounds.logBytesMax, bounds.quotaBytes ?? Infinity);
    const isNegligible =
      bytes <= Math.min(negligibleBytesMax, negligibleShare * bytesMax) &&
      entries <= negligibleShare * bounds.logEntriesMax;
    if (isNegligible) return true;
    const isShort = space.alarm !== undefined || space.reading.isHeapFull === true;
    return !(isShort || fillOf(state) > 1) && bytes <= bytesLeft(state);
  }

  /** What lies between this state and the beginning of history, at most. */
  #heldFrom(revision: number): { readonly bytes: number; readonly entries: number } {
    const { state, versions } = this.#node;
    const marks = state.ledger === this.#ledger ? this.#marks : [];
    const from = marks.findLast((mark) => mark.revision <= revision);
    const to = marks.find((mark) => mark.revision >= state.ledger.historyFrom) ?? this.#present();
    if (from !== undefined)
      return { bytes: to.garbageBytes - from.garbageBytes, entries: to.index - from.index };
    // The state is older than this incarnation.
    const { bytes, live } = versions.index;
    return { bytes: bytes - live.bytes, entries: to.index - state.kept.base.id.index };
  }

  #present(): Mark {
    const { state, versions } = this.#node;
    const { committedRevision: revision, watermark, bytes, stagedBytes } = state.ledger;
    const garbageBytes = bytes - stagedBytes - versions.index.live.bytes;
    return { revision, index: watermark.index, garbageBytes };
  }
}
