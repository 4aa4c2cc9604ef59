import { KeychainError } from '../../base/errors.js';
import { compareKeys } from '../../base/key-order.js';
import { batches, mergeByKey, type Sequence } from '../../base/sequences.js';
import { writeGuarded } from '../write-guarded.js';

export interface KeyEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  /** Of the newest write of the key. */
  readonly revision: number;
  readonly lease?: string | undefined;
}

/** The keys of one state, in ascending order. */
export type State = Sequence<KeyEntry>;

/** `skip`: the key differs, but has or had a lease. A restored lock or session would have no owner. */
export type Action = 'create' | 'change' | 'delete' | 'skip';

/** A key that differs between the two states. */
export interface Step {
  readonly action: Action;
  readonly key: Uint8Array;
  /** The past value; undefined: the key did not exist. */
  readonly value: Uint8Array | undefined;
  /** The value that it replaces. Only the preview has it, and no batch. */
  readonly present?: Uint8Array | undefined;
  /** The revision of the key in the present state; 0: it does not exist. */
  readonly expected: number;
}

export interface Comparison {
  readonly past: State;
  readonly present: State;
  /** Leave all keys of the present state as they are. */
  readonly onlyMissing: boolean;
}

/** The steps that lead from the present state to the past one, in the order of their keys. */
export async function* stepsOf({ past, present, onlyMissing }: Comparison): AsyncIterable<Step> {
  for await (const { left, right } of mergeByKey(past, present)) {
    const step = stepBetween(left, right);
    if (step !== undefined && (!onlyMissing || step.expected === 0)) yield step;
  }
}

function stepBetween(was: KeyEntry | undefined, is: KeyEntry | undefined): Step | undefined {
  const key = (was ?? is)?.key;
  const isEqual = isSameValue(was?.value, is?.value) && was?.lease === is?.lease;
  if (key === undefined || isEqual) return undefined;
  const write = is === undefined ? 'create' : was === undefined ? 'delete' : 'change';
  const action = (was?.lease ?? is?.lease) === undefined ? write : 'skip';
  return { action, key, value: was?.value, present: is?.value, expected: is?.revision ?? 0 };
}

function isSameValue(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a?.length === b?.length && compareKeys(a, b) === 0;
}

export type Batch = readonly Step[];

export function bytesOfStep({ key, value }: Step): number {
  return 2 * key.length + (value?.length ?? 0);
}

/** Counts the steps of an undo, and groups those that write into transactions. */
export class Plan {
  readonly counts: Record<Action, number> = { create: 0, change: 0, delete: 0, skip: 0 };
  writesKubernetes = false;

  get writes(): number {
    return this.counts.create + this.counts.change + this.counts.delete;
  }

  /** "3 to create, 0 to change, 1 to delete" */
  get summary(): string {
    const count = (action: Action): string => this.counts[action].toLocaleString('en');
    const skipped = this.counts.skip > 0 ? `; ${count('skip')} skipped because of a lease` : '';
    return `${count('create')} to create, ${count('change')} to change, ${count('delete')} to delete${skipped}`;
  }

  /** @param show is called with each step, and awaited */
  batches(comparison: Comparison, show: (step: Step) => unknown): AsyncIterable<Batch> {
    return batches(this.#writes(comparison, show), { bytesOf: bytesOfStep });
  }

  async *#writes(comparison: Comparison, show: (step: Step) => unknown): AsyncIterable<Step> {
    for await (const step of stepsOf(comparison)) {
      this.counts[step.action] += 1;
      await show(step);
      if (step.action === 'skip') continue;
      this.writesKubernetes ||= isSameValue(
        step.key.subarray(0, kubernetesPrefix.length),
        kubernetesPrefix,
      );
      yield { ...step, present: undefined };
    }
  }
}

/** No key has this revision, so a step that expects it is a conflict. */
const noRevision = Number.MAX_SAFE_INTEGER;

/**
 * A key that was created and deleted again since the preview is as absent as it was, so no comparison notices the change. Its history does.
 * @param wasWritten has the key a version that is newer than the preview?
 */
export function sparingDeletions(
  batch: Batch,
  wasWritten: (key: Uint8Array) => Promise<boolean>,
): Promise<Batch> {
  const checked = async (step: Step): Promise<Step> =>
    step.expected === 0 && (await wasWritten(step.key)) ? { ...step, expected: noRevision } : step;
  return Promise.all(batch.map(checked));
}

interface KeyHistory {
  /** Newest first. */
  readonly versions: readonly { readonly revision: number }[];
  readonly historyFrom: number;
}

/** Throws COMPACTED if history no longer tells: a compaction leaves no trace of a deleted key. */
export function hasVersionAfter({ versions, historyFrom }: KeyHistory, revision: number): boolean {
  if (historyFrom <= revision) return (versions[0]?.revision ?? 0) > revision;
  const message = `history no longer says what has changed since revision ${revision}: make a new preview; nothing was written`;
  throw new KeychainError('COMPACTED', message);
}

const kubernetesPrefix = new TextEncoder().encode('/registry/');

export const kubernetesWarning =
  'these keys belong to Kubernetes. Stop every controller manager before you write them, or its garbage collector deletes the objects whose owners come later. The procedure is in docs/undo.md, under "Kubernetes"';

/** The cluster. Its errors have the API's `reason`. */
export interface Target {
  /** In one transaction, runs each step whose key still has the expected revision. Resolves with a flag for each step. */
  write(batch: Batch): Promise<readonly boolean[]>;
  read(key: Uint8Array): Promise<Uint8Array | undefined>;
}

/** Writes a batch. Resolves with the conflicts: the steps whose keys were changed since the preview, and stay as they are. */
export async function applyBatch(target: Target, batch: Batch): Promise<readonly Step[]> {
  const written = await writeGuarded(batch, (steps) => target.write(steps));
  const conflicts: Step[] = [];
  for (const step of batch.filter((_, at) => written[at] !== true)) {
    // An earlier attempt, or an interrupted run of the same undo, may have written the key.
    if (!isSameValue(await target.read(step.key), step.value)) conflicts.push(step);
  }
  return conflicts;
}
