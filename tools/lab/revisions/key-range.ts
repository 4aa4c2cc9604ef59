import type { Key, KeysInOrder } from '../../../src/model/operations/transaction.js';
import { textOf } from './text.js';

export interface KeyRange {
  readonly from: string;
  /** The first key after the range. */
  readonly to: string;
}

/** Greater than every key: keys have one char a byte. */
const afterAll = '\u0100';

export function keyRangeOf({ prefix = '', from = '', to = '' }: KeysInOrder): KeyRange {
  const first = textOf(prefix);
  if (first !== '') return { from: first, to: afterPrefix(first) };
  return { from: textOf(from), to: endOf(to) };
}

function endOf(to: Key): string {
  const end = textOf(to);
  return end === '' ? afterAll : end;
}

/** Greater than all keys with this prefix, and smaller than those after them. */
export function afterPrefix(prefix: string): string {
  return `${prefix}${afterAll}`;
}
