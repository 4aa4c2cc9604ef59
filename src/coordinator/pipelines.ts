/* Everything that follows the events of a coordinator's detector. The pipelines run within the turn of the core, in this order. */

import { type Observable, tap } from 'rxjs';
import type { Events } from '../log/loop/loop.js';
import type { Logger } from '../telemetry/log.js';
import type { CoordinatorEvent, CoordinatorInput } from './detector/core.js';

export function coordinatorPipelines(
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
