import { keyText } from '../model/key-text.js';
import { isEverything, type KeyRange } from '../model/rights.js';
import { useAsked } from './asked.js';
import { KeyList } from './key-list.js';
import { KeyPanel } from './key-panel.js';
import { calmRevision, revision } from './live.js';
import { NewKey } from './new-key.js';
import { keysPlace, place } from './place.js';
import { StateSlider } from './state-slider.js';
import { extentOfHistory, rangesBelow } from './stored.js';

export function KeysView({ readable }: { readonly readable: readonly KeyRange[] }) {
  const { prefix, key, at } = keysPlace();
  const isNew = place.value.fields['new'] === '1';
  const { answer: history } = useAsked(
    (signal) => extentOfHistory(readable, signal),
    [keyText(readable[0]?.from ?? new Uint8Array(0))],
    calmRevision.value,
  );
  const scope = { prefix, ranges: rangesBelow(prefix, readable) };
  return (
    <>
      <StateSlider
        readable={readable}
        from={history?.historyFrom ?? revision.value}
        newest={Math.max(history?.revision ?? 0, revision.value)}
        at={at}
      />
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
          <KeyPanel key={`key ${key}`} name={key} at={at} />
        )}
      </div>
    </>
  );
}
