import { createHash, createHmac, scrypt, timingSafeEqual } from 'node:crypto';
import { noBytes } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { PasswordHash, PasswordSalt } from '../../gen/keychaindb/v1/auth.js';
import type { Users } from './users.js';

/*
 * A login has two halves. The proxy asks for the salt and lets scrypt make a key of salt and password, which is slow on purpose. The node
 * compares the hash of this key with the stored one, which is fast. So no flood of logins slows a node down.
 */

export const saltBytes = 16;
const keyBytes = 32;
/** Characters of the longest password. */
export const passwordLengthMax = 1_024;

/** 16 MiB and a tenth of a second or two for each try: the parameters that OWASP recommends. */
const strength = { cost: 1 << 14, blockSize: 8, parallel: 5 };

/** Characters of a bcrypt hash: version and cost, then the salt, then the key. */
const bcryptCostEnd = 7;
const bcryptSaltEnd = 29;

/** The key that proves a password. scrypt runs in the thread pool. */
export function keyOf(password: string, salt: PasswordSalt): Promise<Uint8Array> {
  const { cost: N, blockSize: r, parallel: p } = salt;
  const options = { N, r, p, maxmem: 256 * N * r };
  return new Promise((resolve, reject) => {
    // Equal characters can have several encodings.
    scrypt(password.normalize('NFKC'), salt.salt, keyBytes, options, (error, key) => {
      if (error === null) resolve(key);
      else reject(error);
    });
  });
}

/** @param random `saltBytes` random bytes */
export async function hashOf(password: string, random: Uint8Array): Promise<PasswordHash> {
  const salt = { salt: random, ...strength };
  return { salt, keyHash: hashOfKey(await keyOf(password, salt)) };
}

/** A hash of etcd in our form; undefined: the text is no bcrypt hash. */
export function fromBcrypt(hash: string): PasswordHash | undefined {
  if (!/^\$2[aby]\$(0[4-9]|[12]\d|3[01])\$[./A-Za-z\d]{53}$/.test(hash)) return undefined;
  return { salt: bcryptSalt(hash.slice(0, bcryptSaltEnd)), keyHash: hashOfKey(keyInBcrypt(hash)) };
}

function bcryptSalt(text: string): PasswordSalt {
  return { salt: noBytes, cost: 0, blockSize: 0, parallel: 0, bcrypt: text };
}

export function keyInBcrypt(hash: string): Uint8Array {
  return Buffer.from(hash.slice(bcryptSaltEnd));
}

function hashOfKey(key: Uint8Array): Uint8Array {
  return new Uint8Array(createHash('sha256').update(key).digest());
}

/** A name without a user has a salt, too, always the same one: so nobody can ask which users there are. */
export function saltOf({ users, tokenKey }: Users, name: string): PasswordSalt {
  const found = users.get(name)?.password?.salt;
  if (found !== undefined) return found;
  const salt = createHmac('sha256', tokenKey).update(`salt ${name}`).digest();
  // The kind of salt must not tell either, so it is that of some user.
  const model = [...users.keys()].sort()[salt.readUInt32BE(saltBytes) % users.size] ?? '';
  const cost = users.get(model)?.password?.salt?.bcrypt?.slice(0, bcryptCostEnd);
  if (cost !== undefined) {
    // Of the last character, bcrypt uses only two bits.
    const text = salt.toString('base64').replaceAll('+', '.').slice(0, 21);
    return bcryptSalt(cost + text + '.Oeu'.charAt(salt.readUInt8(31) % 4));
  }
  return { salt: new Uint8Array(salt.subarray(0, saltBytes)), ...strength };
}

/** The error does not tell whether there is such a user. */
export function whyNoLogin(
  { users }: Users,
  name: string,
  key: Uint8Array,
): KeychainError | undefined {
  const stored = users.get(name)?.password?.keyHash;
  const given = hashOfKey(key);
  const isRight =
    stored !== undefined &&
    stored.byteLength === given.byteLength &&
    timingSafeEqual(stored, given);
  return isRight ? undefined : new KeychainError('LOGIN_FAILED', 'wrong user or password');
}

/** The error in a hash that a client has sent. */
export function hashFault({ salt, keyHash }: PasswordHash): KeychainError | undefined {
  const isStrong = (value = 0, least: number, most: number): boolean =>
    Number.isSafeInteger(value) && value >= least && value <= most;
  const isFine =
    keyHash.byteLength === keyBytes &&
    salt !== undefined &&
    salt.bcrypt === undefined &&
    salt.salt.byteLength === saltBytes &&
    // A power of two. More would let each login take too much memory or time.
    isStrong(salt.cost, 2, 1 << 17) &&
    Number.isInteger(Math.log2(salt.cost)) &&
    isStrong(salt.blockSize, 1, 16) &&
    isStrong(salt.parallel, 1, 16);
  if (isFine) return undefined;
  return new KeychainError('BAD_REQUEST', 'the hash of the password is none that a proxy makes', {
    field: 'password',
  });
}
