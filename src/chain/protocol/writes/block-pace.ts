/*
 * When the head begins its next block (decision 74). A block costs as much as 15 writes in it, and makes strong reads wait. So writes wait
 * for company while more than these are on their way (Nagle, RFC 896).
 *
 * A busy head does more. It has one block on its way at a time, and rests after the commit. Without readers it rests until most of the
 * writers that were just answered are back, and at most as long as the block took. Beside readers it rests twice as long as the block
 * took, so that most reads find the log clean. Times are monotonic milliseconds.
 */

/** Every hold ends so many milliseconds after the last block began, or after its oldest write came. */
export const holdMsMax = 30;
/** So many writes end a rest. With more, one block would hold all writers, and the members would take turns to be idle. */
const enoughWrites = 64;
/** So many bytes are never held. */
const enoughBytes = 512 << 10;
/** Fewer writers than these have nobody to wait for. */
const writersMin = 3;
/** The share of the writers that a rest waits for. */
const gatheredShare = 0.85;
/** A head is busy from so many reads in a millisecond on, or half as many writes. */
const busyReadsPerMsDefault = 1;
/** The rates are means over about so many milliseconds. */
const rateMs = 100;

export const notHeld = Number.NEGATIVE_INFINITY;

export interface WaitingWrites {
  readonly count: number;
  readonly bytes: number;
  /** When the oldest one came. */
  readonly since: number;
}

export class BlockPace {
  readonly #busyReadsPerMs: number;
  #readsPerMs = 0;
  #writesPerMs = 0;
  #blockAt = notHeld;
  #readsAtBlock = 0;
  /** The writes of all blocks since the log was last committed to its end. */
  #passing = 0;
  #restEnd = notHeld;
  /** So many writes end the rest. */
  #awaited = 0;

  constructor(busyReadsPerMs = busyReadsPerMsDefault) {
    this.#busyReadsPerMs = busyReadsPerMs;
  }

  /** @param reads all that this node has taken so far */
  began(writes: number, reads: number, now: number): void {
    const ms = now - this.#blockAt;
    const spanMs = Math.max(ms, rateMs);
    const kept = 1 - Math.min(1, ms / rateMs);
    this.#readsPerMs = kept * this.#readsPerMs + (reads - this.#readsAtBlock) / spanMs;
    this.#writesPerMs = kept * this.#writesPerMs + writes / spanMs;
    this.#blockAt = now;
    this.#readsAtBlock = reads;
    this.#passing += writes;
    this.#awaited = 0;
  }

  /** The log is committed to its end. */
  committed(waitingWrites: number, now: number): void {
    if (this.#passing === 0) return;
    const writers = this.#passing + waitingWrites;
    this.#passing = 0;
    if (!this.#isBusy(writers)) return;
    const passageMs = now - this.#blockAt;
    const hasReaders = this.#hasReaders;
    this.#restEnd = now + (hasReaders ? 2 : 1) * passageMs;
    this.#awaited = hasReaders ? enoughWrites : Math.min(enoughWrites, gatheredShare * writers);
  }

  /** Until when the waiting writes are held, unless more come or a commit does. */
  holdEnd({ count, bytes, since }: WaitingWrites, uncommittedEntries: number): number {
    if (bytes >= enoughBytes) return notHeld;
    const latest = Math.min(this.#blockAt, since) + holdMsMax;
    if (uncommittedEntries === 0)
      return count < this.#awaited ? Math.min(this.#restEnd, latest) : notHeld;
    const awaited = this.#isBusy(uncommittedEntries + count) ? enoughWrites : 0;
    return count < Math.max(awaited, uncommittedEntries) ? latest : notHeld;
  }

  #isBusy(writers: number): boolean {
    if (writers < writersMin) return false;
    return this.#hasReaders || 2 * this.#writesPerMs >= this.#busyReadsPerMs;
  }

  get #hasReaders(): boolean {
    return this.#readsPerMs >= Math.max(this.#busyReadsPerMs, 2 * this.#writesPerMs);
  }
}
