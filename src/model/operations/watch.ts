import { equalBytes, fromMapKey, toMapKey } from '../../base/bytes.js';
import type { KeychainError } from '../../base/errors.js';
import type { WatchStart } from '../../gen/keychaindb/v1/kv.js';
import { keyAlone, type Need } from '../auth/need.js';
import { endOf, keyRangeOf } from './key-range.js';
import { type OperationLimits, validateKey, validateKeys } from './limits.js';

/** The keys of a watch, as names (`toMapKey`), which have the same order as the keys. */
export type WatchedKeys =
  | { readonly type: 'key'; readonly name: string }
  | { readonly type: 'prefix'; readonly prefix: string }
  /** Without `to`: through the last key. */
  | { readonly type: 'range'; readonly from: string; readonly to: string | undefined };

/** A range that has all keys with a prefix is a prefix: clients of etcd name prefixes so. */
export function watchedKeys({ key, keys }: Pick<WatchStart, 'key' | 'keys'>): WatchedKeys {
  if (keys === undefined) return { type: 'key', name: toMapKey(key) };
  const { from, to } = keyRangeOf(keys);
  const end = endOf(from);
  const isPrefix = to === undefined || end === undefined ? to === end : equalBytes(to, end);
  if (isPrefix) return { type: 'prefix', prefix: toMapKey(from) };
  return { type: 'range', from: toMapKey(from), to: to && toMapKey(to) };
}

/** The right that a user needs for a watch of these keys. */
export function needOfWatch(keys: WatchedKeys): Need {
  if (keys.type === 'key') return { to: 'read', keys: keyAlone(fromMapKey(keys.name)) };
  if (keys.type === 'prefix') {
    const from = fromMapKey(keys.prefix);
    return { to: 'read', keys: { from, to: endOf(from) } };
  }
  const to = keys.to === undefined ? undefined : fromMapKey(keys.to);
  return { to: 'read', keys: { from: fromMapKey(keys.from), to } };
}

export function checkWatch(
  { key, keys }: WatchStart,
  limits: OperationLimits,
): KeychainError | undefined {
  return keys === undefined ? validateKey(key, limits) : validateKeys(keys, limits);
}
