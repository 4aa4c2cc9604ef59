import { useState } from 'preact/hooks';
import { textIn } from '../model/key-text.js';
import { barrierIn, holdersIn, type LeasedKey, type Queue, queuesAmong } from '../model/locks.js';
import type { KeyRange } from '../model/rights.js';
import { useAsked, useSearch } from './asked.js';
import { Barrier, Gates } from './barriers.js';
import { ClientOfKey } from './client-of-key.js';
import { calmRevision } from './live.js';
import { countText, leaseHex, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { linkTo } from './place.js';
import { leasedKeys, read } from './stored.js';

const pageCards = 24;
/** Keys that are searched until the user asks for all. */
const unaskedKeysMax = 200_000;

interface Search {
  readonly queues: readonly Queue[];
  readonly searched: number;
  readonly isComplete: boolean;
}

/** Any key may belong to a lock, so all readable keys are searched. */
async function findQueues(
  readable: readonly KeyRange[],
  keysMax: number,
  signal: AbortSignal,
): Promise<Search> {
  const keys: LeasedKey[] = [];
  let searched = 0;
  for await (const page of leasedKeys(readable, signal)) {
    keys.push(...page.keys);
    searched = page.searched;
    if (searched > keysMax) {
      // A queue that the last page has cut could show a waiter as its holder.
      const last = keys.at(-1)?.key ?? '';
      const whole = queuesAmong(keys).filter(({ name }) => !last.startsWith(`${name}/`));
      return { queues: whole, searched, isComplete: false };
    }
  }
  return { queues: queuesAmong(keys), searched, isComplete: true };
}

interface Props {
  readonly readable: readonly KeyRange[];
  readonly isRoot: boolean;
}

export function LocksView({ readable, isRoot }: Props) {
  const [keysMax, setKeysMax] = useState(unaskedKeysMax);
  const [cards, setCards] = useState(pageCards);
  const asked = useSearch(
    (signal) => findQueues(readable, keysMax, signal),
    [keysMax],
    ({ searched }) => searched,
  );
  const found = ({ queues, isComplete }: Search) => (
    <>
      {!isComplete && (
        <p class="note">
          Only the first keys were searched: there may be more locks.{' '}
          <button type="button" class="quiet" onClick={() => setKeysMax(Number.POSITIVE_INFINITY)}>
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
      <h2>Locks, elections and barriers</h2>
      <Panel of={asked} loading="Searching…">
        {found}
      </Panel>
      {isRoot && asked.answer && <Gates queues={asked.answer.queues} />}
      {isRoot && (
        <p class="hint">
          A gate shows only at the server or worker at which a client waits for it.
        </p>
      )}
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
        {(value) => {
          const barrier = barrierIn(value);
          if (barrier) return <Barrier contenders={contenders} {...barrier} />;
          return <Contenders queue={queue} value={asked.isWaiting ? '' : value} />;
        }}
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
