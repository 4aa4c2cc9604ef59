import type { Cancel, Clock } from '../base/clock.js';
import { KeychainError, type Reason } from '../base/errors.js';
import { onAbort } from '../base/signals.js';
import { isMendedByLogin } from '../model/auth/token.js';
import type { CallFailure } from '../net/dial/grpc-call.js';
import { answerWithinMs } from '../rpc/call.js';
import {
  type AttemptHistory,
  type AttemptOutcome,
  attemptHistory,
  attemptTimeoutMs,
  begin,
  end,
  judge,
  mayBeApplied,
  type OperationKind,
  reasonAtDeadline,
} from '../rpc/retry/retry.js';
import { cancelled } from './cancellation.js';

/** How one attempt went. */
export type AttemptResult<Response> =
  | { readonly type: 'answered'; readonly response: Response }
  | CallFailure
  /** No connection: the attempt never left. */
  | { readonly type: 'unsent' }
  /** The client was closed, before the attempt left or after. */
  | { readonly type: 'closed'; readonly hasLeft: boolean };

/** Is the result a reason to leave the endpoint? */
export function isFailed(result: AttemptResult<unknown>): boolean {
  if (result.type === 'refused') {
    return result.error.reason === 'TLS_FAILED' || result.error.status === 'UNAVAILABLE';
  }
  return result.type !== 'answered' && result.type !== 'closed';
}

/** Gives an attempt up. True: the attempt never left, and never will. */
export type Abandon = () => boolean;

export interface OperationPlan<Response> {
  readonly kind: OperationKind;
  readonly isLong?: boolean;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal | undefined;
  /** Names the endpoints, and why they gave no answer. */
  readonly whySilent?: () => Error;
  /** There is no other endpoint: an attempt may take all the time that is left. */
  readonly isPatient: boolean;
  /** The first attempt may go to any server: it leaves half of the time to the next. */
  readonly isSpread?: boolean;
  /**
   * Begins an attempt, which may take as long as the whole operation. `ended` is called once, and never before this method
   * returns; after `timedOut` it may be called again.
   */
  attempt(remainingMs: number, ended: (result: AttemptResult<Response>) => void): Abandon;
  /** The newest attempt takes long: the next one goes elsewhere. */
  leave(): void;
  /** Gives the write a new id; false if none is free. */
  renew?(): boolean;
  /** The newest attempt of a write in doubt was refused. Resolves if a login has removed the cause; otherwise rejects. */
  readonly logIn?: ((refusal: KeychainError) => Promise<void>) | undefined;
  /** The operation is over, with any result; called once, before the caller is told. */
  settled?(): void;
}

/** Milliseconds that another attempt needs at least: timers may fire this much too early. */
const attemptMsMin = 1;

/**
 * Runs one operation to its end: makes attempts, by the rules of the retry room, until one is answered or the time is up. A
 * slow attempt is not cancelled: the first answer counts, from any attempt.
 */
export function runOperation<Response>(
  clock: Clock,
  plan: OperationPlan<Response>,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    new RunningOperation(clock, plan, resolve, reject).start();
  });
}

/** Uses one promise, one timer and one callback per attempt: every operation takes this path. */
class RunningOperation<Response> {
  readonly #clock: Clock;
  readonly #plan: OperationPlan<Response>;
  readonly #resolve: (response: Response) => void;
  readonly #reject: (error: KeychainError) => void;
  readonly #history: AttemptHistory;
  readonly #deadline: number;
  /** In the last milliseconds before the deadline, this many, the answer to another attempt would come too late. */
  readonly #lateMs: number;
  /** The newest refusal: its message says more than this client could. */
  #refusal: KeychainError | undefined;
  /** One for each attempt. */
  readonly #abandons: Abandon[] = [];
  /** True while the operation waits for the newest attempt; false during a pause before the next. */
  #isTrying = false;
  #isOver = false;
  #forgetSignal: Cancel | undefined;
  #cancelTimer: Cancel = () => undefined;

  constructor(
    clock: Clock,
    plan: OperationPlan<Response>,
    resolve: (response: Response) => void,
    reject: (error: KeychainError) => void,
  ) {
    this.#clock = clock;
    this.#plan = plan;
    this.#resolve = resolve;
    this.#reject = reject;
    this.#history = attemptHistory(plan.kind, plan.isLong);
    this.#deadline = clock.monotonic() + plan.timeoutMs;
    this.#lateMs = plan.timeoutMs - answerWithinMs(plan.timeoutMs);
  }

