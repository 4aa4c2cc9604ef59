import { useEffect, useState } from 'preact/hooks';
import type { TraceSpan } from '../model/hops.js';
import { type LeasedKey, type Lock, locksAmong } from '../model/locks.js';
import { useAsked } from './asked.js';
import { ErrorNote } from './error-note.js';
import { type Lease, leased, leasesMax } from './leased.js';
import { counts } from './live.js';
import { clockText, countText, numberText } from './numbers.js';
import { linkTo, place } from './place.js';
import { ask, user } from './request.js';

const lookMs = 2_000;

/** Locks and their holders, the leases behind them, and the watches of this server. */
export function LocksView() {
  const [turn, setTurn] = useState(0);
  const { answer, error } = useAsked(leased, [turn, user.value]);
  const isRefused = error?.status === 401 || error?.status === 403;
  useEffect(() => {
    if (isRefused) return;
    const timer = setInterval(() => setTurn((last) => last + 1), lookMs);
    return () => clearInterval(timer);
  }, [isRefused]);
  const locks = locksAmong(answer?.keys ?? []);
  return (
    <>
      <ErrorNote error={error} />
      {answer !== undefined && (
        <>
          <section>
            <h2>Locks and elections</h2>
            {locks.length === 0 ? (
              <p class="hint">
                Nobody holds a lock now. <code>keychaindb lock NAME</code> takes one.
              </p>
            ) : (
              <ul class="cards">
                {locks.map((lock) => (
                  <LockCard key={lock.name} lock={lock} />
                ))}
              </ul>
            )}
          </section>
          <Leases leases={answer.leases} keys={answer.keys} />
        </>
      )}
      <Watches />
    </>
  );
}

function LockCard({ lock: { name, holder, waiting } }: { readonly lock: Lock }) {
  const since = useSince(holder.createRevision);
  return (
    <li class="panel">
      <h3>
        <a href={linkTo('keys', { prefix: `${name}/`, key: holder.key })}>{name}</a>
      </h3>
      <p>
        Held by <b>{holder.value || `lease ${holder.lease}`}</b>
      </p>
      <p class="hint">
        since{' '}
        {since === undefined ? `revision ${numberText(holder.createRevision)}` : clockText(since)}
        {waiting.length > 0 &&
          `, and ${countText(waiting.length, 'client')} ${waiting.length === 1 ? 'waits' : 'wait'}`}
      </p>
    </li>
  );
}

/** When a revision was made, in milliseconds; undefined: the nodes do not remember. */
function useSince(revision: number): number | undefined {
  const { answer } = useAsked(
    (signal) => ask<{ readonly spans: readonly TraceSpan[] }>(`/v1/traces/${revision}`, { signal }),
    [revision],
  );
  const startUs = answer?.spans[0]?.startUs;
  return startUs === undefined ? undefined : startUs / 1_000;
}

function Leases({
  leases,
  keys,
}: {
  readonly leases: readonly Lease[];
  readonly keys: readonly LeasedKey[];
}) {
  const chosen = place.value.fields['lease'];
  if (leases.length === 0) return null;
  return (
    <section>
      <h2>Leases</h2>
      <ul class="leases">
        {leases.slice(0, leasesMax).map((lease) => (
          <li key={lease.id} aria-current={lease.id === chosen ? 'true' : undefined}>
            <code>{lease.id}</code>
            <meter
              aria-label={`Time that lease ${lease.id} has left`}
              min={0}
              max={lease.ttlSeconds * 1_000}
              value={lease.leftMs}
            />
            <span>
              {Math.ceil(lease.leftMs / 1_000)} of {lease.ttlSeconds} s left
            </span>
            <span class="held">
              {keys
                .filter((key) => key.lease === lease.id)
                .map(({ key }) => (
                  <a key={key} href={linkTo('keys', { key })}>
                    {key}
                  </a>
                ))}
              {lease.keyCount === 0 && <small>no keys</small>}
            </span>
          </li>
        ))}
      </ul>
      {leases.length > leasesMax && (
        <p class="hint">
          {numberText(leases.length - leasesMax)} more: <code>keychaindb lease ls</code> shows all.
        </p>
      )}
    </section>
  );
}

function Watches() {
  const now = counts.value;
  if (now === undefined) return null;
  const { watches, watchesBehind, watchEvents } = now;
  return (
    <section>
      <h2>Watches</h2>
      <p>
        This server has <b>{countText(watches, 'watch', 'watches')}</b>
        {watchesBehind > 0 && `; ${numberText(watchesBehind)} of them read too slowly`}. It has sent{' '}
        {countText(watchEvents, 'change')} since it started.
      </p>
    </section>
  );
}
