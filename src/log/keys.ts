import { asBuffer, noBytes } from '../base/bytes.js';
import { EntryId } from '../gen/keychaindb/v1/log.js';

/*
 * The one keyspace (docs/architecture.md, storage): a prefix byte, then the key.
 *
 *   a entry, kind, key             version of a key; kind 1: a deletion; 2: the deletion of a range from this key on. It sorts
 *                                  before all keys that are rewritten, so that RocksDB's flushes don't overlap the older versions
 *   k [number]                     the base, and its chunks
 *   m name                         meta records
 *   l last index of the block      blocks, 8 bytes big-endian
 *   p                              users and roles
 *   q token id                     token that was prolonged
 *   r lease id [, key]             lease, 8 bytes big-endian; key that belongs to it
 *   s client id [, seq]            session; outcome of a request
 *   b number                       marker of a batch that carried no block, or a cut
 *   h last index of the block      hop record: when a traced block passed
 *
 * The layout of 0.1.0 and 0.2.0 (chain/store/old-layout.ts) has these in place of `a` and `k`:
 *
 *   o key                          newest committed object; snapshots and comparisons still name objects so
 *   c index, number                chunk of a base; `m base` says which base there is
 *   v key, 0 1, revision           landmark of an old version
 */
const prefix = (letter: string): Uint8Array => new TextEncoder().encode(letter);

export const versionPrefix = prefix('a');
export const baseKey = prefix('k');
export const metaPrefix = prefix('m');
export const blockPrefix = prefix('l');
export const objectPrefix = prefix('o');
/** Between objects and sessions, so that one scan reads all of them; the same holds for tokens and leases. */
export const usersKey = prefix('p');
export const tokenPrefix = prefix('q');
export const leasePrefix = prefix('r');
export const sessionPrefix = prefix('s');
export const markerPrefix = prefix('b');
export const hopPrefix = prefix('h');
export const oldChunkPrefix = prefix('c');
export const oldLandmarkPrefix = prefix('v');

const clientIdBytes = 16;
const leaseKeyBytes = 9;
const versionHeadBytes = 10;

export function metaKey(name: string): Uint8Array {
  return new TextEncoder().encode(`m${name}`);
}

export function blockKey(lastIndex: number): Uint8Array {
  return join(blockPrefix, uint64(lastIndex));
}

export function blockIndexOf(key: Uint8Array): number {
  return readUint64(key, blockPrefix.length);
}

export function objectKey(key: Uint8Array): Uint8Array {
  return join(objectPrefix, key);
}

export function tokenRecordKey(id: string): Uint8Array {
  return join(tokenPrefix, Buffer.from(id));
}

/** The record of a lease, or of a key that belongs to it. */
export function leaseKey(id: string, key: Uint8Array = noBytes): Uint8Array {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigUInt64BE(BigInt(id));
  return join(leasePrefix, bytes, key);
}

/** The key is undefined if the record is that of the lease itself. */
export function parseLeaseKey(record: Uint8Array): {
  readonly id: string;
  readonly key: Uint8Array | undefined;
} {
  const { buffer, byteOffset, byteLength } = record;
  const id = new DataView(buffer, byteOffset, byteLength).getBigUint64(1);
  const key = byteLength === leaseKeyBytes ? undefined : record.subarray(leaseKeyBytes);
  return { id: String(id), key };
}

/** The beginning that all records of one lease, or of one session, have in common. */
export function ownerOf(record: Uint8Array): Uint8Array {
  return record.subarray(0, record[0] === leasePrefix[0] ? leaseKeyBytes : 1 + clientIdBytes);
}

export function sessionKey(clientId: Uint8Array): Uint8Array {
  return join(sessionPrefix, clientId);
}

export function outcomeKey(clientId: Uint8Array, seq: number): Uint8Array {
  return join(sessionPrefix, clientId, uint64(seq));
}

/** The client of a key, and the seq if the key is that of an outcome. */
export function parseOutcomeKey(key: Uint8Array): {
  readonly clientId: Uint8Array;
  readonly seq: number | undefined;
} {
  const clientId = new Uint8Array(key.subarray(1, 1 + clientIdBytes));
  const isSession = key.length === 1 + clientIdBytes;
  return { clientId, seq: isSession ? undefined : readUint64(key, 1 + clientIdBytes) };
}

