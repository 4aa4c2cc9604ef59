import type { KeyValue } from './key-value.js';

/* The size of the stored record of a put, before that record exists. It is etcd's `mvccpb.KeyValue`: each field has a tag of one byte. */

/** The most that a record has besides its key and value: two lengths, three numbers and a lease. */
export const recordOverheadBytesMax = 2 * 6 + 3 * 9 + 11;

export function recordBytesOf(keyBytes: number, object: KeyValue): number {
  const { value, createRevision, modRevision, version, lease } = object;
  const numbers = numberBytes(createRevision) + numberBytes(modRevision) + numberBytes(version);
  return (
    fieldBytes(keyBytes) + (value.length && fieldBytes(value.length)) + numbers + leaseBytes(lease)
  );
}

/** Of a field with a length, and this many bytes of content. */
export function fieldBytes(length: number): number {
  return 1 + varintBytes(length) + length;
}

/** A field with the value 0 is left out. */
function numberBytes(value: number): number {
  return value === 0 ? 0 : 1 + varintBytes(value);
}

export function leaseBytes(lease: string | undefined): number {
  return lease === undefined ? 0 : 1 + Math.ceil(BigInt(lease).toString(2).length / 7);
}

export function varintBytes(value: number): number {
  let bytes = 1;
  for (let bound = 0x80; value >= bound; bound *= 0x80) bytes += 1;
  return bytes;
}
