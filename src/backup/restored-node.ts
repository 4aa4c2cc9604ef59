import { toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import { recordLevelKnown } from '../base/record-level.js';
import { deleteRecords, recordBase } from '../chain/store/base.js';
import { chunkBytesMax } from '../chain/store/limits.js';
import { epochRangesKey, recordWatermark } from '../chain/store/node-store.js';
import { putObject } from '../chain/store/version-record.js';
import { isIn, namesOf } from '../data/key-range.js';
import { AuthState } from '../gen/keychaindb/v1/auth.js';
import type { SavedKeys, SavedOthers, SnapshotEnd } from '../gen/keychaindb/v1/backup.js';
import {
  type DeletedRange,
  EpochRanges,
  type SnapshotRecord,
  StoredLease,
  Version,
} from '../gen/keychaindb/v1/log.js';
import { DataFolder, formatOfRecords, makeFolder } from '../log/data-folder.js';
import type { WriteOp } from '../log/engine.js';
import type { EventLog } from '../log/event-log.js';
import {
  endOfPrefix,
  leaseKey,
  rangeOfPrefix,
  usersKey,
  versionKey,
  versionPrefix,
} from '../log/keys.js';
import { openLog } from '../log/open-log.js';
import { RocksEngine } from '../log/rocks-engine.js';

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
}

/** Makes the store of a node from the parts of a snapshot. */
export class RestoredNode {
  readonly #folder: DataFolder;
  readonly #log: EventLog;
  readonly #random: Random;
  /** Keys that belong to a lease. */
  readonly #leased = new Map<string, Leased>();

  private constructor(folder: DataFolder, log: EventLog, random: Random) {
    this.#folder = folder;
    this.#log = log;
    this.#random = random;
  }

  static async open(options: RestoredNodeOptions): Promise<RestoredNode> {
    const { dir, id, clusterId, random, fatal } = options;
    await makeFolder(dir);
    const folder = await DataFolder.open({
      ...{ dir, kind: 'node', id, random },
      openEngine: (at) => RocksEngine.open(at),
    });
    await folder.bindCluster(clusterId);
    await folder.raiseFormat(formatOfRecords(recordLevelKnown));
    await folder.switchToVersions();
    const { log } = await openLog({ engine: folder.engine, fatal });
    return new RestoredNode(folder, log, random);
  }

  get storeId(): Uint8Array {
    return this.#folder.storeId;
  }

  /** Later parts replace earlier ones. */
  async take({ put, deleted }: SavedKeys): Promise<void> {
    const ops: WriteOp[] = [];
    for (const { key, value, revision, createRevision, version, lease } of put) {
      const object = { value, createRevision, modRevision: revision, version, lease };
      ops.push(putObject(key, { ...object, index: restoredEntry.index }));
      if (lease === undefined) this.#leased.delete(toMapKey(key));
      else this.#leased.set(toMapKey(key), { key: new Uint8Array(key), lease, revision });
    }
    for (const key of deleted) {
      ops.push({ type: 'del', key: versionKey(restoredEntry.index, key, false) });
      this.#leased.delete(toMapKey(key));
    }
    this.#log.record(ops, { sync: false });
    await this.#log.settled();
  }

  async deleteRange(range: DeletedRange): Promise<void> {
    const { from, to } = range;
    const { index } = restoredEntry;
    const lt = to.length === 0 ? endOfPrefix(versionPrefix) : versionKey(index, to, false);
    await deleteRecords(this.#log, { gte: versionKey(index, from, false), lt });
    const names = namesOf(range);
    for (const name of this.#leased.keys()) if (isIn(names, name)) this.#leased.delete(name);
  }

  /**
   * Makes the store whole. Throws CORRUPT if the keys are not as many as the snapshot says.
   * @param revision of the restored data, and where history begins
   */
  async finish(others: SavedOthers, end: SnapshotEnd, revision: number): Promise<void> {
    let keys = 0;
    for await (const page of this.#log.sealedPages(rangeOfPrefix(versionPrefix)))
      keys += page.length;
    if (keys !== end.keys) {
      const message = `the snapshot says that it has ${end.keys} keys, and it has ${keys}: take another backup`;
      throw new KeychainError('CORRUPT', message);
    }
    const records = [...this.#leases(others), ...this.#users(others)];
    records.sort((a, b) => Buffer.compare(a.key, b.key));
    const { generation, index } = restoredEntry;
    const epochRanges = [{ generation, first: index, last: index }];
    const figures = { chunks: 0, objects: keys, sessions: 0, stateHash: '' };
    const base = { ...figures, at: restoredEntry, time: end.at, revision, epochRanges };
    this.#log.record(
      [
        ...records.map((record): WriteOp => ({ type: 'put', ...record })),
        ...recordBase({ base, records }, undefined, chunkBytesMax),
        recordWatermark(restoredEntry, revision, revision),
        { type: 'put', key: epochRangesKey, value: EpochRanges.encode({ epochRanges }).finish() },
      ],
      { sync: true },
    );
    this.#log.reset(restoredEntry);
    await this.#log.settled();
  }

  close(): Promise<void> {
    return this.#log.close();
  }

  *#leases({ leases }: SavedOthers): Iterable<SnapshotRecord> {
    const ttls = new Map(leases.map(({ id, ttlSeconds }) => [id, ttlSeconds]));
    for (const { lease, key, revision } of this.#leased.values()) {
      if (!ttls.has(lease)) ttls.set(lease, endedLeaseTtlSeconds);
      const value = Version.encode({ revision, index: restoredEntry.index }).finish();
      yield { key: leaseKey(lease, key), value };
    }
    for (const [id, ttlSeconds] of ttls) {
      yield { key: leaseKey(id), value: StoredLease.encode({ ttlSeconds }).finish() };
    }
  }

  /** Tokens of the old cluster don't count in the new one. */
  *#users({ users }: SavedOthers): Iterable<SnapshotRecord> {
    if (users === undefined || (users.users.length === 0 && users.roles.length === 0)) return;
    const tokenKey = users.enabled ? this.#random.bytes(tokenKeyBytes) : users.tokenKey;
    yield { key: usersKey, value: AuthState.encode({ ...users, tokenKey }).finish() };
  }
}

interface Leased {
  readonly key: Uint8Array;
  readonly lease: string;
  readonly revision: number;
}
