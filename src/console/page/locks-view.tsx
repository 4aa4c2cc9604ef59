import { useState } from 'preact/hooks';
import { textIn } from '../model/key-text.js';
import { holdersIn, type LeasedKey, type Queue, queuesAmong } from '../model/locks.js';
import type { KeyRange } from '../model/rights.js';
import { useAsked } from './asked.js';
import { ClientOfKey } from './client-of-key.js';
import { calmRevision, tick } from './live.js';
import { countText, leaseHex, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { linkTo } from './place.js';
import { leasedKeys, read } from './stored.js';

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
  for await (const entries of leasedKeys(readable, signal)) {
    keys.push(...entries);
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
  const asked = useAsked(
    async (signal) => {
      const found = await findQueues(readable, pagesMax, signal);
      setPages(found.pages);
      return found;
    },
    [pagesMax],
    // The more keys there are, the rarer is the search.
    pages <= 1 ? calmRevision.value : Math.floor(tick.value / pages),
  );
  const found = ({ queues, isComplete }: Search) => (
    <>
      {!isComplete && (
        <p class="note">
          Only the first keys were searched: there may be more locks.{' '}
          <button type="button" class="quiet" onClick={() => setPagesMax(Number.POSITIVE_INFINITY)}>
            Search all keys
          </button>
        </p>
      )}
      {isComplete && queues.length === 0 && (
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
    </>
  );
  return (
    <section class="stack">
      <h2>Locks and elections</h2>
      <Panel of={asked} loading="Searching…">
        {found}
      </Panel>
    </section>
  );
}

/** Waiters that a card names. */
const waitersMax = 3;

function LockCard({ queue }: { readonly queue: Queue }) {
  const { name, contenders } = queue;
  const key = contenders[0]?.key ?? '';
  const asked = useAsked(
    async (signal) => {
      const stored = await read(key, undefined, { at: undefined, signal });
      return (stored && textIn(stored.value)) ?? '';
    },
    [key],
    calmRevision.value,
  );
  return (
    <li class="panel">
      <h3>
        <a href={linkTo('keys', { prefix: `${name}/`, key })}>{name}</a>
      </h3>
      <Panel of={asked}>
        {(value) => <Contenders queue={queue} value={asked.isWaiting ? '' : value} />}
      </Panel>
    </li>
  );
}

/** @param value of the oldest key */
function Contenders({
  queue: { contenders, nested },
  value,
}: {
  readonly queue: Queue;
  readonly value: string;
}) {
  const limit = holdersIn(value);
  const waiting = contenders.slice(limit);
  return (
    <>
      {contenders.slice(0, limit).map(({ key, lease, createRevision }) => (
        <p key={lease}>
          {nested === undefined ? 'Held by' : 'First in line:'}{' '}
          {limit === 1 && value !== '' && (
            <>
              <b>{value.slice(0, 200)}</b>,{' '}
            </>
          )}
          <ClientOfKey name={key} />
          <small>
            lease <a href={linkTo('leases', { lease })}>{leaseHex(lease)}</a>, since revision{' '}
            {numberText(createRevision)}
          </small>
        </p>
      ))}
      {nested !== undefined && (
        <p class="note">If that is a client of etcd, it still waits for the older key {nested}.</p>
      )}
      <p class="hint">
        {limit > 1 && `A semaphore for ${limit} holders. `}
        {countText(waiting.length, 'client waits', 'clients wait')}
        {waiting
          .slice(0, waitersMax)
          .map(({ key }, at) => [at === 0 ? ': ' : ', ', <ClientOfKey key={key} name={key} />])}
        {waiting.length > waitersMax ? ', …' : '.'}
      </p>
    </>
  );
}
