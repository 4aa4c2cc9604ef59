import { authorText } from '../../base/author-text.js';
import { type LastChange, summaryOf } from '../../copy/undo/authors.js';
import { Controllers, type Host } from '../../copy/undo/controllers.js';
import { differenceOf } from '../../copy/undo/difference.js';
import {
  changesIn,
  type PreparedUndo,
  prepareUndo,
  type Sources,
} from '../../copy/undo/prepare.js';
import {
  applyWaves,
  type Batch,
  bytesOfStep,
  Plan,
  type Step,
  sparingDeletions,
} from '../../copy/undo/undo.js';
import { namesOf as rangeNames } from '../../model/operations/key-range.js';
import { KeySelection } from '../../model/operations/key-selection.js';
import { keyText } from '../model/key-text.js';
import { refusalOf } from '../model/refusal.js';
import type { KeyRange } from '../model/rights.js';
import {
  firstAuthor,
  namesOf,
  type UndoKeys,
  type UndoOrder,
  undoCommand,
} from '../model/undo-order.js';
import { HttpPast } from './http-past.js';
import { bytesText, numberText, timeText } from './numbers.js';
import { rangesBelow, undoTarget } from './stored.js';

/* `keychaindb undo` in the browser. The plan comes from the same code, `src/copy/undo`; this file only holds it and its lines. */

export interface UndoLine {
  readonly action: string;
  readonly key: string;
  /** Who has changed the key last, and the difference of the values. */
  readonly details: readonly string[];
}

export interface Preview {
  readonly plan: Plan;
  readonly past: PreparedUndo['past'];
  readonly present: PreparedUndo['present'];
  /** The first few. */
  readonly lines: readonly UndoLine[];
  /** Everybody who has changed a selected key since the past state, and those whose changes the plan takes back. */
  readonly authors: readonly string[];
  readonly by: readonly string[] | undefined;
  /** Of the last changes of the keys that the plan writes; '' if none is known. */
  readonly lastAuthors: string;
  /** Keys that the plan leaves alone, because others have changed them later. */
  readonly kept: number;
  /** Keys that the plan leaves alone, because only others have changed them. */
  readonly ofOthers: number;
  /** Keys of the plan that were changed after the revision that follows the past state. */
  readonly changedAgain: number;
  readonly notices: readonly string[];
  /** What the undo does to Kubernetes' controllers; undefined: nothing. */
  readonly controllers: string | undefined;
  /** Undefined: it would be too long. */
  readonly command: string | undefined;
  readonly keys: KeySelection;
  readonly batches: readonly Batch[];
}

export interface Outcome {
  readonly restored: number;
  readonly conflicts: readonly Step[];
  /** What the undo waits for, or what the user must do after it. */
  readonly notice: string | undefined;
}

export const linesMax = 200;
const namedMax = 20;
/** The tab holds all past values before it writes the first one. */
const heldBytesMax = 128 << 20;
const stepOverheadBytes = 400;

const clock: Host['clock'] = {
  monotonic: () => performance.now(),
  wall: () => Date.now(),
  after(milliseconds, then) {
    const timer = setTimeout(then, milliseconds);
    return () => clearTimeout(timer);
  },
};

function controllersOf(plan: Plan, notice: Host['notice']): Promise<Controllers> {
  // A page without TLS has no `crypto.randomUUID`.
  const id = crypto.getRandomValues(new Uint32Array(2)).join('-');
  return Controllers.of(plan, { target: undoTarget, clock, id, notice });
}

function sourcesOf(
  readable: readonly KeyRange[],
  signal: AbortSignal,
  notices: Set<string>,
): Sources {
  return {
    past: new HttpPast(readable, signal),
    clock,
    notice: (text) => notices.add(text),
  };
}

export async function previewUndo(
  order: UndoOrder,
  readable: readonly KeyRange[],
  signal: AbortSignal,
): Promise<Preview> {
  const notices = new Set<string>();
  const sources = sourcesOf(readable, signal, notices);
  const keys = await selectionOf(order.keys, readable, sources);
  const commandFor = (by: Preview['by'], states?: PreparedUndo): string | undefined =>
    keys.keys.length > namedMax
      ? undefined
      : undoCommand({
          ...order,
          endpoint: location.origin,
          named: keys.keys,
          by,
          to: states?.past.revision ?? order.to,
          asOf: states?.present.revision,
        });
  const { prepared, by } = await prepareChoice(order, keys, sources).catch((thrown: unknown) => {
    const { reason, message } = refusalOf(thrown);
    if (reason !== 'COMPACTED') throw thrown;
    const command = commandFor(typeof order.by === 'string' ? undefined : order.by);
    throw new Error(
      `${message}. The console reads no archive, but this does: \`${command ?? 'keychaindb undo'}\``,
    );
  });
  const command = commandFor(by, prepared);
  const authors = namesOf(prepared.changes?.authors ?? []);
  const planned = await planOf(prepared, command);
  const { preview: controllers } = await controllersOf(planned.plan, () => undefined);
  const changed = by === undefined ? [] : [...(prepared.changes?.all() ?? [])];
  const ofOthers = changed.filter(({ own }) => own === 0).length;
  return { ...planned, ofOthers, controllers, authors, by, notices: [...notices], command, keys };
}

