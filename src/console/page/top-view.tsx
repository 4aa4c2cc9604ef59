import type { Weights } from '../../telemetry/heavy-hitters.js';
import { shareOf, type TopReport, topOrders } from '../../telemetry/top-report.js';
import { useAsked } from './asked.js';
import { tick } from './live.js';
import { bytesText, countText, numberText, spentText } from './numbers.js';
import { Panel } from './panel.js';
import { Alert, Table } from './parts.js';
import { go, linkTo, place } from './place.js';
import { ask } from './request.js';

const rowsMax = 20;

/** The heaviest clients and prefixes of the last minute, as `keychaindb top` shows them. */
export function TopView() {
  const by = topOrders.find((order) => order === place.value.fields['by']) ?? 'cost';
  const asked = useAsked(
    (signal) => ask<TopReport>(`/v1/top?by=${by}&limit=${rowsMax}`, { signal }),
    [by],
    tick.value,
  );
  return (
    <section class="stack heaviest">
      <div class="buttons">
        <h2>The last minute</h2>
        <span class="spans end">
          {topOrders.map((order) => (
            <button
              key={order}
              type="button"
              class="quiet"
              aria-pressed={order === by}
              onClick={() => go('top', { by: order })}
            >
              By {order}
            </button>
          ))}
        </span>
      </div>
      <Panel of={asked}>{(report) => <Report report={report} />}</Panel>
    </section>
  );
}

function Report({ report }: { readonly report: TopReport }) {
  const { total, clients, prefixes, servers, silent } = report;
  const columns = ['Requests', 'Bytes', 'Time', 'Share'];
  const cells = (row: Weights) => (
    <>
      <td>{numberText(row.requests)}</td>
      <td>{bytesText(row.bytes)}</td>
      <td>{spentText(row.milliseconds)}</td>
      <td>
        <meter aria-label={`Share of the ${report.by}`} value={shareOf(row, report)} />
      </td>
    </>
  );
  return (
    <>
      <p class="lead">
        <b>{countText(total.requests, 'request')}</b> moved <b>{bytesText(total.bytes)}</b> and took{' '}
        <b>{spentText(total.milliseconds)}</b>
      </p>
      {silent.map(({ process, why }) => (
        <Alert key={process} text={`Not counted: ${process}: ${why}`} />
      ))}
      {clients.length > 0 && (
        <Table columns={['Client', ...columns]}>
          {clients.map((row) => (
            <tr key={JSON.stringify([row.address, row.user, row.certificate])}>
              <td>
                {row.address}
                {row.user !== '' && <small>user {row.user}</small>}
                {row.certificate !== '' && <small>certificate {row.certificate}</small>}
              </td>
              {cells(row)}
            </tr>
          ))}
        </Table>
      )}
      {prefixes.length > 0 && (
        <Table columns={['Prefix', ...columns]}>
          {prefixes.map((row) => (
            <tr key={row.prefix}>
              <td>
                <a href={linkTo('keys', { prefix: row.prefix })}>{row.prefix || '(none)'}</a>
              </td>
              {cells(row)}
            </tr>
          ))}
        </Table>
      )}
      <Table columns={['Server', ...columns]}>
        {servers.map((row) => (
          <tr key={row.id}>
            <td>{row.id}</td>
            {cells(row)}
          </tr>
        ))}
      </Table>
      <p class="hint">
        The cost counts each request, and each 16 KiB as one more. Time is the sum of the durations
        of requests. A prefix includes the prefixes below it.
      </p>
    </>
  );
}
