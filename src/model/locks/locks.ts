import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { bytesOf, type Key, wholeOf } from '../operations/transaction.js';
import { leaderOf, leadersOf } from './contenders.js';
import type {
  AcquireOptions,
  CallLimits,
  EnterLockOptions,
  HeldLease,
  Leadership,
  Lock,
  LockClient,
  Meeting,
  WaitOptions,
} from './lock-client.js';
import {
  enter,
  isThere,
  type LockPlace,
  proclaim,
  untilAbsent,
  untilComplete,
  untilEmpty,
  untilTurn,
} from './place.js';
import { Session } from './session.js';
import type { LockStore, SessionLeases } from './store.js';

const ttlSecondsDefault = 10;
const ttlSecondsMax = 86_400;
const holdersMax = 1_000;
/** The longest time of a timer: 24 days. Beyond it, a timer would fire at once. */
const timerMsMax = 2 ** 31 - 1;

export interface LocksOptions {
  readonly store: LockStore;
  readonly leases: SessionLeases;
  readonly clock: Clock;
}

/** A place with a lease of its own. The end of the lease is the only sure way out of the queue: a late copy of a put is refused then. */
interface Entered {
  readonly place: LockPlace;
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
    const holders = wholeOf(options.holders ?? 1, 'holders', holdersMax);
    // Nothing else records the limit, and the console needs it to tell holders from waiters.
    return lockOf(await this.#takeTurn(name, holders > 1 ? `semaphore:${holders}` : '', options));
  }

  async elect(name: Key, value: Key, options: EnterLockOptions = {}): Promise<Leadership> {
    const entered = await this.#takeTurn(name, value, options);
    return {
      ...lockOf(entered),
      proclaim: async (next, limits) => {
        if (await proclaim(this.#storeWithin(limits), entered.place, next)) return;
        const message = 'this client is no longer the leader; nothing was written';
        throw new KeychainError('CONDITION_FAILED', message);
      },
    };
  }

  leader(name: Key, limits?: CallLimits): Promise<RangeEntry | undefined> {
    return leaderOf(this.#storeWithin(limits), name);
  }

  leaders(
    name: Key,
    { signal = new AbortController().signal }: { readonly signal?: AbortSignal } = {},
  ): AsyncIterable<RangeEntry> {
    return leadersOf(this.#options.store, name, signal);
  }

  async meet(name: Key, count: number, options: EnterLockOptions = {}): Promise<Meeting> {
    const { store } = this.#options;
    const of = `the barrier ${textOf(name)}`;
    wholeOf(count, 'count');
    // Nothing else records the count, and the console needs it to tell a barrier from a lock.
    const value = `barrier:${count}`;
    const {
      session,
      place,
      result: round,
    } = await this.#enter(name, value, of, options, (place, signal) =>
      untilComplete(store, place, count, signal),
    );
    // Only the console reads this, so the caller does not wait for it.
    proclaim(store, place, `${value}:passed`).catch(() => undefined);

    return {
      signal: session.signal,
      leave: async (limits: WaitOptions = {}) => {
        await session.end();
        await this.#wait(of, limits, (signal) => untilEmpty(store, name, round, signal));
      },
    };
  }

  async untilAbsent(key: Key, options: WaitOptions = {}): Promise<void> {
    const { store } = this.#options;
    await this.#wait(`the key ${textOf(key)}`, options, (signal) =>
      untilAbsent(store, key, signal),
    );
  }

  /** A lease without a place in a queue. */
  async hold(ttlSeconds: number, limits?: CallLimits): Promise<HeldLease> {
    const session = await this.#openSession(ttlSeconds, limits);
    return { id: session.lease, ...handleOf(session) };
  }

  async releaseAll(): Promise<void> {
    await Promise.all([...this.#sessions].map((session) => session.abandon()));
  }

  /** The client is closed: its locks end by themselves. */
  close(): void {
    this.#closing.abort();
    for (const session of this.#sessions) session.close();
  }

  #storeWithin(limits: CallLimits | undefined): LockStore {
    const { store } = this.#options;
    return {
      txn: (transaction) => store.txn(transaction, limits),
      range: (keys) => store.range({ ...limits, ...keys }),
      watch: (keys) => store.watch(keys),
    };
  }

  async #openSession(ttlSeconds: number, limits: CallLimits | undefined): Promise<Session> {
    const closed = this.#closing.signal;
    const session = await Session.open(
      this.#options,
      wholeOf(ttlSeconds, 'ttlSeconds', ttlSecondsMax),
      closed,
      limits,
    );
    this.#sessions.add(session);
    session.signal.addEventListener('abort', () => this.#sessions.delete(session));
    if (closed.aborted) session.close();
    return session;
  }

  #takeTurn(name: Key, value: Key, options: AcquireOptions): Promise<Entered> {
    const { holders = 1 } = options;
    wholeOf(holders - 1, 'holders - 1', holdersMax - 1);
    return this.#enter(name, value, `the lock ${textOf(name)}`, options, (place, signal) =>
      untilTurn(this.#options.store, place, { holders, signal }),
    );
  }

  /** Enters with a new lease, and waits. If that fails, nothing is left behind. */
  async #enter<Result>(
    name: Key,
    value: Key,
    of: string,
    options: EnterLockOptions,
    wait: (place: LockPlace, signal: AbortSignal) => Promise<Result>,
  ): Promise<Entered & { readonly result: Result }> {
    const { store } = this.#options;
    const { signal } = options;
    const session = await this.#openSession(options.ttlSeconds ?? ttlSecondsDefault, {
      signal,
    }).catch((error: unknown) => {
      // A lease that was granted all the same has no key, and expires.
      throw signal?.aborted
        ? new KeychainError(
            'CONDITION_FAILED',
            `${of}: the caller waits no longer`,
            {},
            signal.reason,
          )
        : error;
    });
    try {
      const place = await enter(store, { name, lease: session.lease, value });
      const result = await this.#wait(of, options, (signal) => wait(place, signal), session.signal);
      return { place, session, result };
    } catch (error) {
      await session.abandon();
      throw error;
    }
  }

