import type {
  Comparison,
  Transaction,
  TxnStep,
} from '../../../src/model/operations/transaction.js';
import { type KeyRange, keyRangeOf } from './key-range.js';
import { type FoundObject, type ListedObject, noResult, type StepResult } from './operation.js';
import { nextObject } from './states.js';
import { textOf } from './text.js';

/** The state that a transaction finds. */
export interface StateBefore {
  objectAt(key: string): FoundObject | undefined;
  range(range: KeyRange): Iterable<ListedObject>;
}

export interface Ran {
  readonly succeeded: boolean;
  readonly results: readonly StepResult[];
  /** The new object of each key that changed; undefined: it was deleted. */
  readonly changes: ReadonlyMap<string, FoundObject | undefined>;
}

/**
 * Runs a transaction as the documentation says (R22). Undefined: a step can't be applied, so nothing is.
 * @param revision of the data after the transaction, if it changes a key
 */
export function runTransaction(
  transaction: Transaction,
  revision: number,
  before: StateBefore,
): Ran | undefined {
  const run = new Run(revision, before);
  const ran = run.transaction(transaction);
  if (ran === undefined) return undefined;
  const isChange = ([key, object]: readonly [string, FoundObject | undefined]): boolean => {
    return object !== undefined || before.objectAt(key) !== undefined;
  };
  return { ...ran, changes: new Map([...run.written].filter(isChange)) };
}

class Run {
  readonly written = new Map<string, FoundObject | undefined>();
  readonly #revision: number;
  readonly #before: StateBefore;

  constructor(revision: number, before: StateBefore) {
    this.#revision = revision;
    this.#before = before;
  }

  /** Every comparison, also that of a nested transaction, sees the state before the whole transaction. */
  transaction({ compare = [], success = [], failure = [] }: Transaction): StepResult['txn'] {
    const succeeded = compare.every((comparison) => holds(comparison, this.#before));
    const results: StepResult[] = [];
    for (const step of succeeded ? success : failure) {
      const result = this.#step(step);
      if (result === undefined) return undefined;
      results.push({ ...noResult, ...result });
    }
    return { succeeded, results };
  }

  #step(step: TxnStep): Partial<StepResult> | undefined {
    if ('get' in step) return { object: this.#newest(textOf(step.get)) };
    if ('delete' in step) return { existed: this.#delete(textOf(step.delete)) };
    if ('increment' in step) {
      const key = textOf(step.increment);
      const before = this.#newest(key)?.value ?? '0';
      if (!/^-?\d+$/.test(before)) return undefined;
      return { object: this.#put(key, `${BigInt(before) + BigInt(step.by ?? 1)}`) };
    }
    if ('append' in step) {
      const key = textOf(step.append);
      this.#put(key, (this.#newest(key)?.value ?? '') + textOf(step.value));
      return noResult;
    }
    if ('put' in step) {
      const key = textOf(step.put);
      const before = this.#newest(key);
      if ((step.keepValue || step.keepLease) && !before) return undefined;
      this.#put(key, 'value' in step ? textOf(step.value) : (before?.value ?? ''));
      return noResult;
    }
    if ('range' in step) {
      const { limit = 0, descending = false, keysOnly = false, ...keys } = step.range;
      const found = this.#within(keyRangeOf(keys));
      if (descending) found.reverse();
      const shown = found.slice(0, limit === 0 ? undefined : limit);
      const entries = keysOnly ? shown.map((entry) => ({ ...entry, value: '' })) : shown;
      return { range: { entries, count: found.length } };
    }
    if ('deleteRange' in step) {
      const found = this.#within(keyRangeOf(step.deleteRange));
      for (const { key } of found) this.#delete(key);
      return { deleted: found.length };
    }
    if ('txn' in step) {
      const txn = this.transaction(step.txn);
      return txn && { txn };
    }
    throw new Error(`the checker does not know this step: ${JSON.stringify(step)}`);
  }

  #newest(key: string): FoundObject | undefined {
    return this.written.has(key) ? this.written.get(key) : this.#before.objectAt(key);
  }

  #within(range: KeyRange): ListedObject[] {
    const untouched = [...this.#before.range(range)].filter(({ key }) => !this.written.has(key));
    const written = [...this.written].flatMap(([key, object]) => {
      const isWithin = key >= range.from && key < range.to;
      return object !== undefined && isWithin ? { key, ...object } : [];
    });
    return [...untouched, ...written].sort((a, b) => (a.key < b.key ? -1 : 1));
  }

  #put(key: string, value: string): FoundObject {
    const object = nextObject(this.#newest(key), value, this.#revision);
    this.written.set(key, object);
    return object;
  }

  #delete(key: string): boolean {
    const existed = this.#newest(key) !== undefined;
    if (existed) this.written.set(key, undefined);
    return existed;
  }
}

/** A comparison over several keys must hold for each of them; if there are none, it is as for an absent key. */
function holds(comparison: Comparison, before: StateBefore): boolean {
  if ('key' in comparison) return holdsFor(comparison, before.objectAt(textOf(comparison.key)));
  const found = [...before.range(keyRangeOf(comparison.keys))];
  if (found.length === 0) return holdsFor(comparison, undefined);
  return found.every((object) => holdsFor(comparison, object));
}

function holdsFor(comparison: Comparison, found: FoundObject | undefined): boolean {
  const { is = '=' } = comparison;
  if ('value' in comparison) {
    return found !== undefined && isSo(is, compared(found.value, textOf(comparison.value)));
  }
  if ('revision' in comparison) return isSo(is, (found?.revision ?? 0) - comparison.revision);
  if ('createRevision' in comparison) {
    return isSo(is, (found?.createRevision ?? 0) - comparison.createRevision);
  }
  if ('version' in comparison) return isSo(is, (found?.version ?? 0) - comparison.version);
  throw new Error(`the checker does not know this comparison: ${JSON.stringify(comparison)}`);
}

function isSo(is: '=' | '!=' | '<' | '>', difference: number): boolean {
  if (is === '=') return difference === 0;
  if (is === '!=') return difference !== 0;
  return is === '<' ? difference < 0 : difference > 0;
}

function compared(a: string, b: string): number {
  if (a === b) return 0;
  return a < b ? -1 : 1;
}
