/*
 * Everything that follows the events and the views of a proxy. The pipelines run within the turn of the core, in this order. Only streams
 * and waits that end before the proxy does follow `view$` elsewhere.
 */

import {
  combineLatest,
  distinctUntilChanged,
  EMPTY,
  filter,
  map,
  type Observable,
  tap,
} from 'rxjs';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type { Events } from '../log/loop/loop.js';
import { headOf } from '../model/view.js';
import type { ProxyEvent, ProxyInput } from './routing/state.js';
import type { ProxyTracing } from './tracing.js';

export interface ProxyFollowers {
  readonly tracing: ProxyTracing | undefined;
  viewSeen(view: View): void;
}

export function proxyPipelines(
  events: Events<ProxyInput, ProxyEvent>,
  { tracing, viewSeen }: ProxyFollowers,
): readonly Observable<unknown>[] {
  return [
    tracing?.pipeline(events) ?? EMPTY,
    events.eventsOf('ViewSeen').pipe(tap(({ view }) => viewSeen(view))),
  ];
}

/** The parts of the process that follow the views of its proxy. */
export interface ViewFollowers {
  /** Do the health checks of the server pass? */
  readonly isHealthy$: Observable<boolean>;
  viewSeen(view: View): void;
  headChanged(): void;
  serving(isServing: boolean): void;
}

export function viewPipelines(
  view$: Observable<View>,
  { isHealthy$, viewSeen, headChanged, serving }: ViewFollowers,
): readonly Observable<unknown>[] {
  const head$ = view$.pipe(map((view) => headOf(view)?.id));
  return [
    view$.pipe(tap(viewSeen)),
    head$.pipe(filter(Boolean), distinctUntilChanged(), tap(headChanged)),
    combineLatest([head$, isHealthy$]).pipe(
      tap(([head, isHealthy]) => serving(head !== undefined && isHealthy)),
    ),
  ];
}
