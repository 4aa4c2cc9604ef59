import type { KeyRange } from '../model/rights.js';
import { useAsked } from './asked.js';
import { Crumbs } from './key-list.js';
import { tick } from './live.js';
import { bytesText, countText, numberText } from './numbers.js';
import { Panel } from './panel.js';
import { Table } from './parts.js';
import { linkTo, place } from './place.js';
import {
  type Limits,
  type Measured,
  type Quota,
  quotasOf,
  type Size,
  type Usage,
  usageOf,
} from './usage.js';

const refreshTicks = 3;

interface Props {
  readonly readable: readonly KeyRange[];
  readonly isRoot: boolean;
}

/** The size of the data, its largest prefixes, and the quotas. */
export function UsageView({ readable, isRoot }: Props) {
  const { prefix = '' } = place.value.fields;
  const round = Math.floor(tick.value / refreshTicks);
  const asked = useAsked((signal) => usageOf(prefix, readable, signal), [prefix], round);
  return (
    <>
      <section class="stack usage">
        <Crumbs
          view="usage"
          prefix={(asked.isWaiting ? undefined : asked.answer?.prefix) ?? prefix}
        />
        <Panel of={asked}>{(usage) => <Folders usage={usage} />}</Panel>
      </section>
      {isRoot && <Quotas round={round} />}
    </>
  );
}

function Folders({ usage }: { readonly usage: Usage }) {
  const { rows, quota } = usage;
  const rest = (of: keyof Size): number => rows.reduce((left, row) => left - row[of], usage[of]);
  const cells = ({ keys, bytes }: Size) => (
    <>
      <td>{numberText(keys)}</td>
      <td>{bytesText(bytes)}</td>
      <td>
        <meter aria-label="Share of the size" max={usage.bytes} value={bytes} />
      </td>
    </>
  );
  return (
    <>
      <p class="lead">
        <b>{bytesText(usage.bytes)}</b> in <b>{countText(usage.keys, 'key')}</b>
        {quota && <Fullness size={usage} limits={quota} />}
      </p>
      <h2>Largest prefixes</h2>
      <Table columns={['Prefix', 'Keys', 'Size', 'Share']}>
        {rows.map((row) => (
          <tr key={row.name}>
            <td>
              {row.prefix === undefined ? (
                row.name
              ) : (
                <a href={linkTo('usage', { prefix: row.prefix })}>{row.name}</a>
              )}
              {row.quota && <Fullness size={row} limits={row.quota} />}
            </td>
            {cells(row)}
          </tr>
        ))}
        {rest('keys') > 0 && (
          <tr>
            <td>
              <a href={linkTo('keys', { prefix: usage.prefix })}>(other keys)</a>
            </td>
            {cells({ keys: rest('keys'), bytes: rest('bytes') })}
          </tr>
        )}
      </Table>
      <p class="hint">
        Sizes count keys and their present values. History and the log take more space on the disk.
        {[usage, ...rows].some(({ quotaState }) => quotaState === 'full') &&
          ' A full quota has no room for another key of the average size.'}
      </p>
    </>
  );
}

const quotaTitles = { ok: 'Quota', near: 'Quota is nearly full', full: 'Quota is full' };

function Fullness({
  size,
  limits: { maxKeys, maxBytes },
}: {
  readonly size: Measured;
  readonly limits: Limits;
}) {
  const state = size.quotaState ?? 'ok';
  const parts = [
    maxKeys && `${numberText(size.keys)} of ${countText(Number(maxKeys), 'key')}`,
    maxBytes && `${bytesText(size.bytes)} of ${bytesText(Number(maxBytes))}`,
  ];
  return (
    <small class={`quota ${state}`}>
      {quotaTitles[state]}: {parts.filter(Boolean).join(', ')}
    </small>
  );
}

function Quotas({ round }: { readonly round: number }) {
  const asked = useAsked(quotasOf, [], round);
  return (
    <section class="stack usage" aria-label="Quotas">
      <h2>Quotas</h2>
      <Panel of={asked}>
        {(quotas) =>
          quotas.length === 0 ? (
            <p class="hint">
              No prefix has a quota. <code>keychaindb quota set</code> sets one.
            </p>
          ) : (
            <Table columns={['Limits', 'Fullest']}>
              {quotas.map((quota) => (
                <QuotaRow key={quota.prefix} quota={quota} />
              ))}
            </Table>
          )
        }
      </Panel>
    </section>
  );
}

function QuotaRow({ quota }: { readonly quota: Quota }) {
  const { prefix, each, fullest } = quota;
  return (
    <tr>
      <td>
        {each && 'each folder of '}
        <a href={linkTo('usage', { prefix })}>{prefix || 'all keys'}</a>
      </td>
      <td>
        <code>{fullest?.name ?? 'no folder yet'}</code>
        <Fullness size={fullest ?? { keys: 0, bytes: 0, quotaState: null }} limits={quota} />
      </td>
    </tr>
  );
}
