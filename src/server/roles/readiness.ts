/*
 * The health checks that speak of one server. Its proxy answers clients from other servers' copies long before they pass. Operators stop
 * the next server when they pass, so they must mean that this server can stand in for that one: it has its copy, and it votes.
 */

import { isDeepStrictEqual } from 'node:util';
import { distinctUntilChanged, map, merge, Observable, tap } from 'rxjs';
import { type Clock, every } from '../../base/clock.js';
import type { Timing } from '../../base/timing.js';
import { hasReadLease } from '../../chain/protocol/reads/read-lease.js';
import type { Standby } from '../../gen/keychaindb/v1/auth.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { isStandby } from '../../model/auth/users.js';
import { hasMemberIds } from '../../model/servers.js';
import { everyoneIn, isServing, isShort, kindOf, nodesOf } from '../../model/view.js';
import { type HealthCheck, standbyCheck } from '../../net/http/health.js';
import type { ProxyHandle } from '../../proxy/runtime.js';
import { isVoter } from '../../raft/group.js';
import type { RaftHandle } from '../../raft/runtime.js';
import type { CoordinatorRole } from './coordinator.js';
import type { NodeRole } from './node.js';

export interface ReadinessFacts {
  readonly id: string;
  /** The newest view that the coordinators have shown. */
  readonly view: View | undefined;
  /** The node serves in its active view, or is a current replica. */
  readonly isNodeReady: boolean;
  /** Its coordinator should vote, and does not. */
  readonly lacksVote: boolean;
  /** The node has had no read lease for longer than a failover takes. A member that is cut off does not learn of its eviction. */
  readonly lacksReadLease: boolean;
  readonly standby?: Standby | undefined;
}

/** The last two checks have the names that etcd gives them. */
export function serverChecks(facts: ReadinessFacts): readonly HealthCheck[] {
  const { id, lacksVote } = facts;
  return [
    ...standbyChecks(facts),
    { name: 'node', failed: whyNoCopy(facts) },
    { name: 'non_learner', failed: lacksVote ? `the coordinator of ${id} has no vote` : '' },
    { name: 'linearizable_read', failed: whyNoStrongReads(facts) },
  ];
}

/** A separate proxy has this check, too. */
export function standbyChecks(facts: Pick<ReadinessFacts, 'standby'>): readonly HealthCheck[] {
  return isStandby(facts)
    ? [{ name: standbyCheck, failed: 'the cluster is a standby of etcd' }]
    : [];
}

function whyNoCopy({ id, view, isNodeReady }: ReadinessFacts): string {
  const own = view === undefined ? [] : everyoneIn(view).filter((member) => member.id === id);
  if (own.some(({ learner }) => learner)) return `${id} is a learner`;
  if (own.some(({ spare, drained }) => spare && !drained))
    return isNodeReady ? '' : `${id} is a replica that is not current`;
  // After a restart the view may still name the former process, while this one reads its store.
  const serves = isNodeReady && own.some(isServing);
  return serves ? '' : `${id} is not SERVING in the chain`;
}

function whyNoStrongReads({ id, view, lacksReadLease }: ReadinessFacts): string {
  if (view !== undefined && isShort(view)) return `fewer than ${view.minCopies} members serve`;
  return lacksReadLease ? `${id} can't confirm that its copy is current` : '';
}

/** Milliseconds between two polls of the read lease, whose expiry is no event. */
const pollMs = 250;

export interface CheckedRoles {
  readonly node: NodeRole;
  readonly coordinator: CoordinatorRole;
}

/** Below record level 6 no server gets a vote, so one without it must not hold up the upgrade. */
function lacksVote(
  { id, state, status }: RaftHandle,
  view: View | undefined,
  name: string,
): boolean {
  if (state.removed) return true;
  const isReplica = nodesOf(view).some((m) => m.id === name && kindOf(m) === 'replica');
  return !isVoter(status.group, id) && !isReplica && (view === undefined || hasMemberIds(view));
}

/** Emits the checks of a server at once, and at each change. */
export function watchServerChecks(
  { node, coordinator: { raft } }: CheckedRoles,
  proxy: Pick<ProxyHandle, 'view' | 'view$'>,
  clock: Clock,
  timing: Timing,
): Observable<readonly HealthCheck[]> {
  const failoverMs = 2 * timing.detectionMs + timing.electionMs + pollMs;
  let confirmedAt = Number.NEGATIVE_INFINITY;
  const check = (): readonly HealthCheck[] => {
    const now = clock.monotonic();
    const state = node.current?.state;
    if (state && (state.replica.isCurrent || hasReadLease(state, now))) confirmedAt = now;
    return serverChecks({
      id: node.id,
      view: proxy.view,
      isNodeReady: node.serving$.value,
      lacksVote: lacksVote(raft, proxy.view, node.id),
      standby: state?.ledger.committedUsers.standby,
      lacksReadLease: now - confirmedAt > failoverMs,
    });
  };
  const polls$ = new Observable<void>((poll) => every(clock, pollMs, () => poll.next()));
  // All members have just agreed on a view with this node, whose first read lease may come a moment later.
  const serving$ = node.serving$.pipe(
    distinctUntilChanged(),
    tap((isServing) => {
      if (isServing) confirmedAt = clock.monotonic();
    }),
  );
  return merge(serving$, proxy.view$, raft.status$, polls$).pipe(
    map(check),
    distinctUntilChanged((a, b) => isDeepStrictEqual(a, b)),
  );
}
