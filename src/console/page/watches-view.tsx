import { compareKeys } from '../../base/key-order.js';
import { fromBase64, keyText } from '../model/key-text.js';
import { useAsked } from './asked.js';
import { counts, tick } from './live.js';
import { ErrorNote } from './login.js';
import { countText, numberText } from './numbers.js';
import { Table } from './parts.js';
import { linkTo } from './place.js';
import { ask } from './request.js';

interface Watched {
  readonly type: 'key' | 'prefix' | 'range';
  /** Base64. An empty `to` of a range: through the last key. */
  readonly from: string;
  readonly to: string;
  readonly watches: number;
  readonly paused: number;
}

/** The open watches of this server, by the keys that they watch. */
export function WatchesView() {
  const { answer, error } = useAsked(
    (signal) => ask<{ watched: readonly Watched[]; more: number }>('/v1/watches', { signal }),
    [],
    tick.value,
  );
  const now = counts.value;
  return (
    <section class="stack">
      <h2>Open watches</h2>
      {now !== undefined && (
        <p class="lead">
          This server has <b>{countText(now.watches, 'watch', 'watches')}</b>
          {now.watchesBehind > 0 && `; ${numberText(now.watchesBehind)} of them read too slowly`}.
          It has sent {countText(now.watchEvents, 'change')} since it started.
        </p>
      )}
      <ErrorNote error={error} />
      {answer !== undefined && answer.watched.length > 0 && (
        <Table columns={['Keys', 'Watches', 'Paused']}>
          {answer.watched.toSorted(inOrder).map((row) => (
            <tr key={`${row.type} ${row.from} ${row.to}`}>
              <td>
                <Keys row={row} />
              </td>
              <td>{numberText(row.watches)}</td>
              <td>{numberText(row.paused)}</td>
            </tr>
          ))}
        </Table>
      )}
      {answer !== undefined && answer.more > 0 && (
        <p class="note">{countText(answer.more, 'further row is', 'further rows are')} left out.</p>
      )}
    </section>
  );
}

function inOrder(a: Watched, b: Watched): number {
  return (
    b.paused - a.paused ||
    b.watches - a.watches ||
    compareKeys(fromBase64(a.from), fromBase64(b.from))
  );
}

function Keys({ row }: { readonly row: Watched }) {
  const [from = '', to = ''] = [row.from, row.to].map((key) => keyText(fromBase64(key)));
  if (row.type === 'key') return <a href={linkTo('keys', { key: from })}>{from}</a>;
  if (row.type === 'range') return <>{`from ${from} ${to === '' ? 'on' : `up to ${to}`}`}</>;
  return <a href={linkTo('keys', { prefix: from })}>{from === '' ? 'all keys' : `${from}…`}</a>;
}
