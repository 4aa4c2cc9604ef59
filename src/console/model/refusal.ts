import { httpNumber, isReason, KeychainError } from '../../base/errors.js';

/** An error of the API, with what it says to do. */
export class Refusal extends Error {
  /** Of HTTP; 0: the error is the page's own. */
  readonly status: number;
  readonly reason: string;
  readonly metadata: Readonly<Record<string, string>>;

  constructor(status: number, reason: string, message: string, metadata = {}) {
    super(message);
    this.status = status;
    this.reason = reason;
    this.metadata = metadata;
  }

  get needsLogin(): boolean {
    return /^(LOGIN_NEEDED|TOKEN_)/.test(this.reason);
  }

  /** The cluster could not serve the request now. */
  get isOutage(): boolean {
    return this.status === 503 || this.status === 504;
  }

  /** A write that ended with this error may have been applied. */
  get isOutcomeUnknown(): boolean {
    return Math.floor(this.status / 100) !== 4;
  }

  /** The same request may succeed later. */
  get isPassing(): boolean {
    return this.reason === noAnswer || this.status === 429 || this.isOutage;
  }
}

/** The reason of a request that the page's own server has not answered. */
export const noAnswer = 'NO_ANSWER';

export function refusalOf(error: unknown): Refusal {
  if (error instanceof Refusal) return error;
  if (!(error instanceof KeychainError))
    return new Refusal(0, '', error instanceof Error ? error.message : String(error));
  if (error.cause instanceof Refusal) return error.cause;
  return new Refusal(httpNumber[error.status], error.reason, error.message, error.metadata);
}

/** For the code that the page shares with the command line. */
export function keychainErrorOf(error: unknown): unknown {
  if (!(error instanceof Refusal) || !isReason(error.reason)) return error;
  return new KeychainError(error.reason, error.message, error.metadata);
}
