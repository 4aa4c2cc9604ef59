import { keyText } from '../model/key-text.js';
import { isEverything, type KeyRange } from '../model/rights.js';
import { useAsked } from './asked.js';
import { KeyList } from './key-list.js';
import { KeyPanel } from './key-panel.js';
import { revision, tick } from './live.js';
import { NewKey } from './new-key.js';
import { numberText } from './numbers.js';
import { keysPlace, place, slideTo } from './place.js';
import { StateSlider } from './state-slider.js';
import { extentOfHistory, rangesBelow } from './stored.js';

export function KeysView({ readable }: { readonly readable: readonly KeyRange[] }) {
  const { at } = keysPlace();
  const { answer: history } = useAsked(
    (signal) => extentOfHistory(readable, signal),
    [keyText(readable[0]?.from ?? new Uint8Array(0))],
    // A compaction need not make a revision.
    tick.value,
  );
  const historyFrom = history?.historyFrom ?? 1;
  const fault = faultOfState(historyFrom);
  return (
    <>
      <StateSlider
        readable={readable}
        from={history?.historyFrom ?? revision.value}
        newest={Math.max(history?.revision ?? 0, revision.value)}
        at={at}
      />
      {fault === '' ? (
        <Browser readable={readable} historyFrom={historyFrom} />
      ) : (
        <p class="note bad" role="alert">
          {fault}{' '}
          <button type="button" class="quiet" onClick={() => slideTo(undefined)}>
            Show the present keys
          </button>
        </p>
      )}
    </>
  );
}

/** Why the state that the address names can't be shown; '' if it can. */
function faultOfState(historyFrom: number): string {
  const [{ at }, named] = [keysPlace(), place.value.fields['at']];
  if (at === undefined)
    return named ? `“${named}” is no revision: a revision is a whole number from 1.` : '';
  if (at >= historyFrom) return '';
  return `Revision ${numberText(at)} is compacted: history begins at revision ${numberText(historyFrom)}.`;
}

interface BrowserProps {
  readonly readable: readonly KeyRange[];
  readonly historyFrom: number;
}

function Browser({ readable, historyFrom }: BrowserProps) {
  const { prefix, key, at } = keysPlace();
  const isNew = place.value.fields['new'] === '1';
  const scope = { prefix, ranges: rangesBelow(prefix, readable) };
  return (
    <div class={key !== '' || isNew ? 'split open' : 'split'}>
      <KeyList key={`list ${prefix}`} scope={scope} chosen={key} at={at} />
      {isNew ? (
        <NewKey prefix={prefix} />
      ) : key === '' ? (
        <p class="empty">
          Choose a key to read it, change it, or compare its versions.
          {!isEverything(readable) && ' The list has only the keys that you may read.'}
        </p>
      ) : (
        <KeyPanel key={`key ${key}`} name={key} at={at} historyFrom={historyFrom} />
      )}
    </div>
  );
}
