import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { type Key, wholeOf } from '../data/transaction.js';
import type { RangeEntry } from '../gen/keychaindb/v1/kv.js';
import { untilComplete, untilEmpty } from './barrier.js';
import { untilAbsent } from './deletions.js';
import { leaderOf, leadersOf } from './election.js';
import type {
  AcquireOptions,
  EnterLockOptions,
  Leadership,
  Lock,
  LockClient,
  Meeting,
} from './lock-client.js';
import { type WaitOptions, withPatience } from './patience.js';
import { enter, isThere, type Place, proclaim, untilTurn } from './place.js';
import { Session } from './session.js';
import type { LockStore, SessionLeases } from './store.js';

const ttlSecondsDefault = 10;
const ttlSecondsMax = 86_400;
const holdersMax = 1_000;

export interface LocksOptions {
  readonly store: LockStore;
  readonly leases: SessionLeases;
  readonly clock: Clock;
}

/** A place with a lease of its own. The end of the lease is the only sure way out of the queue: a late copy of a put is refused then. */
interface Entered {
  readonly place: Place;
  readonly session: Session;
}

export class Locks implements LockClient {
  readonly #options: LocksOptions;
  /** Sessions that are not over. */
  readonly #sessions = new Set<Session>();
  readonly #closing = new AbortController();

  constructor(options: LocksOptions) {
    this.#options = options;
  }

  async acquire(name: Key, options: AcquireOptions = {}): Promise<Lock> {
    const { holders = 1 } = options;
    // Nothing else records the limit, and the console needs it to tell holders from waiters.
    return lockOf(await this.#takeTurn(name, holders > 1 ? `semaphore:${holders}` : '', options));
  }

  async elect(name: Key, value: Key, options: EnterLockOptions = {}): Promise<Leadership> {
    const entered = await this.#takeTurn(name, value, options);
    return {
      ...lockOf(entered),
      proclaim: async (next) => {
        if (await proclaim(this.#options.store, entered.place, next)) return;
        const message = 'this client is no longer the leader; nothing was written';
        throw new KeychainError('CONDITION_FAILED', message);
      },
    };
  }

  leader(name: Key): Promise<RangeEntry | undefined> {
    return leaderOf(this.#options.store, name);
  }

  leaders(
    name: Key,
    { signal = new AbortController().signal }: { readonly signal?: AbortSignal } = {},
  ): AsyncIterable<RangeEntry> {
    return leadersOf(this.#options.store, name, signal);
  }

  async meet(name: Key, count: number, options: EnterLockOptions = {}): Promise<Meeting> {
    const { store, clock } = this.#options;
    const of = `the barrier ${textOf(name)}`;
    wholeOf(count, 'count');
    const wait = ({ place }: Entered, signal: AbortSignal) =>
      untilComplete(store, place, { count, signal });
    const { session, result: round } = await this.#enter({ name, value: '', of, options, wait });
    return {
      signal: session.signal,
      leave: async (patience: WaitOptions = {}) => {
        await session.end();
        await withPatience({ ...patience, clock, of }, (signal) =>
          untilEmpty(store, name, { round, signal }),
        );
      },
    };
  }

  async untilAbsent(key: Key, options: WaitOptions = {}): Promise<void> {
    const { store, clock } = this.#options;
    await withPatience({ ...options, clock, of: `the key ${textOf(key)}` }, (signal) =>
      untilAbsent(store, key, signal),
    );
  }

  /** The client is closed: its locks end by themselves. */
  close(): void {
    this.#closing.abort();
    for (const session of this.#sessions) session.close();
  }

  #takeTurn(name: Key, value: Key, options: AcquireOptions): Promise<Entered> {
    const { holders = 1 } = options;
    wholeOf(holders - 1, 'holders - 1', holdersMax - 1);
    const { store } = this.#options;
    const wait = ({ place }: Entered, signal: AbortSignal) =>
      untilTurn(store, place, { holders, signal });
    return this.#enter({ name, value, of: `the lock ${textOf(name)}`, options, wait });
  }

  /** Enters with a new lease, and waits. If that fails, nothing is left behind. */
  async #enter<Result>({
    name,
    value,
    of,
    options,
    wait,
  }: {
    readonly name: Key;
    readonly value: Key;
    readonly of: string;
    readonly options: EnterLockOptions;
    readonly wait: (entered: Entered, signal: AbortSignal) => Promise<Result>;
  }): Promise<Entered & { readonly result: Result }> {
    const { store, leases, clock } = this.#options;
    const ttlSeconds = wholeOf(
      options.ttlSeconds ?? ttlSecondsDefault,
      'ttlSeconds',
      ttlSecondsMax,
    );
    const session = await Session.open({ leases, clock }, ttlSeconds, this.#closing.signal);
    this.#sessions.add(session);
    session.signal.addEventListener('abort', () => this.#sessions.delete(session));
    try {
      const place = await enter(store, { name, lease: session.lease, value });
      const entered = { place, session };
      const patience = { ...options, clock, of, session: session.signal };
      const result = await withPatience(patience, (signal) => wait(entered, signal));
      return { ...entered, result };
    } catch (error) {
      await session.abandon();
      throw error;
    }
  }
}

function lockOf({ place, session }: Entered): Lock {
  return {
    ...{ key: place.key, fence: place.revision, held: isThere(place), signal: session.signal },
    isHeld: () => session.isAlive(),
    release: () => session.end(),
  };
}

function textOf(name: Key): string {
  return typeof name === 'string' ? name : Buffer.from(name).toString();
}
