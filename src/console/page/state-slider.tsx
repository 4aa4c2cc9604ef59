import { report } from './live.js';
import { numberText } from './numbers.js';
import { slideTo } from './place.js';

interface Props {
  readonly from: number;
  readonly newest: number;
  readonly at: number | undefined;
}

/** Chooses the state of the data that the page shows. */
export function StateSlider({ from, newest, at }: Props) {
  const shown = at ?? newest;
  const choose = (revision: number): void => {
    const within = Math.max(from, Math.min(newest, revision));
    slideTo(within >= newest ? undefined : within);
  };
  return (
    <section class={at === undefined ? 'states' : 'states past'} aria-label="State of the data">
      <output for="state">{at === undefined ? 'Now' : `Revision ${numberText(at)}`}</output>
      <div class="track">
        <button
          type="button"
          class="icon"
          aria-label="One revision back"
          disabled={shown <= from}
          onClick={() => choose(shown - 1)}
        >
          ‹
        </button>
        <input
          id="state"
          type="range"
          aria-label="Revision"
          aria-valuetext={at === undefined ? `now, revision ${newest}` : `revision ${at}`}
          min={from}
          max={newest}
          value={shown}
          onInput={(event) => choose(event.currentTarget.valueAsNumber)}
        />
        <button
          type="button"
          class="icon"
          aria-label="One revision on"
          disabled={at === undefined}
          onClick={() => choose(shown + 1)}
        >
          ›
        </button>
      </div>
      {at !== undefined && (
        <button type="button" class="main" onClick={() => slideTo(undefined)}>
          Back to now
        </button>
      )}
      {(at === undefined || at <= from) && <Limit from={from} />}
    </section>
  );
}

/** Says where history begins, and how to keep more of it. */
function Limit({ from }: { readonly from: number }) {
  if (from <= 1) {
    return (
      <p class="hint">
        Every state is kept so far. <code>--log-bytes-max</code> says how much history there can be.
      </p>
    );
  }
  return (
    <p class="hint">
      History begins at revision {numberText(from)}. A larger <code>--log-bytes-max</code> keeps
      more, and so does a longer <code>--history-age</code>, unless a client compacts it, as
      Kubernetes does.
      {report.value?.archive && (
        <>
          {' '}
          <code>keychaindb undo --archive</code> reaches further back.
        </>
      )}
    </p>
  );
}
