import type { WatchedRow, WatchList } from '../../api/rest/watch-list.js';
import { fromBase64, keyText } from '../model/key-text.js';
import { useAsked } from './asked.js';
import { tick } from './live.js';
import { countText, durationText, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { Table } from './parts.js';
import { linkTo } from './place.js';
import { ask } from './request.js';
import { ServerLinks } from './server-links.js';

/** The open watches of this server, by the keys that they watch. */
export function WatchesView() {
  const asked = useAsked((signal) => ask<WatchList>('/v1/watches', { signal }), [], tick.value);
  return (
    <section class="stack watches">
      <h2>Open watches</h2>
      <ServerLinks view="watches" />
      <Panel of={asked}>{(list) => <Watches list={list} />}</Panel>
    </section>
  );
}

function Watches({ list: { watched, more } }: { readonly list: WatchList }) {
  if (watched.length === 0) return <p class="hint">No client watches a key at this server.</p>;
  return (
    <>
      <Table columns={['Keys', 'Watches', 'Clients']}>
        {watched.map((row) => (
          <tr key={`${row.type} ${row.from} ${row.to}`}>
            <td>
              <Keys row={row} />
            </td>
            <td>{numberText(row.watches)}</td>
            <td>
              <Clients row={row} />
            </td>
          </tr>
        ))}
      </Table>
      {more > 0 && (
        <p class="note">{countText(more, 'further row is', 'further rows are')} left out.</p>
      )}
    </>
  );
}

function Clients({ row: { clients, watches } }: { readonly row: WatchedRow }) {
  const others = clients.reduce((left, client) => left - client.watches, watches);
  return (
    <ul>
      {clients.map(({ address, user, stalledMs }, at) => (
        <li key={at} class={stalledMs > 0 ? 'stalled' : ''}>
          {user === '' ? address : `${user} at ${address}`}
          {stalledMs > 0 && <b> has not caught up for {durationText(stalledMs)}</b>}
        </li>
      ))}
      {others > 0 && <li>and {countText(others, 'watch', 'watches')} of other clients</li>}
    </ul>
  );
}

function Keys({ row }: { readonly row: WatchedRow }) {
  const [from = '', to = ''] = [row.from, row.to].map((key) => keyText(fromBase64(key)));
  if (row.type === 'key') return <a href={linkTo('keys', { key: from })}>{from}</a>;
  if (row.type === 'range') return <>{`from ${from} ${to === '' ? 'on' : `up to ${to}`}`}</>;
  return <a href={linkTo('keys', { prefix: from })}>{from === '' ? 'all keys' : `${from}…`}</a>;
}
