import { useState } from 'preact/hooks';
import { compareKeys, keyAfter } from '../../base/key-order.js';
import { commandLine, option } from '../../base/shell-command.js';
import { differenceOf } from '../../copy/undo/difference.js';
import {
  applyWaves,
  type Batch,
  bytesOfStep,
  hasVersionAfter,
  Plan,
  type State,
  type Step,
  sparingDeletions,
} from '../../copy/undo/undo.js';
import { keyOf, keyText, toBase64 } from '../model/key-text.js';
import { rangesWithin } from '../model/rights.js';
import { useAction, useAsked } from './asked.js';
import { keysChangedAt } from './change-feed.js';
import { ErrorNote } from './login.js';
import { bytesText, countText, numberText } from './numbers.js';
import { Alert, Question, Time } from './parts.js';
import { linkTo } from './place.js';
import { countKeys, entriesAt, historyOf, type Scope, timeOf, undoTarget } from './stored.js';

interface Props {
  readonly scope: Scope;
  /** The past state. */
  readonly at: number;
  /** Restore only those keys of the scope that the next revision has changed. */
  readonly isOneChange?: boolean;
}

interface Line {
  readonly action: string;
  readonly key: string;
  readonly difference?: readonly string[];
}

interface Preview {
  readonly plan: Plan;
  readonly onlyMissing: boolean;
  readonly lines: readonly Line[];
  readonly batches: readonly Batch[];
  /** The present state that was read. */
  readonly revision: number;
  /** Of the past state. */
  readonly time: string | undefined;
}

interface Outcome {
  readonly restored: number;
  readonly conflicts: readonly Step[];
}

const linesMax = 200;
/** The tab holds all past values before it writes the first one. */
const heldBytesMax = 128 << 20;
const stepOverheadBytes = 400;

/** `keychaindb undo` for the open folder. Its parent gives it the revision as its key, so that the slider ends a preview. */
export function Restore(props: Props) {
  const [isOpen, setOpen] = useState(false);
  if (isOpen) return <RestoreQuestion {...props} close={() => setOpen(false)} />;
  return (
    <button type="button" onClick={() => setOpen(true)}>
      Restore these keys
    </button>
  );
}

export function RestoreQuestion({ close, ...props }: Props & { readonly close: () => void }) {
  const { scope, at, isOneChange } = props;
  const [onlyMissing, setOnlyMissing] = useState(false);
  const [outcome, setOutcome] = useState<Outcome>();
  const action = useAction();
  const asked = useAsked((signal) => previewOf(props, onlyMissing, signal), [onlyMissing]);
  if (asked.error !== undefined) return <ErrorNote error={asked.error} />;
  if (asked.answer === undefined) return <p class="hint">Comparing with the present keys…</p>;
  const preview = asked.answer;
  const { plan, lines, revision, time } = preview;
  if (outcome !== undefined) {
    const { restored, conflicts } = outcome;
    const before = linkTo('keys', { prefix: scope.prefix, at: String(revision) });
    return (
      <div class="note stack" role="status">
        <p>
          Restored {numberText(restored)} of {countText(plan.writes, 'key')}
          {action.isWaiting ? ' so far: keep this page open. ' : '. '}
          {conflicts.length > 0 &&
            `${countText(conflicts.length, 'key')} changed since the preview and stayed. `}
          {isOneChange ? (
            'To revert this, undo the new change.'
          ) : (
            <>
              To revert this, restore <a href={before}>revision {numberText(revision)}</a>.
            </>
          )}
        </p>
        <Lines
          lines={conflicts
            .slice(0, linesMax)
            .map(({ key }) => ({ action: 'conflict', key: keyText(key) }))}
        />
        <ErrorNote error={action.error} />
      </div>
    );
  }
  const folder = scope.prefix === '' ? <b>all keys</b> : <code>{scope.prefix}</code>;
  const details = (
    <>
      {plan.warning && <Alert text={plan.warning} />}
      <Lines lines={lines} />
      <label class="check">
        <input
          type="checkbox"
          checked={onlyMissing}
          onChange={() => setOnlyMissing(!onlyMissing)}
        />
        Only create missing keys
      </label>
    </>
  );
  return (
    <Question
      action={`Restore ${countText(plan.writes, 'key')}`}
      isWaiting={asked.answer.onlyMissing !== onlyMissing || plan.writes === 0}
      confirm={() => action.run(() => apply(preview, scope, setOutcome))}
      cancel={close}
      details={details}
    >
      Restore {isOneChange ? 'the keys of this change' : folder} to revision {numberText(at)}
      {time && ' of '}
      <Time at={time} />? <b>{plan.summary}.</b> Keys that change from now on stay as they are.
    </Question>
  );
}

