import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { TokenUse } from '../../gen/keychaindb/v1/chain.js';
import type { Claim } from './claim.js';
import type { Needs } from './need.js';
import { idOf, readToken, type Ticket, whyExpired, whyVoid } from './token.js';
import type { Users } from './users.js';

/** Tokens that are remembered: a signature takes longer to check than a read. */
const knownMax = 10_000;
/** Uses that wait for the log. A further token is prolonged at a later use. */
const unrecordedMax = 100_000;
/** Milliseconds between two reports of these uses. */
const reportMs = 100;

/** The replicated state that decides on tokens. */
export interface TokenState {
  /** The newest ones. */
  readonly users: Users;
  /** When each prolonged token expires, by id. */
  readonly tokens: ReadonlyMap<string, number>;
}

interface Known {
  readonly id: string;
  readonly ticket: Ticket;
}

/**
 * Reads the tokens of requests, and notes their use (R29). After a use a token must be valid for the TTL. If it is not, it is
 * prolonged by a quarter more than that, so the log gets at most one entry for it in a quarter of the TTL. No request waits for this entry.
 */
export class Tickets {
  readonly ttlMs: number;
  readonly #state: () => TokenState;
  readonly #clock: Pick<Clock, 'wall'>;
  #tokenKey: Uint8Array | undefined;
  readonly #known = new Map<string, Known>();
  readonly #unrecorded = new Map<string, TokenUse>();
  #reportAt = 0;

  /** @param ttlMs the time for which a token may lie unused */
  constructor(state: () => TokenState, clock: Pick<Clock, 'wall'>, ttlMs: number) {
    this.#state = state;
    this.#clock = clock;
    this.ttlMs = ttlMs;
  }

  /**
   * Undefined while the cluster needs no users.
   * @param isInUse the token belongs to a watch that is open, so its age does not matter
   */
  claimOf(token: string | undefined, needs: () => Needs, isInUse = false): Claim | undefined {
    if (!this.#state().users.enabled) return undefined;
    return { needs: needs(), ticket: token === undefined ? undefined : this.#use(token, isInUse) };
  }

  /** The cluster's time, by which tokens are issued and checked: milliseconds since 1970. */
  get wall(): number {
    return this.#clock.wall();
  }

  /** Notes that an open watch holds this token. */
  keep(token: string): void {
    if (this.#state().users.enabled) this.#use(token, true);
  }

  /** The uses that the head has to be told of now. @param now monotonic milliseconds */
  report(now: number): readonly TokenUse[] {
    if (this.#unrecorded.size === 0 || now < this.#reportAt) return [];
    this.#reportAt = now + reportMs;
    const { tokens } = this.#state();
    const wall = this.#clock.wall();
    for (const { id, neededUntil, expiresAt } of this.#unrecorded.values()) {
      if ((tokens.get(id) ?? 0) >= neededUntil || expiresAt <= wall) this.#unrecorded.delete(id);
    }
    return [...this.#unrecorded.values()];
  }

  #use(token: string, isInUse: boolean): Ticket | KeychainError {
    const known = this.#read(token);
    if (known instanceof KeychainError) return known;
    const { id, ticket } = known;
    const { users, tokens } = this.#state();
    const wall = this.#clock.wall();
    const noted = this.#unrecorded.get(id);
    const expiresAt = Math.max(ticket.expiresAt, tokens.get(id) ?? 0, noted?.expiresAt ?? 0);
    // A command that logs in, sends its request and exits costs no entry.
    const neededUntil = Math.ceil(wall + this.ttlMs - Math.min(1_000, this.ttlMs / 16));
    if (expiresAt >= neededUntil) return ticket;
    const expired = isInUse ? undefined : whyExpired({ expiresAt }, wall);
    if (expired !== undefined) return expired;
    const hasRoom = noted !== undefined || this.#unrecorded.size < unrecordedMax;
    if (hasRoom && whyVoid(users, ticket) === undefined) {
      this.#unrecorded.set(id, { id, neededUntil, expiresAt: Math.ceil(wall + 1.25 * this.ttlMs) });
    }
    return ticket;
  }

  #read(token: string): Known | KeychainError {
    const { users } = this.#state();
    if (this.#tokenKey !== users.tokenKey || this.#known.size > knownMax) this.#known.clear();
    this.#tokenKey = users.tokenKey;
    const found = this.#known.get(token);
    if (found !== undefined) return found;
    const ticket = readToken(users, token);
    if (ticket instanceof KeychainError) return ticket;
    const known = { id: idOf(ticket), ticket };
    this.#known.set(token, known);
    return known;
  }
}
