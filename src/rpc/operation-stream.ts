import { afterTurn, type Clock } from '../base/clock.js';
import { KeychainError, overloaded } from '../base/errors.js';
import { streamOperationsMax } from '../base/limits.js';
import { memoryBounds } from '../base/memory-bounds.js';
import { TimeSlices } from '../base/time-slices.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type {
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
} from '../gen/keychaindb/v1/kv.js';
import { isRead, valueBytesOf } from '../model/operations/lookup.js';
import { smallBytes } from './response-budget.js';
import type { Channel, ChannelHandler } from './streams/channel.js';
import { errorResult } from './streams/operation-error.js';

/** Bytes of the values in one message. */
const resultBytesMax = 2 << 20;
/** The same if one large value joins small results: gRPC clients take 4 MiB by default. A larger value goes alone. */
const sharedBytesMax = 3 << 20;

/** How a role serves one stream. */
export interface StreamPolicy {
  /** Operations without a fetched result; further ones are refused. */
  readonly operationsMax: number;
  /** Operations and results that may wait; above this limit the stream ends. */
  readonly waitingMax: number;
  /** Reads under way, and bytes of unfetched results, before further reads wait. */
  readonly readsMax: number;
  readonly unfetchedBytesMax: number;
  /** Results in one message, which the caller handles in one turn. */
  readonly resultsMax: number;
  /** The caller is a proxy: it may cancel reads, gets each view once, also with a refusal, and gets results within the turn. */
  readonly servesProxy: boolean;
}

/** A proxy bounds its own operations. */
export const nodePolicy: StreamPolicy = {
  operationsMax: Number.POSITIVE_INFINITY,
  waitingMax: 65_536,
  readsMax: 1_024,
  unfetchedBytesMax: memoryBounds.nodeResults.each,
  resultsMax: 256,
  servesProxy: true,
};

/** Large reads of a client wait in the budget of its connection, where they do not hold up small ones. */
export const proxyPolicy: StreamPolicy = {
  operationsMax: streamOperationsMax,
  waitingMax: 2 * streamOperationsMax,
  readsMax: streamOperationsMax,
  unfetchedBytesMax: Number.POSITIVE_INFINITY,
  resultsMax: 1_024,
  servesProxy: false,
};

/** The node or proxy behind a stream. */
export interface StreamHost {
  readonly clock: Pick<Clock, 'monotonic' | 'soon'>;
  view(): View | undefined;
  execute(operations: readonly Operation[], answer: (result: OperationResult) => void): void;
  /** The stream holds this result no longer: it was sent, or dropped. */
  release?(result: OperationResult): void;
}

/** A read that waits to begin. */
interface Held {
  readonly read: Operation;
  /** Monotonic milliseconds. */
  readonly deadline: number;
}

/**
 * Serves KV.Session, at a node and at a proxy: batches in, batches out. Each operation runs by itself. Results that become ready
 * while a message is on its way go with the next one.
 *
 * Results that the client doesn't fetch must not fill the memory: while too many reads are under way, or
 * too many bytes of results wait, further reads wait before they begin, and take only the memory of a key each. Writes are never
 * held up.
 */
export class OperationStream implements ChannelHandler<SessionRequest> {
  readonly #channel: Channel<SessionResponse>;
  readonly #policy: StreamPolicy;
  readonly #host: StreamHost;
  readonly #answer = (result: OperationResult): void => this.#answered(result);
  readonly #answerRead = (result: OperationResult): void => {
    this.#reads -= 1;
    const isUnwanted = this.#cancelled.size > 0 && this.#cancelled.delete(result.id);
    // A read that was answered before its cancellation leaves its id behind.
    if (this.#reads === 0) this.#cancelled.clear();
    this.#answered(isUnwanted ? unwanted(result.id) : result);
    if (this.#held.length > 0) this.#resume();
  };
  readonly #slices: TimeSlices<Operation>;
  /** Operations that wait for their slice. */
  #waitingOperations = 0;
  #results: OperationResult[] = [];
  /** Results with large values: the small ones go out first. */
  #large: OperationResult[] = [];
  /** The first large result did not fit into the last message. */
  #isLargeDue = false;
  /** Bytes of the values in both lists. */
  #resultBytes = 0;
  /** Reads under way. */
  #reads = 0;
  #held: Held[] = [];
  /** Reads under way that nobody waits for. */
  readonly #cancelled = new Set<number>();
  #resuming = false;
  #shown = -1;
  #refused = false;
  #owesView = false;
  #hasNamedCluster = false;
  #scheduled = false;
  #closed = false;
  /** Operations that have no result yet. */
  #unanswered = 0;
  #finished = false;
  /** Set when the process stops: the answer to further operations, and the end of the stream. */
  #stopping: KeychainError | undefined;

  constructor(channel: Channel<SessionResponse>, policy: StreamPolicy, host: StreamHost) {
    this.#channel = channel;
    this.#policy = policy;
    this.#host = host;
    this.#slices = new TimeSlices(host.clock, (operations) => this.#begin(operations));
  }

  message({ operations, cancelled }: SessionRequest): void {
    const { waitingMax, servesProxy } = this.#policy;
    const waiting = this.#waitingOperations + this.#held.length + this.#unfetched;
    if (waiting > waitingMax) {
      this.#channel.close('its answers are not fetched', tooMany(waiting, waitingMax));
      return;
    }
    const cancels = servesProxy && cancelled.length > 0;
    if (operations.length > 0) this.#admit(operations);
    else if (!cancels) this.#greet();
    if (cancels) this.#cancel(cancelled);
  }

  get #unfetched(): number {
    return this.#results.length + this.#large.length;
  }

