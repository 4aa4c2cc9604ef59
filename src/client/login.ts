import type { Clock } from '../base/clock.js';
import { isUnanswered, isVoidToken, KeychainError } from '../base/errors.js';
import type { LoginResponse } from '../gen/keychaindb/v1/kv.js';
import { isMendedByLogin, voidTokens } from '../model/auth/token.js';
import { pauseUnless, unlessAborted } from './cancellation.js';

/** Milliseconds before a login that got no answer is tried again. */
const retryMs = 100;

/** Does the caller wait for another login, after one that got no answer? */
type StillWaits = () => boolean;

/** Logs a client in when its first operation needs it, and again when its token is too old. */
export class Login {
  readonly #ask: () => Promise<LoginResponse>;
  readonly #clock: Clock;
  readonly #closed: AbortSignal;
  /** Undefined: nobody has logged in, or the cluster needs no users. */
  #token: string | undefined;
  #isDone = false;
  /** One login serves all operations that wait for it. */
  #running: Promise<void> | undefined;

  /** @param ask sends user and password to a proxy */
  constructor(ask: () => Promise<LoginResponse>, clock: Clock, closed: AbortSignal) {
    this.#ask = ask;
    this.#clock = clock;
    this.#closed = closed;
  }

  readonly token = (): string | undefined => this.#token;

  /** Does some work as the user; again if the token was too old. */
  async during<Result>(
    work: () => Promise<Result>,
    stillWaits: StillWaits,
    signal?: AbortSignal,
    logins = 0,
  ): Promise<Result> {
    await (signal
      ? unlessAborted(signal, async () => this.ready(stillWaits))
      : this.ready(stillWaits));
    const token = this.#token;
    try {
      return await work();
    } catch (thrown) {
      // The error of a cancelled write says whether it may have been applied.
      if (signal?.aborted) throw thrown;
      const isEnabling = await unlessAborted(signal, () =>
        this.#prepareRetry(thrown, token, stillWaits, logins),
      );
      return this.during(work, stillWaits, signal, isEnabling ? logins : logins + 1);
    }
  }

  /**
   * As `renewToken`. True: users are being enabled, and there is no token yet. The next refusal is then worth another login.
   * @param logins that this work has caused already
   */
  async #prepareRetry(
    refusal: unknown,
    refused: string | undefined,
    stillWaits: StillWaits,
    logins: number,
  ): Promise<boolean> {
    if (logins > 0) {
      const isVoid = refusal instanceof KeychainError && isVoidToken(refusal.reason);
      if (!isVoid || logins === voidTokens.loginsMax) throw refusal;
      await pauseUnless(this.#clock, logins * voidTokens.pauseMs, this.#closed);
    }
    await this.renewToken(refusal, refused, stillWaits);
    // The head demands a user a moment before the other nodes take logins.
    const isEnabling = refused === undefined && this.#token === undefined && stillWaits();
    if (isEnabling) await pauseUnless(this.#clock, retryMs, this.#closed);
    return isEnabling;
  }

  /**
   * `during` repeats a write under a new request id. A write that may have been applied must keep its id, so it logs in between two attempts.
   * The returned function resolves when another attempt may pass, and otherwise rejects.
   */
  forWriteInDoubt(stillWaits: StillWaits): (refusal: KeychainError) => Promise<void> {
    let [token, logins] = [this.#token, 0];
    return async (refusal) => {
      if (!(await this.#prepareRetry(refusal, token, stillWaits, logins))) logins += 1;
      token = this.#token;
    };
  }

  /** Logs in again if that may help after this refusal; otherwise rejects with the refusal. */
  async renewToken(
    refusal: unknown,
    refused: string | undefined,
    stillWaits: StillWaits,
  ): Promise<void> {
    if (!(refusal instanceof KeychainError && isMendedByLogin(refusal.reason))) throw refusal;
    // Another operation may have logged in meanwhile.
    if (this.#token === refused) this.#isDone = false;
    await this.ready(stillWaits);
  }

  /** Pending while the client logs in. Rejects if it can't. */
  ready(stillWaits: StillWaits): Promise<void> | undefined {
    if (this.#isDone) return undefined;
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running.catch(async (thrown: unknown) => {
      if (!isUnanswered(thrown) || this.#closed.aborted || !stillWaits()) throw thrown;
      await pauseUnless(this.#clock, retryMs, this.#closed);
      await this.ready(stillWaits);
    });
  }

  async #run(): Promise<void> {
    // An old token must not stand in the way of a new one.
    this.#token = undefined;
    try {
      this.#token = (await this.#ask()).token;
    } catch (thrown) {
      if (KeychainError.from(thrown).reason !== 'AUTH_OFF') throw thrown;
    }
    this.#isDone = true;
  }
}
