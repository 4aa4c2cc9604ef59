import { useRef, useState } from 'preact/hooks';
import { keyText } from '../model/key-text.js';
import type { KeyRange } from '../model/rights.js';
import type { AuthorChoice, UndoKeys, UndoOrder } from '../model/undo-order.js';
import { type Action, useAction, useAsked } from './asked.js';
import { countText, numberText, timeText } from './numbers.js';
import { ErrorNote, Panel } from './panel.js';
import { Alert, Check, Command, Message, Question } from './parts.js';
import { linkTo } from './place.js';
import {
  applyUndo,
  linesMax,
  type Outcome,
  type Preview,
  previewUndo,
  type UndoLine,
} from './undo-run.js';
import { useUnsaved } from './unsaved.js';

interface Props extends Omit<UndoOrder, 'onlyMissing'> {
  readonly readable: readonly KeyRange[];
  readonly close: () => void;
}

/** Previews an undo, asks, and writes it. Its parent gives it another key for another order. */
export function UndoQuestion(props: Props) {
  const [applied, setApplied] = useState<Outcome & { readonly preview: Preview }>();
  const action = useAction();
  useUnsaved(action.isWaiting);
  const again = (): void => action.run(async () => setApplied(undefined));
  if (applied !== undefined)
    return <Result {...applied} keys={props.keys} action={action} again={again} />;
  const apply = (preview: Preview): void =>
    action.run(() =>
      applyUndo(preview, props.readable, (outcome) => setApplied({ ...outcome, preview })),
    );
  return <Choice {...props} action={action} apply={apply} />;
}

interface ChoiceProps extends Props {
  readonly action: Action;
  readonly apply: (preview: Preview) => void;
}

function Choice({ keys, to, by: given, readable, close, action, apply }: ChoiceProps) {
  const [onlyMissing, setOnlyMissing] = useState(false);
  const [by, setBy] = useState(given);
  const asked = useAsked(
    (signal) => previewUndo({ keys, to, by, onlyMissing }, readable, signal),
    [onlyMissing, JSON.stringify(by)],
  );
  const details = (preview: Preview) => (
    <>
      {preview.controllers && <Alert text={preview.controllers} />}
      {preview.notices.map((text) => (
        <p key={text}>
          <Message text={text} />
        </p>
      ))}
      {typeof given === 'string' && <Authors preview={preview} by={by} choose={setBy} />}
      <Lines lines={preview.lines} />
      <Check label="Only create missing keys" isOn={onlyMissing} set={setOnlyMissing} />
      {preview.command && <Command text={preview.command} />}
      <ErrorNote error={action.error} />
    </>
  );
  return (
    <Panel of={asked} loading="Comparing with the present keys…">
      {(preview) => (
        <Question
          action={`Restore ${countText(preview.plan.writes, 'key')}`}
          isWaiting={asked.isWaiting || action.isWaiting || preview.plan.writes === 0}
          confirm={() => apply(preview)}
          cancel={close}
          details={details(preview)}
        >
          <Summary keys={keys} preview={preview} />
        </Question>
      )}
    </Panel>
  );
}

function Summary({ keys, preview }: { readonly keys: UndoKeys; readonly preview: Preview }) {
  const { plan, past, kept, ofOthers, changedAgain, lastAuthors, by } = preview;
  return (
    <>
      {by === undefined ? 'Restore ' : `Take back what ${by.join(' and ')} did to `}
      <Selected keys={keys} /> {by === undefined ? 'to' : 'after'} revision{' '}
      {numberText(past.revision)}
      {past.time !== undefined && ` of ${timeText(past.time)}`}? <b>{plan.summary}.</b>{' '}
      {plan.writes > 0 &&
        (lastAuthors === ''
          ? "This takes back everybody's changes: no author is known, or you lack the role root. "
          : `This takes back changes by ${lastAuthors}. `)}
      {'changedAt' in keys && changedAgain > 0 && (
        <b>It also takes back later changes of {countText(changedAgain, 'key')}. </b>
      )}
      {kept > 0 &&
        `${countText(kept, 'key stays', 'keys stay')} because of a later change by others. `}
      {ofOthers > 0 && (
        <b>
          {countText(ofOthers, 'key')} that only others have changed {ofOthers === 1 ? 'is' : 'are'}{' '}
          not restored.{' '}
        </b>
      )}
      Keys that change from now on stay as they are.
    </>
  );
}

