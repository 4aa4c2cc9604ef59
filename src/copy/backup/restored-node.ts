import { toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { Random } from '../../base/random.js';
import { formatOfRecords, recordLevelKnown } from '../../base/record-level.js';
import { chunkBytesMax, deleteRecords, recordBase } from '../../chain/store/base.js';
import { epochRangesKey, recordWatermark } from '../../chain/store/node-store.js';
import { putObject } from '../../chain/store/version-record.js';
import { AuthState, StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import type { SavedKeys, SavedOthers, SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import {
  type DeletedRange,
  EpochRanges,
  type SnapshotRecord,
  StoredLease,
  Version,
} from '../../gen/keychaindb/v1/log.js';
import { DataFolder, makeFolder } from '../../log/directory/data-folder.js';
import type { StorageEngine, WriteOp } from '../../log/engine/engine.js';
import {
  endOfPrefix,
  leaseKey,
  rangeOfPrefix,
  usersKey,
  versionKey,
  versionPrefix,
} from '../../log/engine/keys.js';
import { openEngine as openOnDisk } from '../../log/engine/rocks-engine.js';
import { openLog, type Store } from '../../log/open-log.js';
import type { Records } from '../../log/records.js';
import { isStandby, noUsers, toState } from '../../model/auth/users.js';
import { isIn, namesOf } from '../../model/operations/key-range.js';
import type { Part } from './snapshot-format.js';
import { VersionLoader } from './version-loader.js';

/**
 * The entry that stands for everything in the snapshot: the log of the new chain goes on after it. The generation is lower than
 * each epoch of the new chain.
 */
export const restoredEntry = { generation: 1, index: 1 } as const;
/** Bytes of the key that signs tokens. */
const tokenKeyBytes = 32;
/** Of a lease that had ended when the leases were saved. */
const endedLeaseTtlSeconds = 1;

export interface RestoredNodeOptions {
  readonly dir: string;
  readonly id: string;
  readonly clusterId: Uint8Array;
  readonly random: Random;
  /** Ends the process: a write has failed, e.g. on a full disk. */
  readonly fatal: (error: unknown) => void;
  /** By default a new directory on the disk. */
  readonly openEngine?: (dir: string) => Promise<StorageEngine>;
  /** Called after each part. */
  readonly progress?: ((keys: number) => void) | undefined;
  readonly standby?: boolean | undefined;
  /** The revision of the restored data, where history begins. A standby keeps its revision. */
  revisionAfter(end: SnapshotEnd): number;
  /** Further records of the store. Called after the last part. */
  readonly metaRecords?: () => readonly WriteOp[];
}

/** A part of a snapshot, or a large deletion from the log that continues it. */
export type RestoredPart = Part | { readonly $case: 'deletedRange'; readonly value: DeletedRange };

/** The keys that belong to a lease, by their names. */
export type Leased = Map<
  string,
  { readonly key: Uint8Array; readonly lease: string; readonly revision: number }
>;

interface NewStore extends Store {
  readonly versions: VersionLoader;
  readonly storeId: Uint8Array;
}

/** Makes the store of a node from the parts of a snapshot. Throws CORRUPT if the keys are not as many as the snapshot says. */
export async function restoreNode(
  parts: AsyncIterable<RestoredPart>,
  options: RestoredNodeOptions,
): Promise<{
  readonly end: SnapshotEnd;
  readonly revision: number;
  readonly storeId: Uint8Array;
  readonly isStandby: boolean;
}> {
  const { random, progress, revisionAfter } = options;
  let store: NewStore | undefined;
  const leased: Leased = new Map();
  let others: SavedOthers = { leases: [], users: undefined };
  let keys = 0;
  try {
    for await (const { $case, value } of parts) {
      // The beginning of the file was read: it is a snapshot.
      store ??= await openStore(options);
      const { records, versions, storeId } = store;
      if ($case === 'keys') {
        await versions.add(recordsOf(value, leased));
        keys += value.put.length;
        progress?.(keys);
      } else if ($case === 'deletedRange') {
        await versions.endRun();
        await deleteRange(records, value, leased);
      } else if ($case === 'others') others = value;
      else if ($case === 'end') {
        await versions.endRun();
        records.write(options.metaRecords?.() ?? [], { sync: false });
        const users = restoredUsers(others, value, options);
        const revision = isStandby(users) ? value.revision : revisionAfter(value);
        const ofBase = [...leaseRecords(others, leased), ...userRecords(users, random)];
        await finish(store, ofBase, value, revision);
        return { end: value, revision, storeId, isStandby: isStandby(users) };
      }
    }
  } finally {
    await store?.log.close();
  }
  throw new KeychainError('INTERNAL', 'the snapshot has no end marker');
}

async function openStore({
  dir,
  id,
  clusterId,
  random,
  fatal,
  openEngine = (at) => makeFolder(at).then(() => openOnDisk(at)),
}: RestoredNodeOptions): Promise<NewStore> {
  const folder = await DataFolder.open({ dir, kind: 'node', id, random, openEngine });
  await folder.bindCluster(clusterId);
  await folder.raiseFormat(formatOfRecords(recordLevelKnown));
  await folder.switchToVersions();
  const { log, records } = await openLog({ engine: folder.engine, fatal });
  records.copiesWhile(() => true);
  return { log, records, versions: new VersionLoader(records), storeId: folder.storeId };
}

/** Later parts replace earlier ones. */
function recordsOf({ put, deleted }: SavedKeys, leased: Leased): readonly WriteOp[] {
  const ops: WriteOp[] = [];
  for (const { key, value, revision, createRevision, version, lease } of put) {
    const object = { value, createRevision, modRevision: revision, version, lease };
    ops.push(putObject(key, { ...object, index: restoredEntry.index }));
    if (lease === undefined) leased.delete(toMapKey(key));
    else leased.set(toMapKey(key), { key: new Uint8Array(key), lease, revision });
  }
  for (const key of deleted) {
    ops.push({ type: 'del', key: versionKey(restoredEntry.index, key, false) });
    leased.delete(toMapKey(key));
  }
  return ops;
}

async function deleteRange(records: Records, range: DeletedRange, leased: Leased): Promise<void> {
  const { from, to } = range;
  const { index } = restoredEntry;
  const lt = to.length === 0 ? endOfPrefix(versionPrefix) : versionKey(index, to, false);
  await deleteRecords(records, { gte: versionKey(index, from, false), lt });
  const names = namesOf(range);
  for (const name of leased.keys()) if (isIn(names, name)) leased.delete(name);
}

/** Makes the store whole. */
async function finish(
  { log, records }: Store,
  ofBase: SnapshotRecord[],
  end: SnapshotEnd,
  revision: number,
): Promise<void> {
  let keys = 0;
  const all = { ...rangeOfPrefix(versionPrefix), ignoresValues: true } as const;
  for await (const page of records.sealedPages(all)) keys += page.length;
  if (keys !== end.keys) {
    const message = `the snapshot says that it has ${end.keys} keys, and it has ${keys}: take another backup`;
    throw new KeychainError('CORRUPT', message);
  }
  ofBase.sort((a, b) => Buffer.compare(a.key, b.key));
  const { generation, index } = restoredEntry;
  const epochRanges = [{ generation, first: index, last: index }];
  const figures = { chunks: 0, objects: keys, sessions: 0, stateHash: '' };
  const base = { ...figures, at: restoredEntry, time: end.at, revision, epochRanges };
  records.write(
    [
      ...ofBase.map((record): WriteOp => ({ type: 'put', ...record })),
      ...recordBase({ base, records: ofBase }, undefined, chunkBytesMax),
      recordWatermark(restoredEntry, revision, revision),
      { type: 'put', key: epochRangesKey, value: EpochRanges.encode({ epochRanges }).finish() },
    ],
    { sync: true },
  );
  log.reset(restoredEntry);
  await log.settled();
}

export function* leaseRecords({ leases }: SavedOthers, leased: Leased): Iterable<SnapshotRecord> {
  const ttls = new Map(leases.map(({ id, ttlSeconds }) => [id, ttlSeconds]));
  for (const { lease, key, revision } of leased.values()) {
    if (!ttls.has(lease)) ttls.set(lease, endedLeaseTtlSeconds);
    const value = Version.encode({ revision, index: restoredEntry.index }).finish();
    yield { key: leaseKey(lease, key), value };
  }
  for (const [id, ttlSeconds] of ttls) {
    yield { key: leaseKey(id), value: StoredLease.encode({ ttlSeconds }).finish() };
  }
}

/** A standby stays one: otherwise it would take writes beside its etcd. */
function restoredUsers(
  { users = toState(noUsers) }: SavedOthers,
  { revision }: SnapshotEnd,
  options: RestoredNodeOptions,
): AuthState {
  const first = {
    mode: StandbyMode.FOLLOWING,
    term: 1,
    lag: undefined,
    snapshotRevision: revision,
  };
  const standby = options.standby || isStandby(users) ? first : undefined;
  const isCurrent = standby !== undefined && users.earlierChanges?.revision === revision;
  return { ...users, standby, earlierChanges: isCurrent ? users.earlierChanges : undefined };
}

/** Tokens of the old cluster don't count in the new one. */
function* userRecords(users: AuthState, random: Random): Iterable<SnapshotRecord> {
  if (users.users.length + users.roles.length === 0 && !users.standby && !users.quotas) return;
  const tokenKey = users.enabled ? random.bytes(tokenKeyBytes) : users.tokenKey;
  yield { key: usersKey, value: AuthState.encode({ ...users, tokenKey }).finish() };
}
