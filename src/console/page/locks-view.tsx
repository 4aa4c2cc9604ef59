import { useState } from 'preact/hooks';
import { textIn } from '../model/key-text.js';
import { holdersIn, type LeasedKey, type Queue, queuesAmong } from '../model/locks.js';
import type { KeyRange } from '../model/rights.js';
import { useAsked } from './asked.js';
import { calmRevision, tick } from './live.js';
import { ErrorNote } from './login.js';
import { countText, leaseHex, numberText } from './numbers.js';
import { linkTo } from './place.js';
import { read, scan } from './stored.js';

const pageCards = 24;
/** Pages of 10,000 keys that are searched until the user asks for all. */
const unaskedPagesMax = 20;

interface Search {
  readonly queues: readonly Queue[];
  readonly pages: number;
  readonly isComplete: boolean;
}

/** Any key may belong to a lock, so all readable keys are searched. */
async function findQueues(
  readable: readonly KeyRange[],
  pagesMax: number,
  signal: AbortSignal,
): Promise<Search> {
  const keys: LeasedKey[] = [];
  let pages = 0;
  for await (const entries of scan(readable, { wanted: 'leased keys', signal })) {
    for (const { key, createRevision, lease = '' } of entries)
      keys.push({ key, createRevision, lease });
    pages += 1;
    if (pages > pagesMax + readable.length) {
      // A queue that the last page has cut could show a waiter as its holder.
      const last = keys.at(-1)?.key ?? '';
      const whole = queuesAmong(keys).filter(({ name }) => !last.startsWith(`${name}/`));
      return { queues: whole, pages, isComplete: false };
    }
  }
  return { queues: queuesAmong(keys), pages, isComplete: true };
}

export function LocksView({ readable }: { readonly readable: readonly KeyRange[] }) {
  const [pagesMax, setPagesMax] = useState(unaskedPagesMax);
  const [cards, setCards] = useState(pageCards);
  const [pages, setPages] = useState(1);
  const { answer, error } = useAsked(
    async (signal) => {
      const found = await findQueues(readable, pagesMax, signal);
      setPages(found.pages);
      return found;
    },
    [pagesMax],
    // The more keys there are, the rarer is the search.
    pages <= 1 ? calmRevision.value : Math.floor(tick.value / pages),
  );
  const queues = answer?.queues ?? [];
  return (
    <section class="stack">
      <h2>Locks and elections</h2>
      <ErrorNote error={error} />
      {answer === undefined && error === undefined && <p class="hint">Searching…</p>}
      {answer?.isComplete === false && (
        <p class="note">
          Only the first keys were searched: there may be more locks.{' '}
          <button type="button" class="quiet" onClick={() => setPagesMax(Number.POSITIVE_INFINITY)}>
            Search all keys
          </button>
        </p>
      )}
      {answer?.isComplete && queues.length === 0 && (
        <p class="hint">
          Nobody holds a lock now. <code>keychaindb lock NAME</code> takes one.
        </p>
      )}
      <ul class="cards">
        {queues.slice(0, cards).map((queue) => (
          <LockCard key={queue.name} queue={queue} />
        ))}
      </ul>
      {queues.length > cards && (
        <button type="button" onClick={() => setCards(cards + pageCards)}>
          Show more of {countText(queues.length, 'lock')}
        </button>
      )}
    </section>
  );
}

function LockCard({ queue: { name, contenders, nested } }: { readonly queue: Queue }) {
  const key = contenders[0]?.key ?? '';
  const { answer } = useAsked(
    async (signal) => {
      const stored = await read(key, undefined, { at: undefined, signal });
      return { key, value: (stored && textIn(stored.value)) ?? '' };
    },
    [key],
    calmRevision.value,
  );
  if (answer?.key !== key) return null;
  const limit = holdersIn(answer.value);
  const waiting = Math.max(0, contenders.length - limit);
  return (
    <li class="panel">
      <h3>
        <a href={linkTo('keys', { prefix: `${name}/`, key })}>{name}</a>
      </h3>
      {contenders.slice(0, limit).map(({ lease, createRevision }) => (
        <p key={lease}>
          {nested === undefined ? 'Held by' : 'First in line:'}{' '}
          {limit === 1 && answer.value !== '' && (
            <>
              <b>{answer.value.slice(0, 200)}</b>,{' '}
            </>
          )}
          lease <a href={linkTo('leases', { lease })}>{leaseHex(lease)}</a>{' '}
          <small>since revision {numberText(createRevision)}</small>
        </p>
      ))}
      {nested !== undefined && (
        <p class="note">If that is a client of etcd, it still waits for the older key {nested}.</p>
      )}
      <p class="hint">
        {limit > 1 && `A semaphore for ${limit} holders. `}
        {countText(waiting, 'client waits', 'clients wait')}.
      </p>
    </li>
  );
}
