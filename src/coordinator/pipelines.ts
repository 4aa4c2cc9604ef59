/*
 * Everything that follows a coordinator, in this order: the registry, the views and Raft's status, which come from its log, and the events of
 * its detector. An error in a pipeline ends the process. Only the streams of `WatchViews` and the detector itself follow elsewhere, in
 * runtime.ts.
 */

import {
  distinctUntilChanged,
  distinctUntilKeyChanged,
  filter,
  map,
  mergeMap,
  type Observable,
  pairwise,
  skipUntil,
  skipWhile,
  tap,
} from 'rxjs';
import type { Clock } from '../base/clock.js';
import type { RaftGroup } from '../gen/keychaindb/v1/log.js';
import type { Events } from '../log/loop/loop.js';
import { nameOf } from '../model/servers.js';
import type { RaftMember } from '../raft/raft.js';
import type { AuditLog } from '../telemetry/audit-log.js';
import type { Logger } from '../telemetry/log.js';
import type { CoordinatorEvent, CoordinatorInput } from './detector/core.js';
import type { RegistryState } from './registry/registry-state.js';
import type { RegistryMachine } from './registry-machine.js';
import {
  auditMembers,
  CoordinatorTracing,
  type ObservedCoordinator,
  processesOf,
  type TracingOptions,
} from './telemetry.js';

/** The parts of the process that follow its coordinator. */
export interface CoordinatorFollowers extends TracingOptions {
  readonly audit: AuditLog;
  registrySeen(state: RegistryState): void;
  /** Committed or not. */
  groupSeen(group: RaftGroup): void;
}

interface Sources {
  readonly raft: RaftMember;
  readonly registry: RegistryMachine;
  readonly clock: Clock;
}

export function logPipelines(
  { raft, registry, clock }: Sources,
  coordinator: ObservedCoordinator,
  followers: CoordinatorFollowers,
): readonly Observable<unknown>[] {
  const { status$ } = raft;
  const { view$, evicted } = coordinator;
  const tracing = new CoordinatorTracing(raft, coordinator, followers);
  // After a start, the coordinator applies its own log again. An earlier process has counted and audited those entries.
  const replayed = raft.status.last.index;
  return [
    registry.state$.pipe(tap(followers.registrySeen)),
    status$.pipe(
      distinctUntilKeyChanged('group'),
      tap(({ group }) => followers.groupSeen(group)),
    ),
    view$.pipe(tap((view) => tracing.viewSeen(view))),
    status$.pipe(tap((status) => tracing.statusSeen(status))),
    status$.pipe(
      tap(({ term, role, leader: id }) => {
        const leader = id && (nameOf(registry.state.view, id) ?? id);
        registry.recent.statusSeen({ term, role, leader }, clock.wall());
      }),
    ),
    view$.pipe(
      skipUntil(status$.pipe(filter(({ applied }) => applied >= replayed))),
      mergeMap((view) => coordinator.evictionsOf(view)),
      tap(({ cause }) => evicted.set(cause, (evicted.get(cause) ?? 0) + 1)),
    ),
    // The audit follows the committed state, not the calls: a node joins by a heartbeat.
    status$.pipe(
      skipWhile(
        ({ leader, term }) => leader === undefined || raft.appliedEntry.at.generation < term,
      ),
      distinctUntilChanged((a, b) => a.applied === b.applied),
      map(() => processesOf(registry.state.view, raft.appliedEntry.group)),
      pairwise(),
      tap(([before, after]) => auditMembers({ before, after }, followers.audit)),
    ),
  ];
}

/** They run within the turn of the core. */
export function detectorPipelines(
  events: Events<CoordinatorInput, CoordinatorEvent>,
  log: Pick<Logger, 'info' | 'debug'> | undefined,
): readonly Observable<unknown>[] {
  return [
    events.eventsOf('MemberHeldBack').pipe(
      tap(({ id: member, kind: obstacle, why }) => {
        log?.info({ member, obstacle }, `${member} waits: ${why}`);
      }),
    ),
    // A proposal may come to nothing, so only the view that it makes is logged by default.
    events.eventsOf('EvictionProposed').pipe(
      tap(({ id: member, change, cause, evidence }) => {
        log?.debug({ member, cause }, `proposes to ${change} ${member}: ${evidence}`);
      }),
    ),
  ];
}
