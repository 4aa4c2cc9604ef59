/*
 * Everything that follows the events of a node. The pipelines run within the turn of the core, in the order of this file, after the event
 * was applied and handed to the log. Effects are no events: they stay plain calls, in the `effects` of each part.
 */

import { filter, map, type Observable, takeUntil, tap } from 'rxjs';
import type { Clock } from '../base/clock.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type { Envelope } from '../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../log/event-log.js';
import type { Events } from '../log/loop/loop.js';
import type { OfKind } from '../log/loop/subscribers.js';
import { everyoneIn } from '../model/view.js';
import { isSampled } from '../rpc/streams/trace-context.js';
import type { ChainEvent } from './protocol/events.js';
import type { ChainInput } from './protocol/inputs.js';
import type { NodeState } from './protocol/state.js';
import type { Replication } from './replication.js';
import type { Serving } from './serving.js';
import type { Storage } from './storage.js';
import type { Place } from './telemetry/hops.js';
import { placeIn } from './telemetry/tracing.js';

type NodeEvents = Events<ChainInput, ChainEvent>;

export interface Followers {
  readonly state: NodeState;
  readonly clock: Clock;
  readonly storage: Storage;
  readonly replication: Replication;
  readonly serving: Serving;
  readonly server: ServerFollower | undefined;
}

const readinessEvents = ['Activated', 'ReplicaCaughtUp', 'ReplicaFellBehind'] as const;

/** No write or read causes one of these, so each may have a line in the log. */
const rareEvents = [
  ...readinessEvents,
  'ViewSeen',
  'Removed',
  'SuffixCut',
  'BaseMade',
  'LogDropped',
  'SnapshotBegun',
  'ReadLeaseLimitRaised',
  'ReadLeasesDropped',
  'PeerStopped',
  'UpDialed',
  'UpReconciled',
  'UpClosed',
  'DownReconciled',
  'DownClosed',
  'SpareReconciled',
  'SpareClosed',
  'TokenReceived',
  'AuthorityTaken',
  'DamageFound',
  'DisputesChanged',
] as const;

export type RareEvent = OfKind<ChainEvent, (typeof rareEvents)[number]>;

/** The server around a node. */
export interface ServerFollower {
  readinessChanged(event: OfKind<ChainEvent, (typeof readinessEvents)[number]>): void;
  viewSeen(view: View, state: NodeState): void;
  log(event: RareEvent, state: NodeState): void;
  /** The watermark or the active view has changed. */
  advanced(state: NodeState): void;
  /** Emits when the server has let go of this incarnation, which may still answer for a moment. */
  readonly released$: Observable<unknown>;
}

export function nodePipelines(
  events: NodeEvents,
  parts: Followers,
): readonly Observable<unknown>[] {
  return [ofData, ofChain, ofTelemetry, ofServer].flatMap((of) => of(events, parts));
}

/** The store and the watches. */
function ofData(events: NodeEvents, parts: Followers): readonly Observable<unknown>[] {
  const { state, clock, storage } = parts;
  const { changes, compaction, installer } = storage;
  const { watches } = parts.serving;
  return [
    events.eventsOf('Committed').pipe(
      tap(() => changes.committed(state.ledger, clock.monotonic())),
      filter(() => changes.isFull),
      tap(() => storage.storeSoon()),
    ),
    events.eventsOf('BlockAppended', 'SnapshotInstalled').pipe(tap(() => watches.appended())),
    events.eventsOf('Committed', 'Synced').pipe(tap(() => watches.committed())),
    events.eventsOf('LogDropped').pipe(tap(() => compaction.dropped())),
    events.eventsOf('SnapshotBegun').pipe(
      tap(() => watches.leave()),
      tap(({ base, transferred }) => installer.begin(state.up?.dial ?? 0, base, transferred)),
    ),
  ];
}

