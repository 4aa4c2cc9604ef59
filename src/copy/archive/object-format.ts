import { createCipheriv, createDecipheriv, createHash, createHmac } from 'node:crypto';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { recordLevelKnown } from '../../base/record-level.js';

/* The header and the encryption of every object. README.md describes the bytes. */

const format = 1;
const cipher = 'aes-256-gcm';
const nonceBytes = 12;
const tagBytes = 16;
const digestBytes = 32;
const headerBytesMax = 80;
const headerPattern = /^keychaindb-archive 1 \d+ (plain|[0-9a-f]{16})\n/;
/** In place of a key id. */
export const plain = 'plain';

/** Keys by id. The first one encrypts, and all decrypt. Empty: the archive is not encrypted. */
export type ArchiveKeys = ReadonlyMap<string, Buffer>;

/** Throws BAD_REQUEST, without quoting the file. */
export function parseKeys(text: string, file: string): ArchiveKeys {
  const refuse = (why: string): never => {
    const message = `the key file ${file} ${why}: a key is a line of 64 hexadecimal digits. Make one with \`openssl rand -hex 32\``;
    throw new KeychainError('BAD_REQUEST', message, { flag: '--archive-key-file' });
  };
  const keys = new Map<string, Buffer>();
  for (const [at, line] of text.split('\n').entries()) {
    const digits = line.trim();
    if (digits === '') continue;
    if (!/^[0-9a-f]{64}$/i.test(digits))
      refuse(`has no key in line ${at + 1}, which has ${digits.length} characters`);
    const key = Buffer.from(digits, 'hex');
    keys.set(createHmac('sha256', key).update('key id').digest('hex').slice(0, 16), key);
  }
  return keys.size > 0 ? keys : refuse('is empty');
}

export interface ArchiveObject {
  /** The path within the archive. It is authenticated, so that no object can stand in for another. */
  readonly name: string;
  readonly recordLevel: number;
  readonly body: Uint8Array;
}

export function sealObject(object: ArchiveObject, keys: ArchiveKeys, random: Random): Buffer {
  const { name, recordLevel, body } = object;
  const [[id, key] = [plain, undefined]] = keys;
  const header = `keychaindb-archive ${format} ${recordLevel} ${id}\n`;
  if (key === undefined)
    return Buffer.concat([Buffer.from(header), body, digestOf(header + name, body)]);
  const nonce = random.bytes(nonceBytes);
  const aes = createCipheriv(cipher, key, nonce).setAAD(Buffer.from(header + name));
  const encrypted = [aes.update(body), aes.final(), aes.getAuthTag()];
  return Buffer.concat([Buffer.from(header), nonce, ...encrypted]);
}

/** Returns the body. Throws BAD_REQUEST if the object needs another key or a newer program, and CORRUPT if it was changed. */
export function unsealObject(name: string, bytes: Uint8Array, keys: ArchiveKeys): Uint8Array {
  const start = startOf(bytes);
  const [, version, level] = /^keychaindb-archive (\d+) (\d*)/.exec(start) ?? [];
  if (Number(version) > format || Number(level) > recordLevelKnown) {
    const message = `${name} has archive format ${version} and record level ${level}; this program reads up to ${format} and ${recordLevelKnown}: use the release that wrote it, or a newer one`;
    throw new KeychainError('BAD_REQUEST', message, { object: name });
  }
  const [header, id] = headerPattern.exec(start) ?? [];
  if (header === undefined || id === undefined) throw damaged(name, 'has no valid header');
  const key = keys.get(id);
  // A reader with a key refuses plain objects: write access to the bucket is enough to forge them.
  if (key === undefined && (id !== plain || keys.size > 0)) throw wrongKey(name, id, keys);
  const rest = bytes.subarray(header.length);
  const body = key ? decrypted(header + name, rest, key) : checked(header + name, rest);
  if (body === undefined) throw damaged(name, 'was truncated, changed or renamed');
  return body;
}

/** Needs no key. Undefined: the header is damaged. */
export function keyIdOf(bytes: Uint8Array): string | undefined {
  return headerPattern.exec(startOf(bytes))?.[1];
}

function startOf(bytes: Uint8Array): string {
  return Buffer.from(bytes.subarray(0, headerBytesMax)).toString('latin1');
}

export function damaged(name: string, how: string): KeychainError {
  return new KeychainError('CORRUPT', `the archived object ${name} ${how}`, { object: name });
}

function wrongKey(name: string, id: string, keys: ArchiveKeys): KeychainError {
  let why = `is encrypted with the key ${id}, which --archive-key-file lacks: add that key to the file`;
  if (keys.size === 0) why = 'is encrypted: name its key with --archive-key-file';
  if (id === plain)
    why = 'is not encrypted: read it without --archive-key-file, and encrypt only a new archive';
  return new KeychainError('BAD_REQUEST', `${name} ${why}`, { object: name, key: id });
}

function digestOf(context: string, body: Uint8Array): Buffer {
  return createHash('sha256').update(context).update(body).digest();
}

function checked(context: string, bytes: Uint8Array): Uint8Array | undefined {
  const body = bytes.subarray(0, -digestBytes);
  return digestOf(context, body).equals(bytes.subarray(-digestBytes)) ? body : undefined;
}

function decrypted(context: string, bytes: Uint8Array, key: Buffer): Uint8Array | undefined {
  if (bytes.length < nonceBytes + tagBytes) return undefined;
  const aes = createDecipheriv(cipher, key, bytes.subarray(0, nonceBytes));
  aes.setAAD(Buffer.from(context)).setAuthTag(bytes.subarray(-tagBytes));
  const body = aes.update(bytes.subarray(nonceBytes, -tagBytes));
  try {
    aes.final();
    return body;
  } catch {
    return undefined;
  }
}
