import { promises as dns, type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';

/*
 * The system's resolver runs on a few threads, and a lookup can't be cancelled. A dead peer is dialed many times a second. If its
 * name times out, these lookups would take all threads, and the names of living peers would wait behind them.
 */

type Resolve = (name: string) => Promise<readonly LookupAddress[]>;

/** Runs one lookup of a name at a time: later callers get the result of the running one. */
export function oneAtATime(resolve: Resolve): Resolve {
  const running = new Map<string, ReturnType<Resolve>>();
  return (name) => {
    const lookup = running.get(name) ?? resolve(name).finally(() => running.delete(name));
    running.set(name, lookup);
    return lookup;
  };
}

export const addressesOfName: Resolve = oneAtATime((name) => dns.lookup(name, { all: true }));

/** For the option `lookup` of `connect`. */
export const sharedLookup: LookupFunction = (name, { all }, done) => {
  addressesOfName(name).then(
    (found) =>
      all ? done(null, [...found]) : done(null, found[0]?.address ?? '', found[0]?.family),
    (error: NodeJS.ErrnoException) => done(error, ''),
  );
};