/** The followers: a successor gets blocks when they are appended, a spare when they are committed. Acknowledgments open their windows. */
function ofChain(events: NodeEvents, parts: Followers): readonly Observable<unknown>[] {
  const { state } = parts;
  const { links, peers } = parts.replication;
  return [
    events.eventsOf('BlockAppended').pipe(tap(() => links.forward())),
    events.eventsOf('DownAcked').pipe(tap(({ synced }) => links.acked(synced.index))),
    events.eventsOf('SpareAcked').pipe(tap(({ synced, link }) => links.acked(synced.index, link))),
    events.eventsOf('Committed').pipe(
      filter(() => state.spares.size > 0),
      tap(() => links.forward()),
    ),
    events.eventsOf('Activated').pipe(
      map(({ view }) => everyoneIn(view).map(({ address }) => address)),
      tap((addresses) => peers.keepOnly(addresses, 'not in the view')),
    ),
  ];
}

/** Traces, metrics and vitals: when a block reaches each stage, and what changes the view. */
function ofTelemetry(events: NodeEvents, parts: Followers): readonly Observable<unknown>[] {
  const { state, clock } = parts;
  const { hops, tracing, vitals } = parts.replication;
  return [
    events.eventsOf('BlockAppended').pipe(tap(() => vitals.syncAsked())),
    events.eventsOf('PromiseHeld').pipe(
      tap(({ name, until, now }) => {
        const askedAt = until - state.timing.readLeaseMs;
        vitals.answered(name.id, now - askedAt, now);
      }),
    ),
    events
      .eventsOf('BlockAppended')
      .pipe(tap(({ block }) => noteAppend(parts, block, events.input))),
    events.eventsOf('SuffixCut').pipe(tap(({ after }) => hops.cut(after.index))),
    events.eventsOf('SnapshotBegun').pipe(tap(() => hops.cut(0))),
    events
      .eventsOf('Synced')
      .pipe(tap(({ through }) => hops.sync(through.index, events.input.now))),
    events
      .eventsOf('DownAcked')
      .pipe(tap(({ synced }) => hops.ack(synced.index, events.input.now))),
    events
      .eventsOf('Committed')
      .pipe(tap(({ through }) => hops.commit(through.index, clock.monotonic()))),
    events
      .eventsOf('Activated', 'AuthorityTaken')
      .pipe(tap((event) => tracing.changed(event, clock.monotonic()))),
    events.eventsOf('ViewSeen').pipe(tap((event) => tracing.changed(event, event.now))),
  ];
}

/** The health checks, the log, and the proxy of the same process, which answers writes by the watermark (R15). */
function ofServer(
  events: NodeEvents,
  { state, server }: Followers,
): readonly Observable<unknown>[] {
  if (server === undefined) return [];
  const pipelines: readonly Observable<unknown>[] = [
    events.eventsOf(...readinessEvents).pipe(tap((event) => server.readinessChanged(event))),
    events.eventsOf('ViewSeen').pipe(tap(({ view }) => server.viewSeen(view, state))),
    events.eventsOf(...rareEvents).pipe(tap((event) => server.log(event, state))),
    events.eventsOf('Committed', 'Activated').pipe(tap(() => server.advanced(state))),
  ];
  return pipelines.map((pipeline) => pipeline.pipe(takeUntil(server.released$)));
}

function noteAppend(
  { state, clock, replication: { hops, tracing } }: Followers,
  block: LogBlock,
  input: ChainInput,
): void {
  const { active, self } = state;
  if (active === undefined) return;
  // Sampled writes are recorded as spans. Writes that only carry a trace are looked up in the log later.
  const isTraced = block.entries.some(({ trace }) => trace.byteLength > 0 && !isSampled(trace));
  const isKept = block.entries.some((entry) => tracing.records(entry));
  const writes = input.type === 'WritesReceived' ? input.writes : [];
  const arrivalOf = ({ request }: Envelope): number =>
    writes.find((write) => write.request === request)?.arrivedAt ?? input.now;
  const arrivals = isKept && writes.length > 0 ? block.entries.map(arrivalOf) : [];
  const times = { arrived: writes[0]?.arrivedAt ?? input.now, now: clock.monotonic() };
  const own = tracing.place ?? placeIn(active, self);
  // A block that is committed elsewhere already arrives as at a replica: no write waits for it.
  const isLate =
    input.type === 'PredecessorSaid' && (input.message.watermark?.index ?? 0) >= block.end.index;
  const place: Place = isLate && own.role !== 'replica' ? { ...own, role: 'replica' } : own;
  hops.append(block, place, times, isTraced, isKept, arrivals);
}
