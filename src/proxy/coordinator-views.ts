import { filter, finalize, mergeMap, Observable, retry, takeUntil, tap } from 'rxjs';
import type { Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import type { View, WatchViewsRequest } from '../gen/keychaindb/v1/coordinator.js';
import { Backoff } from '../rpc/retry/backoff.js';
import type { Dialer } from '../rpc/streams/channel.js';

/** Every coordinator is dialed; the newest view counts, no matter which one sent it. */
export interface ViewSources {
  /** host:port of every coordinator, as far as it is known; starts with the present ones. */
  readonly addresses$: Observable<readonly string[]>;
  readonly dialer: Dialer<WatchViewsRequest, View>;
}

/** The views of every coordinator, as coordinators come and go. */
export function allViews$(
  { addresses$, dialer }: ViewSources,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Observable<View> {
  const known = new Set<string>();
  return addresses$.pipe(
    mergeMap((addresses) => addresses.filter((address) => !known.has(address))),
    mergeMap((address) => {
      known.add(address);
      const gone$ = addresses$.pipe(filter((addresses) => !addresses.includes(address)));
      return views$(address, dialer, { clock, random }).pipe(
        takeUntil(gone$),
        finalize(() => known.delete(address)),
      );
    }),
  );
}

/** The views of one coordinator. Dials again, for ever, whenever the stream is lost. */
function views$(
  address: string,
  dialer: Dialer<WatchViewsRequest, View>,
  { clock, random }: { readonly clock: Clock; readonly random: Random },
): Observable<View> {
  const once$ = new Observable<View>((subscriber) => {
    const channel = dialer.dial(address, {
      message: (view) => subscriber.next(view),
      closed: (reason) => subscriber.error(new Error(reason)),
    });
    channel.send({});
    return () => channel.close('no more views are wanted');
  });
  const backoff = new Backoff();
  return once$.pipe(
    tap(() => backoff.reset()),
    retry({ delay: () => after$(clock, backoff.next(random)) }),
  );
}

function after$(clock: Clock, milliseconds: number): Observable<void> {
  return new Observable((subscriber) => clock.after(milliseconds, () => subscriber.next()));
}