function Lines({ lines }: { readonly lines: readonly Line[] }) {
  if (lines.length === 0) return null;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: the list scrolls, also by the keyboard
    <ul class="steps" tabIndex={0} aria-label="Keys that differ">
      {lines.map(({ action, key, difference = [] }) => (
        <li key={key}>
          <small>{action}</small> <code>{key}</code>
          {difference.map((line, at) => (
            <samp key={at} data-sign={line[0]}>
              {line}
            </samp>
          ))}
        </li>
      ))}
      {lines.length === linesMax && <li>Only the first {linesMax} are listed.</li>}
    </ul>
  );
}

/** Reads the selected keys in one state. */
async function selectionOf(
  { scope: { ranges }, at: before, isOneChange }: Props,
  signal: AbortSignal,
): Promise<(at: number) => State> {
  if (!isOneChange) return (at) => entriesAt(ranges, { at, signal });
  const keys = (await keysChangedAt(ranges, before + 1, signal)).toSorted(compareKeys);
  const names = new Set(keys.map(keyText));
  const [from, last] = [keys[0], keys.at(-1)];
  const around = from && last ? rangesWithin(ranges, { from, to: keyAfter(last) }) : [];
  return async function* (at) {
    for await (const entry of entriesAt(around, { at, signal }))
      if (names.has(keyText(entry.key))) yield entry;
  };
}

async function previewOf(
  props: Props,
  onlyMissing: boolean,
  signal: AbortSignal,
): Promise<Preview> {
  const { ranges } = props.scope;
  const stateAt = await selectionOf(props, signal);
  const { revision } = await countKeys(ranges, { at: undefined, signal });
  const [past, present] = [stateAt(props.at), stateAt(revision)];
  const plan = new Plan();
  const lines: Line[] = [];
  const batches: Batch[] = [];
  let heldBytes = 0;
  const show = (step: Step): void => {
    if (lines.length < linesMax)
      lines.push({
        action: step.action,
        key: keyText(step.key),
        difference: step.action === 'skip' ? [] : differenceOf(step),
      });
    if (step.action !== 'skip') heldBytes += stepOverheadBytes + bytesOfStep(step);
    if (heldBytes > heldBytesMax) throw tooLarge(props);
  };
  for await (const batch of plan.batches({ past, present, onlyMissing }, show)) batches.push(batch);
  const time = await timeOf(ranges, { at: props.at, signal });
  return { plan, lines, batches, revision, time, onlyMissing };
}

function tooLarge({ scope: { prefix }, at }: Props): Error {
  // A backslash is an escape in the text of a key, and a backtick would end the command in the message.
  const keys = /[\\`]/.test(prefix)
    ? ['--base64', '--prefix', toBase64(keyOf(prefix))]
    : option('--prefix', prefix);
  const command = commandLine([
    'undo',
    '--endpoints',
    location.origin,
    ...keys,
    '--to-revision',
    String(at),
  ]);
  return new Error(
    `the console restores at most ${bytesText(heldBytesMax)} at once: preview the whole prefix with \`${command}\``,
  );
}

/** The batches, without the keys that were created and deleted again while the question was open. */
async function checked(
  { batches, revision }: Preview,
  { ranges }: Scope,
): Promise<readonly Batch[]> {
  if ((await countKeys(ranges, { at: undefined })).revision === revision) return batches;
  const wasWritten = async (key: Uint8Array): Promise<boolean> =>
    hasVersionAfter(await historyOf(keyText(key), { limit: 1 }), revision);
  const result: Batch[] = [];
  for (const batch of batches) result.push(await sparingDeletions(batch, wasWritten));
  return result;
}

async function apply(
  preview: Preview,
  scope: Scope,
  show: (outcome: Outcome) => void,
): Promise<void> {
  const conflicts: Step[] = [];
  let steps = 0;
  show({ restored: 0, conflicts });
  await applyWaves(preview.plan.waves(await checked(preview, scope)), {
    target: undoTarget,
    batchesAtOnce: 1,
    pause: (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds)),
    written(batch, stayed) {
      conflicts.push(...stayed);
      steps += batch.length;
      show({ restored: steps - conflicts.length, conflicts });
    },
  });
}