function Selected({ keys }: { readonly keys: UndoKeys }) {
  if ('namespace' in keys)
    return (
      <>
        the namespace <code>{keys.namespace}</code>
      </>
    );
  if ('changedAt' in keys) return <>the keys of this change</>;
  return keys.prefix === '' ? <b>all keys</b> : <code>{keys.prefix}</code>;
}

const authorsMax = 20;

interface AuthorsProps {
  readonly preview: Preview;
  readonly by: AuthorChoice;
  readonly choose: (by: AuthorChoice) => void;
}

function Authors({ preview, by, choose }: AuthorsProps) {
  const { authors } = preview;
  const hasChoice = authors.length > 1 || preview.by !== undefined;
  // The choice stays on the page after the user has made it.
  const wasOffered = useRef(false);
  wasOffered.current ||= hasChoice;
  if (!wasOffered.current) return null;
  const named = by === 'all' ? undefined : by === 'first' ? preview.by : by;
  const chosen = named ?? authors;
  const toggle = (name: string, isOn: boolean): void => {
    const next = isOn ? [...chosen, name] : chosen.filter((each) => each !== name);
    if (next.length > 0) choose(next);
  };
  return (
    <fieldset class="authors">
      <legend>Take back the changes of</legend>
      {authors.slice(0, authorsMax).map((name) => (
        <Check
          key={name}
          label={name}
          isOn={chosen.includes(name)}
          isDisabled={chosen.length === 1 && chosen[0] === name}
          set={(isOn) => toggle(name, isOn)}
        />
      ))}
      <Check
        label={
          authors.length > authorsMax ? `Everybody (${numberText(authors.length)})` : 'Everybody'
        }
        isOn={named === undefined}
        set={(isOn) => choose(isOn ? 'all' : authors.slice(0, 1))}
      />
    </fieldset>
  );
}

function Lines({ lines }: { readonly lines: readonly UndoLine[] }) {
  if (lines.length === 0) return null;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the list scrolls, also by the keyboard
    <ul class="steps" tabIndex={0} aria-label="Keys that differ">
      {lines.slice(0, linesMax).map(({ action, key, details }) => (
        <li key={key}>
          <small>{action}</small> <code>{key}</code>
          {details.map((line, at) => (
            <samp key={at} data-sign={line[0]}>
              {line}
            </samp>
          ))}
        </li>
      ))}
      {lines.length >= linesMax && <li>Only the first {linesMax} are listed.</li>}
    </ul>
  );
}

interface ResultProps extends Outcome {
  readonly keys: UndoKeys;
  readonly preview: Preview;
  readonly action: Action;
  readonly again: () => void;
}

function Result({ keys, preview, restored, conflicts, notice, action, again }: ResultProps) {
  const { plan } = preview;
  const mayHaveWritten = restored > 0 || action.error?.isOutcomeUnknown === true;
  const lines = conflicts
    .slice(0, linesMax)
    .map(({ key }) => ({ action: 'conflict', key: keyText(key), details: [] }));
  return (
    <div class="note stack" role="status">
      <p>
        Restored {numberText(restored)} of {countText(plan.writes, 'key')}
        {action.isWaiting ? ' so far: keep this page open. ' : '. '}
        {conflicts.length > 0 &&
          `${countText(conflicts.length, 'key')} changed since the preview and stayed. `}
        {mayHaveWritten && <Revert keys={keys} preview={preview} />}
      </p>
      {notice && !action.error && <Alert text={notice} />}
      <Lines lines={lines} />
      <ErrorNote error={action.error} />
      {action.error && (
        <button type="button" onClick={again}>
          Compare again
        </button>
      )}
    </div>
  );
}

function Revert({ keys, preview: { present, batches } }: Pick<ResultProps, 'keys' | 'preview'>) {
  if ('changedAt' in keys && batches.length === 1) return <>To revert this, undo the new change.</>;
  const selected = 'changedAt' in keys ? { prefix: keys.prefix } : keys;
  return (
    <>
      To revert this, restore{' '}
      <a href={linkTo('undo', { ...selected, to: String(present.revision) })}>
        revision {numberText(present.revision)}
      </a>
      .
    </>
  );
}
