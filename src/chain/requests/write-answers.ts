import { KeychainError } from '../../base/errors.js';
import type { Found } from '../../data/found.js';
import type { OperationLimits } from '../../data/limits.js';
import { operationOf } from '../../data/lookup.js';
import type { AskedWrite } from '../../data/operation.js';
import { resultOf } from '../../data/records.js';
import type { Results } from '../../data/results.js';
import type { ToldOutcome } from '../ledger/fold.js';
import type { Token, WriteAnswer } from '../protocol/messages.js';
import type { PendingOperations } from './pending-operations.js';

/** Runs a decision on the state at a committed revision. Rejects with KeychainError COMPACTED and CORRUPT. */
export type ReadPast = <Result>(revision: number, run: (found: Found) => Result) => Promise<Result>;

/** Answers writes. A repeated transaction is decided again on the state that it found the first time, from history (R22). */
export class WriteAnswers {
  readonly #pending: PendingOperations;
  readonly #past: ReadPast;
  readonly #limits: OperationLimits;

  constructor(pending: PendingOperations, past: ReadPast, limits: OperationLimits) {
    this.#pending = pending;
    this.#past = past;
    this.#limits = limits;
  }

  answer(token: Token, answer: WriteAnswer): void {
    const evaluated = answer.type === 'committed' ? answer.evaluated : undefined;
    if (answer.type === 'refused' || evaluated === undefined || evaluated.results !== undefined) {
      this.#pending.answerWrite(token, answer);
      return;
    }
    const { asked } = evaluated;
    const results = operationOf(asked).resultsOf?.(asked.value, answer.outcome);
    if (results !== undefined) {
      this.#pending.answerWrite(token, { ...answer, evaluated: { asked, results } });
      return;
    }
    this.#decideAgain(asked, answer.outcome).then(
      (results) => this.#pending.answerWrite(token, { ...answer, evaluated: { asked, results } }),
      (error: unknown) => this.#pending.fail(token, lost(answer.outcome, error)),
    );
  }

  async #decideAgain(asked: AskedWrite, outcome: ToldOutcome): Promise<Results> {
    const revision = revisionFoundBy(outcome);
    const { decide } = operationOf(asked);
    const { record, results = [] } = await this.#past(revision, (found) =>
      decide(asked.value, revision + 1, found, this.#limits),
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
function lost({ revision }: ToldOutcome, error: unknown): KeychainError {
  const { reason, message } = KeychainError.from(error);
  return new KeychainError(
    reason === 'COMPACTED' ? reason : 'OUTCOME_UNKNOWN',
    `the transaction was run before, at revision ${revision}, but its results can not be read again: ${message}`,
    { revision: String(revision) },
  );
}
