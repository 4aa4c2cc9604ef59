import type { HopRecord } from '../../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../log/event-log.js';
import type { NodeMeter } from './meter.js';

/** Blocks that a node remembers with the times of their passage. */
const hopsMax = 4_096;

/** The place of a node in the chain while a block passes; made once for a view. */
export interface Place {
  readonly epoch: number;
  /** 1 is the head. */
  readonly position: number;
  readonly role: 'head' | 'middle' | 'tail' | 'only' | 'joining' | 'replica';
  /** Empty at the head. At a spare: its source. */
  readonly predecessor: string;
}

/**
 * Takes the end of a block's passage through this node, once for every block that came while this process ran.
 * @param block set if the trace of one of its entries is to be recorded
 */
type Passed = (slot: number, block: LogBlock | undefined, cut: boolean) => void;

const columns = 12;
const [generation, first, last, arrived, appended, writing, synced] = [0, 1, 2, 3, 4, 5, 6];
const [forwarded, acked, committed, acknowledged, traced] = [7, 8, 9, 10, 11];

/**
 * When the newest blocks passed this node: a ring of numbers, so that a block costs no allocation. Times are
 * monotonic milliseconds; NaN: it hasn't happened. Blocks pass every stage in log order, which is why one
 * cursor a stage is enough. Written by the runtime of the node alone.
 */
export class Hops {
  readonly #numbers: Float64Array;
  readonly #places: (Place | undefined)[];
  readonly #blocks: (LogBlock | undefined)[];
  readonly #arrivals: (readonly number[] | undefined)[];
  readonly #capacity: number;
  readonly #passed: Passed;
  /** Blocks ever appended; block n stands in slot n mod capacity. */
  #count = 0;
  /** By the column of a stage: the number of the next block that passes it. */
  #next: number[] = new Array(columns).fill(0);
  /** The blocks before this number are over. */
  #over = 0;
  #isHead = false;
  #syncedAt = Number.NEGATIVE_INFINITY;

  /** @param passed called when a block is committed and, if there is a predecessor, acknowledged */
  constructor(passed: Passed, capacity = hopsMax) {
    this.#numbers = new Float64Array(columns * capacity);
    this.#places = new Array<Place | undefined>(capacity).fill(undefined);
    this.#blocks = new Array<LogBlock | undefined>(capacity).fill(undefined);
    this.#arrivals = new Array<readonly number[] | undefined>(capacity).fill(undefined);
    this.#capacity = capacity;
    this.#passed = passed;
  }

  /**
   * A block was handed to the log.
   * @param isTraced does an entry carry a trace that isn't sampled @param isKept is one to be recorded
   * @param arrivals when each entry came, at the head of a block that is to be recorded
   */
  append(
    block: LogBlock,
    place: Place,
    times: { readonly arrived: number; readonly now: number },
    isTraced: boolean,
    isKept: boolean,
    arrivals?: readonly number[],
  ): void {
    const n = this.#count;
    const slot = n % this.#capacity;
    this.#endThrough(n - this.#capacity + 1);
    this.#count += 1;
    const at = slot * columns;
    this.#numbers.fill(Number.NaN, at, at + columns);
    this.#numbers[at + generation] = block.end.generation;
    this.#numbers[at + first] = block.previous.index + 1;
    this.#numbers[at + last] = block.end.index;
    this.#numbers[at + arrived] = times.arrived;
    this.#numbers[at + appended] = times.now;
    this.#numbers[at + traced] = isTraced ? 1 : 0;
    this.#places[slot] = place;
    this.#blocks[slot] = isKept ? block : undefined;
    this.#arrivals[slot] = arrivals;
  }