  #admit(operations: readonly Operation[]): void {
    const { operationsMax } = this.#policy;
    const open = this.#unanswered + this.#unfetched;
    const free = this.#stopping === undefined ? Math.max(0, operationsMax - open) : 0;
    this.#unanswered += operations.length;
    let admitted = operations;
    if (operations.length > free) {
      const refusal = this.#stopping ?? tooMany(open + operations.length, operationsMax);
      for (const { id } of operations.slice(free)) this.#answered(errorResult(id, refusal));
      admitted = operations.slice(0, free);
    }
    this.#waitingOperations += admitted.length;
    this.#slices.add(admitted);
  }

  #begin(operations: readonly Operation[]): void {
    this.#waitingOperations -= operations.length;
    const reads = operations.filter(({ operation }) => isRead(operation));
    if (reads.length < operations.length) {
      const writes =
        reads.length === 0 ? operations : operations.filter(({ operation }) => !isRead(operation));
      this.#host.execute(writes, this.#answer);
    }
    if (this.#held.length === 0 && reads.length <= this.#freeReads) this.#read(reads);
    else if (reads.length > 0) {
      const now = this.#host.clock.monotonic();
      const held = reads.map((read) => ({ read, deadline: now + read.timeoutMs }));
      this.#held = this.#held.concat(held);
      this.#resume();
    }
  }

  /** Answers cancelled reads with an error, unless their result is already on its way. */
  #cancel(ids: readonly number[]): void {
    const cancelled = new Set(ids);
    const held = this.#held.filter(({ read }) => cancelled.has(read.id));
    if (held.length > 0) this.#held = this.#held.filter(({ read }) => !cancelled.has(read.id));
    const large = this.#large.filter(({ id }) => cancelled.has(id));
    if (large.length > 0) this.#large = this.#large.filter(({ id }) => !cancelled.has(id));
    for (const result of large) {
      this.#resultBytes -= valueBytesOf(result);
      this.#unanswered += 1;
      this.#answered(unwanted(result.id));
    }
    for (const { read } of held) this.#answered(unwanted(read.id));
    if (this.#reads === 0) return;
    // Ids of reads that were already answered pile up. Forgetting all ids only means that some reads are answered in vain.
    if (this.#cancelled.size > 2 * this.#policy.readsMax) this.#cancelled.clear();
    for (const id of ids) this.#cancelled.add(id);
  }

  /** The client sends nothing more: the stream ends after the last answer. */
  finished(): void {
    this.#finished = true;
    if (this.#unanswered === 0 && this.#unfetched === 0) {
      this.#channel.close('every operation was answered', this.#stopping);
    }
  }

  /** A client gets the answers that it waits for. A proxy sends its operations to another node at once. */
  drain(error: KeychainError): void {
    this.#stopping = error;
    if (this.#policy.servesProxy) this.#channel.close(error.message, error);
    else this.finished();
  }

  /** Answers a ping: the caller learns that the link works, and which chain it reaches. */
  #greet(): void {
    const view = this.#host.view();
    const isShown = this.#policy.servesProxy && view?.epoch === this.#shown;
    if (view === undefined) this.#owesView = true;
    else this.#shown = view.epoch;
    this.#channel.send({ results: [], view: isShown ? undefined : view });
  }

  /** Reads that may begin now. */
  get #freeReads(): number {
    const { readsMax, unfetchedBytesMax } = this.#policy;
    return this.#resultBytes > unfetchedBytesMax ? 0 : readsMax - this.#reads;
  }

  #read(reads: readonly Operation[]): void {
    if (reads.length === 0) return;
    this.#reads += reads.length;
    this.#host.execute(reads, this.#answerRead);
  }

  /** Begins held reads up to the limit; reads that are answered at once let more begin. */
  #resume(): void {
    if (this.#resuming || this.#closed) return;
    this.#resuming = true;
    for (let free = this.#freeReads; free > 0 && this.#held.length > 0; free = this.#freeReads) {
      const next = this.#held.slice(0, free);
      this.#held = this.#held.slice(free);
      const now = this.#host.clock.monotonic();
      const late = next.filter(({ deadline }) => deadline <= now);
      for (const { read } of late) this.#answered(unwanted(read.id));
      this.#read(
        next
          .filter(({ deadline }) => deadline > now)
          .map(({ read, deadline }) => ({ ...read, timeoutMs: Math.ceil(deadline - now) })),
      );
    }
    this.#resuming = false;
  }

  #answered(result: OperationResult): void {
    this.#unanswered -= 1;
    if (this.#closed) {
      this.#host.release?.(result);
      return;
    }
    const bytes = valueBytesOf(result);
    this.#resultBytes += bytes;
    if (bytes > smallBytes) this.#large.push(result);
    else this.#results.push(result);
    if (result.result?.$case === 'error') this.#refused = true;
    if (this.#scheduled) return;
    this.#scheduled = true;
    if (this.#policy.servesProxy) afterTurn(this.#send);
    else this.#host.clock.soon(this.#send);
  }

  readonly #send = (): void => {
    const channel = this.#channel;
    while (!this.#closed && !channel.isClosed) {
      const hasResults = this.#unfetched > 0;
      if (channel.queued > 0 && (hasResults || this.#finished)) {
        void channel.drained().then(this.#send);
        return;
      }
      if (!hasResults) break;
      const results = this.#take();
      channel.send(
        this.#policy.servesProxy ? { results, view: this.#newView() } : this.#toClient(results),
      );
      for (const result of results) this.#host.release?.(result);
      if (this.#held.length > 0) this.#resume();
    }
    this.#scheduled = false;
    if (this.#finished) this.finished();
  };

  /** Small results first: a read of a few bytes never waits for the large values of others. */
  #take(): readonly OperationResult[] {
    let bytes = 0;
    let count = 0;
    for (const result of this.#isLargeDue && this.#large.length > 0 ? [] : this.#results) {
      bytes += valueBytesOf(result);
      count += 1;
      if (bytes > resultBytesMax / 2 || count === this.#policy.resultsMax) break;
    }
    const taken = this.#results.splice(0, count);
    while (this.#large[0] !== undefined) {
      const more = valueBytesOf(this.#large[0]);
      const most = taken.length === count ? sharedBytesMax : resultBytesMax;
      if (taken.length > 0 && bytes + more > most) break;
      bytes += more;
      taken.push(this.#large[0]);
      this.#large.shift();
    }
    this.#isLargeDue = taken.length === count && this.#large.length > 0;
    this.#resultBytes -= bytes;
    return taken;
  }

  #toClient(results: readonly OperationResult[]): SessionResponse {
    const clusterId = this.#hasNamedCluster ? undefined : this.#host.view()?.clusterId;
    if (clusterId === undefined) return { results, view: undefined };
    this.#hasNamedCluster = true;
    return { results, view: undefined, clusterId };
  }

  /** The view, if this stream hasn't carried it yet, and a request was refused or there was no view for the greeting. */
  #newView(): View | undefined {
    const view = this.#host.view();
    const isWanted = this.#refused || this.#owesView;
    if (!isWanted || view === undefined || view.epoch <= this.#shown) return undefined;
    this.#refused = false;
    this.#owesView = false;
    this.#shown = view.epoch;
    return view;
  }

  /** Operations under way run to their end; their results go nowhere. */
  closed(): void {
    this.#closed = true;
    this.#slices.clear();
    for (const result of [...this.#results, ...this.#large]) this.#host.release?.(result);
    this.#results = [];
    this.#large = [];
    this.#held = [];
  }
}

function unwanted(id: number): OperationResult {
  const message = 'nobody waits for this read any more; it was not answered';
  return errorResult(id, new KeychainError('DEADLINE', message));
}

function tooMany(actual: number, limit: number): KeychainError {
  const message = `${actual} operations of this session wait and the limit is ${limit}: fetch answers first`;
  return overloaded(message, actual, limit);
}
