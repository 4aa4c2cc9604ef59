import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { Portions } from '../base/portions.js';
import { isRead, showsValues, valueBytesOf } from '../data/lookup.js';
import type {
  Operation,
  OperationResult,
  SessionRequest,
  SessionResponse,
} from '../gen/keychaindb/v1/kv.js';
import { messageLimits, streamOperationsMax } from '../proxy/routing/limits.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import { callerWaits } from '../rpc/call.js';
import type { ResponseBudget } from '../rpc/response-budget.js';
import { BatchSender } from '../wire/batch-sender.js';
import type { Channel, ChannelHandler } from '../wire/channel.js';
import { errorResult } from '../wire/operation-error.js';

/** Bytes of a result besides its value. */
const overheadBytes = 64;

/** Serves KV.Session to one client: every operation of a batch runs by itself, and answers are sent as they are ready. */
export class OperationStream implements ChannelHandler<SessionRequest> {
  readonly #proxy: ProxyHandle;
  readonly #clock: Omit<Clock, 'wall'>;
  readonly #channel: Channel<SessionResponse>;
  readonly #budget: ResponseBudget;
  readonly #sender: BatchSender<OperationResult, SessionResponse>;
  readonly #portions: Portions<Operation>;
  #inFlight = 0;
  #isFinished = false;
  /** Set when the process stops: the answer to further operations, and the end of the session. */
  #stopping: KeychainError | undefined;

  constructor(
    proxy: ProxyHandle,
    clock: Omit<Clock, 'wall'>,
    budget: ResponseBudget,
    channel: Channel<SessionResponse>,
  ) {
    this.#proxy = proxy;
    this.#clock = clock;
    this.#channel = channel;
    this.#budget = budget;
    this.#sender = new BatchSender<OperationResult, SessionResponse>(
      channel,
      messageLimits,
      (results) => ({ results, view: undefined }),
      clock,
      undefined,
      (results) => this.#sent(results),
    );
    this.#portions = new Portions(clock, (operations) => this.#run(operations));
  }

  message({ operations }: SessionRequest): void {
    if (operations.length === 0) this.#channel.send({ results: [], view: this.#proxy.view });
    const { waiting } = this.#sender;
    // Unfetched answers count too: this bounds the memory of waiting answers.
    if (waiting.length > 2 * streamOperationsMax) {
      this.#channel.close('its answers are not fetched', overloaded(waiting.length));
      return;
    }
    const admitted = operations.filter((operation) => this.#admit(operation));
    const { token } = this.#channel;
    // Clients that open the stream with a token need not repeat it.
    const named = (each: Operation): Operation => ({ ...each, token: each.token ?? token });
    this.#portions.add(token === undefined ? admitted : admitted.map(named));
  }

  /** Counts an operation as in flight. False: it is refused. */
  #admit({ id }: Operation): boolean {
    this.#inFlight += 1;
    const actual = this.#inFlight + this.#sender.waiting.length;
    if (actual <= streamOperationsMax && this.#stopping === undefined) return true;
    this.#answer(errorResult(id, this.#stopping ?? overloaded(actual)));
    return false;
  }

  #run(operations: readonly Operation[]): void {
    const now = this.#clock.monotonic();
    for (const operation of operations) {
      const until = now + callerWaits(operation);
      const done = showsValues(operation.operation)
        ? this.#read(operation, until)
        : this.#proxy.execute(operation);
      void done.then(this.#answer);
    }
  }

  /** Runs an operation that may have to wait until there is memory for its values. */
  #read(operation: Operation, until: number): Promise<OperationResult> {
    const { id, trace, token, operation: asked } = operation;
    const leftMs = (): number => Math.max(1, Math.ceil(until - this.#clock.monotonic()));
    return this.#budget.read({
      id,
      isWrite: !isRead(asked),
      ask: (valueBytesMax) => {
        if (this.#channel.isClosed) return Promise.resolve({ id, result: undefined });
        return this.#proxy.execute({
          id,
          timeoutMs: leftMs(),
          trace,
          operation: asked,
          valueBytesMax,
          token,
        });
      },
      leftMs,
    });
  }

  /** A field and not a method: one function serves all operations of the stream. */
  readonly #answer = (result: OperationResult): void => {
    this.#inFlight -= 1;
    if (this.#channel.isClosed) this.#budget.give(result);
    else this.#sender.add(result, valueBytesOf(result) + overheadBytes);
  };

  #sent(results: readonly OperationResult[]): void {
    for (const result of results) this.#budget.give(result);
    this.#endWhenAnswered();
  }

  finished(): void {
    this.#isFinished = true;
    this.#endWhenAnswered();
  }

  drain(error: KeychainError): void {
    this.#stopping = error;
    this.finished();
  }

  /** A client that has ended its sending side gets every answer before the session ends. */
  #endWhenAnswered(): void {
    if (this.#isFinished && this.#inFlight === 0 && this.#sender.waiting.length === 0) {
      this.#channel.close('every operation was answered', this.#stopping);
    }
  }

  closed(): void {
    // Operations in flight run to their end; their answers go nowhere.
    this.#portions.clear();
    for (const result of this.#sender.waiting) this.#budget.give(result);
  }
}

function overloaded(actual: number): KeychainError {
  const limit = streamOperationsMax;
  return new KeychainError(
    'OVERLOADED',
    `${actual} operations of this session wait and the limit is ${limit}: fetch answers first`,
    { limit: String(limit), actual: String(actual), flag: '' },
  );
}
