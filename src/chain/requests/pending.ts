import type { Clock } from '../../base/clock.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import { RareNotice } from '../../base/rare-notice.js';
import { RenewingMap } from '../../base/renewing-map.js';
import type {
  LogPosition,
  Operation,
  OperationResult,
  Served,
} from '../../gen/keychaindb/v1/kv.js';
import type { EventLog } from '../../log/event-log.js';
import type { Records } from '../../log/records.js';
import type { Tickets } from '../../model/auth/tickets.js';
import { operationNamed, valueBytesOf, verbOf } from '../../model/operations/lookup.js';
import type { Answer, ReadOperation, WriteOperation } from '../../model/operations/operation.js';
import { toOperationError } from '../../rpc/streams/operation-error.js';
import type { ChainInput } from '../protocol/inputs.js';
import type { Token } from '../protocol/messages.js';
import type { NodeState } from '../protocol/state.js';
import type { VersionStore } from '../store/version-store.js';

/** The parts of a node that its requests need. */
export interface RequestParts {
  readonly state: NodeState;
  readonly clock: Clock;
  readonly versions: VersionStore;
  readonly log: EventLog;
  readonly records: Pick<Records, 'get'>;
  /** Requests and watches share one reader of tokens. */
  readonly tickets: Tickets;
  readonly notice?: ((text: string) => void) | undefined;
  give(input: ChainInput): void;
}

/** A request that waits for its answer. Times are monotonic milliseconds. */
export interface Pending {
  readonly token: Token;
  readonly request: Operation;
  readonly operation: ReadOperation | WriteOperation;
  readonly beganAt: number;
  readonly deadline: number;
  readonly answer: (result: OperationResult) => void;
  /** When the core got the request. It may have staged a write since, so a late answer is "outcome unknown". */
  handedAt: number | undefined;
  /** When the tail's answer came; 0: the tail wasn't asked. */
  tailAt: number;
  /** Has left before the commit (R15). The write stays here until the commit only for metrics and traces. */
  stagedAnswer: Answer | KeychainError | undefined;
}

type Answered = (pending: Pending, result: OperationResult['result']) => void;

export function resultOf(answer: Answer | KeychainError): OperationResult['result'] {
  return answer instanceof KeychainError
    ? { $case: 'error', value: toOperationError(answer) }
    : answer;
}

/** The requests that wait for their answer, by token. Each is answered once, at its deadline at the latest. */
export class PendingRequests {
  readonly #parts: RequestParts;
  readonly #answered: Answered;
  readonly #notice: RareNotice;
  readonly #waiting = new RenewingMap<Token, Pending>();
  #next = 1;

  /** @param answered called once for every request, when its answer goes out */
  constructor(parts: RequestParts, answered: Answered) {
    this.#parts = parts;
    this.#answered = answered;
    this.#notice = new RareNotice(parts.notice);
  }

  add(request: Operation, now: number, answer: Pending['answer']): Pending {
    const pending: Pending = {
      token: this.#next++,
      request,
      operation: operationNamed(verbOf(request)),
      beganAt: now,
      deadline: now + request.timeoutMs,
      answer,
      handedAt: undefined,
      tailAt: 0,
      stagedAnswer: undefined,
    };
    this.#waiting.set(pending.token, pending);
    return pending;
  }

  get(token: Token): Pending | undefined {
    return this.#waiting.get(token);
  }

  /** True: a read has larger values than its caller takes now. The caller was told their size, and asks again. */
  withholds(token: Token, withheldBytes: number): boolean {
    const pending = this.#waiting.get(token);
    if (pending === undefined || withheldBytes <= (pending.request.valueBytesMax ?? Infinity))
      return false;
    this.#waiting.delete(token);
    pending.answer({ id: pending.request.id, withheldBytes, result: undefined });
    return true;
  }

  /** @param staged the entry of a write that is not committed yet; the write is settled once more */
  settle(token: Token, answer: Answer | KeychainError, staged?: LogPosition): void {
    const pending = this.#waiting.get(token);
    if (pending === undefined) return;
    const { id, valueBytesMax } = pending.request;
    const result = resultOf(answer);
    if (staged !== undefined) {
      pending.stagedAnswer = answer;
      pending.answer({ id, result, staged });
      return;
    }
    const isBounded = valueBytesMax !== undefined && pending.operation.isRead;
    if (isBounded && this.withholds(token, valueBytesOf({ result }))) return;
    this.#waiting.delete(token);
    if (pending.stagedAnswer === undefined) pending.answer({ id, result });
    this.#answered(pending, result);
  }

  /** Answers overdue requests; the core forgets them by the same deadlines. */
  expire(now: number): void {
    for (const pending of this.#waiting.values()) {
      if (pending.deadline > now) continue;
      const error = new KeychainError('DEADLINE', 'the deadline passed; nothing was applied');
      const unknown = 'the deadline passed before the write was committed: it may be applied yet';
      this.#giveUp(pending, error, unknown);
    }
  }

  failAll(error: KeychainError): void {
    const unknown = `${error.message}: the write may be applied yet`;
    for (const pending of this.#waiting.values()) this.#giveUp(pending, error, unknown);
  }

  #giveUp({ token, operation, handedAt }: Pending, error: KeychainError, unknown: string): void {
    const mayBeApplied = !operation.isRead && handedAt !== undefined;
    this.settle(token, mayBeApplied ? new KeychainError('OUTCOME_UNKNOWN', unknown) : error);
  }

  /** @param revision the newest one, or that of a local read, if the answer is to name it */
  served(
    revision?: number,
    askedTail = false,
    watermark = this.#parts.state.ledger.watermark.index,
  ): Served {
    const { self, active, chainId } = this.#parts.state;
    const epoch = active?.epoch ?? 0;
    return { node: self.id, epoch, watermark, askedTail, chainId, revision };
  }

  /** A value could not be loaded. The core hears of damage, which lasts. Other faults may pass: they are only logged, and not every time. */
  notLoaded(thrown: unknown): KeychainError {
    const error = KeychainError.from(thrown);
    const { message: what } = error;
    const now = this.#parts.clock.monotonic();
    if (isDamage(error)) this.#parts.give({ type: 'DamageFound', what, now });
    else if (error.reason === 'INTERNAL') this.#notice.say(`requests fail: ${what}`, now);
    return error;
  }
}
