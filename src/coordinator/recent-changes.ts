import type { Eviction, NodeStatus, View } from '../gen/keychaindb/v1/coordinator.js';
import type {
  PastElection,
  PastLag,
  PastView,
  RecentChangesResponse,
} from '../gen/keychaindb/v1/server.js';
import type { RaftStatus } from '../raft/raft.js';
import { recentMs, slotMs } from '../telemetry/traffic.js';
import type { RegistryEvent } from './registry/registry-state.js';
import { WritePauses } from './write-pauses.js';

/** The length of each list. The loss and return of a server make about five views. */
export const changesMax = recentMs / slotMs;
/** Every `status` carries them. */
const shownEvictionsMax = 50;
/** A node that is silent for longer is down, and its lag means nothing. */
const runningMs = 2_000;

/**
 * The newest views, evictions, elections and lags, for `status` and the console. A view has the time of its entry in the Raft log, so a
 * restarted coordinator learns the right times again. The log does not name leaders: only other coordinators still know these.
 */
export class RecentChanges {
  readonly pauses = new WritePauses();
  readonly #views: PastView[] = [];
  readonly #evictions: Eviction[] = [];
  readonly #elections: PastElection[] = [];
  readonly #lags: PastLag[] = [];
  /** The newest term in which a leader was known. */
  #term = 0;

  /** @param at absent for a view from a snapshot, which has only the times of its members */
  viewApplied(view: View, at?: number, evicted: RegistryEvent['evicted'] = []): void {
    if (view.epoch === this.#views.at(-1)?.view?.epoch) return;
    const times = [...view.members, ...view.others].map(({ since }) => since);
    keep(this.#views, { at: at ?? Math.max(0, ...times), view });
    for (const each of evicted) {
      keep(this.#evictions, { ...each, epoch: view.epoch, at: at ?? 0 });
      this.pauses.evicted(each.id, view.epoch);
    }
  }

  /** Those that have made this view. */
  evictionsOf({ epoch }: View): readonly Eviction[] {
    return this.#evictions.filter((eviction) => eviction.epoch === epoch);
  }

  /** Those of the last hour. */
  evictionsUntil(now: number): readonly Eviction[] {
    return this.#evictions.filter(({ at }) => at > now - recentMs).slice(-shownEvictionsMax);
  }

  statusSeen(
    { term, leader, role }: Pick<RaftStatus, 'term' | 'leader' | 'role'>,
    at: number,
  ): void {
    if (leader === undefined || term === this.#term) return;
    // The first leader that a process meets may have been elected long before.
    if (this.#term > 0 || role === 'leader') keep(this.#elections, { at, term, leader });
    this.#term = term;
  }

  nodesSeen(nodes: readonly NodeStatus[], at: number): void {
    const lags = nodes.flatMap(({ lag, silentMs }) => (silentMs < runningMs ? lag : []));
    if (lags.length > 0) keep(this.#lags, { at, entries: Math.max(...lags) });
  }

  /** Those of the last hour, and the view with which the hour began. */
  until(now: number): RecentChangesResponse {
    const first = this.#views.findLastIndex(({ at }) => at <= now - recentMs);
    return {
      views: this.#views.slice(Math.max(0, first)),
      lags: [...this.#lags],
      elections: this.#elections.filter(({ at }) => at > now - recentMs),
    };
  }
}

function keep<Change>(changes: Change[], change: Change): void {
  if (changes.push(change) > changesMax) changes.shift();
}
