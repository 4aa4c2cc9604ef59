import type { Clock } from '../base/clock.js';
import type { KeychainError, Reason } from '../base/errors.js';
import { streamOperationsMax } from '../base/limits.js';
import { RenewingMap } from '../base/renewing-map.js';
import type { OperationResult, SessionRequest, SessionResponse } from '../gen/keychaindb/v1/kv.js';
import type { Asked } from '../model/operations/operation.js';
import { answerWithinMs } from '../rpc/call.js';
import type { LastCluster } from '../rpc/retry/watches.js';
import { BatchSender } from '../rpc/streams/batch-sender.js';
import type { Channel, ChannelHandler } from '../rpc/streams/channel.js';
import { toOperationError } from '../rpc/streams/operation-error.js';
import { messageLimits, silenceMs } from './limits.js';

/** How an attempt on a stream ended. */
export type CallEnd =
  | { readonly type: 'heard'; readonly result: OperationResult['result'] }
  /** No channel has taken the call. */
  | { readonly type: 'unsent' }
  /** A channel has taken the call, and closed. */
  | { readonly type: 'lost' }
  /** The connection is open and dead. Another end may follow. */
  | { readonly type: 'timedOut' }
  /** The client was closed. */
  | { readonly type: 'closed'; readonly hasLeft: boolean };

/** One attempt of an operation, on its way to an endpoint and back. */
export class SessionCall {
  readonly asked: Asked;
  /** Trace context (src/rpc/streams/trace-context.ts). */
  readonly trace: Uint8Array;
  /** Approximate size of the operation in a message. */
  readonly bytes: number;
  /** On the monotonic clock. The call does not end by itself then: its owner abandons it. */
  readonly deadline: number;
  /** Called once, unless the call was abandoned; `timedOut` may come before. */
  readonly ended: (end: CallEnd) => void;
  /** The stream on which the call waits for its answer. Only the stream changes this and the following fields. */
  stream: OperationStream | undefined = undefined;
  id = 0;
  sentAt = 0;

  constructor(
    asked: Asked,
    trace: Uint8Array,
    bytes: number,
    deadline: number,
    ended: (end: CallEnd) => void,
  ) {
    this.asked = asked;
    this.trace = trace;
    this.bytes = bytes;
    this.deadline = deadline;
    this.ended = ended;
  }
}

export interface OperationStreamOptions {
  readonly clock: Clock;
  /** Of the user. */
  readonly token: (() => string | undefined) | undefined;
  readonly lastCluster: LastCluster | undefined;
  dial(handler: ChannelHandler<SessionResponse>): Channel<SessionRequest>;
  /** The stream has brought answers, or fewer operations wait for it. */
  onDrain(stream: OperationStream): void;
  /** The stream closed by itself; its calls are ended after this. */
  lost(stream: OperationStream): void;
}

export const unsent: CallEnd = { type: 'unsent' };
export const lost = { type: 'lost' } as const;
const timedOut: CallEnd = { type: 'timedOut' };

/** With these errors a proxy refuses a stream before it reads any operation. */
const atOpening: ReadonlySet<Reason> = new Set<Reason>([
  'TLS_NEEDED',
  'CERTIFICATE_NEEDED',
  'ROLE_NEEDED',
]);

export function refusedWith(error: KeychainError): CallEnd {
  return { type: 'heard', result: { $case: 'error', value: toOperationError(error) } };
}

/** Operations on one KV.Session stream, from when it is dialed until it ends. */
export class OperationStream {
  readonly #options: OperationStreamOptions;
  readonly #channel: Channel<SessionRequest>;
  readonly #sender: BatchSender<SessionCall, SessionRequest>;
  /** By id. Abandoned calls stay until they are answered, because the proxy counts them until then. */
  readonly #inFlight = new RenewingMap<number, SessionCall>();
  /** Calls in flight that were not abandoned. */
  #awaited = 0;
  #nextId = 1;
  #heardAt = Number.NEGATIVE_INFINITY;
  #isOver = false;

