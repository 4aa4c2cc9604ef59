import type { RangeEntry, TxnObject } from '../../gen/keychaindb/v1/kv.js';
import type { Version } from '../../gen/keychaindb/v1/log.js';

/** The newest committed version of a key as the store has it. */
export interface KeyValue {
  readonly value: Uint8Array;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  /** Log index of the entry that wrote it. Absent: its record is of level 0, and its index is its revision. */
  readonly index?: number | undefined;
  /** The version before it. Absent: there was none, or the record is of level 0. */
  readonly replaced?: Version | undefined;
  /** The lease that the key belongs to. */
  readonly lease?: string | undefined;
  /** The size of the value, if it was left out. */
  readonly valueBytes?: number | undefined;
}

/** A stored version as messages show it. */
export function shownObject(stored: KeyValue): TxnObject {
  const { value, modRevision: revision, createRevision, version, lease } = stored;
  return { value, revision, createRevision, version, lease };
}

/** Names a version, so that the next one can say what it replaced. */
export function versionOf({
  modRevision,
  index = modRevision,
}: Pick<KeyValue, 'modRevision' | 'index'>): Version {
  return { revision: modRevision, index };
}

/** A key in a request or in a record. */
export interface Named {
  readonly key: Uint8Array;
  /** The value that a write gives to the key; undefined: the write deletes the key. */
  readonly value?: Uint8Array | undefined;
  /** The lease that the key is to belong to. */
  readonly lease?: string | undefined;
}

/** A decoded entry points into its page, and would keep all of that in memory. */
export function copyOfEntry(entry: RangeEntry): RangeEntry {
  return { ...entry, key: Buffer.from(entry.key), value: Buffer.from(entry.value) };
}
