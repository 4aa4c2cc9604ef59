import { memoryBounds } from '../../base/memory-bounds.js';
import type { Pace } from '../../base/pace.js';
import type { CatchUp, FollowDown } from '../../gen/keychaindb/v1/chain.js';
import type { EntryId, SnapshotChunk } from '../../gen/keychaindb/v1/log.js';
import type { EventLog, LogBlock, LogCursor } from '../../log/event-log.js';
import type { Channel } from '../../rpc/streams/channel.js';

/** Unacknowledged bytes on one link before the sender waits. */
export const linkWindowBytesMax = memoryBounds.link.each;
/** A message ends once its blocks have so many bytes: on a slow line the follower hears nothing until a message is whole. */
const messageBytes = 256 << 10;
/** The same for entries: a follower stages all of them in one turn. */
const messageEntries = 256;
/** Bytes of blocks that a SYNCING member is fed between two rests. */
export const catchUpBytes = 256 << 10;
/** Entries that the member must be fed for each entry that is written meanwhile: if it gets fewer there is no rest. */
const catchUpFactor = 1.25;
/** The feed rests only after this many writes of clients, because each rest first waits for the follower's acknowledgment. */
const restingWritesMin = 16;

/** The last bytes go without a rest, which would count as the member's lag (N2). */
const finishBytes = 10 * catchUpBytes;

/** The other end of a link. */
export interface Follower {
  readonly channel: Channel<FollowDown>;
  /** A message without items that says what the follower must know now. */
  header(): FollowDown;
  /** The index through which it gets the log, also before the blocks are on this disk (R11). */
  reach(): number;
  /** A message has left, with so many entries through this index. */
  sent(entries: number, through: number): void;
  /** The log can't be read. */
  failed(error: unknown): void;
}

/** A block, by the index of its last entry, or a chunk of a snapshot, by its number. */
interface Unacknowledged {
  readonly index: number;
  readonly isChunk: boolean;
  readonly bytes: number;
}

/**
 * Streams the write log to one follower. A cursor reads old and new blocks alike, so that a new successor, a reconnect and steady state
 * are the same path. The pipelines of the node call `pump` when the log grows, and `acked` when the window opens. Blocks that come
 * while a message is on its way share the next one.
 */
export class Forwarder {
  windowBytes = 0;
  isStopped = false;
  readonly #follower: Follower;
  readonly #unacked: Unacknowledged[] = [];
  #cursor: LogCursor | undefined;
  #rests: CatchUpRests | undefined;
  #hasNews = false;
  #awaitsChannel = false;
  /** Blocks are being read from the disk, or the feed rests. */
  #isPaused = false;
  #acked = 0;
  #ackCame: (() => void) | undefined;

  constructor(follower: Follower) {
    this.#follower = follower;
  }

  /** Sends a message that carries no items, e.g. the answer to the hello. */
  say(message: FollowDown): void {
    this.#follower.channel.send(message);
  }

  /**
   * From now on, sends everything after an entry.
   * @param pace for a follower that the chain doesn't wait for: while clients write, its feeding rests in between
   */
  follow(log: Pick<EventLog, 'cursor' | 'last'>, after: EntryId, pace?: Pace): void {
    if (this.isStopped) return;
    this.#cursor = log.cursor(after);
    this.#rests = pace && new CatchUpRests(log, after, pace);
    this.pump();
  }

  /** The header has changed: it goes with the next message, or alone at the next `pump`. */
  noteNews(): void {
    this.#hasNews = true;
  }

  readonly pump = (): void => {
    const follower = this.#follower;
    const { channel } = follower;
    while (!this.isStopped && !this.#awaitsChannel && !channel.isClosed) {
      const hasBlocks = this.#mayRead && (this.#cursor?.index ?? Infinity) < follower.reach();
      if (!hasBlocks && !this.#hasNews) return;
      if (channel.queued > 0) {
        this.#awaitsChannel = true;
        void channel.drained().then(this.#drained);
        return;
      }
      const items: CatchUp[] = [];
      const entries = hasBlocks ? this.#takeBlocks(items) : 0;
      if (items.length === 0 && !this.#hasNews) return;
      this.#hasNews = false;
      // Blocks leave here.
      channel.send({ ...follower.header(), items });
      follower.sent(entries, items.length > 0 ? (this.#cursor?.index ?? 0) : 0);
    }
  };

  readonly #drained = (): void => {
    this.#awaitsChannel = false;
    this.pump();
  };

  get #mayRead(): boolean {
    return !this.#isPaused && this.windowBytes <= linkWindowBytesMax;
  }

  /** Adds the blocks of one message to `items`, and returns the number of their entries. */
  #takeBlocks(items: CatchUp[]): number {
    const before = this.windowBytes;
    let entries = 0;
    while (this.#mayRead && this.windowBytes - before < messageBytes && entries < messageEntries) {
      const block = this.#nextBlock();
      if (block === undefined) break;
      const { bytes, end } = block;
      items.push({ item: { $case: 'block', value: bytes } });
      entries += block.entries.length;
      this.#count({ index: end.index, isChunk: false, bytes: bytes.byteLength });
      const rests = this.#rests;
      // The follower's work with the blocks is the larger part, and counts for the pace.
      if (rests?.isDueAfter(block)) this.#pause(this.ackedThrough(end.index).then(rests.rest));
    }
    return entries;
  }

  #nextBlock(): LogBlock | undefined {
    try {
      const next = this.#cursor?.next(this.#follower.reach());
      if (!(next instanceof Promise)) return next;
      this.#pause(next);
    } catch (error) {
      this.#pause(Promise.reject(error));
    }
    return undefined;
  }

  #pause(until: Promise<void>): void {
    this.#isPaused = true;
    const resume = (): void => {
      this.#isPaused = false;
      this.pump();
    };
    until.then(resume, (error: unknown) => this.isStopped || this.#follower.failed(error));
  }

  #count(sent: Unacknowledged): void {
    this.#unacked.push(sent);
    this.windowBytes += sent.bytes;
  }

