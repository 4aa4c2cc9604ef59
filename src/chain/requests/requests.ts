import type { Claim } from '../../auth/claim.js';
import { Tickets } from '../../auth/tickets.js';
import { tokenTtlMsDefault } from '../../auth/token.js';
import { noBytes, toMapKey } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { RareNotice } from '../../base/rare-notice.js';
import type { KeyValue } from '../../data/key-value.js';
import {
  contentBytesOf,
  isForHead,
  isLocalRead,
  isRead,
  keysOf,
  leaseReadOf,
  needsOf,
  operationOf,
  showsRevision,
  stateReadOf,
} from '../../data/lookup.js';
import type { AskedWrite } from '../../data/operation.js';
import type { Operation } from '../../gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import { isDamage } from '../../log/event-log.js';
import { contextBytes } from '../../wire/trace-context.js';
import type { ChainInput } from '../protocol/inputs.js';
import {
  blockBytesMax,
  crowdedSilenceMs,
  parkedReadsMax,
  stagedBytesMax,
} from '../protocol/limits.js';
import type { LeaseRequest, ReadAnswer, ReadRequest, Token } from '../protocol/messages.js';
import type { NodeState } from '../protocol/state.js';
import { isHead } from '../protocol/views.js';
import { noRow } from '../store/key-index.js';
import { DecisionState } from '../store/stored-state.js';
import type { VersionStore } from '../store/version-store.js';
import type { ArrivedWrite } from './arrivals.js';
import { HeldReads } from './held-reads.js';
import {
  blockEntriesMax,
  blockEntriesMin,
  blockMs,
  blockWorthBytes,
  loadingReadsMax,
} from './limits.js';
import type { PendingOperations } from './pending-operations.js';
import type { StateReads } from './state-reads.js';

/** Bytes that the write of a key keeps in memory besides key and value, about. */
const overheadBytes = 256;

/** An operation, and the token of its answer. */
export interface Taken {
  readonly token: Token;
  readonly operation: Operation;
}

const notLookedUp: ReadRequest['stored'] = [];

/** A write that waits for its block. */
interface Write extends Taken {
  readonly asked: AskedWrite;
  readonly claim: Claim | undefined;
  /** Monotonic milliseconds. */
  readonly arrivedAt: number;
  readonly deadline: number;
  /** The newest committed keys, with the values that were loaded for this write. */
  readonly keys: DecisionState;
  readonly bytes: number;
}

/** Stands for a committed version in the core while only the disk has its value. */
class Unloaded implements KeyValue {
  readonly value = noBytes;
  readonly createRevision = 0;
  readonly modRevision = 0;
  readonly version = 0;
  readonly load: () => Promise<KeyValue>;

  /** @param load call it in the turn in which the core answers */
  constructor(load: () => Promise<KeyValue>) {
    this.load = load;
  }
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
 * Stands between the edge and the core: hands reads over at once, and writes in one batch for each group commit, each with
 * the committed versions that it names. While one block is on its way to the disk, the next one collects.
 */
export class Requests {
  readonly #state: NodeState;
  readonly #versions: VersionStore;
  readonly #pending: PendingOperations;
  readonly #clock: Clock;
  readonly #give: (input: ChainInput) => void;
  readonly #minted: MintedIds;
  readonly #held: HeldReads<Taken>;
  #collecting: Write[] = [];
  #collectingBytes = 0;
  #loadingBytes = 0;
  #loadingReads = 0;
  readonly #notice: RareNotice;
  readonly #takeState: StateReads['take'];
  readonly #tickets: Tickets;
  readonly #newest = (): number => this.#state.ledger.committedRevision;
  #flushing = false;
  /** Entries that the next block may have. */
  #blockEntries = blockEntriesMin;

  constructor(
    state: NodeState,
    versions: VersionStore,
    pending: PendingOperations,
    clock: Clock,
    options: RequestsOptions,
    give: (input: ChainInput) => void,
  ) {
    this.#state = state;
    this.#versions = versions;
    this.#pending = pending;
    this.#clock = clock;
    this.#give = give;
    this.#minted = new MintedIds(options.random);
    this.#held = new HeldReads(state, give);
    this.#takeState = options.takeState;
    this.#tickets = options.tickets;
    this.#notice = new RareNotice(options.notice);
  }

