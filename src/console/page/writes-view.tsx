import { useState } from 'preact/hooks';
import { type TraceSpan, timeText, type Way, wayOf } from '../model/hops.js';
import { refusalOf } from '../model/refusal.js';
import { pause, useAction, useAsked } from './asked.js';
import { KeyField, keyIn } from './key-field.js';
import { tick } from './live.js';
import { bytesText, clockText } from './numbers.js';
import { ErrorNote, Panel } from './panel.js';
import { Facts, Question, Time } from './parts.js';
import { go, linkTo, place, revisionIn } from './place.js';
import { ask } from './request.js';
import { ServerLinks } from './server-links.js';
import { type Stored, store } from './stored.js';
import { useUnsaved } from './unsaved.js';
import { WayDrawing } from './way-drawing.js';

interface TraceJson {
  readonly spans: readonly TraceSpan[];
  /** The processes that did not answer. */
  readonly silent: readonly string[];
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
  const [isTyped, setTyped] = useState(false);
  useUnsaved(isTyped);
  const action = useAction();
  const write = ({ key, value, theirs }: Overwrite): void =>
    action.run(async () => {
      setOverwrite(undefined);
      const outcome = await store(key, value, theirs?.revision ?? 0);
      if (outcome.type !== 'done') return setOverwrite({ key, value, theirs: outcome.theirs });
      setTyped(false);
      go('writes', { trace: outcome.traceId });
    });
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const fields = new FormData(event.target as HTMLFormElement);
    const value = new TextEncoder().encode(String(fields.get('value')));
    write({ key: keyIn(fields, 'key'), value, theirs: undefined });
  };
  return (
    <>
      <form class="fields" onSubmit={submit} onInput={() => setOverwrite(undefined)}>
        <KeyField label="Key" name="key" isRequired />
        <label>
          Value
          <input
            name="value"
            autocomplete="off"
            spellcheck={false}
            onInput={({ currentTarget }) => setTyped(currentTarget.value !== '')}
          />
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
        const typed = String(new FormData(event.currentTarget).get('trace')).trim();
        go('writes', { trace: String(revisionIn(typed) ?? typed) });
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

interface Found extends Pick<TraceJson, 'silent'> {
  readonly way: Way | undefined;
}

async function wholeWay(trace: string, signal: AbortSignal): Promise<Found> {
  const until = Date.now() + spansTimeoutMs;
  for (;;) {
    const path = `/v1/traces/${encodeURIComponent(trace)}`;
    const { spans, silent } = await ask<TraceJson>(path, { signal }).catch(explained);
    const way = wayOf(spans);
    if (way?.isWhole || Date.now() > until) return { way, silent };
    await pause(pauseMs);
  }
}

function explained(error: unknown): never {
  if (refusalOf(error).reason !== 'TRACE_NOT_FOUND') throw error;
  throw new Error(
    'no running node remembers this write: each keeps the newest 4,096 blocks of writes',
  );
}

function FoundWay({ trace }: { readonly trace: string }) {
  const asked = useAsked((signal) => wholeWay(trace, signal), [trace]);
  return (
    <Panel of={asked} loading="Asking the nodes…">
      {({ way, silent }) =>
        way === undefined ? (
          <p class="hint">This was no write.</p>
        ) : (
          <section class="panel stack">
            <WayDrawing way={way} />
            <Facts
              of={{
                Time: <Time at={new Date(way.startUs / 1_000).toJSON()} />,
                Trace: <code>{way.traceId}</code>,
              }}
            />
            {way.error !== '' && <p class="note bad">{way.error}</p>}
            {!way.isWhole && (way.error === '' || silent.length > 0) && (
              <p class="note">
                This trace is incomplete:{' '}
                {silent.length > 0
                  ? `${silent.join(' and ')} did not answer.`
                  : 'a node has restarted since, or no longer remembers the write.'}
              </p>
            )}
          </section>
        )
      }
    </Panel>
  );
}

/** The requests that this server has noted. */
function Noted() {
  const asked = useAsked((signal) => ask<TraceJson>('/v1/traces', { signal }), [], tick.value);
  return (
    <section>
      <h2>Slow and failed</h2>
      <ServerLinks view="writes" />
      <Panel of={asked}>{({ spans }) => <NotedSpans spans={spans} />}</Panel>
    </section>
  );
}

function NotedSpans({ spans }: Pick<TraceJson, 'spans'>) {
  if (spans.length === 0) {
    return (
      <p class="hint">
        Nothing that this server remembers has failed or was slow. <code>--slow</code> says what
        counts as slow.
      </p>
    );
  }
  return (
    <ul class="noted">
      {spans.map((span) => (
        <li key={span.spanId}>
          <time>{clockText(span.startUs / 1_000)}</time>
          <span class="verb">{span.name.replace(/.*\//, '')}</span>
          <span class="took">{timeText(span.endUs - span.startUs)}</span>
          <span class="why">
            <small>{senderText(span)}</small>
            {span.error}
          </span>
          <a
            href={linkTo('writes', { trace: span.traceId })}
            aria-label={`Follow the request at ${clockText(span.startUs / 1_000)}`}
          >
            Follow
          </a>
        </li>
      ))}
    </ul>
  );
}

function senderText({ attributes = {} }: TraceSpan): string {
  const [address, prefix] = [attributes['client.address'], attributes['keychaindb.prefix']];
  const user = attributes['user.name'] ?? attributes['keychaindb.certificate'];
  const client = [user, address].filter(Boolean).join(' at ');
  return [client, prefix && `below ${prefix}`].filter(Boolean).join(', ');
}
