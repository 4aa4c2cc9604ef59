import { useState } from 'preact/hooks';
import { fromBase64, keyText, searchFor } from '../model/key-text.js';
import { afterTyping, useAction, useAsked, useSearch } from './asked.js';
import { ClientOfKey } from './client-of-key.js';
import { tick } from './live.js';
import { countText, durationText, leaseHex, numberText } from './numbers.js';
import { ErrorNote, Panel } from './panel.js';
import { Facts, Question, Table } from './parts.js';
import { go, linkTo, place } from './place.js';
import { ask } from './request.js';
import { leasedKeys } from './stored.js';

interface Lease {
  readonly id: string;
  readonly ttlSeconds: string;
  readonly leftMs: string;
  readonly keyCount: string;
}

interface LeaseWithKeys {
  readonly lease: Lease;
  /** Base64. */
  readonly keys: readonly string[];
}

const pageRows = 50;

export function LeasesView() {
  const chosen = place.value.fields['lease'];
  const [text, setText] = useState('');
  const [rows, setRows] = useState(pageRows);
  const asked = useAsked(
    (signal) => ask<{ readonly leases: readonly Lease[] }>('/v1/leases', { signal }),
    [],
    `${tick.value} ${chosen}`,
  );
  const found = useSearch(
    async (signal) => (text !== '' ? keysByLease(text, signal) : undefined),
    [text],
    (answer) => answer?.searched ?? 0,
  );
  // By id, so that rows stay in place while keepalives come.
  const leases = (asked.answer?.leases ?? [])
    .filter(
      ({ id }) =>
        found.answer?.keys.has(id) ||
        id.includes(text) ||
        leaseHex(id).includes(text.toLowerCase().replace(/^0x/, '')),
    )
    .sort((a, b) => a.id.length - b.id.length || (a.id < b.id ? -1 : 1));
  return (
    <>
      {chosen !== undefined && <LeasePanel key={chosen} id={chosen} />}
      <Panel of={asked}>
        {(answer) => (
          <section class="stack leases">
            <h2>{countText(answer.leases.length, 'lease')}</h2>
            <input
              type="search"
              aria-label="Search leases"
              placeholder="Search by key or id"
              value={text}
              onInput={(event) => setText(event.currentTarget.value)}
            />
            <ErrorNote error={found.error} isRepeated />
            <Table columns={['Lease', 'TTL', 'Left', 'Keys']}>
              {leases.slice(0, rows).map((lease) => (
                <LeaseRow key={lease.id} lease={lease} found={found.answer?.keys.get(lease.id)} />
              ))}
            </Table>
            {text !== '' && leases.length === 0 && found.error === undefined && (
              <p class="hint">
                {found.isWaiting ? 'Searching…' : 'No lease has such a key or id.'}
              </p>
            )}
            {leases.length > rows && (
              <button type="button" onClick={() => setRows(rows + pageRows)}>
                Show more
              </button>
            )}
          </section>
        )}
      </Panel>
    </>
  );
}

/** For each lease, its first key that contains a text. */
async function keysByLease(
  text: string,
  signal: AbortSignal,
): Promise<{ readonly keys: ReadonlyMap<string, string>; readonly searched: number }> {
  await afterTyping();
  // Only root may list leases, and root may read all keys.
  const ranges = [{ from: new Uint8Array(0), to: undefined }];
  const matches = searchFor(text);
  const found = { keys: new Map<string, string>(), searched: 0 };
  for await (const { keys, searched } of leasedKeys(ranges, signal)) {
    for (const { key, lease } of keys)
      if (!found.keys.has(lease) && matches(key)) found.keys.set(lease, key);
    found.searched = searched;
  }
  return found;
}

function leaseWithKeys(id: string, signal: AbortSignal): Promise<LeaseWithKeys> {
  return ask(`/v1/leases/${encodeURIComponent(id)}?keys=true`, { signal });
}

interface RowProps {
  readonly lease: Lease;
  /** The key that a search has found. */
  readonly found: string | undefined;
}

function LeaseRow({ lease: { id, ttlSeconds, leftMs, keyCount }, found }: RowProps) {
  const count = Number(keyCount);
  const isAsked = found === undefined && count > 0;
  const { answer: first } = useAsked(
    async (signal) => (isAsked ? (await leaseWithKeys(id, signal)).keys[0] : undefined),
    [isAsked],
    count,
  );
  const key = found ?? (first && keyText(fromBase64(first)));
  return (
    <tr>
      <td>
        <a href={linkTo('leases', { lease: id })} onClick={() => scrollTo(0, 0)}>
          {leaseHex(id)}
        </a>
      </td>
      <td>{durationText(Number(ttlSeconds) * 1_000)}</td>
      <td>{durationText(Number(leftMs))}</td>
      <td>
        {key ? (
          <a href={linkTo('keys', { key })}>
            <code>{key}</code>
          </a>
        ) : (
          countText(count, 'key')
        )}
        {key && count > 1 && <small> and {numberText(count - 1)} more</small>}
        {key && (
          <small>
            written by <ClientOfKey name={key} />
          </small>
        )}
      </td>
    </tr>
  );
}

function LeasePanel({ id }: { readonly id: string }) {
  const asked = useAsked((signal) => leaseWithKeys(id, signal), [], tick.value);
  return <Panel of={asked}>{(answer) => <LeaseDetails {...answer} />}</Panel>;
}

function LeaseDetails({ lease, keys }: LeaseWithKeys) {
  const { id } = lease;
  const path = `/v1/leases/${encodeURIComponent(id)}`;
  const [isAsked, setAsked] = useState(false);
  const [rows, setRows] = useState(10);
  const action = useAction();
  const revoke = async (): Promise<void> => {
    await ask(path, { method: 'DELETE' });
    go('leases');
  };
  return (
    <section class="panel stack">
      <div class="buttons">
        <h2>Lease {leaseHex(id)}</h2>
        <button type="button" class="quiet risky end" onClick={() => setAsked(true)}>
          Revoke
        </button>
      </div>
      {isAsked && (
        <Question
          action="Revoke the lease"
          isWaiting={action.isWaiting}
          confirm={() => action.run(revoke)}
          cancel={() => setAsked(false)}
        >
          Revoking this lease deletes its {countText(keys.length, 'key')}, and releases its locks.
          This cannot be undone.
        </Question>
      )}
      <ErrorNote error={action.error} />
      <Facts
        of={{
          'Decimal id': id,
          TTL: durationText(Number(lease.ttlSeconds) * 1_000),
          Left: durationText(Number(lease.leftMs)),
          Keys: numberText(keys.length),
          'First key written by': keys[0] && <ClientOfKey name={keyText(fromBase64(keys[0]))} />,
        }}
      />
      <ul class="rows">
        {keys
          .slice(0, rows)
          .map((key) => keyText(fromBase64(key)))
          .map((key) => (
            <li key={key}>
              <a href={linkTo('keys', { key })}>{key}</a>
            </li>
          ))}
      </ul>
      {keys.length > rows && (
        <button type="button" onClick={() => setRows(rows + 200)}>
          Show more keys
        </button>
      )}
    </section>
  );
}
