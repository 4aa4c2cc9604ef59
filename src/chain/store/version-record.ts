import { noBytes } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import { type NameRange, namesOf } from '../../data/key-range.js';
import type { KeyValue } from '../../data/key-value.js';
import { changesKey, deletedRangesOf, writesOf } from '../../data/records.js';
import {
  ChainRecord,
  type SnapshotRecord,
  StoredObject,
  type Version,
} from '../../gen/keychaindb/v1/log.js';
import { KeyValue as WireKeyValue } from '../../gen/mvccpb/kv.js';
import type { WriteOp } from '../../log/engine.js';
import type { LogBlock, VersionRecord } from '../../log/event-log.js';
import { objectKey, objectPrefix, rangeDeletionKey, versionKey } from '../../log/keys.js';
import { revisionOf } from '../ledger/fold.js';

/*
 * The record of a version holds the bytes of etcd's `mvccpb.KeyValue`, so a list is answered by copying records. The record of a
 * deletion has only the key and the revision, as in etcd's events. The deletion of a range has its first key, and its end as the value.
 */

/** A put, or a deletion, which has no value. */
interface Written {
  readonly value?: Uint8Array | undefined;
  readonly createRevision?: number | undefined;
  readonly version?: number | undefined;
  readonly lease?: string | undefined;
}

export function encodeVersion(key: Uint8Array, modRevision: number, written: Written): Buffer {
  const { value = noBytes, createRevision = 0, version = 0, lease } = written;
  const signed = lease === undefined ? '0' : String(BigInt.asIntN(64, BigInt(lease)));
  return encoded(WireKeyValue, { key, createRevision, modRevision, version, value, lease: signed });
}

/** The value is a view of the record. A deletion has version 0. */
export function decodeVersion(record: Uint8Array, index: number): KeyValue {
  const { value, createRevision, modRevision, version, lease: id } = WireKeyValue.decode(record);
  const lease = id === '0' ? undefined : String(BigInt.asUintN(64, BigInt(id)));
  return { value, createRevision, modRevision, version, index, lease };
}

export function decodeRangeDeletion(record: Uint8Array, index: number): NameRange & Version {
  const { key: from, value: to, modRevision: revision } = WireKeyValue.decode(record);
  return { ...namesOf({ from, to }), revision, index };
}

/** The offset at which the value ends. Only the lease follows it: a tag, and a varint. */
export function valueEndOf(recordBytes: number, lease: string | undefined): number {
  if (lease === undefined) return recordBytes;
  return recordBytes - 1 - Math.ceil(BigInt(lease).toString(2).length / 7);
}

export function versionRecordOf(
  { revision, index }: { readonly revision: number; readonly index: number },
  write: Written & { readonly key: Uint8Array },
): VersionRecord {
  const { key, value, lease } = write;
  const bytes = encodeVersion(key, revision, write);
  const valueBytes = value?.length ?? 0;
  const valueStart = valueEndOf(bytes.length, lease) - valueBytes;
  return { key: versionKey(index, key, value === undefined), bytes, valueStart, valueBytes };
}

/** The records of all versions that a block writes, in its order. */
export function versionRecordsOf({ entries }: LogBlock): readonly VersionRecord[] {
  const records: VersionRecord[] = [];
  for (const entry of entries) {
    const { record } = ChainRecord.decode(entry.payload);
    if (record === undefined) continue;
    const at = { revision: revisionOf(entry), index: entry.index };
    for (const write of writesOf(record)) {
      if (changesKey(write)) records.push(versionRecordOf(at, write));
    }
    for (const { from, to } of deletedRangesOf(record)) {
      const bytes = encodeVersion(from, at.revision, { value: to });
      records.push({ key: rangeDeletionKey(at.index, from), bytes, valueStart: 0, valueBytes: 0 });
    }
  }
  return records;
}

export function putVersion({ key, bytes }: VersionRecord): WriteOp {
  return { type: 'put', key, value: bytes };
}

/** Stores an object that came without its entry: from a snapshot, a backup or an older store. */
export function putObject(key: Uint8Array, object: KeyValue): WriteOp {
  const { modRevision: revision, index = revision } = object;
  return putVersion(versionRecordOf({ revision, index }, { ...object, key }));
}

/** An object as snapshots carry it, and as the old layout stores it. */
export function objectRecordOf(key: Uint8Array, object: KeyValue): SnapshotRecord {
  const { value, createRevision, modRevision, version, index = 0, lease } = object;
  const fields = { value, createRevision, modRevision, version, index, lease, replaced: undefined };
  return { key: objectKey(key), value: encoded(StoredObject, fields) };
}

/** Undefined: the record is no object. */
export function objectIn(record: SnapshotRecord): readonly [Uint8Array, KeyValue] | undefined {
  if (record.key[0] !== objectPrefix[0]) return undefined;
  const { value, createRevision, modRevision, version, index, lease } = StoredObject.decode(
    record.value,
  );
  // 0.1.0 names no entry: there the revision was the index.
  const object = {
    value,
    createRevision,
    modRevision,
    version,
    index: index || modRevision,
    lease,
  };
  return [record.key.subarray(objectPrefix.length), object];
}
