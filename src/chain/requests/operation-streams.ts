import { afterTurn, type Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { Portions } from '../../base/portions.js';
import { isRead, valueBytesOf } from '../../data/lookup.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type {
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
} from '../../gen/keychaindb/v1/kv.js';
import { smallBytes } from '../../rpc/response-budget.js';
import type { Channel, ChannelHandler } from '../../wire/channel.js';
import { errorResult } from '../../wire/operation-error.js';

/** Reads of one stream that are under way, and bytes of its results that wait to be fetched, before further reads wait. */
export const streamReadsMax = 1_024;
export const streamResultBytesMax = 16 << 20;
/** Operations and results of one stream that may wait; above this limit the stream ends. */
export const streamWaitingMax = 65_536;
/** Results in one message, which the proxy handles in one turn, and their bytes. */
export const resultsMax = 256;
const resultBytesMax = 2 << 20;
/** Releases before 0.4.0 take no larger message. A larger value goes alone. */
const sharedBytesMax = 8 << 20;

/** The node behind a stream. */
export interface StreamNode {
  readonly clock: Pick<Clock, 'monotonic' | 'soon'>;
  view(): View | undefined;
  execute(operations: readonly Operation[], answer: (result: OperationResult) => void): void;
}

/**
 * The operation stream (KV.Session) at a node: batches in, batches out. Results that become ready while a message is on its way
 * go with the next one. A refusal carries this node's view.
 */
export function acceptOperationStream(
  channel: Channel<SessionResponse>,
  node: StreamNode,
): ChannelHandler<SessionRequest> {
  const stream = new OperationStream(channel, node);
  return {
    message: ({ operations, cancelled }) => {
      // An empty message is a greeting; a message that only cancels reads is none.
      if (operations.length > 0 || cancelled.length === 0) stream.take(operations);
      stream.cancel(cancelled);
    },
    finished: () => stream.finish(),
    closed: () => stream.close(),
  };
}

/** A read that waits for room. */
interface Held {
  readonly read: Operation;
  /** Monotonic milliseconds. */
  readonly deadline: number;
}

/**
 * One operation stream. Results that the client doesn't fetch must not fill the memory: while too many reads are under way, or
 * too many bytes of results wait, further reads wait before they begin, and take only the memory of a key each. Writes are never
 * held up.
 */
class OperationStream {
  readonly #channel: Channel<SessionResponse>;
  readonly #node: StreamNode;
  readonly #answer = (result: OperationResult): void => this.#answered(result);
  readonly #answerRead = (result: OperationResult): void => {
    this.#reads -= 1;
    const isUnwanted = this.#cancelled.size > 0 && this.#cancelled.delete(result.id);
    // A read that was answered before its cancellation leaves its id behind.
    if (this.#reads === 0) this.#cancelled.clear();
    this.#answered(isUnwanted ? unwanted(result.id) : result);
    if (this.#held.length > 0) this.#resume();
  };
  readonly #portions: Portions<Operation>;
  /** Operations that wait for their portion. */
  #waitingOperations = 0;
  #results: OperationResult[] = [];
  /** Results with large values: the small ones go out first. */
  #large: OperationResult[] = [];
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
  #scheduled = false;
  #closed = false;
  /** Operations that have no result yet. */
  #unanswered = 0;
  #finished = false;

  constructor(channel: Channel<SessionResponse>, node: StreamNode) {
    this.#channel = channel;
    this.#node = node;
    this.#portions = new Portions(node.clock, (operations) => this.#begin(operations));
  }

  take(operations: readonly Operation[]): void {
    const results = this.#results.length + this.#large.length;
    const waiting = this.#waitingOperations + this.#held.length + results;
    if (waiting + operations.length > streamWaitingMax) {
      const limit = String(streamWaitingMax);
      const message = `more than ${limit} operations and answers of this stream wait: fetch answers first`;
      const error = new KeychainError('OVERLOADED', message, { limit });
      this.#channel.close('its answers are not fetched', error);
      return;
    }
    this.#unanswered += operations.length;
    this.#waitingOperations += operations.length;
    if (operations.length === 0) this.#greet();
    else this.#portions.add(operations);
  }

  #begin(operations: readonly Operation[]): void {
    this.#waitingOperations -= operations.length;
    const reads = operations.filter(({ operation }) => isRead(operation));
    if (reads.length < operations.length) {
      const writes =
        reads.length === 0 ? operations : operations.filter(({ operation }) => !isRead(operation));
      this.#node.execute(writes, this.#answer);
    }
    if (this.#held.length === 0 && reads.length <= this.#room) this.#read(reads);
    else if (reads.length > 0) {
      const now = this.#node.clock.monotonic();
      const held = reads.map((read) => ({ read, deadline: now + read.timeoutMs }));
      this.#held = this.#held.concat(held);
      this.#resume();
    }
  }

  /** Answers cancelled reads with an error, unless their result is already on its way. */
  cancel(ids: readonly number[]): void {
    if (ids.length === 0) return;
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
    if (this.#cancelled.size > 2 * streamReadsMax) this.#cancelled.clear();
    for (const id of ids) this.#cancelled.add(id);
  }

  /** The client sends nothing more: the stream ends after the last answer. */
  finish(): void {
    this.#finished = true;
    if (this.#unanswered === 0 && this.#results.length + this.#large.length === 0) {
      this.#channel.close('every operation was answered');
    }
  }

  /**
   * Answers a greeting: the client learns that the link works, and which chain it reaches. Greetings are repeated on an idle
   * stream, but a view goes out only once.
   */
  #greet(): void {
    const view = this.#node.view();
    const isShown = view?.epoch === this.#shown;
    if (view === undefined) this.#owesView = true;
    else this.#shown = view.epoch;
    this.#channel.send({ results: [], view: isShown ? undefined : view });
  }

  /** Reads that may begin now. */
  get #room(): number {
    return this.#resultBytes > streamResultBytesMax ? 0 : streamReadsMax - this.#reads;
  }

