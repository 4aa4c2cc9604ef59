import { KeychainError } from '../../base/errors.js';
import { youngMap } from '../../base/young-copy.js';
import { operationNamed, valueBytesOf, verbOf } from '../../data/lookup.js';
import type { Answer, ReadOperation, WriteOperation } from '../../data/operation.js';
import type { Operation, OperationResult, Served } from '../../gen/keychaindb/v1/kv.js';
import { toOperationError } from '../../wire/operation-error.js';
import type { ReadAnswer, Token, WriteAnswer } from '../protocol/messages.js';

/** A request that is answered. Times are monotonic milliseconds. */
export interface Answered {
  readonly operation: ReadOperation | WriteOperation;
  /** The trace context that came with the operation. */
  readonly trace: Uint8Array;
  readonly beganAt: number;
  /** When the core got the request, with its object loaded. */
  readonly handedAt: number;
  /** When the tail's answer came; 0: the tail wasn't asked. */
  readonly tailAt: number;
}

interface Waiting extends Answered {
  readonly id: number;
  readonly valueBytesMax: number | undefined;
  readonly deadline: number;
  readonly answer: (result: OperationResult) => void;
  /** The core has the request and may have staged it, so a late answer is "outcome unknown". */
  handed: boolean;
  handedAt: number;
  tailAt: number;
}

/** Requests that wait for their answer, by token. Each is answered once, at its deadline at the latest. */
export class PendingOperations {
  #waiting = new Map<Token, Waiting>();
  readonly #node: string;
  readonly #chainId: number;
  readonly #answered: (answered: Answered, result: OperationResult['result']) => void;
  #next = 1;

  /** @param answered called once for every request, when its answer goes out */
  constructor(
    node: string,
    chainId: number,
    answered: (answered: Answered, result: OperationResult['result']) => void,
  ) {
    this.#node = node;
    this.#chainId = chainId;
    this.#answered = answered;
  }

  get size(): number {
    return this.#waiting.size;
  }

  add(operation: Operation, now: number, answer: (result: OperationResult) => void): Token {
    const token = this.#next;
    this.#next += 1;
    const { id, trace, timeoutMs, valueBytesMax } = operation;
    this.#waiting.set(token, {
      id,
      valueBytesMax,
      operation: operationNamed(verbOf(operation)),
      trace,
      beganAt: now,
      deadline: now + timeoutMs,
      answer,
      handed: false,
      handedAt: 0,
      tailAt: 0,
    });
    return token;
  }

  hand(token: Token, now: number): void {
    const waiting = this.#waiting.get(token);
    if (waiting === undefined) return;
    waiting.handed = true;
    if (waiting.handedAt === 0) waiting.handedAt = now;
  }

  /** Notes when the tail has said how far a read may look. The first call counts: the read may wait for a load after it. */
  tailAnswered(token: Token, now: number): void {
    const waiting = this.#waiting.get(token);
    if (waiting?.tailAt === 0) waiting.tailAt = now;
  }

  answerRead(token: Token, answer: ReadAnswer): void {
    if (answer.type === 'refused') {
      this.fail(token, new KeychainError(answer.reason, answer.message));
      return;
    }
    const waiting = this.#waiting.get(token);
    if (waiting?.operation.isRead !== true) return;
    const served = this.served(answer, answer.askedTail);
    this.answerState(token, waiting.operation.answer(answer.found, served));
  }

  /** The answer of a read. */
  answerState(token: Token, answer: Answer | KeychainError): void {
    const waiting = this.#waiting.get(token);
    if (waiting === undefined) return;
    if (answer instanceof KeychainError) this.fail(token, answer);
    else if (!this.#withhold(token, waiting, answer)) this.#settle(token, answer);
  }

  /** True: the values are larger than the caller takes now. The caller was told the size, and asks again. */
  #withhold(token: Token, { id, valueBytesMax, answer }: Waiting, result: Answer): boolean {
    if (valueBytesMax === undefined) return false;
    const bytes = valueBytesOf({ result });
    if (bytes <= valueBytesMax) return false;
    this.#waiting.delete(token);
    answer({ id, withheldBytes: bytes, result: undefined });
    return true;
  }

  answerWrite(token: Token, answer: WriteAnswer): void {
    if (answer.type === 'refused') {
      this.fail(token, new KeychainError(answer.reason, answer.message));
      return;
    }
    const operation = this.#waiting.get(token)?.operation;
    if (operation?.isRead !== false) return;
    const { outcome, evaluated } = answer;
    const served = this.served(answer, false);
    const result = operation.answer(outcome, served, evaluated?.results ?? []);
    if (result instanceof KeychainError) this.fail(token, result);
    else this.#settle(token, result);
  }

  fail(token: Token, error: KeychainError): void {
    this.#settle(token, { $case: 'error', value: toOperationError(error) });
  }

  /** Answers overdue requests; the core forgets them by the same deadlines. */
  expire(now: number): void {
    this.#waiting = youngMap(this.#waiting);
    for (const [token, waiting] of this.#waiting) {
      if (waiting.deadline > now) continue;
      this.fail(
        token,
        !waiting.operation.isRead && waiting.handed
          ? new KeychainError(
              'OUTCOME_UNKNOWN',
              'the deadline passed before the write was committed: it may be applied yet',
            )
          : new KeychainError('DEADLINE', 'the deadline passed; nothing was applied'),
      );
    }
  }

  failAll(error: KeychainError): void {
    for (const [token, waiting] of this.#waiting) {
      this.fail(
        token,
        !waiting.operation.isRead && waiting.handed
          ? new KeychainError('OUTCOME_UNKNOWN', `${error.message}: the write may be applied yet`)
          : error,
      );
    }
  }

  /** @param answer has the revision of its state if the read was a local one */
  served(answer: Pick<Served, 'epoch' | 'watermark' | 'revision'>, askedTail: boolean): Served {
    return {
      node: this.#node,
      epoch: answer.epoch,
      watermark: answer.watermark,
      askedTail,
      chainId: this.#chainId,
      revision: answer.revision,
    };
  }

  #settle(token: Token, result: OperationResult['result']): void {
    const waiting = this.#waiting.get(token);
    if (waiting === undefined) return;
    this.#waiting.delete(token);
    waiting.answer({ id: waiting.id, result });
    this.#answered(waiting, result);
  }
}
