import type { Clock } from '../../base/clock.js';
import { newestCommittable } from '../protocol/reads/replica-reads.js';
import type { NodeState } from '../protocol/state.js';
import type { ClientWatch, Feed, Reader } from './feed.js';

interface Request {
  /** At a replica (R33). */
  readonly ticket: number | undefined;
  /** The entry that it waits for. Undefined: since the request the node has had no read lease, and no confirmation of the ticket. */
  readonly through: number | undefined;
}

/**
 * Clients that ask how far their watches have come (R24). The answer names the newest revision (R21): it waits until the watch has
 * everything that this node had synced when the request came.
 */
export class ProgressRequests {
  readonly #state: NodeState;
  readonly #clock: Clock;
  readonly #asked = new Map<ClientWatch, Request[]>();

  constructor(state: NodeState, clock: Clock) {
    this.#state = state;
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#asked.size === 0;
  }

  ask(watch: ClientWatch, ticket: number | undefined): void {
    const asked = this.#asked.get(watch) ?? [];
    // One answer serves all requests that wait behind the first.
    asked[Math.min(asked.length, 1)] = this.#placed({ ticket, through: undefined });
    this.#asked.set(watch, asked);
  }

  forget(watch: ClientWatch): void {
    this.#asked.delete(watch);
  }

  /** Call this while the feed sends no changes: an answer must not overtake them. */
  answer(feed: Feed): void {
    const readers = new Map<Reader, number[]>();
    for (const [watch, asked] of this.#asked) {
      // A watch may begin in the future.
      if (!feed.watches.all.has(watch) || watch.next > feed.revision + 1) continue;
      const left = asked
        .map((request) => this.#placed(request))
        .filter(({ through }) => !feed.hasTold(through));
      if (left.length === 0) this.#asked.delete(watch);
      else this.#asked.set(watch, left);
      if (left.length === asked.length) continue;
      const ids = readers.get(watch.reader);
      if (ids === undefined) readers.set(watch.reader, [watch.id]);
      else ids.push(watch.id);
    }
    const { revision } = feed;
    for (const [reader, ids] of readers)
      reader.send(ids, { changes: [], revision, progress: true });
  }

  #placed({ ticket, through }: Request): Request {
    const now = this.#clock.monotonic();
    return { ticket, through: through ?? newestCommittable(this.#state, now, ticket) };
  }
}