  /** Everything through the index is on the disk: one batch, begun when the batch before it ended or later. */
  sync(through: number, now: number): void {
    const from = this.#nextAt(synced);
    const begun = Math.max(this.#get(from, appended), this.#syncedAt);
    for (let n = from, end = this.#pass(synced, through, now); n < end; n += 1) {
      this.#numbers[this.#at(n) + writing] = Math.max(begun, this.#get(n, appended));
    }
    this.#syncedAt = now;
  }

  /** Sent to the successor. After a new link a block may be sent again: the first time counts. */
  forward(through: number, now: number): void {
    this.#pass(forwarded, through, now);
  }

  /** Synced at the successor. */
  ack(through: number, now: number): void {
    this.#pass(acked, through, now);
  }

  commit(through: number, now: number): void {
    const from = this.#nextAt(committed);
    const end = this.#pass(committed, through, now);
    for (let n = from; n < end; n += 1) {
      const role = this.#places[n % this.#capacity]?.role;
      // A later successor only catches up: its times don't belong to the passage of these blocks.
      if (role === 'tail' || role === 'only') {
        this.#next[forwarded] = Math.max(this.#nextAt(forwarded), n + 1);
        this.#next[acked] = Math.max(this.#nextAt(acked), n + 1);
      }
    }
    // A commit notice overtakes the acknowledgment, and proves the successor's sync as well (R11, R15).
    this.#pass(acked, through, now, this.#nextAt(forwarded));
    if (this.#isHead) this.#endThrough(end);
  }

  /** The predecessor was told of the commit; only committed blocks count. */
  acknowledge(through: number, now: number): void {
    this.#endThrough(this.#pass(acknowledged, through, now, this.#nextAt(committed)));
  }

  /** A view is active. The head has no predecessor to tell, so its blocks are over once they are committed. */
  stand(isHead: boolean): void {
    this.#isHead = isHead;
    if (isHead) this.#endThrough(this.#nextAt(committed));
  }

  /** The blocks after the index have left the log. */
  cut(after: number): void {
    const next = this.#next.map((_, stage) => this.#nextAt(stage));
    while (this.#count > this.#oldest && this.#get(this.#count - 1, last) > after) {
      this.#count -= 1;
      // A snapshot also cuts blocks that are over, and have been reported.
      if (this.#count >= this.#over) this.#end(this.#count, true);
      this.#numbers[this.#at(this.#count) + last] = Number.NaN;
    }
    this.#next = next.map((n) => Math.min(n, this.#count));
    this.#over = Math.min(this.#over, this.#count);
  }

  /** The incarnation ends: reports the remaining blocks as they stand. */
  close(): void {
    this.#endThrough(this.#count);
  }

  /** The slot of the block that holds an entry, of any generation for 0; undefined: the block was forgotten, or never came. */
  find(id: { readonly generation: number; readonly index: number }): number | undefined {
    let low = this.#oldest;
    let high = this.#count;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#get(middle, last) < id.index) low = middle + 1;
      else high = middle;
    }
    if (low >= this.#count) return undefined;
    const isIt =
      (id.generation === 0 || this.#get(low, generation) === id.generation) &&
      this.#get(low, first) <= id.index;
    return isIt ? low % this.#capacity : undefined;
  }

  /** The slots of blocks that have an entry with an unsampled trace, newest first. */
  *tracedSlots(): Iterable<number> {
    for (let n = this.#count - 1; n >= this.#oldest; n -= 1) {
      if (this.#get(n, traced) === 1) yield n % this.#capacity;
    }
  }

  /** Counts the times of the stages. A stage that the block didn't pass is NaN, which a histogram ignores. */
  measure(slot: number, meter: NodeMeter): void {
    meter.syncs.observe((this.#get(slot, synced) - this.#get(slot, writing)) / 1_000);
    meter.forwards.observe((this.#get(slot, acked) - this.#get(slot, forwarded)) / 1_000);
    meter.commits.observe((this.#get(slot, committed) - this.#get(slot, arrived)) / 1_000);
    meter.batches.observe(this.#get(slot, last) - this.#get(slot, first) + 1);
  }

  /** @param originMs milliseconds since 1970 at which the monotonic clock was 0 */
  record(slot: number, node: string, originMs: number, cut = false): HopRecord {
    const microsOf = (ms: number): number => (Number.isNaN(ms) ? 0 : (ms + originMs) * 1_000);
    const micros = (column: number): number => microsOf(this.#get(slot, column));
    const place = this.#places[slot];
    return {
      end: { generation: this.#get(slot, generation), index: this.#get(slot, last) },
      first: this.#get(slot, first),
      node,
      epoch: place?.epoch ?? 0,
      position: place?.position ?? 0,
      role: place?.role ?? '',
      predecessor: place?.predecessor ?? '',
      arrived: micros(arrived),
      appended: micros(appended),
      writing: micros(writing),
      synced: micros(synced),
      forwarded: micros(forwarded),
      acked: micros(acked),
      committed: micros(committed),
      acknowledged: micros(acknowledged),
      arrivals: (this.#arrivals[slot] ?? []).map(microsOf),
      cut,
    };
  }

  get #oldest(): number {
    return Math.max(0, this.#count - this.#capacity);
  }

  #at(n: number): number {
    return (n % this.#capacity) * columns;
  }

  #get(n: number, column: number): number {
    return this.#numbers[(n % this.#capacity) * columns + column] ?? Number.NaN;
  }

  /** If the next block of a stage was overwritten, the stage goes on with the oldest block that is left. */
  #nextAt(stage: number): number {
    return Math.max(this.#next[stage] ?? 0, this.#count - this.#capacity);
  }

  /** The blocks through an index, and before the number `end`, pass a stage. Returns the number of the next block. */
  #pass(stage: number, through: number, now: number, end = this.#count): number {
    let n = this.#nextAt(stage);
    for (; n < end; n += 1) {
      const at = this.#at(n);
      if ((this.#numbers[at + last] ?? 0) > through) break;
      this.#numbers[at + stage] = now;
    }
    this.#next[stage] = n;
    return n;
  }

  #endThrough(n: number): void {
    for (; this.#over < n; this.#over += 1) this.#end(this.#over, false);
  }

  #end(n: number, cut: boolean): void {
    const slot = n % this.#capacity;
    const block = this.#blocks[slot];
    this.#blocks[slot] = undefined;
    this.#passed(slot, block, cut);
    this.#arrivals[slot] = undefined;
  }
}
