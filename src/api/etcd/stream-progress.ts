import type { OpenWatch } from '../../rpc/retry/watches.js';

/*
 * A stream has one position (R30). etcd's Go client hands an answer about progress to every watch of the stream, and after a broken
 * connection each watch resumes behind that revision. So the answer is decided at the moment at which it is sent, from all watches
 * that are open then. A revision above the position of one watch would lose events. A revision below an event that was sent would
 * repeat events.
 *
 * The stream asks all its watches at once, and a node answers those that are up to date in one message, with one revision. If the
 * watches don't agree, because one was behind or began meanwhile, the stream asks again.
 */

/** Requests that get an answer each. Further ones that wait at the same time share these answers. */
const answersMax = 64;

/** A watch of the stream. */
export interface Positioned extends Pick<OpenWatch, 'askProgress'> {
  /** The first revision that the client wants. */
  readonly first: number;
  /** Every event through this revision was sent. */
  readonly position: number;
}

/** One question to all watches. */
interface Round {
  readonly waiting: Set<Positioned>;
  /** The requests that came before the question. */
  readonly requests: number;
  /** The lowest answer: no write that was acknowledged before the question is above it (R21). */
  newest: number;
}

/** Answers the progress requests of one stream. */
export class StreamProgress {
  readonly #open: ReadonlyMap<string, Positioned>;
  readonly #answer: (revision: number) => void;
  /** The highest revision of an event, or of progress, that was sent. */
  #sent = 0;
  #requests = 0;
  #round: Round | undefined;

  constructor(open: ReadonlyMap<string, Positioned>, answer: (revision: number) => void) {
    this.#open = open;
    this.#answer = answer;
  }

  /** The client may resume a watch behind this revision. */
  sent(revision: number): void {
    this.#sent = Math.max(this.#sent, revision);
  }

  request(): void {
    this.#requests = Math.min(this.#requests + 1, answersMax);
    if (this.#round === undefined) this.#ask();
  }

  /** Call this after the watch has left the open ones. */
  ended(watch: Positioned): void {
    if (this.#round !== undefined) this.#heard(this.#round, watch);
  }

  /** As in etcd, a stream without watches gets no answer. */
  #ask(): void {
    const requests = this.#requests;
    this.#requests = 0;
    if (requests === 0 || this.#open.size === 0) return;
    const round = { waiting: new Set(this.#open.values()), requests, newest: Infinity };
    this.#round = round;
    for (const each of this.#open.values()) {
      each.askProgress((revision) => {
        round.newest = Math.min(round.newest, revision);
        this.#heard(round, each);
      });
    }
  }

  #heard(round: Round, watch: Positioned): void {
    if (!round.waiting.delete(watch) || round.waiting.size > 0) return;
    this.#round = undefined;
    let [lowest, highest] = [Math.max(round.newest, this.#sent), Infinity];
    for (const { first, position } of this.#open.values()) {
      lowest = Math.max(lowest, first - 1);
      highest = Math.min(highest, position);
    }
    if (lowest <= highest && Number.isFinite(highest)) {
      this.sent(highest);
      for (let i = 0; i < round.requests; i += 1) this.#answer(highest);
    } else this.#requests = Math.min(this.#requests + round.requests, answersMax);
    this.#ask();
  }
}
