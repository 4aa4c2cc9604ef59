import { lengthOf, noBytes } from '../../base/bytes.js';
import { encoded, encodedInPieces } from '../../base/message-writer.js';
import { type SnapshotRecord, StoredObject, type Version } from '../../gen/keychaindb/v1/log.js';
import { KeyValue as WireKeyValue } from '../../gen/mvccpb/kv.js';
import type { LogBlock } from '../../log/block.js';
import { type Put, put, type WriteOp } from '../../log/engine/engine.js';
import { objectKey, objectPrefix, rangeDeletionKey, versionKey } from '../../log/engine/keys.js';
import { encodeSealed, sealPieces, valueIn } from '../../log/engine/record.js';
import type { VersionRecord } from '../../log/stored-block.js';
import { type NameRange, namesOf } from '../../model/operations/key-range.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import { leaseBytes } from '../../model/operations/record-bytes.js';
import { deletedRangesOf } from '../../model/operations/records.js';
import { decodeEntry } from '../ledger/fold.js';
import type { StagedEntry, StagedVersion } from '../ledger/ledger.js';

/*
 * The record of a version holds the bytes of etcd's `mvccpb.KeyValue`, so a list is answered by copying records. The record of a
 * deletion has only the key and the revision, as in etcd's events. The deletion of a range has its first key, and its end as the value.
 */

export type Written = Omit<StagedVersion, 'replaced'>;

type Content = Partial<Pick<Written, 'value' | 'createRevision' | 'version' | 'lease'>>;

export function encodeVersion(key: Uint8Array, modRevision: number, content: Content): Buffer {
  return encoded(WireKeyValue, wireOf(key, modRevision, content));
}

function wireOf(key: Uint8Array, modRevision: number, content: Content): WireKeyValue {
  const { value = noBytes, createRevision = 0, version = 0, lease } = content;
  const signed = lease === undefined ? '0' : String(BigInt.asIntN(64, BigInt(lease)));
  return { key, createRevision, modRevision, version, value, lease: signed };
}

/**
 * V8 would pretenure an object literal once a whole page has survived a collection. Each dead version would then keep its record, and
 * a backup would cause full collections.
 */
class DecodedVersion implements KeyValue {
  readonly value: Uint8Array;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly version: number;
  readonly index: number;
  readonly lease: string | undefined;

  constructor({ value, createRevision, modRevision, version, lease }: WireKeyValue, index: number) {
    this.value = value;
    this.createRevision = createRevision;
    this.modRevision = modRevision;
    this.version = version;
    this.index = index;
    this.lease = lease === '0' ? undefined : String(BigInt.asUintN(64, BigInt(lease)));
  }
}

/** The value is a view of the record. A deletion has version 0. */
export function decodeVersion(record: Uint8Array, index: number): KeyValue {
  return new DecodedVersion(WireKeyValue.decode(record), index);
}

export function decodeRangeDeletion(record: Uint8Array, index: number): NameRange & Version {
  const { key: from, value: to, modRevision: revision } = WireKeyValue.decode(record);
  return { ...namesOf({ from, to }), revision, index };
}

/** The offset at which the value ends. Only the lease follows it: a tag, and a varint. */
export function valueEndOf(recordBytes: number, lease: string | undefined): number {
  return recordBytes - leaseBytes(lease);
}

/** From this length on, a value is not copied from its block into its record. */
export const uncopiedValueBytesMin = 6 << 10;

/** Keeps a long value as a view of its block. Copies that wait for the disk would cause full garbage collections. */
class RecordInPieces implements VersionRecord {
  readonly key: Uint8Array;
  readonly pieces: readonly Uint8Array[];
  readonly value: Uint8Array;
  readonly valueStart: number;
  address = 0;

  constructor(key: Uint8Array, wire: WireKeyValue, lease: string | undefined) {
    const pieces = encodedInPieces(WireKeyValue, wire);
    this.key = key;
    this.pieces = sealPieces(key, pieces);
    this.value = wire.value;
    this.valueStart = valueEndOf(lengthOf(pieces), lease) - wire.value.length;
  }

  get sealed(): Uint8Array {
    return Buffer.concat(this.pieces);
  }

  get bytes(): Uint8Array {
    return valueIn(this.sealed);
  }
}

/** Encodes a version only once. */
export function recordOf(key: Uint8Array, version: StagedVersion): VersionRecord {
  const { index, revision, value = noBytes, lease } = version;
  if (version.record !== undefined) return version.record;
  const name = versionKey(index, key, version.value === undefined);
  const wire = wireOf(key, revision, version);
  if (value.length >= uncopiedValueBytesMin) version.record = new RecordInPieces(name, wire, lease);
  else {
    const { bytes, sealed } = encodeSealed(name, WireKeyValue, wire);
    const valueStart = valueEndOf(bytes.length, lease) - value.length;
    version.record = { key: name, bytes, sealed, value, valueStart, address: 0 };
  }
  return version.record;
}

/** The records of all versions that a block writes, in its order. A node passes the entries that it has staged. */
export function versionRecordsOf(
  block: LogBlock,
  entries: readonly StagedEntry[] = block.entries.map(decodeEntry),
): readonly VersionRecord[] {
  const records: VersionRecord[] = [];
  for (const { envelope, revision, record, writes } of entries) {
    for (const write of writes) if (write.isChange) records.push(recordOf(write.key, write));
    for (const { from, to } of deletedRangesOf(record)) {
      const key = rangeDeletionKey(envelope.index, from);
      const deletion = encodeSealed(key, WireKeyValue, wireOf(from, revision, { value: to }));
      records.push({ key, value: noBytes, valueStart: 0, address: 0, ...deletion });
    }
  }
  return records;
}

/** Stores the versions of a block that is in the log already. */
export function putVersions(block: LogBlock): readonly WriteOp[] {
  return versionRecordsOf(block).map(({ key, bytes }) => put(key, bytes));
}

/** Stores an object that came without its entry: from a snapshot, a backup or an older store. */
export function putObject(key: Uint8Array, object: KeyValue): Put {
  const { modRevision, index = modRevision } = object;
  const name = versionKey(index, key, false);
  const { bytes, sealed } = encodeSealed(name, WireKeyValue, wireOf(key, modRevision, object));
  return { type: 'put', key: name, value: bytes, sealed };
}

/** A whole object under its key, as the hash of a state takes it. */
export function objectRecordOf(key: Uint8Array, object: KeyValue): SnapshotRecord {
  const { value, createRevision, modRevision, version, index = 0, lease } = object;
  const fields = { value, createRevision, modRevision, version, index, lease, replaced: undefined };
  return { key: objectKey(key), value: encoded(StoredObject, fields) };
}

/** Undefined: the record is no object. */
export function objectIn(record: SnapshotRecord): readonly [Uint8Array, KeyValue] | undefined {
  if (record.key[0] !== objectPrefix[0]) return undefined;
  const { replaced: _, ...object } = StoredObject.decode(record.value);
  // At record level 0 the revision is the index.
  object.index ||= object.modRevision;
  return [record.key.subarray(objectPrefix.length), object];
}