  /** Sends a chunk of a snapshot; resolves when there is room for more. */
  async chunk(chunk: SnapshotChunk): Promise<void> {
    const { channel, header, sent } = this.#follower;
    if (this.isStopped) return;
    const bytes = chunk.records.reduce((sum, r) => sum + r.key.byteLength + r.value.byteLength, 0);
    this.#count({ index: chunk.sequence, isChunk: true, bytes });
    channel.send({ ...header(), items: [{ item: { $case: 'snapshot', value: chunk } }] });
    sent(0, 0);
    await channel.drained();
    await this.#until(() => this.windowBytes <= linkWindowBytesMax);
  }

  /** Resolves when the follower has this entry on its disk, or the forwarder has stopped. */
  ackedThrough(index: number): Promise<void> {
    return this.#until(() => this.#acked >= index);
  }

  async #until(isAcked: () => boolean): Promise<void> {
    while (!isAcked() && !this.isStopped) {
      await new Promise<void>((resolve) => {
        this.#ackCame = resolve;
      });
    }
  }

  /** The follower has synced through this index. True: the window was full, so blocks may wait for a `pump`. */
  acked(index: number): boolean {
    const wasFull = this.windowBytes > linkWindowBytesMax;
    this.#acked = index;
    this.#release((sent) => sent.isChunk || sent.index <= index);
    return wasFull;
  }

  /** The follower has stored this many chunks. */
  chunksAcked(chunks: number): void {
    this.#release((sent) => sent.isChunk && sent.index < chunks);
  }

  #release(isAcked: (sent: Unacknowledged) => boolean): void {
    for (let [first] = this.#unacked; first && isAcked(first); [first] = this.#unacked) {
      this.windowBytes -= first.bytes;
      this.#unacked.shift();
    }
    this.#ackCame?.();
  }

  stop(): void {
    this.isStopped = true;
    this.#cursor?.close();
    this.#ackCame?.();
  }
}

/** Decides when the feeding of a follower that catches up rests, so that the chain's writes go first. */
class CatchUpRests {
  readonly #log: Pick<EventLog, 'last'>;
  readonly #pace: Pace;
  /** The follower's place and the log's end at the last rest. */
  #from: number;
  #writtenFrom: number;
  /** Fed since the last check for a rest. */
  #bytes = 0;
  #entries = 0;
  /** The log's end when a rest was last taken or skipped, and the entries that it has gained since. */
  #written: number;
  #writes = 0;

  constructor(log: Pick<EventLog, 'last'>, from: EntryId, pace: Pace) {
    this.#log = log;
    this.#pace = pace;
    this.#from = from.index;
    this.#writtenFrom = log.last.index;
    this.#written = this.#writtenFrom;
    pace.begin();
  }

  readonly rest = (): Promise<void> => this.#pace.rest(this.#writes);

  isDueAfter({ bytes, previous, end }: LogBlock): boolean {
    this.#entries += end.index - previous.index;
    this.#bytes += bytes.byteLength;
    if (this.#bytes < catchUpBytes) return false;
    const { index } = this.#log.last;
    const leftBytes = ((index - end.index) * this.#bytes) / this.#entries;
    this.#bytes = 0;
    this.#entries = 0;
    this.#writes = index - this.#written;
    if (this.#writes < restingWritesMin) return false;
    // Do not rest while the follower gains too little: it would never catch up.
    const gains = end.index - this.#from >= catchUpFactor * (index - this.#writtenFrom);
    this.#written = index;
    if (!gains || leftBytes <= finishBytes) {
      this.#pace.begin();
      return false;
    }
    this.#from = end.index;
    this.#writtenFrom = index;
    return true;
  }
}
