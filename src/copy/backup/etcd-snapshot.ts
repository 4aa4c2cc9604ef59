import { createHash } from 'node:crypto';
import { noBytes, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { Lease, Role, User } from '../../gen/etcdstorage/storage.js';
import type { AuthState, ChangedSpan } from '../../gen/keychaindb/v1/auth.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { KeyValue } from '../../gen/mvccpb/kv.js';
import { fromBcrypt } from '../../model/auth/password.js';
import { fromState, toState } from '../../model/auth/users.js';
import { ChangeSummary } from '../../model/operations/earlier-changes.js';
import { pageBytesMax } from '../../model/operations/limits.js';
import { entryOf, roleOf } from '../import/source.js';
import { BboltFile, damaged, type FileBytes } from './bbolt.js';
import { KeyLimits, leaseWarnings, passwordWarnings } from './etcd-limits.js';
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

/** A put or deletion in etcd's history. */
interface HistoryRecord extends LiveKey {
  readonly stored: KeyValue;
  readonly revision: number;
  readonly isPut: boolean;
  /** The key has this version in the snapshot. */
  readonly isLive: boolean;
}

/** Where the file has the newest record of a key. */
interface LiveKey {
  readonly name: string;
  readonly position: number;
  readonly length: number;
}

/**
 * Throws CORRUPT, and BAD_REQUEST if no flag lets a server take a key, a value or a lease. All checks and warnings come before the first part.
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
    const leases = Array.from(bolt.descending('lease'), ([, bytes]) => Lease.decode(bytes));
    if (leases.some(({ id, ttlSeconds }) => id === '0' || ttlSeconds < 1))
      throw new Error('a lease is malformed');
    const accounts = accountsIn(bolt);
    const { spans, warnings } = survey(bolt);
    const { warn } = options;
    if (warn !== undefined)
      for (const text of [
        ...warnings,
        ...leaseWarnings(leases.length),
        ...passwordWarnings(accounts),
      ])
        warn(text);
    yield { $case: 'begin', value: { clusterId: noBytes, version } };
    const keys = yield* keyParts(inKeyOrder(file, recordsIn(bolt)));
    const compactedRevision = compactedRevisionOf(bolt);
    const [last] = bolt.descending('key');
    // A compaction may have removed the last revision, if that was a deletion.
    const revision = Math.max(1, compactedRevision, last ? revisionIn(last[0]) : 0);
    const users = {
      ...usersOf(bolt, accounts),
      earlierChanges: { compactedRevision, revision, spans },
    };
    yield { $case: 'others', value: { leases, users } };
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

export function accountsIn(bolt: BboltFile): readonly User[] {
  return Array.from(bolt.descending('authUsers'), ([, bytes]) => User.decode(bytes));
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
function* keyParts(entries: Iterable<RangeEntry>): Generator<Part, number> {
  let put: RangeEntry[] = [];
  let [keys, bytes] = [0, 0];
  for (const entry of entries) {
    put.push(entry);
    keys += 1;
    bytes += entry.key.length + entry.value.length;
    if (bytes < pageBytesMax && put.length < partKeysMax) continue;
    yield { $case: 'keys', value: { put, deleted: [] } };
    [put, bytes] = [[], 0];
  }
  if (put.length > 0) yield { $case: 'keys', value: { put, deleted: [] } };
  return keys;
}

/** A pass of its own over history, so that a restore has written nothing when it is refused. */
function survey(bolt: BboltFile): {
  readonly spans: readonly ChangedSpan[];
  readonly warnings: readonly string[];
} {
  const compactedRevision = compactedRevisionOf(bolt);
  const [limits, summary] = [new KeyLimits(), new ChangeSummary()];
  for (const record of recordsIn(bolt)) {
    if (record.isLive) limits.check(record.stored);
    // An older put is followed by a newer one or by a deletion.
    if (record.revision > compactedRevision && (record.isLive || !record.isPut))
      summary.add(record.name, record);
  }
  return { spans: summary.spans, warnings: limits.warnings() };
}

/**
 * Walks history from the newest write to the oldest, so the first record of a key decides. A key is remembered only until its version
 * 1: the record before that one can only be a deletion.
 */
function* recordsIn(bolt: BboltFile): Iterable<HistoryRecord> {
  const decided = new Set<string>();
  for (const [place, bytes, position] of bolt.descending('key')) {
    // `etcdutl snapshot restore --bump-revision` marks its revision with an empty record, which no compaction removes.
    if (bytes.length === 0 && place.length === putNameBytes) continue;
    const stored = KeyValue.decode(bytes);
    const revision = revisionIn(place);
    const name = toMapKey(stored.key);
    const isPut = place.length === putNameBytes;
    const isValid = isPut
      ? stored.modRevision === revision && stored.version > 0 && stored.createRevision > 0
      : place.length === putNameBytes + 1;
    if (!isValid || name === '') throw new Error(`revision ${revision} is malformed`);
    const isLive = isPut && !decided.has(name);
    yield { name, position, length: bytes.length, stored, revision, isPut, isLive };
    if (isPut && stored.version === 1) decided.delete(name);
    else decided.add(name);
  }
}

/** Reads the keys in sorted runs. In the order of their revisions, RocksDB's compactions would write each value several times. */
function* inKeyOrder(file: FileBytes, records: Iterable<HistoryRecord>): Iterable<RangeEntry> {
  for (const run of runsOf(records)) {
    run.sort((a, b) => (a.name < b.name ? -1 : 1));
    for (const { position, length } of run)
      yield entryOf(KeyValue.decode(file.read(position, length)));
  }
}

function* runsOf(records: Iterable<HistoryRecord>): Iterable<LiveKey[]> {
  let run: LiveKey[] = [];
  let bytes = 0;
  for (const { name, position, length, isLive } of records) {
    if (!isLive) continue;
    run.push({ name, position, length });
    bytes += liveKeyBytes + name.length;
    if (bytes < runBytesMax) continue;
    yield run;
    [run, bytes] = [[], 0];
  }
  yield run;
}

function compactedRevisionOf(bolt: BboltFile): number {
  const places = ['scheduledCompactRev', 'finishedCompactRev'].map((name) =>
    valueIn(bolt, 'meta', name),
  );
  return Math.max(...places.map((place) => (place ? revisionIn(place) : 0)));
}

function revisionIn(place: Buffer): number {
  const revision = Number(place.readBigUInt64BE());
  if (revision > 2 ** 52) throw new Error(`its revision ${revision} is above 2^52`);
  return revision;
}

function usersOf(bolt: BboltFile, accounts: readonly User[]): AuthState {
  const revision = 1;
  const users = accounts.map(({ name, password, roles }) => ({
    name,
    password: fromBcrypt(password),
    since: revision,
    roles,
  }));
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
