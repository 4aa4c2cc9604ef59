import { assert } from '../../base/assert.js';
import { compareKeys } from '../../base/key-order.js';
import {
  atOnce,
  type BatchRules,
  batches,
  fitsOneBatch,
  mergeByKey,
  type Sequence,
} from '../../base/sequences.js';
import { writeGuarded } from '../write-guarded.js';
import { isLeaderLease } from './leader-lease.js';
import { type Family, type Order, WriteOrder } from './write-order.js';

export interface Version {
  readonly value: Uint8Array;
  /** Of the newest write of the key. */
  readonly revision: number;
}

export interface KeyEntry extends Version {
  readonly key: Uint8Array;
  readonly lease?: string | undefined;
}

/** The keys of one state, in ascending order. */
export type State = Sequence<KeyEntry>;

/**
 * `skip`: the key differs, but its past version had a lease, or it is new and has one, or it is the Lease of Kubernetes' controller
 * manager. Such a lock or session belongs to its holder.
 */
export type Action = 'create' | 'change' | 'delete' | 'skip';

/** A key that differs between the two states. */
export interface Step {
  readonly action: Action;
  readonly key: Uint8Array;
  /** The past value; undefined: the key did not exist. */
  readonly value: Uint8Array | undefined;
  /** The value that it replaces. Only the preview has it, and no batch. */
  readonly present?: Uint8Array | undefined;
  /** The key has a lease, which its past version had not. The write detaches it. */
  readonly losesLease?: boolean;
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
  const action = (was ?? is)?.lease === undefined && !isLeaderLease(key) ? write : 'skip';
  const losesLease = action === 'change' && is?.lease !== undefined;
  const expected = is?.revision ?? 0;
  return { action, key, value: was?.value, present: is?.value, losesLease, expected };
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
  readonly #order = new WriteOrder();

  get writes(): number {
    return this.counts.create + this.counts.change + this.counts.delete;
  }

  /** "3 to create, 0 to change, 1 to delete" */
  get summary(): string {
    const count = (action: Action): string => this.counts[action].toLocaleString('en');
    const skipped = this.counts.skip > 0 ? `; ${count('skip')} skipped because of a lease` : '';
    return `${count('create')} to create, ${count('change')} to change, ${count('delete')} to delete${skipped}`;
  }

  /** As in `Order`. */
  get ownerFolders(): readonly string[] {
    return this.#order.finish().ownerFolders;
  }

  /** Why no order of the writes is safe while Kubernetes' controllers run; undefined: that of `waves` is. */
  get hazard(): string | undefined {
    const { unordered, exposed } = this.#order.finish();
    if (unordered > 0)
      return `the owners of ${unordered.toLocaleString('en')} objects are unreadable, so the garbage collector would delete those whose owners come later`;
    if (exposed === 0) return undefined;
    return `${exposed.toLocaleString('en')} objects cannot be in one transaction with their owners, so controllers would create new ones in their place, such as empty volume claims`;
  }

  /** @param show is called with each step, and awaited */
  batches(comparison: Comparison, show: (step: Step) => unknown): AsyncIterable<Batch> {
    return batches(this.#writes(comparison, show), { bytesOf: bytesOfStep });
  }

  /**
   * The same steps in the order of their writes. One wave must be complete before the next begins.
   * @param all the result of `batches`, read to its end and kept. Each wave reads it again.
   */
  waves(all: Sequence<Batch>): readonly Sequence<Batch>[] {
    const order = this.#order.finish();
    return order.isFree ? [all] : order.ranks.map((rank) => packed(groupsOf(all, order, rank)));
  }

  async *#writes(comparison: Comparison, show: (step: Step) => unknown): AsyncIterable<Step> {
    for await (const step of stepsOf(comparison)) {
      this.counts[step.action] += 1;
      await show(step);
      if (step.action === 'skip') continue;
      this.#order.add(step, bytesOfStep(step));
      yield { ...step, present: undefined };
    }
  }
}

/** The steps of one wave: each family in its order, and each other step alone. A family waits in memory for its last step. */
async function* groupsOf(all: Sequence<Batch>, order: Order, rank: number): AsyncIterable<Batch> {
  const waiting = new Map<Family, Step[]>();
  for await (const batch of all) {
    for (const step of batch) {
      const place = order.placeOf(step.key);
      if (place.rank !== rank) continue;
      const { family } = place;
      if (family === undefined) {
        yield [step];
        continue;
      }
      const steps = waiting.get(family) ?? [];
      if (place.isOwner) steps.unshift(step);
      else steps.push(step);
      waiting.set(family, steps);
      if (steps.length < family.length) continue;
      waiting.delete(family);
      yield steps;
    }
  }
  assert(waiting.size === 0, 'every family of an undo is whole');
}

/** Fills transactions, and splits no group. */
async function* packed(groups: Sequence<Batch>): AsyncIterable<Batch> {
  const rules: BatchRules<Batch> = {
    bytesOf: (group) => group.reduce((sum, step) => sum + bytesOfStep(step), 0),
    conflicts: (group, batch) =>
      !fitsOneBatch(
        batch.reduce((sum, { length }) => sum + length, group.length),
        0,
      ),
  };
  for await (const batch of batches(groups, rules)) yield batch.flat();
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

/** The cluster. Its errors have the API's `reason`. */
export interface Target {
  /** In one transaction, runs each step whose key still has the expected revision. Resolves with a flag for each step. */
  write(batch: Batch): Promise<readonly boolean[]>;
  read(key: Uint8Array): Promise<Version | undefined>;
}

/** Writes a batch. Resolves with the conflicts: the steps whose keys were changed since the preview, and stay as they are. */
export async function applyBatch(target: Target, batch: Batch): Promise<readonly Step[]> {
  const written = await writeGuarded(batch, (steps) => target.write(steps));
  const conflicts: Step[] = [];
  for (const step of batch.filter((_, at) => written[at] !== true)) {
    // An earlier attempt, or an interrupted run of the same undo, may have written the key.
    if (!isSameValue((await target.read(step.key))?.value, step.value)) conflicts.push(step);
  }
  return conflicts;
}

/** What Kubernetes' controllers demand of the writes: see `controllers.ts`. */
export interface Pacing {
  betweenWaves(): Promise<void>;
  /** Throws if no more may be written. */
  beforeBatch(): void;
}

export interface Writing {
  readonly target: Target;
  readonly batchesAtOnce: number;
  readonly pacing: Pacing;
  /** Is called after each batch. */
  written(batch: Batch, conflicts: readonly Step[]): void;
}

/** Writes the waves of a plan. */
export async function applyWaves(
  waves: readonly Sequence<Batch>[],
  { target, batchesAtOnce, pacing, written }: Writing,
): Promise<void> {
  let hasWritten = false;
  for (const wave of waves) {
    if (hasWritten) await pacing.betweenWaves();
    await atOnce(wave, batchesAtOnce, async (batch) => {
      pacing.beforeBatch();
      written(batch, await applyBatch(target, batch));
      hasWritten = true;
    });
  }
}
