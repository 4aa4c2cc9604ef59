import type { Claim } from '../../auth/claim.js';
import { Tickets } from '../../auth/tickets.js';
import { tokenTtlMsDefault } from '../../auth/token.js';
import { noBytes } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { RareNotice } from '../../base/rare-notice.js';
import { findFor } from '../../data/find-for.js';
import { type Found, noObjects } from '../../data/found.js';
import { isInSome } from '../../data/key-range.js';
import {
  contentBytesOf,
  isLocalRead,
  isRead,
  keysOf,
  leaseReadOf,
  needsOf,
  rangesOf,
  showsRevision,
  stateReadOf,
} from '../../data/lookup.js';
import type { Named } from '../../data/named.js';
import type { AskedWrite } from '../../data/operation.js';
import type { Operation } from '../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import { isDamage } from '../../log/event-log.js';
import { contextBytes } from '../../wire/trace-context.js';
import type { ChainInput } from '../protocol/inputs.js';
import { blockBytesMax, crowdedSilenceMs, stagedBytesMax } from '../protocol/limits.js';
import type { LeaseRequest, ReadRequest, Token, WriteRequest } from '../protocol/messages.js';
import type { NodeState } from '../protocol/state.js';
import { isHead } from '../protocol/views.js';
import type { Hold, Objects } from '../store/objects.js';
import type { ArrivedWrite } from './arrivals.js';
import {
  blockEntriesMax,
  blockEntriesMin,
  blockMs,
  blockWorthBytes,
  loadingReadsMax,
} from './limits.js';
import type { PendingOperations } from './pending-operations.js';
import { replaced, type StateReads } from './state-reads.js';

/** Bytes that the write of a key keeps in memory besides key and value, about. */
const overheadBytes = 256;

/** An operation, and the token of its answer. */
export interface Taken {
  readonly token: Token;
  readonly operation: Operation;
}

interface TakenWrite extends Taken {
  readonly asked: AskedWrite;
  readonly claim: Claim | undefined;
}

/** The objects of a request's keys, in their order. */
type Stored = ReadRequest['stored'];
const notLoaded: Stored = [];

interface Write extends ArrivedWrite {
  /** Ends the time in which commits are remembered for the objects that were loaded. */
  readonly end: () => void;
  readonly bytes: number;
}

/** Requests and watches of a node share one reader of tokens. */
export function ticketsOf(state: NodeState, clock: Clock, ttlMs = tokenTtlMsDefault): Tickets {
  return new Tickets(() => state.ledger, clock, ttlMs);
}

export interface RequestsOptions {
  readonly random: Random;
  readonly tickets: Tickets;
  readonly notice?: (text: string) => void;
  /** Takes reads of whole states. */
  readonly takeState: StateReads['take'];
}

/**
 * Stands between the edge and the core: loads the objects that requests name, then hands reads over at once, and writes in one
 * batch for each group commit. While one block is on its way to the disk, the next one collects.
 */
export class Requests {
  readonly #state: NodeState;
  readonly #objects: Objects;
  readonly #pending: PendingOperations;
  readonly #clock: Clock;
  readonly #give: (input: ChainInput) => void;
  readonly #minted: MintedIds;
  #collecting: Write[] = [];
  #collectingBytes = 0;
  #loadingBytes = 0;
  #loadingReads = 0;
  /** Loads under way: for each hold, the time after which no request waits for its loads. */
  readonly #loads = new Map<Hold, number>();
  readonly #notice: RareNotice;
  readonly #takeState: StateReads['take'];
  readonly #tickets: Tickets;
  #flushing = false;
  /** Entries that the next block may have. */
  #blockEntries = blockEntriesMin;

  constructor(
    state: NodeState,
    objects: Objects,
    pending: PendingOperations,
    clock: Clock,
    options: RequestsOptions,
    give: (input: ChainInput) => void,
  ) {
    this.#state = state;
    this.#objects = objects;
    this.#pending = pending;
    this.#clock = clock;
    this.#give = give;
    this.#minted = new MintedIds(options.random);
    this.#takeState = options.takeState;
    this.#tickets = options.tickets;
    this.#notice = new RareNotice(options.notice);
  }

