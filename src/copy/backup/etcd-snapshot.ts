import { createHash } from 'node:crypto';
import { noBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import {
  keyBytesCeiling,
  keyBytesMaxDefault,
  valueBytesCeiling,
  valueBytesMaxDefault,
} from '../../base/limits.js';
import { Lease, Role, User } from '../../gen/etcdstorage/storage.js';
import type { AuthState } from '../../gen/keychaindb/v1/auth.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { KeyValue } from '../../gen/mvccpb/kv.js';
import { fromBcrypt } from '../../model/auth/password.js';
import { fromState, toState } from '../../model/auth/users.js';
import { keyBytesFlag, pageBytesMax, valueBytesFlag } from '../../model/operations/limits.js';
import { entryOf, roleOf } from '../import/source.js';
import { BboltFile, damaged, type FileBytes } from './bbolt.js';
import { etcdBlockBytes, type Part, sha256Bytes } from './snapshot-format.js';

/* The file of `etcdctl snapshot save`, of etcd 3.4 to 3.7, as the parts of a backup. */

export interface EtcdFileOptions {
  /** For the file member/snap/db of a stopped etcd, which has no hash. */
  readonly skipHashCheck?: boolean | undefined;
  /** Gets what the operator must know before the servers start. */
  readonly warn?: ((text: string) => void) | undefined;
}

/** A name in the bucket `key` is the revision, `_`, and the place within the revision. A deletion has one more byte. */
const putNameBytes = 17;
const partKeysMax = 2_000;
const hashedBytes = 1 << 20;
/** Memory of the keys that are sorted together, and of one of them besides its name. */
const runBytesMax = 64 << 20;
const liveKeyBytes = 100;

/** Where the file has the newest record of a key. */
interface LiveKey {
  readonly name: string;
  readonly position: number;
  readonly length: number;
}

/**
 * Throws CORRUPT, and BAD_REQUEST if no flag lets a server take a key or value.
 * @param at when the file was written, in milliseconds since 1970
 */
export function* etcdPartsOf(
  file: FileBytes,
  at: number,
  options: EtcdFileOptions = {},
): Iterable<Part> {
  const bolt = new BboltFile(file);
  if (options.skipHashCheck !== true) checkHash(file);
  try {
    const version = `etcd ${valueIn(bolt, 'cluster', 'clusterVersion') ?? ''}`.replace(/\.0$/, '');
    yield { $case: 'begin', value: { clusterId: noBytes, version, strictFlags: true } };
    const keys = yield* keyParts(inKeyOrder(file, liveKeys(bolt)), options);
    const leases = Array.from(bolt.descending('lease'), ([, bytes]) => Lease.decode(bytes));
    if (leases.some(({ id, ttlSeconds }) => id === '0' || ttlSeconds < 1))
      throw new Error('a lease is malformed');
    const users = usersOf(bolt, options);
    yield { $case: 'others', value: { leases, users } };
    const revision = newestRevision(bolt);
    yield {
      $case: 'end',
      value: { revision, keys, leases: leases.length, users: users.users.length, at },
    };
  } catch (thrown) {
    throw thrown instanceof KeychainError
      ? thrown
      : damaged(file, KeychainError.from(thrown).message);
  }
}

function checkHash(file: FileBytes): void {
  if (file.size % etcdBlockBytes !== sha256Bytes) {
    const message = `${file.name} lacks the SHA-256 with which a snapshot of etcd ends. If it is cut, take another backup. If it is the file member/snap/db of a stopped etcd, add --skip-hash-check`;
    throw new KeychainError('CORRUPT', message);
  }
  const end = file.size - sha256Bytes;
  const hash = createHash('sha256');
  for (let at = 0; at < end; at += hashedBytes)
    hash.update(file.read(at, Math.min(hashedBytes, end - at)));
  if (!hash.digest().equals(file.read(end, sha256Bytes)))
    throw damaged(file, 'its SHA-256 does not match');
}

/** Returns the number of keys. */
function* keyParts(
  entries: Iterable<RangeEntry>,
  { warn }: EtcdFileOptions,
): Generator<Part, number> {
  const limits = [
    new SizeLimit('key', keyBytesFlag, { usual: keyBytesMaxDefault, ceiling: keyBytesCeiling }),
    new SizeLimit('value', valueBytesFlag, {
      usual: valueBytesMaxDefault,
      ceiling: valueBytesCeiling,
    }),
  ];
  let put: RangeEntry[] = [];
  let [keys, bytes] = [0, 0];
  for (const entry of entries) {
    for (const limit of limits) limit.check(entry);
    put.push(entry);
    keys += 1;
    bytes += entry.key.length + entry.value.length;
    if (bytes < pageBytesMax && put.length < partKeysMax) continue;
    yield { $case: 'keys', value: { put, deleted: [] } };
    [put, bytes] = [[], 0];
  }
  if (put.length > 0) yield { $case: 'keys', value: { put, deleted: [] } };
  for (const { warning } of limits) if (warning !== undefined) warn?.(warning);
  return keys;
}

/**
 * Walks history from the newest write to the oldest, so the first record of a key decides. A key is remembered only until its version
 * 1: the record before that one can only be a deletion.
 */
function* liveKeys(bolt: BboltFile): Iterable<LiveKey> {
  const decided = new Set<string>();
  for (const [place, bytes, position] of bolt.descending('key')) {
    const stored = KeyValue.decode(bytes);
    const name = toMapKey(stored.key);
    const isPut = place.length === putNameBytes;
    const isValid = isPut
      ? stored.modRevision === revisionIn(place) && stored.version > 0 && stored.createRevision > 0
      : place.length === putNameBytes + 1;
    if (!isValid || name === '') throw new Error(`revision ${revisionIn(place)} is malformed`);
    if (isPut && !decided.has(name)) yield { name, position, length: bytes.length };
    if (isPut && stored.version === 1) decided.delete(name);
    else decided.add(name);
  }
}

/** Reads the keys in sorted runs. In the order of their revisions, RocksDB's compactions would write each value several times. */
function* inKeyOrder(file: FileBytes, keys: Iterable<LiveKey>): Iterable<RangeEntry> {
  for (const run of runsOf(keys)) {
    run.sort((a, b) => (a.name < b.name ? -1 : 1));
    for (const { position, length } of run)
      yield entryOf(KeyValue.decode(file.read(position, length)));
  }
}

function* runsOf(keys: Iterable<LiveKey>): Iterable<LiveKey[]> {
  let run: LiveKey[] = [];
  let bytes = 0;
  for (const key of keys) {
    run.push(key);
    bytes += liveKeyBytes + key.name.length;
    if (bytes < runBytesMax) continue;
    yield run;
    [run, bytes] = [[], 0];
  }
  yield run;
}

/** Finds the largest key or value, if a server needs a flag for it. */
class SizeLimit {
  warning: string | undefined;
  readonly #part: 'key' | 'value';
  readonly #flag: string;
  readonly #ceiling: number;
  #largest: number;

  constructor(part: 'key' | 'value', flag: string, bytes: { usual: number; ceiling: number }) {
    this.#part = part;
    this.#flag = flag;
    this.#ceiling = bytes.ceiling;
    this.#largest = bytes.usual;
  }

  check(entry: RangeEntry): void {
    const { length } = entry[this.#part];
    if (length <= this.#largest) return;
    const name = JSON.stringify(Buffer.from(entry.key.subarray(0, 200)).toString());
    const what = `${name}: the ${this.#part} has ${length} bytes`;
    if (length > this.#ceiling) {
      const message = `${what}, and ${this.#flag} allows ${this.#ceiling} at most: delete the key in etcd, and take another snapshot`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    this.#largest = length;
    this.warning = `${what}: start all servers with ${this.#flag} ${length} or more`;
  }
}

/** A compaction may have removed the last revision, if that was a deletion. */
function newestRevision(bolt: BboltFile): number {
  const [last] = bolt.descending('key');
  const compactions = ['scheduledCompactRev', 'finishedCompactRev'].map((name) =>
    valueIn(bolt, 'meta', name),
  );
  return Math.max(
    1,
    ...[last?.[0], ...compactions].map((place) => (place ? revisionIn(place) : 0)),
  );
}

function revisionIn(place: Buffer): number {
  const revision = Number(place.readBigUInt64BE());
  if (revision > 2 ** 52) throw new Error(`its revision ${revision} is above 2^52`);
  return revision;
}

function usersOf(bolt: BboltFile, { warn }: EtcdFileOptions): AuthState {
  const revision = 1;
  const users = Array.from(bolt.descending('authUsers'), ([, bytes]) => {
    const { name, password: hash, roles } = User.decode(bytes);
    const password = fromBcrypt(hash);
    if (password === undefined && hash !== '')
      warn?.(
        `the password of ${JSON.stringify(name)} is no bcrypt hash: set one with \`keychaindb user passwd\``,
      );
    return { name, password, since: revision, roles };
  });
  const roles = Array.from(bolt.descending('authRoles'), ([, bytes]) => {
    const { name, permissions } = Role.decode(bytes);
    return roleOf(name, permissions);
  });
  const enabled = valueIn(bolt, 'auth', 'authEnabled')?.[0] === 1;
  return toState(fromState({ revision, enabled, tokenKey: noBytes, users, roles }));
}

function valueIn(bolt: BboltFile, bucket: string, name: string): Buffer | undefined {
  return [...bolt.descending(bucket)].find(([key]) => key.toString() === name)?.[1];
}
