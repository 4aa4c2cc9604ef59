import { allocate, partOf, setUint32, uint32At } from '../../base/bytes.js';
import { crc32 } from '../../base/crc32.js';
import { KeychainError } from '../../base/errors.js';
import { type Encoder, encoded } from '../../base/message-writer.js';
import { type Put, put, type StorageEngine } from './engine.js';

/*
 * Every value in the store ends in a checksum over its key and itself: the engine hides damage
 * (iterators don't verify, a damaged write-ahead log opens with a hole), so we don't trust it.
 */
export const checksumBytes = 4;
const room = new Uint8Array(checksumBytes);

export function seal(key: Uint8Array, value: Uint8Array): Uint8Array {
  const sealed = allocate(value.length + checksumBytes);
  sealed.set(value);
  setUint32(sealed, value.length, checksumOf(key, value));
  return sealed;
}

/** Encodes a message with room for its checksum, so that sealing copies no value. `bytes` is a view of `sealed`. */
export function encodeSealed<Message>(
  key: Uint8Array,
  type: Encoder<Message>,
  message: Message,
): { readonly bytes: Uint8Array; readonly sealed: Uint8Array } {
  const sealed = encoded(
    { encode: (_, writer) => type.encode(message, writer).raw(room) },
    message,
  );
  const bytes = partOf(sealed, 0, sealed.length - checksumBytes);
  setUint32(sealed, bytes.length, checksumOf(key, bytes));
  return { bytes, sealed };
}

/** As `seal`, without a copy: the checksum is one more piece. */
export function sealPieces(key: Uint8Array, pieces: readonly Uint8Array[]): readonly Uint8Array[] {
  let sum = crc32(key);
  for (const piece of pieces) sum = crc32(piece, sum);
  const checksum = allocate(checksumBytes);
  setUint32(checksum, 0, sum);
  return [...pieces, checksum];
}

/** For a record whose checksum was checked. */
export function valueIn(sealed: Uint8Array): Uint8Array {
  return sealed.subarray(0, -checksumBytes);
}

export function checksumIn(sealed: Uint8Array): Uint8Array {
  return sealed.subarray(-checksumBytes);
}

export function putSealed(key: Uint8Array, value: Uint8Array): Put {
  return put(key, seal(key, value));
}

/** A checked record; undefined if there is none. Throws CORRUPT. */
export async function getChecked(
  engine: StorageEngine,
  key: Uint8Array,
): Promise<Uint8Array | undefined> {
  const sealed = await engine.get(key);
  return sealed && unseal(key, sealed);
}

function checksumOf(key: Uint8Array, value: Uint8Array): number {
  return crc32(value, crc32(key));
}

/** The value, a view; undefined if the checksum does not match. */
export function tryUnseal(key: Uint8Array, sealed: Uint8Array): Uint8Array | undefined {
  const size = sealed.length - checksumBytes;
  if (size < 0) return undefined;
  const value = partOf(sealed, 0, size);
  return uint32At(sealed, size) === checksumOf(key, value) ? value : undefined;
}

/** The value, a view. Throws CORRUPT, naming the record. */
export function unseal(key: Uint8Array, sealed: Uint8Array): Uint8Array {
  const value = tryUnseal(key, sealed);
  if (value !== undefined) return value;
  const size = sealed.length - checksumBytes;
  throw new KeychainError(
    'CORRUPT',
    `record ${nameOf(key)}: its checksum doesn't match its ${Math.max(0, size)} bytes`,
    { record: nameOf(key) },
  );
}

/** A record's key for a person: prefix letter, then text or hex. */
export function nameOf(key: Uint8Array): string {
  const letter = String.fromCharCode(key[0] ?? 0x3f);
  const rest = Buffer.from(key.subarray(1));
  if ('lb'.includes(letter) && rest.length === 8) return `${letter}/${rest.readBigUInt64BE()}`;
  if (letter === 'a' && rest.length > 9) {
    return `a/${rest.readBigUInt64BE()}/${textOrHex(rest.subarray(9))}`;
  }
  return `${letter}/${textOrHex(rest)}`;
}

function textOrHex(bytes: Buffer): string {
  const text = bytes.toString('utf8');
  return /^[\x20-\x7e]+$/.test(text) ? text : bytes.toString('hex');
}

/** The damage of a store that lacks a record, although it holds something that is never written without that record. */
export function missingRecord(key: Uint8Array, although: string): KeychainError {
  return new KeychainError(
    'CORRUPT',
    `record ${nameOf(key)} is missing, although the store holds ${although}`,
  );
}
