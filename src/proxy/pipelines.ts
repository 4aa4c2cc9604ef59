/* Everything that follows the events of a proxy. The pipelines run within the turn of the core, in this order. */

import { EMPTY, type Observable, tap } from 'rxjs';
import type { View } from '../gen/keychaindb/v1/coordinator.js';
import type { Events } from '../log/loop/loop.js';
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