  /**
   * Runs a wait with a signal that is aborted, with a KeychainError as its reason, when the wait has to end.
   * @param of e.g. `the lock jobs`
   * @param session the signal of the session that the wait depends on
   */
  async #wait<Result>(
    of: string,
    { waitMs, signal }: WaitOptions,
    wait: (ended: AbortSignal) => Promise<Result>,
    session?: AbortSignal,
  ): Promise<Result> {
    const ending = new AbortController();
    const giveUp = (why: string, cause?: unknown): void =>
      ending.abort(new KeychainError('CONDITION_FAILED', `${of}: ${why}`, {}, cause));
    const leave = (): void => giveUp('the caller waits no longer', signal?.reason);
    const lose = (): void => ending.abort(session?.reason);
    signal?.addEventListener('abort', leave);
    session?.addEventListener('abort', lose);
    if (signal?.aborted === true) leave();
    if (session?.aborted === true) lose();
    const late = (): void =>
      giveUp(`others were in the way for ${waitMs} ms, the limit of this wait`);
    const isLimited = waitMs !== undefined && waitMs <= timerMsMax;
    const cancel = isLimited ? this.#options.clock.after(Math.max(0, waitMs), late) : undefined;
    try {
      const result = await wait(ending.signal);
      // The time may run out during the last look, but nobody wants a result after an abort.
      if (signal?.aborted === true || session?.aborted === true) throw ending.signal.reason;
      return result;
    } finally {
      cancel?.();
      signal?.removeEventListener('abort', leave);
      session?.removeEventListener('abort', lose);
    }
  }
}

function lockOf({ place, session }: Entered): Lock {
  return { key: place.key, fence: place.revision, held: isThere(place), ...handleOf(session) };
}

function handleOf(session: Session): Omit<HeldLease, 'id'> {
  return {
    signal: session.signal,
    isHeld: () => session.isAlive(),
    release: () => session.end(),
    [Symbol.asyncDispose]: () => session.abandon(),
  };
}

function textOf(name: Key): string {
  return typeof name === 'string' ? name : Buffer.from(bytesOf(name, 'name')).toString();
}
