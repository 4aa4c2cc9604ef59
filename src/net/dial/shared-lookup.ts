import { promises as dns } from 'node:dns';
import { isIP, type LookupFunction } from 'node:net';
import type { Resolve } from '../../rpc/address-book.js';

/*
 * The system's resolver runs on a few threads, and a lookup can't be cancelled. A dead peer is dialed many times a second. If its
 * name times out, these lookups would take all threads, and the names of living peers would wait behind them.
 */

/** Runs one lookup of a name at a time: later callers get the result of the running one. */
export function oneAtATime<Found>(
  resolve: (name: string) => Promise<Found>,
): (name: string) => Promise<Found> {
  const running = new Map<string, Promise<Found>>();
  return (name) => {
    const lookup = running.get(name) ?? resolve(name).finally(() => running.delete(name));
    running.set(name, lookup);
    return lookup;
  };
}

/** What the system's resolver says now. */
export const presentAddresses: Resolve = oneAtATime(async (name) =>
  (await dns.lookup(name, { all: true })).map(({ address }) => address),
);

/** For the option `lookup` of `connect`. */
export function lookupBy(resolve: Resolve): LookupFunction {
  return (name, { all }, done) => {
    resolve(name).then(
      (ips) => {
        const found = ips.map((address) => ({ address, family: isIP(address) }));
        if (all) done(null, found);
        else done(null, found[0]?.address ?? '', found[0]?.family);
      },
      (error: NodeJS.ErrnoException) => done(error, ''),
    );
  };
}
