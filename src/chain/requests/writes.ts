import { noBytes, toMapKey } from '../../base/bytes.js';
import type { Cancel } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import type { NodeSettings } from '../../base/settings.js';
import type { Author, RequestId } from '../../gen/keychaindb/v1/log.js';
import { callerOf } from '../../model/auth/claim.js';
import { contentsOf, isCostly, needsOf, operationOf } from '../../model/operations/lookup.js';
import type { AskedWrite } from '../../model/operations/operation.js';
import { resultOf } from '../../model/operations/records.js';
import type { Results } from '../../model/operations/results.js';
import { isHead, servingOf } from '../../model/view.js';
import { contextBytes } from '../../rpc/streams/trace-context.js';
import type { ToldOutcome } from '../ledger/fold.js';
import type { ChainInput, Effect } from '../protocol/inputs.js';
import { blockBytesMax, crowdedSilenceMs, stagedBytesMax } from '../protocol/limits.js';
import type { WriteRequest } from '../protocol/messages.js';
import { viewAsHead } from '../protocol/turn.js';
import { BlockPace, notHeld } from '../protocol/writes/block-pace.js';
import { DecisionState } from '../store/stored-state.js';
import { Authors } from './authors.js';
import type { Pending, PendingRequests, RequestParts } from './pending.js';
import { decideAt, type Reads } from './reads.js';

/** Entries of one block. A process that has just started, or that gets little processor time, makes smaller blocks. */
const blockEntriesMin = 32;
const blockEntriesMax = 1_024;
/** Milliseconds that a turn may spend on one block, about. */
const blockMs = 16;
/** Bytes that the write of a key keeps in memory besides key and value, about. */
const overheadBytes = 256;

/** A write that waits for its block. */
interface Write {
  readonly pending: Pending;
  readonly claim: WriteRequest['claim'];
  readonly author: WriteRequest['author'];
  /** The newest committed keys, with the values that were loaded for this write. */
  readonly keys: DecisionState;
  readonly bytes: number;
}

export interface WritesOptions {
  readonly random: Random;
  readonly settings: NodeSettings;
  /** As `BlockPace` takes it. The simulator has few clients, and lowers it. */
  readonly busyReadsPerMs?: number;
}

/**
 * The writes of a node, between the edge and the core. They go to the core in one batch for each group commit: while one block is on
 * its way to the disk, the next one collects.
 */
export class Writes {
  readonly #parts: RequestParts;
  readonly #pending: PendingRequests;
  readonly #reads: Pick<Reads, 'taken'>;
  readonly #pace: BlockPace;
  readonly #minted: MintedIds;
  readonly #authors: Authors | undefined;
  readonly #newest = (): number => this.#parts.state.ledger.committedRevision;
  #collecting: Write[] = [];
  #collectingBytes = 0;
  #loadingBytes = 0;
  #isFlushing = false;
  /** The timer that ends a hold. */
  #hold: { readonly end: number; readonly cancel: Cancel } | undefined;
  /** Entries that the next block may have. */
  #blockEntries = blockEntriesMin;

  constructor(
    parts: RequestParts,
    pending: PendingRequests,
    reads: Pick<Reads, 'taken'>,
    { random, settings, busyReadsPerMs }: WritesOptions,
  ) {
    this.#reads = reads;
    this.#pace = new BlockPace(busyReadsPerMs);
    this.#parts = parts;
    this.#pending = pending;
    this.#minted = new MintedIds(random);
    this.#authors = settings.authors ? new Authors() : undefined;
  }

  /** Bytes of writes that wait for the disk. */
  get bytes(): number {
    return this.#collectingBytes + this.#loadingBytes;
  }

  /** Takes a valid write. */
  take(pending: Pending, sender?: Author): void {
    if (this.#refusedAsFull(pending)) return;
    const { versions, tickets } = this.#parts;
    const asked = pending.request.operation as AskedWrite;
    const claim = tickets.claimOf(pending.request.token, () => needsOf(asked));
    const keys = new DecisionState(versions, this.#newest, this.#isLastCopy);
    const mayRead = operationOf(asked).hasResults === true;
    let [bytes, last] = [0, ''];
    for (const { key, value = noBytes } of contentsOf(asked)) {
      bytes += overheadBytes + key.length + value.length;
      // The results may show the stored value. A compare-and-set names one key three times.
      const name = mayRead ? toMapKey(key) : last;
      if (name !== last) bytes += keys.valueBytes(name);
      last = name;
    }
    const author = this.#authors?.of(asked, sender, callerOf(claim));
    this.#collect({ pending, claim, author, keys, bytes });
  }

  #refusedAsFull({ token }: Pending): boolean {
    if (this.bytes <= stagedBytesMax) return false;
    const message = `writes of ${this.bytes} bytes wait for the disk: at most ${stagedBytesMax}`;
    this.#pending.settle(token, new KeychainError('OVERLOADED', message));
    return true;
  }

  #collect(write: Write): void {
    this.#collecting.push(write);
    this.#collectingBytes += write.bytes;
    this.#flushSoon();
  }