  /** Validated operations that came together, each with its token. */
  take(operations: readonly Taken[], now: number): void {
    const reads: ReadRequest[] = [];
    const leases: LeaseRequest[] = [];
    for (const { token, operation } of operations) {
      const asked = operation.operation;
      if (asked === undefined) continue;
      const claim = this.#tickets.claimOf(operation.token, () => needsOf(asked));
      if (!isRead(asked)) {
        this.#write({ token, operation, asked, claim }, now);
        continue;
      }
      const wanted = { isLocal: isLocalRead(asked), withRevision: showsRevision(asked) };
      const deadline = now + operation.timeoutMs;
      const ofLeases = leaseReadOf(asked);
      if (ofLeases !== undefined) {
        leases.push({ token, read: ofLeases, deadline, claim });
        continue;
      }
      const read = stateReadOf(asked);
      if (read !== undefined) this.#takeState({ token, read, deadline, claim, ...wanted });
      else
        reads.push({ token, keys: keysOf(asked), stored: notLoaded, deadline, claim, ...wanted });
    }
    if (reads.length > 0) this.read(reads);
    if (leases.length > 0) this.#askLeases(leases);
  }

  #askLeases(asked: readonly LeaseRequest[]): void {
    const now = this.#clock.monotonic();
    for (const { token } of asked) this.#pending.hand(token, now);
    this.#give({ type: 'LeasesAsked', asked, now });
  }

  /** Reads of objects in memory are handed over at once, together; the other objects are loaded first. */
  read(reads: readonly ReadRequest[]): void {
    const known: ReadRequest[] = [];
    const others: ReadRequest[] = [];
    for (const read of reads) {
      const stored = this.#peek(read.keys);
      if (stored === undefined) others.push(read);
      else known.push({ ...read, stored });
    }
    if (known.length > 0) this.#handReads(known);
    const room = Math.max(0, loadingReadsMax - this.#loadingReads);
    for (const { token } of others.splice(room)) this.#refuseLoad(token);
    if (others.length > 0) this.#load(others);
  }

  /** While the disk hangs no load ends, and a read takes up room even after its deadline. */
  #refuseLoad(token: Token): void {
    const text = `${this.#loadingReads} reads wait for the disk: at most ${loadingReadsMax}`;
    this.#pending.fail(token, new KeychainError('OVERLOADED', `${text}; try another node`));
  }

  /** The clock is read after the requests were taken in and their objects loaded (R4). */
  #handReads(reads: readonly ReadRequest[]): void {
    const now = this.#clock.monotonic();
    for (const { token } of reads) this.#pending.hand(token, now);
    this.#give({ type: 'ReadsReceived', reads, now });
  }

  #load(reads: readonly ReadRequest[]): void {
    const { ledger } = this.#state;
    const hold = this.#objects.hold();
    const last = reads.reduce((latest, { deadline }) => Math.max(latest, deadline), 0);
    this.#loads.set(hold, last);
    this.#loadingReads += reads.length;
    const loaded = reads.map(async (read): Promise<ReadRequest | undefined> => {
      try {
        return { ...read, stored: await this.#loaded(read.keys, hold) };
      } catch (error) {
        // The other reads of the batch go on.
        this.#pending.fail(read.token, this.#notLoaded(error));
        return undefined;
      }
    });
    void Promise.all(loaded).then((all) => {
      this.#loads.delete(hold);
      this.#loadingReads -= reads.length;
      const isReplaced = this.#state.ledger !== ledger;
      if (isReplaced) for (const { token } of reads) this.#pending.fail(token, replaced());
      else if (!hold.isOver) this.#handReads(all.filter((read) => read !== undefined));
      hold.end();
    });
  }

  #write({ token, operation, asked, claim }: TakenWrite, now: number): void {
    const keys = keysOf(asked);
    const bytes = keys.length * overheadBytes + contentBytesOf(asked);
    if (this.#isFull()) {
      this.#pending.fail(token, this.#full());
      return;
    }
    const hold = this.#objects.hold();
    const deadline = now + operation.timeoutMs;
    const collect = (stored: WriteRequest['stored'], found: number): void =>
      this.#collect({
        token,
        asked,
        claim,
        stored,
        // Not before the load: later ids confirm earlier ones, so ids must rise in the order of the writes.
        request: asked.value.request ?? this.#minted.next(now),
        trace: operation.trace.byteLength === contextBytes ? operation.trace : noBytes,
        arrivedAt: now,
        deadline,
        end: hold.end,
        bytes: bytes + found,
      });
    const known = rangesOf(asked).length === 0 ? this.#peek(keys) : undefined;
    if (known !== undefined) {
      collect({ objects: known, inRanges: noObjects }, 0);
      return;
    }
    this.#loads.set(hold, deadline);
    this.#loadFor(asked, hold, bytes).then(
      ([stored, found]) => {
        this.#loads.delete(hold);
        collect(stored, found);
      },
      (error: unknown) => {
        this.#loads.delete(hold);
        hold.end();
        this.#pending.fail(token, notApplied(this.#notLoaded(error)));
      },
    );
  }

  /** Loads what decides a write, and counts its bytes while it is loading. */
  async #loadFor(
    asked: AskedWrite,
    hold: Hold,
    bytes: number,
  ): Promise<readonly [stored: WriteRequest['stored'], bytes: number]> {
    let found = 0;
    const took = (more: number): void => {
      found += more;
      this.#loadingBytes += more;
      if (this.#isFull(2)) throw this.#full();
    };
    this.#loadingBytes += bytes;
    try {
      return [await findFor(asked, this.#objects.stateFor(hold), took), found];
    } catch (error) {
      // Only the core knows whether the write ran before, when it named less.
      if (error instanceof KeychainError && error.reason === 'REQUEST_TOO_LARGE') return [error, 0];
      throw error;
    } finally {
      this.#loadingBytes -= bytes + found;
    }
  }

  #isFull(factor = 1): boolean {
    return this.#collectingBytes + this.#loadingBytes > factor * stagedBytesMax;
  }

  #full(): KeychainError {
    const message = `writes of ${this.collectingBytes} bytes wait for the disk: at most ${stagedBytesMax}`;
    return new KeychainError('OVERLOADED', message);
  }

  /** The objects of all keys; undefined if one of them is not in memory. */
  #peek(keys: readonly Named[]): Stored | undefined {
    let isKnown = true;
    const stored = keys.map(({ key }) => {
      const known = this.#objects.peek(key);
      isKnown &&= known !== undefined;
      return known?.found;
    });
    return isKnown ? stored : undefined;
  }

  #loaded(keys: readonly Named[], hold: Hold): Promise<Stored> {
    return Promise.all(keys.map(({ key }) => this.#objects.load(key, hold)));
  }

  /** Tells the core of damage, which lasts. Other faults may pass: they are only logged, and not every time. */
  #notLoaded(thrown: unknown): KeychainError {
    const error = KeychainError.from(thrown);
    const { message: what } = error;
    const now = this.#clock.monotonic();
    if (isDamage(error)) this.#give({ type: 'DamageFound', what, now });
    else if (error.reason === 'INTERNAL') this.#notice.say(`requests fail: ${what}`, now);
    return error;
  }

  #collect(write: Write): void {
    this.#collecting.push(write);
    this.#collectingBytes += write.bytes;
    this.#flushSoon();
  }

  /** Flushes when all input that has arrived by now was handled, so that its writes share a block: a block costs more than a write. */
  #flushSoon(): void {
    if (this.#flushing) return;
    this.#flushing = true;
    this.#clock.soon(() => {
      this.#flushing = false;
      this.#flush();
    });
  }

  #flush(): void {
    if (this.#collecting.length === 0 || this.#isHeld) return;
    const writes = this.#takeBlock();
    const now = this.#clock.monotonic();
    for (const write of writes) this.#pending.hand(write.token, now);
    this.#give({
      type: 'WritesReceived',
      writes,
      now,
      wall: this.#clock.wall(),
    });
    this.#pace(writes.length, this.#clock.monotonic() - now);
    for (const write of writes) write.end();
    if (this.#collecting.length > 0) this.#flushSoon();
  }

  /**
   * A block costs more than a write. So writes wait for the disk, and while more writes than these are on their way (Nagle, RFC 896): the next commit lets
   * them go, and they share a block with those that its answers bring.
   */
  get #isHeld(): boolean {
    const { ledger, active, seen, self, removed } = this.#state;
    // A removed head commits nothing more: its refusal sends the writes on.
    if (removed) return false;
    if (active === undefined || !isHead(active, self)) {
      // This node is about to be the head, and its clients know that: after a refusal they would only ask again.
      return seen !== undefined && isHead(seen, self);
    }
    const { last, synced, watermark } = ledger;
    const isSmall = this.#collectingBytes < blockWorthBytes;
    return (
      synced.index < last.index ||
      (isSmall && this.#collecting.length < last.index - watermark.index)
    );
  }

  /** Drops requests after their deadline: while a disk hangs, clients repeat the same requests again and again. */
  #dropLate(now: number): void {
    for (const [hold, deadline] of this.#loads) {
      if (deadline > now) continue;
      // The load goes on, but commits since its start needn't be kept for it.
      this.#loads.delete(hold);
      hold.end();
    }
    const late = this.#collecting.filter(({ deadline }) => deadline <= now);
    if (late.length === 0) return;
    this.#collecting = this.#collecting.filter(({ deadline }) => deadline > now);
    for (const { end, bytes } of late) {
      this.#collectingBytes -= bytes;
      end();
    }
  }

  /** Sets the size of the next block, so that one turn takes about `blockMs`. */
  #pace(entries: number, milliseconds: number): void {
    const wanted = milliseconds > 0 ? (entries * blockMs) / milliseconds : blockEntriesMax;
    // A single long turn, e.g. for a garbage collection, says little.
    const next = (3 * this.#blockEntries + Math.min(wanted, blockEntriesMax)) / 4;
    this.#blockEntries = Math.max(blockEntriesMin, next);
  }

  #takeBlock(): readonly Write[] {
    let count = 0;
    let bytes = 0;
    for (const write of this.#collecting) {
      if (count >= this.#blockEntries || (count > 0 && bytes + write.bytes > blockBytesMax)) break;
      count += 1;
      bytes += write.bytes;
    }
    this.#collectingBytes -= bytes;
    return this.#collecting.splice(0, count);
  }

  /** Bytes of writes that wait for the disk. */
  get collectingBytes(): number {
    return this.#collectingBytes + this.#loadingBytes;
  }

  /** Reads that wait for the disk, also after their deadline. */
  get loadingReads(): number {
    return this.#loadingReads;
  }

  /** The input with its objects as they are now: a commit may have come since an object was loaded. */
  current(input: ChainInput): ChainInput {
    if (input.type === 'ReadsReceived') {
      const reads = input.reads.map((read) => {
        const stored = this.#fresh(read.keys, read.stored);
        return stored === read.stored ? read : { ...read, stored };
      });
      return { ...input, reads };
    }
    if (input.type !== 'WritesReceived') return input;
    const writes = input.writes.map((write) => {
      if ('reason' in write.stored) return write;
      const stored = this.#currentFor(write.asked, write.stored);
      return stored === write.stored ? write : { ...write, stored };
    });
    return { ...input, writes };
  }

  #currentFor(asked: AskedWrite, stored: Found): Found {
    const objects = this.#fresh(keysOf(asked), stored.objects);
    const ranges = rangesOf(asked);
    if (ranges.length === 0) {
      return objects === stored.objects ? stored : { objects, inRanges: stored.inRanges };
    }
    const inRanges = new Map(stored.inRanges);
    const committed = this.#objects.freshIn(isInSome(ranges));
    for (const [name, object] of committed) inRanges.set(name, object);
    return { objects, inRanges };
  }

  #fresh(keys: readonly Named[], stored: Stored): Stored {
    const now = (key: Uint8Array, i: number) => this.#objects.fresh(key, stored[i]);
    if (keys.every(({ key }, i) => now(key, i) === stored[i])) return stored;
    return keys.map(({ key }, i) => now(key, i));
  }

  /** After a turn: the disk may be free for the next block. */
  turned(input: ChainInput): void {
    if (input.type === 'Ticked') this.#dropLate(input.now);
    if (this.#collecting.length > 0 && !this.#isHeld) this.#flushSoon();
  }
}

/** If the object of a write can't be loaded, the write never reaches the core: the caller may know that nothing was applied. */
function notApplied(error: KeychainError): KeychainError {
  if (error.reason !== 'INTERNAL' && error.reason !== 'CORRUPT') return error;
  return new KeychainError('NOT_SERVING', `${error.message}; nothing was applied`, {}, error);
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