async function selectionOf(
  wanted: UndoKeys,
  readable: readonly KeyRange[],
  { past }: Sources,
): Promise<KeySelection> {
  if ('namespace' in wanted)
    return new KeySelection({ namespaces: [wanted.namespace], etcdPrefix: wanted.etcdPrefix });
  const below = new KeySelection({ ranges: rangesBelow(wanted.prefix, readable).map(rangeNames) });
  if (below.ranges.length === 0) throw new Error('you may read no key with this prefix');
  if (!('changedAt' in wanted)) return below;
  const keys: Uint8Array[] = [];
  const period = { keys: below, after: wanted.changedAt - 1, through: wanted.changedAt };
  for await (const { changes } of past.changes(period))
    for (const { key } of changes) keys.push(key);
  if (keys.length === 0) throw new Error(`revision ${wanted.changedAt} has changed no such key`);
  return new KeySelection({ keys });
}

/** Only the changes tell who the first author is. The values are read later, so preparing twice costs little. */
async function prepareChoice(
  { to, by: choice, onlyMissing }: UndoOrder,
  keys: KeySelection,
  sources: Sources,
): Promise<{ readonly prepared: PreparedUndo; readonly by: Preview['by'] }> {
  const moment = to === undefined ? undefined : { revision: to };
  const request = { keys, to: moment, onlyMissing, withAuthors: true };
  const named = typeof choice === 'string' ? undefined : choice;
  const prepared = await prepareUndo({ ...request, by: named }, sources);
  const by = choice === 'first' ? firstAuthor(prepared.changes?.authors ?? []) : undefined;
  if (by === undefined) return { prepared, by: named };
  const asOf = prepared.present.revision;
  return { prepared: await prepareUndo({ ...request, by, asOf }, sources), by };
}

async function planOf(
  { past, present, comparison, changes }: PreparedUndo,
  command = 'keychaindb undo',
) {
  const plan = new Plan();
  const lines: UndoLine[] = [];
  const undone: LastChange[] = [];
  let heldBytes = 0;
  const show = (step: Step): void => {
    const last = changes?.of(step);
    if (lines.length < linesMax) lines.push(lineOf(step, last));
    if (step.action === 'skip') return;
    if (last !== undefined) undone.push(last);
    heldBytes += stepOverheadBytes + bytesOfStep(step);
    if (heldBytes > heldBytesMax)
      throw new Error(
        `the console restores at most ${bytesText(heldBytesMax)} at once: preview this undo with \`${command}\``,
      );
  };
  const batches: Batch[] = [];
  for await (const batch of plan.batches(comparison, show)) batches.push(batch);
  const kept = changes?.overwritten() ?? [];
  const keptLines = kept
    .slice(0, linesMax)
    .map(({ key, last }) => ({ action: 'keep', key: keyText(key), details: [changeText(last)] }));
  return {
    plan,
    past,
    present,
    batches,
    lines: [...keptLines, ...lines],
    kept: kept.length,
    changedAgain: undone.filter(({ revision }) => revision > past.revision + 1).length,
    lastAuthors: undone.some(({ author }) => author) ? summaryOf(undone) : '',
  };
}

function lineOf(step: Step, last: LastChange | undefined): UndoLine {
  const details = [
    ...(last === undefined ? [] : [changeText(last)]),
    ...(step.losesLease ? ['it loses its lease'] : []),
    ...differenceOf(step),
  ];
  return {
    action: step.action,
    key: keyText(step.key),
    details: step.action === 'skip' ? [] : details,
  };
}

/** In local time, unlike that of the command line. */
function changeText({ deleted, author, revision, time }: LastChange): string {
  const by =
    author === undefined
      ? ''
      : author.reason
        ? ` (${authorText(author)})`
        : ` by ${authorText(author)}`;
  const when = time === undefined ? '' : `, ${timeText(time)}`;
  return `${deleted ? 'deleted' : 'written'}${by} in revision ${numberText(revision)}${when}`;
}

export async function applyUndo(
  preview: Preview,
  readable: readonly KeyRange[],
  show: (outcome: Outcome) => void,
): Promise<void> {
  const sources = sourcesOf(readable, new AbortController().signal, new Set());
  const conflicts: Step[] = [];
  let steps = 0;
  const report = (notice?: string): void =>
    show({ restored: steps - conflicts.length, conflicts, notice });
  const controllers = await controllersOf(preview.plan, report);
  await controllers.whilePaused(async (pacing) => {
    const batches = await checked(preview, sources);
    report();
    await applyWaves(preview.plan.waves(batches), {
      target: undoTarget,
      batchesAtOnce: 1,
      pacing,
      written(batch, stayed) {
        conflicts.push(...stayed);
        steps += batch.length;
        report();
      },
    });
  });
}

/** The batches, without the keys that were created and deleted again while the question was open. */
async function checked(
  { keys, present, batches }: Preview,
  sources: Sources,
): Promise<readonly Batch[]> {
  const { revision } = await sources.past.stateAt(keys, { revision: 0 });
  const since = await changesIn({ keys, after: present.revision, through: revision }, sources);
  return Promise.all(
    batches.map((batch) => sparingDeletions(batch, async (key) => since.has(key))),
  );
}