  #read(reads: readonly Operation[]): void {
    if (reads.length === 0) return;
    this.#reads += reads.length;
    this.#node.execute(reads, this.#answerRead);
  }

  /** Begins as many held reads as there is room for; reads that are answered at once make room for more. */
  #resume(): void {
    if (this.#resuming || this.#closed) return;
    this.#resuming = true;
    for (let room = this.#room; room > 0 && this.#held.length > 0; room = this.#room) {
      const next = this.#held.slice(0, room);
      this.#held = this.#held.slice(room);
      const now = this.#node.clock.monotonic();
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
    if (this.#closed) return;
    const bytes = valueBytesOf(result);
    this.#resultBytes += bytes;
    if (bytes > smallBytes) this.#large.push(result);
    else this.#results.push(result);
    if (result.result?.$case === 'error') this.#refused = true;
    if (this.#scheduled) return;
    this.#scheduled = true;
    afterTurn(this.#send);
  }

  readonly #send = (): void => {
    const channel = this.#channel;
    while (!this.#closed && !channel.isClosed) {
      const hasResults = this.#results.length + this.#large.length > 0;
      if (channel.queued > 0 && (hasResults || this.#finished)) {
        void channel.drained().then(this.#send);
        return;
      }
      if (!hasResults) break;
      channel.send({ results: this.#take(), view: this.#newView() });
      if (this.#held.length > 0) this.#resume();
    }
    this.#scheduled = false;
    if (this.#finished) this.finish();
  };

  /** Small results first: a read of a few bytes never waits for the large values of others. */
  #take(): readonly OperationResult[] {
    let bytes = 0;
    let count = 0;
    for (const result of this.#results) {
      bytes += valueBytesOf(result);
      count += 1;
      if (bytes > resultBytesMax / 2 || count === resultsMax) break;
    }
    const taken = this.#results.splice(0, count);
    while (this.#large[0] !== undefined) {
      const more = valueBytesOf(this.#large[0]);
      // One large value goes with the small results, however large it is; others only if they fit.
      const isFirst = taken.length === count;
      const most = isFirst ? sharedBytesMax - resultBytesMax / 2 : resultBytesMax;
      if (taken.length > 0 && bytes + more > most) break;
      bytes += more;
      taken.push(this.#large[0]);
      this.#large.shift();
    }
    this.#resultBytes -= bytes;
    return taken;
  }

  /** The view, if this stream hasn't carried it yet, and a request was refused or there was no view for the greeting. */
  #newView(): View | undefined {
    const view = this.#node.view();
    const isWanted = this.#refused || this.#owesView;
    if (!isWanted || view === undefined || view.epoch <= this.#shown) return undefined;
    this.#refused = false;
    this.#owesView = false;
    this.#shown = view.epoch;
    return view;
  }

  close(): void {
    this.#closed = true;
    this.#portions.clear();
    this.#results = [];
    this.#large = [];
    this.#held = [];
  }
}

function unwanted(id: number): OperationResult {
  const message = 'nobody waits for this read any more; it was not answered';
  return errorResult(id, new KeychainError('DEADLINE', message));
}