export function hopKey(lastIndex: number): Uint8Array {
  return join(hopPrefix, uint64(lastIndex));
}

export function hopIndexOf(key: Uint8Array): number {
  return readUint64(key, hopPrefix.length);
}

export function chunkKey(sequence: number): Uint8Array {
  return join(baseKey, uint64(sequence));
}

/** Every chunk of the base at an entry, in the old layout. */
export function oldChunksOf(index: number): Uint8Array {
  return join(oldChunkPrefix, uint64(index));
}

/** The objects of a restored backup share one entry, so the entry alone does not name a version. */
export function versionKey(entry: number, key: Uint8Array, isDeletion: boolean): Uint8Array {
  const bytes = Buffer.allocUnsafe(versionHeadBytes + key.length);
  bytes.set(versionPrefix);
  bytes.writeUInt32BE(Math.floor(entry / 2 ** 32), 1);
  bytes.writeUInt32BE(entry >>> 0, 5);
  bytes[9] = Number(isDeletion);
  bytes.set(key, versionHeadBytes);
  return bytes;
}

export function rangeDeletionKey(entry: number, from: Uint8Array): Uint8Array {
  const bytes = versionKey(entry, from, true);
  bytes[9] = 2;
  return bytes;
}

/** `name` is the key as `toMapKey` gives it. */
export function parseVersionKey(record: Uint8Array): {
  readonly entry: number;
  readonly isDeletion: boolean;
  readonly isRange: boolean;
  readonly name: string;
} {
  const bytes = asBuffer(record);
  const entry = bytes.readUInt32BE(1) * 2 ** 32 + bytes.readUInt32BE(5);
  const name = bytes.toString('latin1', versionHeadBytes);
  return { entry, isDeletion: bytes[9] === 1, isRange: bytes[9] === 2, name };
}

/** The versions that were written after one entry, through another. */
export function versionsBetween(
  after: number,
  through: number,
): { readonly gte: Uint8Array; readonly lt: Uint8Array } {
  return {
    gte: join(versionPrefix, uint64(after + 1)),
    lt: join(versionPrefix, uint64(through + 1)),
  };
}

/** The first key after this one. */
export function afterKey(key: Uint8Array): Uint8Array {
  return join(key, Uint8Array.of(0));
}

export function markerKey(number: number): Uint8Array {
  return join(markerPrefix, uint64(number));
}

export function markerIndexOf(key: Uint8Array): number {
  return readUint64(key, markerPrefix.length);
}

/** The value of a marker: the entry after which its batch has cut the log; empty if it has not. */
export function encodeMarker(cutAfter: EntryId | undefined): Uint8Array {
  if (cutAfter === undefined) return noBytes;
  const id = EntryId.encode(cutAfter).finish();
  return join(Uint8Array.of(id.length), id);
}

export function decodeMarker(value: Uint8Array): EntryId | undefined {
  return value.length === 0 ? undefined : EntryId.decode(value.subarray(1));
}

/** The keys from one prefix through another. */
export function rangeOfPrefix(
  from: Uint8Array,
  through = from,
): { readonly gte: Uint8Array; readonly lt: Uint8Array } {
  return { gte: from, lt: endOfPrefix(through) };
}

/** The first key after every key with this prefix. */
export function endOfPrefix(of: Uint8Array): Uint8Array {
  let last = of.length - 1;
  while (of[last] === 0xff) last -= 1;
  const end = new Uint8Array(of.subarray(0, last + 1));
  end[last] = (end[last] ?? 0) + 1;
  return end;
}

function uint64(value: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeUInt32BE(Math.floor(value / 2 ** 32), 0);
  bytes.writeUInt32BE(value >>> 0, 4);
  return bytes;
}

function readUint64(bytes: Uint8Array, at: number): number {
  return Number(new DataView(bytes.buffer, bytes.byteOffset, bytes.length).getBigUint64(at));
}

function join(...parts: readonly Uint8Array[]): Uint8Array {
  let size = 0;
  for (const part of parts) size += part.length;
  const all = Buffer.allocUnsafe(size);
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}