  /** After a turn: the disk may be free for the next block. While a disk hangs, clients repeat their requests, so late ones are dropped. */
  turned({ type, now }: ChainInput): void {
    const { last, watermark } = this.#parts.state.ledger;
    if (watermark.index === last.index) this.#pace.committed(this.#collecting.length, now);
    if (this.#collecting.length === 0) return;
    if (type === 'Ticked') {
      this.#collecting = this.#collecting.filter(({ pending }) => pending.deadline > now);
      this.#collectingBytes = this.#collecting.reduce((sum, { bytes }) => sum + bytes, 0);
    }
    this.#flushSoon();
  }

  #flushSoon(): void {
    if (this.#isFlushing || this.#isBlocked) return;
    const { clock } = this.#parts;
    const end = this.#holdEnd();
    if (end === this.#hold?.end) return;
    this.#hold?.cancel();
    const ms = end === notHeld ? 0 : end - clock.monotonic();
    if (ms > 0) this.#hold = { end, cancel: clock.after(ms, this.#release) };
    else this.#release();
  }

  #holdEnd(): number {
    const { state } = this.#parts;
    const [oldest] = this.#collecting;
    // A node that is no head refuses at once: that sends the writes on.
    if (oldest === undefined || viewAsHead(state) === undefined) return notHeld;
    const { last, watermark } = state.ledger;
    const { length: count } = this.#collecting;
    const waiting = { count, bytes: this.#collectingBytes, since: oldest.pending.beganAt };
    return this.#pace.holdEnd(waiting, last.index - watermark.index);
  }

  /** Flushes when all input that has arrived by now was handled, so that its writes share a block. */
  readonly #release = (): void => {
    this.#hold = undefined;
    this.#isFlushing = true;
    this.#parts.clock.soon(this.#flush);
  };

  readonly #flush = (): void => {
    const { clock, give } = this.#parts;
    this.#isFlushing = false;
    if (this.#isBlocked) return;
    // No other input is being decided in this turn, so the step runs at once, and no commit comes before the loads.
    const taken = this.#takeBlock();
    const now = clock.monotonic();
    const writes = taken.map((write) => this.#hand(write, now));
    this.#pace.began(writes.length, this.#reads.taken, now);
    give({ type: 'WritesReceived', writes, now, wall: clock.wall() });
    // The time of a costly write says nothing about the others, which would queue up behind small blocks.
    if (!writes.some(({ asked }) => isCostly(asked)))
      this.#sizeBlocks(writes.length, clock.monotonic() - now);
    for (const write of taken) if (write.keys.lacksValues) this.#load(write);
    this.#flushSoon();
  };

  /** No block can begin: no write waits, the disk has the last block, or the head is not active yet. */
  get #isBlocked(): boolean {
    const { ledger, active, seen, self, removed } = this.#parts.state;
    if (this.#collecting.length === 0) return true;
    // A removed head commits nothing more: its refusal sends the writes on.
    if (removed) return false;
    if (active === undefined || !isHead(active, self)) {
      // This node is about to be the head, and its clients know that: after a refusal they would only ask again.
      return seen !== undefined && isHead(seen, self);
    }
    return ledger.synced.index < ledger.last.index;
  }

  #takeBlock(): readonly Write[] {
    let [count, bytes] = [0, 0];
    for (const write of this.#collecting) {
      if (count >= this.#blockEntries || (count > 0 && bytes + write.bytes > blockBytesMax)) break;
      count += 1;
      bytes += write.bytes;
    }
    this.#collectingBytes -= bytes;
    return this.#collecting.splice(0, count);
  }

  #hand({ pending, claim, author, keys: stored }: Write, now: number): WriteRequest {
    const { token, deadline, beganAt: arrivedAt, request: sent } = pending;
    const asked = sent.operation as AskedWrite;
    pending.handedAt ??= now;
    // A new id after a load: later ids confirm earlier ones, so ids must rise in the order of the writes.
    const request = asked.value.request ?? this.#minted.next(arrivedAt);
    const trace = sent.trace.byteLength === contextBytes ? sent.trace : noBytes;
    const { acceptsStaged } = sent;
    return {
      token,
      deadline,
      claim,
      author,
      asked,
      stored,
      request,
      trace,
      arrivedAt,
      acceptsStaged,
    };
  }

  /** Sets the size of the next block, so that one turn takes about `blockMs`. */
  #sizeBlocks(entries: number, milliseconds: number): void {
    const wanted = milliseconds > 0 ? (entries * blockMs) / milliseconds : blockEntriesMax;
    // A single long turn, e.g. for a garbage collection, says little.
    const next = (3 * this.#blockEntries + Math.min(wanted, blockEntriesMax)) / 4;
    this.#blockEntries = Math.max(blockEntriesMin, next);
  }

  /** No other member can become the head, if this one has damage. */
  readonly #isLastCopy = (): boolean => {
    const { active, self } = this.#parts.state;
    return active !== undefined && servingOf(active).every(({ id }) => id === self.id);
  };

