import { KeychainError } from '../../base/errors.js';
import { SnapshotBase, type SnapshotRecord, StoredWatermark } from '../../gen/keychaindb/v1/log.js';
import type { WriteOp } from '../../log/engine.js';
import type { EventLog } from '../../log/event-log.js';
import {
  baseKey,
  metaKey,
  objectPrefix,
  oldChunkPrefix,
  oldChunksOf,
  oldLandmarkPrefix,
  rangeOfPrefix,
  sessionPrefix,
  versionPrefix,
} from '../../log/keys.js';
import { checkedRecords, deleteRecords, entryOf, type Records, recordBase } from './base.js';
import { BaseTally } from './base-tally.js';
import { chunkBytesMax } from './limits.js';
import { watermarkKey } from './node-store.js';
import { hashStored } from './store-hasher.js';
import { objectIn, putObject, putVersion, versionRecordsOf } from './version-record.js';
import { VersionStore } from './version-store.js';

/*
 * 0.1.0 and 0.2.0 keep the newest object of each key, whole blocks, and up to two bases with all objects. The conversion only adds
 * records that these programs never read: the versions, and a base without objects. The blocks stay as they are. So the older program
 * opens the store until the identity says that it is converted. Only then are the old records deleted.
 */

const oldBaseKey = metaKey('base');
const oldStandingKey = metaKey('base-standing');
const oldRanges = [objectPrefix, oldChunkPrefix, oldLandmarkPrefix].map((of) => rangeOfPrefix(of));
/** Bytes of records that the conversion writes in one batch. */
const batchBytes = 2 << 20;

/** The newest base of a store in the old layout. Throws CORRUPT. */
export function readOldBase(store: Pick<Records, 'get'>): Promise<SnapshotBase | undefined> {
  return decodeBase(store, oldBaseKey);
}

async function decodeBase(
  store: Pick<Records, 'get'>,
  key: Uint8Array,
): Promise<SnapshotBase | undefined> {
  const bytes = await store.get(key);
  return bytes && SnapshotBase.decode(bytes);
}

/** Throws CORRUPT. */
export function oldBaseRecords(
  store: Pick<Records, 'scan'>,
  base: SnapshotBase,
): AsyncIterable<SnapshotRecord> {
  async function* chunks(): AsyncIterable<Uint8Array> {
    for await (const [, value] of store.scan(oldChunksOf(entryOf(base).index))) yield value;
  }
  return checkedRecords(base, chunks());
}

/** Adds the records of the present layout. Throws CORRUPT if the old records are damaged, or contradict each other. */
export async function convert(log: EventLog): Promise<void> {
  // An earlier attempt may have left records, and the older program may have run since.
  await deleteConverted(log);
  const batches = new Batches(log);
  // The standing base is the one before the newest, if there are two. With the log after it, it gives all history.
  const only = log.start.index === 0 ? undefined : await readOldBase(log);
  const base = (await decodeBase(log, oldStandingKey)) ?? only;
  if (base === undefined && log.start.index > 0) {
    throw new KeychainError(
      'CORRUPT',
      `no base stands for the log through entry ${log.start.index}`,
    );
  }
  if (base !== undefined) {
    const records: SnapshotRecord[] = [];
    for await (const record of oldBaseRecords(log, base)) {
      const found = objectIn(record);
      if (found === undefined) records.push(record);
      else await batches.add([putObject(...found)]);
    }
    await batches.add(recordBase({ base, records }, undefined, chunkBytesMax));
  }
  for await (const block of log.read(entryOf(base))) {
    await batches.add(versionRecordsOf(block).map(putVersion));
  }
  await batches.flush();
  await compareLayouts(log);
}

async function compareLayouts(log: EventLog): Promise<void> {
  const stored = await log.get(watermarkKey);
  const versions = new VersionStore(log, { cacheBytes: 0 });
  await versions.open(stored === undefined ? 0 : StoredWatermark.decode(stored).index);
  const { hash, watermark } = await hashStored(log, versions);
  const old = new BaseTally();
  for await (const [key, value] of log.scan(objectPrefix, sessionPrefix)) old.take({ key, value });
  if (old.hashAt(watermark) === hash) return;
  throw new LayoutsDiffer(
    'CORRUPT',
    `its objects at entry ${watermark.index} are not those of its log`,
  );
}

/** Every node of a chain may have this fault, so none may give up its store for it. */
export class LayoutsDiffer extends KeychainError {}

/** Takes back a conversion that has failed. */
export async function deleteConverted(log: EventLog): Promise<void> {
  for (const prefix of [versionPrefix, baseKey]) await deleteRecords(log, rangeOfPrefix(prefix));
}

/** Deletes what is left of the old layout in a converted store. */
export async function deleteOldLayout(log: EventLog): Promise<void> {
  for (const range of [...oldRanges, rangeOfPrefix(oldBaseKey)]) {
    if ((await deleteRecords(log, range)) >= batchBytes) await log.reclaim(range);
  }
}

class Batches {
  readonly #log: EventLog;
  #ops: WriteOp[] = [];
  #bytes = 0;

  constructor(log: EventLog) {
    this.#log = log;
  }

  async add(ops: readonly WriteOp[]): Promise<void> {
    for (const op of ops) {
      this.#ops.push(op);
      this.#bytes += op.key.length + (op.type === 'put' ? op.value.length : 0);
    }
    if (this.#bytes >= batchBytes) await this.flush();
  }

  async flush(): Promise<void> {
    if (this.#ops.length > 0) this.#log.record(this.#ops, { sync: false });
    [this.#ops, this.#bytes] = [[], 0];
    await this.#log.settled();
  }
}
