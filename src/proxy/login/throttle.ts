/*
 * Makes the guessing of passwords slow, without locking a user out.
 *
 * A try holds some lanes while it runs. After a wrong password it holds them for a pause, too; a right one causes no pause. Its lanes are:
 *
 * 1. That of its user at its source. It is the only one if the user has logged in from there, so guesses from elsewhere cost such a
 *    client nothing.
 * 2. That of its source, against guesses at many users.
 * 3. That of its user, against guesses from many sources.
 *
 * Lanes 2 and 3 exist twice: for first tries, and for those that follow a wrong password of that user from that source. So a source that
 * keeps guessing does not delay the first login from another one. All tries take lanes in this order, so none can deadlock.
 */
import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';

/** scrypt keeps one thread of the pool busy. The pool has four, and others need it, too. */
const runningMax = 2;
/** Tries in progress, of one source and of all. */
const triesMaxOfSource = 4_096;
const triesMax = 16_384;
/** Wrong passwords in a row that are taken for guessing. */
const guessesMin = 3;
/** Milliseconds before the next try after a wrong password; doubles up to the longest. */
const pauseMsFirst = 250;
const pauseMsLongest = 2_000;
/** Right and wrong passwords are remembered for so many lanes. */
const rememberedMax = 30_000;

/** Stands for the user while an operator sets a password. No user has this name. */
export const newPasswords = '';

export interface Try {
  readonly user: string;
  /** The address of the client, without its port. */
  readonly source: string;
  /** Monotonic milliseconds: the try waits no longer. */
  readonly until: number;
}

/** Tells whether the password was right. */
export type Tried = (isRight: boolean) => void;

/** Waiting tries, oldest first. */
type Queue = Set<() => void>;

export class LoginThrottle {
  readonly #clock: Pick<Clock, 'after' | 'monotonic'>;
  /** Only lanes that a try holds. */
  readonly #lanes = new Map<string, { holders: number; readonly waiting: Queue }>();
  /** By lane: wrong passwords since the last right one, the latest last. */
  readonly #failures = new Map<string, number>();
  /** The lanes of users at the sources from which they have logged in, the latest last. */
  readonly #known = new Set<string>();
  readonly #triesOfSources = new Map<string, number>();
  #tries = 0;
  #running = 0;
  #wasKnownLast = false;
  /** Tries that wait for a thread. Known ones get every second thread, so that guesses at invented names do not hold them up. */
  readonly #waiting: Queue = new Set();
  readonly #waitingKnown: Queue = new Set();

  constructor(clock: Pick<Clock, 'after' | 'monotonic'>) {
    this.#clock = clock;
  }

  /** Runs `work` when it is its turn. Rejects with DEADLINE if that comes too late, and with OVERLOADED if too many wait. */
  async run<Result>(attempt: Try, work: (tried: Tried) => Promise<Result>): Promise<Result> {
    const { user, source, until } = attempt;
    const own = JSON.stringify([user, source]);
    const held: string[] = [];
    let isWrong = false;
    const take = async (lane: string, holdersMax: number): Promise<void> => {
      await this.#enter(lane, holdersMax, until);
      held.push(lane);
    };
    this.#admit(source, this.#known.has(own) && !this.#lanes.has(own));
    try {
      await take(own, 1);
      const isKnown = user === newPasswords || this.#known.has(own);
      if (!isKnown) {
        const kind = this.#failures.has(own) ? 'again' : 'first';
        await take(`${kind} from ${source}`, runningMax);
        await take(`${kind} as ${user}`, 1);
      }
      if (this.#running < runningMax) this.#running += 1;
      else await this.#wait(isKnown ? this.#waitingKnown : this.#waiting, until);
      return await work((isRight) => {
        isWrong = !isRight;
        this.#remember(own, held, isRight);
      }).finally(() => this.#passThread());
    } finally {
      this.#count(source, -1);
      for (const lane of held) {
        if (isWrong) this.#clock.after(this.#pauseMs(lane), () => this.#leave(lane));
        else this.#leave(lane);
      }
    }
  }

  /** @param isExempt a known client always has room for one try */
  #admit(source: string, isExempt: boolean): void {
    if (!isExempt && this.#tries >= triesMax) throw tooMany('logins', triesMax);
    if (!isExempt && (this.#triesOfSources.get(source) ?? 0) >= triesMaxOfSource)
      throw tooMany('logins from your address', triesMaxOfSource);
    this.#count(source, 1);
  }

  #count(source: string, more: number): void {
    const tries = (this.#triesOfSources.get(source) ?? 0) + more;
    this.#tries += more;
    if (tries === 0) this.#triesOfSources.delete(source);
    else this.#triesOfSources.set(source, tries);
  }

  #remember(own: string, lanes: readonly string[], isRight: boolean): void {
    for (const lane of lanes) {
      const failures = (this.#failures.get(lane) ?? 0) + 1;
      this.#failures.delete(lane);
      if (!isRight) this.#failures.set(lane, failures);
    }
    if (isRight || (this.#failures.get(own) ?? 0) >= guessesMin) this.#known.delete(own);
    if (isRight) this.#known.add(own);
    for (const remembered of [this.#failures, this.#known]) {
      for (const oldest of remembered.keys()) {
        if (remembered.size <= rememberedMax) break;
        remembered.delete(oldest);
      }
    }
  }

  #pauseMs(lane: string): number {
    return Math.min(pauseMsFirst * 2 ** ((this.#failures.get(lane) ?? 1) - 1), pauseMsLongest);
  }

  #enter(name: string, holdersMax: number, until: number): Promise<void> | undefined {
    const lane = this.#lanes.get(name) ?? { holders: 0, waiting: new Set() };
    this.#lanes.set(name, lane);
    if (lane.holders >= holdersMax) return this.#wait(lane.waiting, until);
    lane.holders += 1;
    return undefined;
  }

  #leave(name: string): void {
    const lane = this.#lanes.get(name);
    if (lane === undefined || wakeFirst(lane.waiting)) return;
    lane.holders -= 1;
    if (lane.holders === 0) this.#lanes.delete(name);
  }

  #passThread(): void {
    const isOthersTurn = this.#wasKnownLast && this.#waiting.size > 0;
    this.#wasKnownLast = !isOthersTurn && this.#waitingKnown.size > 0;
    if (!wakeFirst(this.#wasKnownLast ? this.#waitingKnown : this.#waiting)) this.#running -= 1;
  }

  #wait(queue: Queue, until: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const wake = (): void => {
        cancel();
        resolve();
      };
      const cancel = this.#clock.after(Math.max(0, until - this.#clock.monotonic()), () => {
        queue.delete(wake);
        reject(new KeychainError('DEADLINE', waitedTooLong));
      });
      queue.add(wake);
    });
  }
}

const waitedTooLong =
  'the time ran out behind other logins, or behind the pauses after wrong passwords; nothing was applied: try again, or allow more time';

/** Hands a lane or a thread to the oldest waiter. False: nobody waits. */
function wakeFirst(queue: Queue): boolean {
  const [first] = queue;
  if (first === undefined) return false;
  queue.delete(first);
  first();
  return true;
}

function tooMany(what: string, limit: number): KeychainError {
  const message = `${limit} ${what} wait at this proxy: try again later`;
  return new KeychainError('OVERLOADED', message, { limit: String(limit) });
}
