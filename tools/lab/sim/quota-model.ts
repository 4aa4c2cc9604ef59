import { toMapKey } from '../../../src/base/bytes.js';
import type { Quota } from '../../../src/gen/keychaindb/v1/auth.js';
import { ChainRecord } from '../../../src/gen/keychaindb/v1/log.js';
import { KeyValue } from '../../../src/gen/mvccpb/kv.js';
import { isIn, namesOf } from '../../../src/model/operations/key-range.js';
import { deletedRangesOf, writesOf } from '../../../src/model/operations/records.js';
import type { Transaction } from '../../../src/model/operations/transaction.js';
import type { FoundObject } from '../revisions/operation.js';
import { runTransaction } from '../revisions/transaction.js';

/*
 * Q1 and Q4 as the documentation states them. The model keeps whole states, adds up all keys for each question, and learns the size of
 * a key by encoding its record. It shares no code with the head's check.
 */

/** The simulator sets quotas only within this prefix. */
export const tenantPrefix = 't/';

/** The keys of the tenants, and the quotas, after one entry. */
export interface TenantState {
  readonly revision: number;
  readonly keys: ReadonlyMap<string, FoundObject>;
  readonly quotas: readonly Quota[];
}

export const noTenants: TenantState = { revision: 1, keys: new Map(), quotas: [] };

export function afterEntry(
  before: TenantState,
  { payload, revision }: { readonly payload: Uint8Array; readonly revision: number },
): TenantState {
  const { record } = ChainRecord.decode(payload);
  if (record === undefined) return { ...before, revision };
  if (record.$case === 'authChanged')
    return { ...before, revision, quotas: record.value.quotas?.quotas ?? before.quotas };
  const changes = new Map<string, FoundObject | undefined>();
  for (const range of deletedRangesOf(record).map(namesOf))
    for (const key of before.keys.keys()) if (isIn(range, key)) changes.set(key, undefined);
  for (const { key, value, createRevision = 0, version = 0 } of writesOf(record))
    changes.set(
      toMapKey(key),
      value && { value: toMapKey(value), revision, createRevision, version },
    );
  return changed(before, revision, changes);
}

/** The state that a transaction would lead to. */
export function afterTransaction(before: TenantState, transaction: Transaction): TenantState {
  const revision = before.revision + 1;
  const ran = runTransaction(transaction, revision, {
    objectAt: (key) => before.keys.get(key),
    range: ({ from, to }) =>
      [...before.keys].flatMap(([key, object]) =>
        key >= from && key < to ? { key, ...object } : [],
      ),
  });
  return changed(before, revision, ran?.changes ?? new Map());
}

function changed(
  before: TenantState,
  revision: number,
  changes: ReadonlyMap<string, FoundObject | undefined>,
): TenantState {
  const own = [...changes].filter(([key]) => key.startsWith(tenantPrefix));
  if (own.length === 0) return { ...before, revision };
  const keys = new Map(before.keys);
  for (const [key, object] of own) {
    if (object === undefined) keys.delete(key);
    else keys.set(key, object);
  }
  return { ...before, revision, keys };
}

export function sizeOf(
  { keys }: Pick<TenantState, 'keys'>,
  prefix: string,
): { readonly keys: number; readonly bytes: number } {
  const size = { keys: 0, bytes: 0 };
  for (const [name, { value, revision, createRevision, version }] of keys) {
    if (!name.startsWith(prefix)) continue;
    const bytes = { key: Buffer.from(name), value: Buffer.from(value) };
    const record = { ...bytes, modRevision: revision, createRevision, version, lease: '0' };
    size.keys += 1;
    size.bytes += KeyValue.encode(record).finish().length;
  }
  return size;
}

export function foldersIn({ keys }: TenantState, prefix: string): readonly string[] {
  const inside = [...keys.keys()].filter((key) => key.startsWith(prefix));
  const folders = inside.flatMap((key) => /^[^/]*\//.exec(key.slice(prefix.length)) ?? []);
  return [...new Set(folders)].map((folder) => prefix + folder);
}

/** The limits that a step from one state to the next goes beyond, such as "t/a/ keys". */
export function limitsPassed(before: TenantState, after: TenantState): readonly string[] {
  if (before.keys === after.keys) return [];
  const own = before.quotas.map(({ prefix }) => toMapKey(prefix));
  return before.quotas.flatMap((quota) => {
    const prefix = toMapKey(quota.prefix);
    const limited = quota.each
      ? foldersIn(after, prefix).filter((folder) => !own.includes(folder))
      : [prefix];
    return limited.flatMap((each) => limitPassed(each, quota, before, after) ?? []);
  });
}

function limitPassed(
  prefix: string,
  { maxKeys = Infinity, maxBytes = Infinity }: Quota,
  before: TenantState,
  after: TenantState,
): string | undefined {
  const [was, is] = [sizeOf(before, prefix), sizeOf(after, prefix)];
  if (is.keys > was.keys) {
    if (is.keys > maxKeys) return `${prefix} keys`;
    return is.bytes > maxBytes ? `${prefix} bytes` : undefined;
  }
  // Of a key that stays, only the value counts as growth.
  const only = (state: TenantState, other: TenantState): number =>
    sizeOf({ keys: new Map([...state.keys].filter(([key]) => !other.keys.has(key))) }, prefix)
      .bytes;
  let growth = only(after, before) - only(before, after);
  for (const [key, { value }] of after.keys) {
    const old = key.startsWith(prefix) ? before.keys.get(key) : undefined;
    if (old !== undefined) growth += value.length - old.value.length;
  }
  return growth > 0 && is.bytes > 1.25 * maxBytes ? `${prefix} bytes` : undefined;
}
