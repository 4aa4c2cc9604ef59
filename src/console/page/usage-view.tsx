import { useState } from 'preact/hooks';
import type { KeyRange } from '../model/rights.js';
import { addKey, emptyUsage, largestFolders, type Usage } from '../model/usage.js';
import { useAsked } from './asked.js';
import { Crumbs } from './key-list.js';
import { ErrorNote } from './login.js';
import { bytesText, countText, numberText } from './numbers.js';
import { Table } from './parts.js';
import { linkTo, place } from './place.js';
import { rangesBelow, type Scope, scan } from './stored.js';

/** Measuring reads every value, so the page stops after so many bytes until the user asks for all. */
const unaskedBytesMax = 64 << 20;
const rowsMax = 25;

/** The size of the data, and its largest prefixes. */
export function UsageView({ readable }: { readonly readable: readonly KeyRange[] }) {
  const { prefix = '' } = place.value.fields;
  return <Measurement key={prefix} prefix={prefix} ranges={rangesBelow(prefix, readable)} />;
}

function Measurement({ prefix, ranges }: Scope) {
  const [usage, setUsage] = useState(emptyUsage);
  const [bytesMax, setBytesMax] = useState(unaskedBytesMax);
  const {
    answer: isComplete,
    error,
    isWaiting,
  } = useAsked(
    async (signal) => {
      const sum = emptyUsage();
      for await (const entries of scan(ranges, { wanted: 'values', signal })) {
        if (sum.bytes > bytesMax) return false;
        for (const entry of entries) addKey(sum, prefix, entry);
        setUsage({ ...sum });
      }
      return true;
    },
    [bytesMax],
  );
  return (
    <section class="stack">
      <Crumbs view="usage" prefix={prefix} />
      <p class="lead">
        {(isWaiting || !isComplete) && 'At least '}
        <b>{bytesText(usage.bytes)}</b> in <b>{countText(usage.keys, 'key')}</b>
        {isWaiting && ', measuring…'}
      </p>
      <ErrorNote error={error} />
      {isComplete === false && !isWaiting && (
        <p class="note">
          There is more data: these figures cover only the first keys.{' '}
          <button type="button" class="quiet" onClick={() => setBytesMax(Number.POSITIVE_INFINITY)}>
            Read all values
          </button>
        </p>
      )}
      <h2>Largest prefixes</h2>
      <Folders usage={usage} />
      <p class="hint">
        Sizes count keys and their present values. History and the log take more space on the disk.
      </p>
    </section>
  );
}

function Folders({ usage }: { readonly usage: Usage }) {
  const folders = largestFolders(usage).slice(0, rowsMax);
  const rest = (of: 'keys' | 'bytes'): number =>
    folders.reduce((left, [, folder]) => left - folder[of], usage[of]);
  const cells = (keys: number, bytes: number) => (
    <>
      <td>{numberText(keys)}</td>
      <td>{bytesText(bytes)}</td>
      <td>
        <meter aria-label="Share of the size" max={usage.bytes} value={bytes} />
      </td>
    </>
  );
  return (
    <Table columns={['Prefix', 'Keys', 'Size', 'Share']}>
      {folders.map(([prefix, { keys, bytes }]) => (
        <tr key={prefix}>
          <td>
            <a href={linkTo('usage', { prefix })}>{prefix}</a>
          </td>
          {cells(keys, bytes)}
        </tr>
      ))}
      {rest('keys') > 0 && (
        <tr>
          <td>(other keys)</td>
          {cells(rest('keys'), rest('bytes'))}
        </tr>
      )}
    </Table>
  );
}