  /** Validated operations that came together, each with its token. */
  take(operations: readonly Taken[], now: number): void {
    if (!this.#state.replica.isCurrent) {
      this.#take(operations, now, undefined);
      return;
    }
    const strong = operations.filter(isStrongRead);
    if (strong.length < operations.length) {
      const others = operations.filter((taken) => !isStrongRead(taken));
      this.#take(others, now, undefined);
    }
    if (strong.length === 0 || this.#held.hold(strong, now)) return;
    const message = `${parkedReadsMax} reads wait at the replica ${this.#state.self.id} for a member`;
    for (const { token } of strong)
      this.#pending.fail(token, new KeychainError('OVERLOADED', message));
  }

  /** The core has confirmed a ticket, or will confirm none soon. */
  release(): void {
    this.#held.release((reads, ticket) => this.#take(reads, this.#clock.monotonic(), ticket));
  }

  #take(operations: readonly Taken[], now: number, ticket: number | undefined): void {
    const reads: ReadRequest[] = [];
    const leases: LeaseRequest[] = [];
    for (const { token, operation } of operations) {
      const asked = operation.operation;
      if (asked === undefined) continue;
      const claim = this.#tickets.claimOf(operation.token, () => needsOf(asked));
      if (!isRead(asked)) {
        this.#write({ token, operation }, asked, claim, now);
        continue;
      }
      const wanted = { isLocal: isLocalRead(asked), withRevision: showsRevision(asked), ticket };
      const deadline = now + operation.timeoutMs;
      const ofLeases = leaseReadOf(asked);
      if (ofLeases !== undefined) {
        leases.push({ token, read: ofLeases, deadline, claim });
        continue;
      }
      const read = stateReadOf(asked);
      if (read !== undefined) this.#takeState({ token, read, deadline, claim, ...wanted });
      else
        reads.push({ token, keys: keysOf(asked), stored: notLookedUp, deadline, claim, ...wanted });
    }
    if (reads.length > 0) this.read(reads);
    if (leases.length > 0) this.#askLeases(leases);
  }

  #askLeases(asked: readonly LeaseRequest[]): void {
    const now = this.#clock.monotonic();
    for (const { token } of asked) this.#pending.hand(token, now);
    this.#give({ type: 'LeasesAsked', asked, now });
  }

  /** The clock is read after the requests were taken in (R4). `current` looks up their keys. */
  read(reads: readonly ReadRequest[]): void {
    const now = this.#clock.monotonic();
    for (const { token } of reads) this.#pending.hand(token, now);
    this.#give({ type: 'ReadsReceived', reads, now });
  }