  constructor(options: OperationStreamOptions) {
    this.#options = options;
    this.#channel = options.dial({
      message: (response) => this.#hear(response),
      closed: (_reason, error) => {
        // A channel may close before `dial` has returned it.
        queueMicrotask(() => this.#lost(error));
      },
    });
    this.#sender = new BatchSender(
      this.#channel,
      messageLimits,
      (calls) => this.#message(calls),
      options.clock,
    );
  }

  /** True if the stream has as many operations as a proxy allows. */
  get isFull(): boolean {
    return this.#inFlight.size >= streamOperationsMax;
  }

  get isAwaited(): boolean {
    return this.#awaited > 0;
  }

  get hasHeard(): boolean {
    return this.#heardAt > Number.NEGATIVE_INFINITY;
  }

  /** Call this only while the stream isn't full. */
  send(call: SessionCall): void {
    call.stream = this;
    call.id = this.#nextId;
    call.sentAt = this.#options.clock.monotonic();
    this.#nextId += 1;
    this.#inFlight.set(call.id, call);
    this.#awaited += 1;
    this.#sender.add(call, call.bytes);
  }

  /** For a call that waits on this stream. True: no channel has taken the call, and none will. */
  abandon(call: SessionCall): boolean {
    call.stream = undefined;
    this.#awaited -= 1;
    const isUnsent = this.#sender.remove(call);
    if (isUnsent) this.#inFlight.delete(call.id);
    this.#options.onDrain(this);
    return isUnsent;
  }

  /** Has no message arrived for a while, during which this call waited here? */
  isSilent(call: SessionCall): boolean {
    if (call.stream !== this) return false;
    return this.#options.clock.monotonic() - Math.max(call.sentAt, this.#heardAt) >= silenceMs;
  }

  /** True while operations wait here and no answer has come for `milliseconds`. */
  isQuietFor(milliseconds: number): boolean {
    return this.isAwaited && this.#options.clock.monotonic() - this.#heardAt >= milliseconds;
  }

  /** The connection is dead: operations that wait here are sent again elsewhere. Late answers on this stream still count. */
  giveUp(): void {
    for (const call of [...this.#inFlight.values()]) {
      if (call.stream === this) call.ended(timedOut);
    }
  }

  /** Ends the stream; waiting calls end with `closed`. */
  close(reason: string): void {
    const waiting = this.#end();
    this.#channel.close(reason);
    for (const [call, isUnsent] of waiting) call.ended({ type: 'closed', hasLeft: !isUnsent });
  }

  /** Made when the message leaves, so that the proxy gets the time that is left then. */
  #message(calls: readonly SessionCall[]): SessionRequest {
    const now = this.#options.clock.monotonic();
    const token = this.#options.token?.();
    return {
      operations: calls.map(({ id, deadline, trace, asked }) => ({
        id,
        timeoutMs: Math.ceil(answerWithinMs(deadline - now)),
        trace,
        token,
        operation: asked,
      })),
      cancelled: [],
    };
  }

  #hear({ results, clusterId }: SessionResponse): void {
    if (this.#isOver) return;
    const { lastCluster } = this.#options;
    if (lastCluster !== undefined && clusterId !== undefined) lastCluster.id = clusterId;
    this.#heardAt = this.#options.clock.monotonic();
    for (const { id, result } of results) {
      const call = this.#inFlight.get(id);
      if (call === undefined) continue;
      this.#inFlight.delete(id);
      // The call was abandoned: nobody waits for the answer.
      if (call.stream !== this) continue;
      call.stream = undefined;
      this.#awaited -= 1;
      call.ended({ type: 'heard', result });
    }
    this.#options.onDrain(this);
  }

  #lost(error: KeychainError | undefined): void {
    if (this.#isOver) return;
    const waiting = this.#end();
    this.#options.lost(this);
    const refused = error && atOpening.has(error.reason) ? refusedWith(error) : undefined;
    for (const [call, isUnsent] of waiting) call.ended(refused ?? (isUnsent ? unsent : lost));
  }

  /** Ends the stream. Returns the waiting calls, each with true if it never left. */
  #end(): readonly (readonly [SessionCall, boolean])[] {
    this.#isOver = true;
    const never = new Set(this.#sender.waiting);
    const waiting: (readonly [SessionCall, boolean])[] = [];
    for (const call of this.#inFlight.values()) {
      if (call.stream !== this) continue;
      call.stream = undefined;
      waiting.push([call, never.has(call)]);
    }
    this.#awaited = 0;
    this.#inFlight.clear();
    return waiting;
  }
}
