import { useState } from 'preact/hooks';
import { type TraceSpan, timeText, type Way, wayOf } from '../model/hops.js';
import { notableIn } from '../model/request-rates.js';
import { useAction, useAsked } from './asked.js';
import { counts, report } from './live.js';
import { ErrorNote } from './login.js';
import { bytesText, clockText } from './numbers.js';
import { Question } from './parts.js';
import { go, linkTo, place } from './place.js';
import { ask } from './request.js';
import { type Stored, store } from './stored.js';
import { WayDrawing } from './way-drawing.js';

interface TraceJson {
  readonly spans: readonly TraceSpan[];
}

/** Writes, followed hop by hop; and those that failed or were slow. */
export function WritesView() {
  const { trace } = place.value.fields;
  return (
    <>
      <section class="follow">
        <h2>Follow a write</h2>
        <WriteForm />
        <TraceForm />
      </section>
      {trace !== undefined && <FoundWay key={trace} trace={trace} />}
      <Noted />
    </>
  );
}

/** A write that waits for the user's consent, because its key exists. */
interface Overwrite {
  readonly key: string;
  readonly value: Uint8Array;
  readonly theirs: Stored | undefined;
}

function WriteForm() {
  const [overwrite, setOverwrite] = useState<Overwrite>();
  const action = useAction();
  const write = ({ key, value, theirs }: Overwrite): void =>
    action.run(async () => {
      setOverwrite(undefined);
      const outcome = await store(key, value, theirs?.revision ?? 0);
      if (outcome.type === 'done') go('writes', { trace: outcome.traceId });
      else setOverwrite({ key, value, theirs: outcome.theirs });
    });
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const value = new TextEncoder().encode(String(fields.get('value')));
    write({ key: String(fields.get('key')), value, theirs: undefined });
  };
  return (
    <>
      <form class="fields" onSubmit={submit} onInput={() => setOverwrite(undefined)}>
        <label>
          Key
          <input name="key" required autocomplete="off" spellcheck={false} />
        </label>
        <label>
          Value
          <input name="value" autocomplete="off" spellcheck={false} />
        </label>
        <button type="submit" class="main" disabled={action.isWaiting}>
          Write and follow
        </button>
      </form>
      {overwrite !== undefined && (
        <Question
          action={overwrite.theirs === undefined ? 'Create it again' : 'Overwrite it'}
          isWaiting={action.isWaiting}
          confirm={() => write(overwrite)}
          cancel={() => setOverwrite(undefined)}
        >
          The key <code>{overwrite.key}</code>{' '}
          {overwrite.theirs === undefined
            ? 'was deleted meanwhile'
            : `exists, with a value of ${bytesText(overwrite.theirs.value.byteLength)}`}
          . Nothing was written yet.
        </Question>
      )}
      <ErrorNote error={action.error} />
    </>
  );
}

function TraceForm() {
  return (
    <form
      class="fields"
      onSubmit={(event) => {
        event.preventDefault();
        go('writes', { trace: String(new FormData(event.currentTarget).get('trace')).trim() });
      }}
    >
      <label>
        Or an earlier write
        <input
          name="trace"
          required
          placeholder="Revision, or the id of a trace"
          autocomplete="off"
          spellcheck={false}
        />
      </label>
      <button type="submit">Follow</button>
    </form>
  );
}

/** Nodes tell of a write a moment after its answer. */
const spansTimeoutMs = 2_000;
const pauseMs = 100;

async function wholeWay(trace: string, signal: AbortSignal): Promise<Way | undefined> {
  const until = Date.now() + spansTimeoutMs;
  const serving = report.peek()?.nodes.filter(({ state }) => state === 'SERVING').length ?? 1;
  for (;;) {
    const { spans } = await ask<TraceJson>(`/v1/traces/${encodeURIComponent(trace)}`, { signal });
    const way = wayOf(spans);
    const isWhole = (way?.hops.filter(({ role }) => role !== 'proxy').length ?? 0) >= serving;
    if (isWhole || Date.now() > until) return way;
    await new Promise((resolve) => setTimeout(resolve, pauseMs));
  }
}

function FoundWay({ trace }: { readonly trace: string }) {
  const { answer, error, isWaiting } = useAsked((signal) => wholeWay(trace, signal), [trace]);
  if (error?.reason === 'TRACE_NOT_FOUND') {
    return (
      <p class="note">
        The nodes do not remember this write any more: each keeps the newest 4,096 blocks of writes.
      </p>
    );
  }
  if (error !== undefined) return <ErrorNote error={error} />;
  if (answer === undefined)
    return <p class="hint">{isWaiting ? 'Asking the nodes…' : 'This was no write.'}</p>;
  return (
    <section class="panel">
      <WayDrawing way={answer} />
      {answer.error !== '' && <p class="note bad">{answer.error}</p>}
    </section>
  );
}

/** The requests that this server has noted. It is asked again when its metrics tell of a further one. */
function Noted() {
  const notable = counts.value === undefined ? 0 : notableIn(counts.value);
  const { answer, error } = useAsked(
    (signal) => ask<TraceJson>('/v1/traces', { signal }),
    [notable],
  );
  return (
    <section>
      <h2>Slow and failed</h2>
      <ErrorNote error={error} />
      {answer?.spans.length === 0 && (
        <p class="hint">
          Nothing that this server remembers has failed or was slow. <code>--slow</code> says what
          counts as slow.
        </p>
      )}
      {answer !== undefined && answer.spans.length > 0 && (
        <ul class="noted">
          {answer.spans.map((span) => (
            <li key={span.spanId}>
              <time>{clockText(span.startUs / 1_000)}</time>
              <span class="verb">{span.name.replace(/.*\//, '')}</span>
              <span class="took">{timeText(span.endUs - span.startUs)}</span>
              <span class="why">{span.error}</span>
              <a
                href={linkTo('writes', { trace: span.traceId })}
                aria-label={`Follow the request at ${clockText(span.startUs / 1_000)}`}
              >
                Follow
              </a>
            </li>
          ))}
        </ul>
      )}
    </section>
  );
}
