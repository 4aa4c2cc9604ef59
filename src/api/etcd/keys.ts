import { noBytes } from '../../base/bytes.js';
import { keyAfter } from '../../base/key-order.js';
import type {
  KeyChange,
  Keys,
  RangeRequest as PageRequest,
  RangeEntry,
  TxnObject,
} from '../../gen/keychaindb/v1/kv.js';
import { type Event, type KeyValue, Event_EventType as Type } from '../../gen/mvccpb/kv.js';
import { etcdError } from './errors.js';

/** A key, or a range of keys, as requests of etcd name it. */
export interface AskedKeys {
  readonly key: Uint8Array;
  /** Empty: only the key. One zero byte: through the last key. */
  readonly rangeEnd: Uint8Array;
}

export function isOneKey({ rangeEnd }: AskedKeys): boolean {
  return rangeEnd.byteLength === 0;
}

/** Throws "key is not provided". */
export function checkKey(key: Uint8Array): void {
  if (key.byteLength === 0) throw etcdError('keyEmpty');
}

/** Does the range end before it begins? */
export function isEmptyRange(asked: AskedKeys): boolean {
  const { key, rangeEnd } = asked;
  return !isOneKey(asked) && !isToLast(asked) && Buffer.compare(key, rangeEnd) >= 0;
}

function isToLast({ rangeEnd }: AskedKeys): boolean {
  return rangeEnd.byteLength === 1 && rangeEnd[0] === 0;
}

/** The same keys as one of our ranges. */
export function rangeOf(asked: AskedKeys): Keys {
  const { key, rangeEnd } = asked;
  if (isOneKey(asked)) return range(key, keyAfter(key));
  if (isToLast(asked)) return range(key, noBytes);
  return range(key, isEmptyRange(asked) ? key : rangeEnd);
}

function range(from: Uint8Array, to: Uint8Array): Keys {
  return { from, to, prefix: noBytes };
}

/** A key with its object, as clients of etcd see it. */
export function keyValueOf(
  key: Uint8Array,
  { value, revision: modRevision, createRevision, version, lease }: TxnObject | RangeEntry,
): KeyValue {
  return { key, createRevision, modRevision, version, value, lease: etcdLease(lease) };
}

/*
 * etcd's lease ids have 64 bits and a sign, and 0 means "no lease". Ours have no sign. Both are decimal text.
 */

/** Undefined: no lease. */
export function ownLease(id: string): string | undefined {
  if (id === '0') return undefined;
  return id.startsWith('-') ? String(BigInt.asUintN(64, BigInt(id))) : id;
}

const signedMax = String(2n ** 63n - 1n);

export function etcdLease(id: string | undefined): string {
  if (id === undefined) return '0';
  const isPositive =
    id.length < signedMax.length || (id.length === signedMax.length && id <= signedMax);
  return isPositive ? id : String(BigInt.asIntN(64, BigInt(id)));
}

/** The first page of all keys, as of the newest revision. */
export const plainPage: PageRequest = {
  from: noBytes,
  to: noBytes,
  prefix: noBytes,
  page: noBytes,
  limit: 0,
  revision: 0,
  descending: false,
  keysOnly: false,
  count: false,
  node: '',
  local: false,
};

export function eventOf(change: KeyChange): Event {
  const { key, revision, deleted, previous } = change;
  const prevKv = previous && keyValueOf(key, previous);
  if (!deleted) return { type: Type.PUT, kv: keyValueOf(key, change), prevKv };
  const kv = {
    key,
    createRevision: 0,
    modRevision: revision,
    version: 0,
    value: noBytes,
    lease: '0',
  };
  return { type: Type.DELETE, kv, prevKv };
}
