import { useState } from 'preact/hooks';
import { fromBase64, keyText } from '../model/key-text.js';
import { useAction, useAsked } from './asked.js';
import { tick } from './live.js';
import { ErrorNote } from './login.js';
import { countText, durationText, leaseHex, numberText } from './numbers.js';
import { Facts, Question, Table } from './parts.js';
import { go, linkTo, place } from './place.js';
import { ask } from './request.js';

interface Lease {
  readonly id: string;
  readonly ttlSeconds: string;
  readonly leftMs: string;
  readonly keyCount: string;
}

const pageRows = 50;

export function LeasesView() {
  const chosen = place.value.fields['lease'];
  const [text, setText] = useState('');
  const [rows, setRows] = useState(pageRows);
  const { answer, error } = useAsked(
    (signal) => ask<{ readonly leases: readonly Lease[] }>('/v1/leases', { signal }),
    [chosen],
    tick.value,
  );
  // By id, so that rows stay in place while keepalives come.
  const leases = (answer?.leases ?? [])
    .filter(({ id }) => id.includes(text) || leaseHex(id).includes(text.replace(/^0x/, '')))
    .sort((a, b) => a.id.length - b.id.length || (a.id < b.id ? -1 : 1));
  return (
    <>
      {chosen !== undefined && error?.status !== 401 && <LeasePanel key={chosen} id={chosen} />}
      <ErrorNote error={error} />
      {answer !== undefined && (
        <section class="stack">
          <h2>{countText(answer.leases.length, 'lease')}</h2>
          <input
            type="search"
            aria-label="Search leases"
            placeholder="Search by id"
            value={text}
            onInput={(event) => setText(event.currentTarget.value)}
          />
          <Table columns={['Lease', 'TTL', 'Left', 'Keys']}>
            {leases.slice(0, rows).map(({ id, ttlSeconds, leftMs, keyCount }) => (
              <tr key={id}>
                <td>
                  <a href={linkTo('leases', { lease: id })} onClick={() => scrollTo(0, 0)}>
                    {leaseHex(id)}
                  </a>
                </td>
                <td>{durationText(Number(ttlSeconds) * 1_000)}</td>
                <td>{durationText(Number(leftMs))}</td>
                <td>{numberText(keyCount)}</td>
              </tr>
            ))}
          </Table>
          {leases.length > rows && (
            <button type="button" onClick={() => setRows(rows + pageRows)}>
              Show more
            </button>
          )}
        </section>
      )}
    </>
  );
}

function LeasePanel({ id }: { readonly id: string }) {
  const path = `/v1/leases/${encodeURIComponent(id)}`;
  const [isAsked, setAsked] = useState(false);
  const [rows, setRows] = useState(10);
  const action = useAction();
  const { answer, error } = useAsked(
    (signal) =>
      ask<{ readonly lease: Lease; readonly keys: readonly string[] }>(`${path}?keys=true`, {
        signal,
      }),
    [],
    tick.value,
  );
  if (answer === undefined || error !== undefined) return <ErrorNote error={error} />;
  const { lease, keys } = answer;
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
