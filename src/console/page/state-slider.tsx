import { useEffect, useRef } from 'preact/hooks';
import type { KeyRange } from '../model/rights.js';
import { useAction, useAsked } from './asked.js';
import { report } from './live.js';
import { numberText, timeText } from './numbers.js';
import { Alert } from './parts.js';
import { slideTo } from './place.js';
import { revisionAt, timeOf } from './stored.js';

interface Props {
  readonly readable: readonly KeyRange[];
  readonly from: number;
  readonly newest: number;
  readonly at: number | undefined;
}

/** Chooses the state of the data that the page shows. */
export function StateSlider({ readable, from, newest, at }: Props) {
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
      <TimeField readable={readable} at={at} choose={choose} />
      {at !== undefined && (
        <button type="button" class="main" onClick={() => slideTo(undefined)}>
          Back to now
        </button>
      )}
      {(at === undefined || at <= from) && <Limit from={from} />}
    </section>
  );
}

/** Shows when the chosen revision was written, and moves the slider to a time that the user enters. */
function TimeField({
  readable,
  at,
  choose,
}: Pick<Props, 'readable' | 'at'> & { readonly choose: (revision: number) => void }) {
  const field = useRef<HTMLInputElement>(null);
  const action = useAction();
  const { answer: time } = useAsked(
    async (signal) => (at === undefined ? undefined : timeOf(readable, { at, signal })),
    [],
    at ?? 0,
  );
  // The page renders every second, which must not overwrite what the user types.
  useEffect(() => {
    if (field.current) field.current.value = time === undefined ? '' : timeText(time);
  }, [time]);
  const submit = (event: Event): void => {
    event.preventDefault();
    // The field has whole seconds, and the time of a write must lead to a state with that write.
    const wanted = new Date(field.current?.value ?? '').getTime() + 999;
    action.run(async () => choose(await revisionAt(readable, Math.max(0, wanted))));
  };
  return (
    <form class="when" onSubmit={submit}>
      <input
        ref={field}
        type="datetime-local"
        step={1}
        required
        aria-label="Local time"
        title={time}
      />
      <button type="submit" disabled={action.isWaiting}>
        Go to time
      </button>
      {action.error && <Alert text={withLocalTimes(action.error.message)} />}
    </form>
  );
}

function withLocalTimes(message: string): string {
  return message.replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, (time) => timeText(time));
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