  /** The input with the versions that are committed at the moment of its step. */
  current(input: ChainInput): ChainInput {
    if (input.type !== 'ReadsReceived') return input;
    const reads = input.reads.map((read) => ({ ...read, stored: read.keys.map(this.#lookUp) }));
    return { ...input, reads };
  }

  readonly #lookUp = ({ key }: { readonly key: Uint8Array }): KeyValue | undefined => {
    const versions = this.#versions;
    const name = toMapKey(key);
    const row = versions.index.find(name, this.#newest());
    if (row === noRow) return undefined;
    return versions.cachedObject(row) ?? new Unloaded(() => versions.object(name, row));
  };

  /** The core has chosen the versions of a read. They never change, so their values may be loaded afterwards. */
  answerRead(token: Token, answer: ReadAnswer): void {
    if (answer.type === 'refused' || !answer.found.some((each) => each instanceof Unloaded)) {
      this.#pending.answerRead(token, answer);
      return;
    }
    // While the disk hangs no load ends, and a read takes up room even after its deadline.
    if (this.#loadingReads >= loadingReadsMax) {
      const text = `${this.#loadingReads} reads wait for the disk: at most ${loadingReadsMax}`;
      this.#pending.fail(token, new KeychainError('OVERLOADED', `${text}; try another node`));
      return;
    }
    this.#loadingReads += 1;
    Promise.all(answer.found.map((each) => (each instanceof Unloaded ? each.load() : each)))
      .finally(() => {
        this.#loadingReads -= 1;
      })
      .then(
        (found) => this.#pending.answerRead(token, { ...answer, found }),
        (error: unknown) => this.#pending.fail(token, this.#notLoaded(error)),
      );
  }

  #write(taken: Taken, asked: AskedWrite, claim: Claim | undefined, now: number): void {
    const { token, operation } = taken;
    if (this.#isFull()) {
      this.#pending.fail(token, this.#full());
      return;
    }
    const keys = new DecisionState(this.#versions, this.#newest);
    const mayRead = operationOf(asked).hasResults === true;
    let bytes = contentBytesOf(asked);
    for (const { key } of keysOf(asked)) {
      bytes += overheadBytes + (mayRead ? keys.valueBytes(toMapKey(key)) : 0);
    }
    const deadline = now + operation.timeoutMs;
    this.#collect({ token, operation, asked, claim, arrivedAt: now, deadline, keys, bytes });
  }

  #arrived(write: Write): ArrivedWrite {
    const { token, operation, asked, claim, arrivedAt, deadline, keys: stored } = write;
    return {
      token,
      asked,
      claim,
      stored,
      // Anew after a load: later ids confirm earlier ones, so ids must rise in the order of the writes.
      request: asked.value.request ?? this.#minted.next(arrivedAt),
      trace: operation.trace.byteLength === contextBytes ? operation.trace : noBytes,
      arrivedAt,
      deadline,
    };
  }

  /** Loads the values that the decision of a write lacked, and collects the write again. */
  #load(write: Write): void {
    const bytes = write.bytes + write.keys.missingBytes;
    if (this.#isFull()) {
      this.#pending.fail(write.token, this.#full());
      return;
    }
    this.#loadingBytes += bytes;
    write.keys
      .load()
      .finally(() => {
        this.#loadingBytes -= bytes;
      })
      .then(
        () => this.#collect({ ...write, bytes }),
        (error: unknown) => this.#pending.fail(write.token, notApplied(this.#notLoaded(error))),
      );
  }

  #isFull(): boolean {
    return this.#collectingBytes + this.#loadingBytes > stagedBytesMax;
  }

  #full(): KeychainError {
    const message = `writes of ${this.collectingBytes} bytes wait for the disk: at most ${stagedBytesMax}`;
    return new KeychainError('OVERLOADED', message);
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
    // No other input is being decided in this turn, so the step runs at once, and no commit comes before the loads.
    const taken = this.#takeBlock();
    const writes = taken.map((write) => this.#arrived(write));
    const now = this.#clock.monotonic();
    for (const write of writes) this.#pending.hand(write.token, now);
    this.#give({ type: 'WritesReceived', writes, now, wall: this.#clock.wall() });
    this.#pace(writes.length, this.#clock.monotonic() - now);
    for (const write of taken) if (write.keys.lacksValues) this.#load(write);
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
    const late = this.#collecting.filter(({ deadline }) => deadline <= now);
    if (late.length === 0) return;
    this.#collecting = this.#collecting.filter(({ deadline }) => deadline > now);
    for (const { bytes } of late) this.#collectingBytes -= bytes;
  }

  /** Sets the size of the next block, so that one turn takes about `blockMs`. */
  #pace(entries: number, milliseconds: number): void {
    const wanted = milliseconds > 0 ? (entries * blockMs) / milliseconds : blockEntriesMax;
    // A single long turn, e.g. for a garbage collection, says little.
    const next = (3 * this.#blockEntries + Math.min(wanted, blockEntriesMax)) / 4;
    this.#blockEntries = Math.max(blockEntriesMin, next);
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

  /** Bytes of writes that wait for the disk. */
  get collectingBytes(): number {
    return this.#collectingBytes + this.#loadingBytes;
  }

  get heldReads(): number {
    return this.#held.count;
  }

  /** Reads that wait for the disk, also after their deadline. */
  get loadingReads(): number {
    return this.#loadingReads;
  }

  /** After a turn: the disk may be free for the next block. */
  turned(input: ChainInput): void {
    if (input.type === 'Ticked') this.#dropLate(input.now);
    if (this.#collecting.length > 0 && !this.#isHeld) this.#flushSoon();
  }
}

function isStrongRead({ operation: { operation: asked } }: Taken): boolean {
  return asked !== undefined && !isForHead(asked) && !isLocalRead(asked);
}

/** If the object of a write can't be loaded, the core never decides the write: the caller may know that nothing was applied. */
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
