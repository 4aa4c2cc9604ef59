import { toMapKey } from '../../../src/base/bytes.js';
import { bytesOf, type Key } from '../../../src/model/operations/transaction.js';

/** Keys and values as the checker compares them: one char a byte. */
export function textOf(key: Key): string {
  return toMapKey(bytesOf(key, 'key'));
}