  /** Loads the values that the decision of a write lacked, and collects the write again. */
  #load(write: Write): void {
    if (this.#refusedAsFull(write.pending)) return;
    const bytes = write.bytes + write.keys.missingBytes;
    this.#loadingBytes += bytes;
    write.keys
      .load()
      .finally(() => {
        this.#loadingBytes -= bytes;
      })
      .then(
        () => this.#collect({ ...write, bytes }),
        (error: unknown) =>
          this.#pending.settle(
            write.pending.token,
            notApplied(this.#pending.notLoaded(error), this.#isLastCopy()),
          ),
      );
  }

  /** Answers a write. A repeated transaction is decided again on the state that it found the first time, from history (R22). */
  answer({ token, outcome, evaluated, staged }: Effect<'answerWrite'>): void {
    const { operation, stagedAnswer } = this.#pending.get(token) ?? {};
    if (operation?.isRead !== false) return;
    const settle = (results: Results): void => {
      const served = this.#pending.served(undefined, false, staged?.index);
      this.#pending.settle(
        token,
        stagedAnswer ?? operation.answer(outcome, served, results),
        staged,
      );
    };
    if (evaluated === undefined) {
      settle([]);
      return;
    }
    const { asked, results = operation.resultsOf?.(asked.value, outcome) } = evaluated;
    if (results !== undefined) settle(results);
    else {
      this.#decideAgain(asked, outcome).then(settle, (error: unknown) =>
        this.#pending.settle(token, resultsLost(outcome, error)),
      );
    }
  }

  async #decideAgain(asked: AskedWrite, outcome: ToldOutcome): Promise<Results> {
    const revision = revisionFoundBy(outcome);
    const { record, results = [] } = await decideAt(this.#parts, revision, (found) =>
      operationOf(asked).decide(asked.value, revision + 1, found, this.#parts.state.limits),
    );
    const { existed, succeeded } = resultOf(record);
    if (existed === outcome.existed && succeeded === outcome.succeeded) return results;
    throw new KeychainError('INTERNAL', 'this node has other limits than the head had then');
  }
}

/** The revision of the data before a write. `existed`: the write changed a key, and so raised the revision by one. */
export function revisionFoundBy({ revision, existed }: ToldOutcome): number {
  return existed ? revision - 1 : revision;
}

/** Other reasons than COMPACTED may say that nothing was applied. */
function resultsLost({ revision }: ToldOutcome, error: unknown): KeychainError {
  const { reason, message } = KeychainError.from(error);
  return new KeychainError(
    reason === 'COMPACTED' ? reason : 'OUTCOME_UNKNOWN',
    `the transaction was run before, at revision ${revision}, but its results can not be read again: ${message}`,
    { revision: String(revision) },
  );
}

/**
 * If the object of a write can't be loaded, the core never decides the write, and the proxy may try again. That would not help against
 * damage in the last copy.
 */
function notApplied(error: KeychainError, isLastCopy: boolean): KeychainError {
  const { reason, metadata } = error;
  if (reason !== 'INTERNAL' && reason !== 'CORRUPT') return error;
  const message = `${error.message}; nothing was applied`;
  if (reason === 'CORRUPT' && isLastCopy)
    return new KeychainError(reason, message, metadata, error);
  return new KeychainError('NOT_SERVING', message, {}, error);
}

/** Request ids for callers that bring none, e.g. a bare stub at a node. */
class MintedIds {
  readonly #random: Random;
  #clientId: Uint8Array;
  #seq = 0;
  #usedAt = 0;

  constructor(random: Random) {
    this.#random = random;
    this.#clientId = random.bytes(16);
  }

  /** No caller can repeat a request with such an id, so only the outcomes of the newest 1,024 are kept. */
  next(now: number): RequestId {
    // A client that is silent for long may be expired.
    if (now - this.#usedAt > crowdedSilenceMs / 2) {
      this.#clientId = this.#random.bytes(16);
      this.#seq = 0;
    }
    this.#usedAt = now;
    this.#seq += 1;
    return {
      clientId: this.#clientId,
      seq: this.#seq,
      answeredBelow: Math.max(1, this.#seq - 1_024),
    };
  }
}
