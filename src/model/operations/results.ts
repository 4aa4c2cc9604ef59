import type { KeychainError } from '../../base/errors.js';
import type { RangeEntry, TxnResult } from '../../gen/keychaindb/v1/kv.js';

/** The part of a write's answer that its outcome doesn't tell. An error: the write was decided, and could not be applied. */
export type Results = readonly TxnResult[] | KeychainError;

/** The result of an operation that shows nothing, e.g. a put. */
export const nothingToShow: TxnResult = {
  object: undefined,
  existed: false,
  range: undefined,
  deleted: 0,
  txn: undefined,
};

/** Bytes of an entry, a result or a change besides its key and value, about. */
export const overheadBytes = 32;

/** Bytes that results need in an answer, about. */
export function bytesOfResults(results: Results): number {
  if (!Array.isArray(results)) return 0;
  let bytes = 0;
  for (const { object, range, txn } of results as readonly TxnResult[]) {
    bytes += overheadBytes + (object?.value.byteLength ?? 0);
    if (range !== undefined) bytes += bytesOfEntries(range.entries);
    if (txn !== undefined) bytes += bytesOfResults(txn.results);
  }
  return bytes;
}

/** Bytes that entries need in an answer, about. */
export function bytesOfEntries(entries: readonly RangeEntry[]): number {
  let bytes = 0;
  for (const { key, value } of entries) bytes += overheadBytes + key.byteLength + value.byteLength;
  return bytes;
}
