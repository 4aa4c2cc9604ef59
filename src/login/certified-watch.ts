import { isMendedByLogin } from '../auth/token.js';
import type { Clock } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import { deadlineMsDefault } from '../base/limits.js';
import type { WatchResponse, WatchStart } from '../gen/keychaindb/v1/kv.js';
import type { OpenWatch, Watching, WatchReader } from '../retry/watches.js';
import type { CertifiedUsers } from './certified-users.js';

/** A token that counted for fewer milliseconds was void early: by a new password, for instance. */
const tokenMsLeast = 1_000;
/** After so many early ends in a row another token would not help. */
const earlyEndsMax = 3;

export interface CertifiedWatchOptions {
  readonly watches: Watching;
  readonly users: Pick<CertifiedUsers, 'tokenOf' | 'newToken'>;
  readonly clock: Pick<Clock, 'monotonic'>;
  /** The user that the certificate of the client names. */
  readonly user: string;
}

type Told = (revision: number) => void;

/** A watch of a user without a token: the proxy logs the user in when a node asks for it, and again when the token is too old. */
export class CertifiedWatch implements OpenWatch, WatchReader {
  readonly #options: CertifiedWatchOptions;
  readonly #start: WatchStart;
  readonly #reader: WatchReader;
  /** The first revision that the reader lacks; 0: the watch begins "now". */
  #next: number;
  #token: string | undefined;
  #loggedInAt = Number.NEGATIVE_INFINITY;
  #earlyEnds = 0;
  /** Requests for progress that have no answer. */
  readonly #asked = new Set<Told>();
  #open: OpenWatch | undefined;
  #isClosed = false;

  constructor(start: WatchStart, reader: WatchReader, options: CertifiedWatchOptions) {
    this.#options = options;
    this.#start = start;
    this.#reader = reader;
    this.#next = start.revision;
    this.#begin(options.users.tokenOf(options.user));
  }

  isFull(changes?: WatchResponse['changes']): boolean {
    return this.#reader.isFull(changes);
  }

  tell(changes: WatchResponse['changes'], revision: number): void {
    this.#next = revision + 1;
    this.#reader.tell(changes, revision);
  }

  refuse(error: KeychainError): void {
    this.#open = undefined;
    if (!this.#isClosed) void this.#renew(error);
  }

  resume(): void {
    this.#open?.resume();
  }

  askProgress(told: Told): void {
    const once: Told = (revision) => {
      if (this.#asked.delete(once)) told(revision);
    };
    this.#asked.add(once);
    this.#open?.askProgress(once);
  }

  close(): void {
    this.#isClosed = true;
    this.#open?.close();
  }

  #begin(token: string | undefined): void {
    this.#token = token;
    const start = { ...this.#start, revision: this.#next, token };
    this.#open = this.#options.watches.open(start, this);
    for (const told of this.#asked) this.#open.askProgress(told);
  }

  async #renew(error: KeychainError): Promise<void> {
    const { users, user, clock } = this.#options;
    const isEarly = clock.monotonic() - this.#loggedInAt < tokenMsLeast;
    this.#earlyEnds = isEarly ? this.#earlyEnds + 1 : 0;
    const token =
      this.#earlyEnds === earlyEndsMax || !isMendedByLogin(error.reason)
        ? undefined
        : await users.newToken(user, this.#token, deadlineMsDefault).catch(() => undefined);
    if (this.#isClosed) return;
    if (token === undefined) {
      this.#reader.refuse(error);
      return;
    }
    this.#loggedInAt = clock.monotonic();
    this.#begin(token);
  }
}