  start(): void {
    const { signal } = this.#plan;
    if (signal) {
      this.#forgetSignal = onAbort(signal, () => {
        this.#takeBack();
        this.#fail(cancelled(signal, mayBeApplied(this.#history)));
      });
    }
    if (!this.#isOver) this.next();
  }

  /** Begins the next attempt, or ends the operation if its time is up. */
  next(): void {
    const plan = this.#plan;
    const history = this.#history;
    const remainingMs = this.#deadline - this.#clock.monotonic();
    if (this.#isTrying) plan.leave();
    if (remainingMs < attemptMsMin) {
      // If this process was late, the timer fires before answers are read that have already arrived.
      this.#clock.soon(() => {
        if (!this.#isOver) this.#expire();
      });
      return;
    }
    if (plan.kind === 'write' && history.begun > 0 && remainingMs <= this.#lateMs) {
      // It is too late for another attempt: its answer could not come in time, and would leave the write in doubt.
      if (mayBeApplied(history)) this.#wakeIn(remainingMs);
      else this.#expire();
      return;
    }
    begin(history);
    const attempt = history.begun;
    this.#isTrying = true;
    const shareMs = plan.isSpread === true && attempt === 1 ? remainingMs / 2 : remainingMs;
    this.#wakeIn(plan.isPatient ? remainingMs : attemptTimeoutMs(history, shareMs));
    this.#abandons.push(plan.attempt(remainingMs, (result) => this.#ended(attempt, result)));
  }

  #ended(attempt: number, result: AttemptResult<Response>): void {
    if (this.#isOver) return;
    if (result.type === 'answered') {
      this.#finish();
      this.#resolve(result.response);
      return;
    }
    const history = this.#history;
    if (result.type === 'closed') {
      if (!result.hasLeft) end(history, { type: 'unsent' });
      this.#fail(closedFailure(history));
      return;
    }
    const outcome: AttemptOutcome =
      result.type === 'refused' ? { type: 'refused', reason: result.error.reason } : result;
    end(history, outcome);
    if (result.type === 'refused') this.#refusal = result.error;
    const isNewest = this.#isTrying && attempt === history.begun;
    const remainingMs = this.#deadline - this.#clock.monotonic();
    const verdict = judge(history, outcome, remainingMs);
    if (verdict.type === 'settle') {
      this.#fail(result.type === 'refused' ? result.error : failure(history, 'INTERNAL'));
      return;
    }
    if (verdict.type === 'giveUp' && isNewest) {
      this.#giveUpOrLogIn(verdict.reason, result, remainingMs);
      return;
    }
    if (verdict.type === 'renew' && !this.#plan.renew?.()) {
      this.#fail(result.type === 'refused' ? result.error : failure(history, 'SESSION_EXPIRED'));
      return;
    }
    if (!isNewest) return;
    this.#isTrying = false;
    const pauseMs = verdict.type === 'retry' ? Math.min(verdict.afterMs, remainingMs) : 0;
    if (pauseMs > 0) this.#wakeIn(pauseMs);
    else this.next();
  }

  #giveUpOrLogIn(reason: Reason, result: AttemptResult<Response>, remainingMs: number): void {
    const { logIn } = this.#plan;
    if (logIn === undefined || result.type !== 'refused' || !isMendedByLogin(result.error.reason)) {
      this.#giveUp(reason);
      return;
    }
    this.#isTrying = false;
    this.#wakeIn(Math.max(0, remainingMs));
    logIn(result.error).then(
      () => this.#isOver || this.next(),
      () => this.#isOver || this.#giveUp(reason),
    );
  }

  #takeBack(): void {
    for (const abandon of this.#abandons) {
      if (abandon()) end(this.#history, { type: 'unsent' });
    }
  }

  #expire(): void {
    this.#takeBack();
    this.#giveUp(reasonAtDeadline(this.#history));
  }

  #giveUp(reason: Reason): void {
    const refusal = this.#refusal;
    this.#fail(
      refusal?.reason === reason
        ? refusal
        : failure(this.#history, reason, refusal ?? this.#plan.whySilent?.()),
    );
  }

  #fail(error: KeychainError): void {
    this.#finish();
    this.#reject(error);
  }

  #finish(): void {
    this.#isOver = true;
    this.#forgetSignal?.();
    this.#cancelTimer();
    for (const abandon of this.#abandons) abandon();
    this.#plan.settled?.();
  }

  #wakeIn(milliseconds: number): void {
    this.#cancelTimer();
    this.#cancelTimer = this.#clock.after(milliseconds, () => this.next());
  }
}

function closedFailure(history: AttemptHistory): KeychainError {
  return mayBeApplied(history)
    ? failure(history, 'OUTCOME_UNKNOWN')
    : new KeychainError('SHUTTING_DOWN', 'this client was closed; nothing was applied');
}

function failure(history: AttemptHistory, reason: Reason, cause?: Error): KeychainError {
  const attempts = `${history.begun} attempts`;
  const message = mayBeApplied(history)
    ? `no certain answer came in time (${attempts}): the write may have been applied`
    : `no endpoint answered in time (${attempts}); nothing was applied`;
  return new KeychainError(reason, cause ? `${message}; ${cause.message}` : message, {}, cause);
}
