import { promises as dns, type LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import { type Clock, systemClock } from '../../base/clock.js';

/*
 * The system's resolver runs on a few threads, and a lookup can't be cancelled. A dead peer is dialed many times a second. If its
 * name times out, these lookups would take all threads, and the names of living peers would wait behind them.
 *
 * The name server may fail together with a peer, and under Kubernetes it needs the store. The survivors must then dial each other
 * without it. So a process keeps the last answer for each name. It keeps them only in memory: after a restart they may be very old.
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

/** Milliseconds that a dial waits for a lookup, if the name has had an answer before. */
export const slowLookupMs = 200;

/**
 * If a lookup fails or is slow, gives the last answer for the name. A late answer replaces that one, so a peer that moves is found
 * even if every lookup is slow. Callers share a running lookup, and don't wait for one that is slow already.
 */
export function withLastAnswer(resolve: Resolve, clock: Pick<Clock, 'after'>): Resolve {
  const answers = new Map<string, readonly LookupAddress[]>();
  const running = new Map<string, ReturnType<Resolve>>();
  const begin: Resolve = (name) =>
    new Promise((give, fail) => {
      const last = answers.get(name);
      const cancel = last && clock.after(slowLookupMs, () => give(last));
      const end = (): void => {
        cancel?.();
        running.delete(name);
      };
      resolve(name).then(
        (found) => {
          end();
          answers.set(name, found);
          give(found);
        },
        (error: unknown) => {
          end();
          if (last === undefined) fail(error);
          else give(last);
        },
      );
    });
  return (name) => {
    const lookup = running.get(name) ?? begin(name);
    running.set(name, lookup);
    return lookup;
  };
}

const presentAddresses: Resolve = oneAtATime((name) => dns.lookup(name, { all: true }));

/** Where to dial a peer, for streams and for calls. */
export const peerAddresses: Resolve = withLastAnswer(presentAddresses, systemClock);

/** For the option `lookup` of `connect`. */
export const peerLookup: LookupFunction = lookupBy(peerAddresses);

/** The same for a probe, which takes no old answer: a refusal at an address that the peer has left would count as its death. */
export const presentLookup: LookupFunction = lookupBy(presentAddresses);

function lookupBy(resolve: Resolve): LookupFunction {
  return (name, { all }, done) => {
    resolve(name).then(
      (found) =>
        all ? done(null, [...found]) : done(null, found[0]?.address ?? '', found[0]?.family),
      (error: NodeJS.ErrnoException) => done(error, ''),
    );
  };
}
