/*
 * Everything that follows the events of a server's life, in this order. The core of life.ts emits some of them, and the jobs and roles put
 * the others on `life$`. An error in a pipeline ends the loop.
 */

import { filter, type Observable, type Observer, scan, tap } from 'rxjs';
import type { ServerLife } from '../gen/keychaindb/v1/coordinator.js';
import type { Loop } from '../log/loop/loop.js';
import type { Host } from './host.js';
import type { LifeInput } from './life.js';
import { evolveLife, type LifeEvent, logLifeEvent, uneventfulLife } from './life-events.js';

export interface LifeFollowers {
  /** Of the server. */
  readonly id: string;
  /** Gets what heartbeats and metrics show. */
  readonly report$: Pick<Observer<ServerLife>, 'next'>;
}

export function lifePipelines(
  loop: Pick<Loop<LifeInput, LifeEvent, never>, 'events$' | 'give'>,
  { life$, telemetry, storeDiscarded }: Pick<Host, 'life$' | 'telemetry' | 'storeDiscarded'>,
  { id, report$ }: LifeFollowers,
): readonly Observable<unknown>[] {
  return [
    loop.events$.pipe(tap((event) => life$.next(event))),
    life$.pipe(tap((event) => logLifeEvent(event, id, telemetry.log))),
    life$.pipe(
      scan(evolveLife, uneventfulLife),
      tap((report) => report$.next(report)),
    ),
    life$.pipe(
      filter((event) => event.type === 'StoreQuarantined'),
      filter(({ copy }) => copy.reason === 'damaged'),
      tap(({ copy }) => storeDiscarded?.(copy.at)),
    ),
    life$.pipe(
      filter(({ type }) => type === 'Halted'),
      tap(() => loop.give({ type: 'Halted' })),
    ),
  ];
}
