import { Backoff } from '../../base/backoff.js';
import type { Eviction, View } from '../../gen/keychaindb/v1/coordinator.js';
import { everyoneIn, isServing, nameKey, servingOf } from '../../model/view.js';
import { afterEviction } from './limits.js';

/** The last time that a node lost its place. */
interface Loss {
  readonly eviction: Eviction;
  readonly backoff: Backoff;
  /** When it last failed to work with the members of the chain, though its process lived. Monotonic milliseconds. */
  readonly failedAt: number;
}

/** Causes that may lie at either end of a link. */
const mutualCauses: readonly string[] = ['late-join', 'severed', 'bad-link', 'blocked'];

/** What a coordinator remembers of evictions, by node id. Every coordinator keeps it, in memory. */
export class Losses {
  readonly #all = new Map<string, Loss>();
  /** When the serving members last changed. */
  servingSince: number;

  constructor(now: number) {
    this.servingSince = now;
  }

  /** @param isNews false for an incarnation of long ago: a coordinator that starts applies its whole log again */
  noteView(
    { before, after }: Readonly<Record<'before' | 'after', View>>,
    evictions: readonly Eviction[],
    isNews: (id: string) => boolean,
    now: number,
  ): void {
    const ids = new Set(everyoneIn(after).map(({ id }) => id));
    for (const id of this.#all.keys()) if (!ids.has(id)) this.#all.delete(id);
    const names = (view: View): string => servingOf(view).map(nameKey).join();
    if (names(before) !== names(after)) this.servingSince = now;
    for (const eviction of evictions.filter(({ id }) => isNews(id))) {
      const { id, cause } = eviction;
      const backoff = this.#all.get(id)?.backoff ?? new Backoff(afterEviction);
      // A spare that makes room for a member has done nothing wrong.
      if (cause !== 'surplus') backoff.fail(now);
      const wasServing = before.members.some((m) => m.id === id && isServing(m));
      const hasFailed = mutualCauses.includes(cause) && (!wasServing || cause === 'blocked');
      this.#all.set(id, { eviction, backoff, failedAt: hasFailed ? now : this.failedAt(id) });
    }
  }

  evictionOf(id: string): Eviction | undefined {
    return this.#all.get(id)?.eviction;
  }

  heldMs(id: string, now: number): number {
    return this.#all.get(id)?.backoff.leftMs(now) ?? 0;
  }

  /** -Infinity unless the node has failed to work with the present serving members. */
  failedAt(id: string): number {
    const at = this.#all.get(id)?.failedAt ?? Number.NEGATIVE_INFINITY;
    return at >= this.servingSince ? at : Number.NEGATIVE_INFINITY;
  }
}
