import { KeychainError } from '../../base/errors.js';
import type { SnapshotBase, SnapshotRecord } from '../../gen/keychaindb/v1/log.js';
import { bytesOf, type WriteOp } from '../../log/engine/engine.js';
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
} from '../../log/engine/keys.js';
import { type EventLog, refuseDropped } from '../../log/event-log.js';
import type { Store } from '../../log/open-log.js';
import type { Records } from '../../log/records.js';
import {
  checkedRecords,
  chunkBytesMax,
  deleteRecords,
  entryOf,
  readBase,
  recordBase,
  revisionOfBase,
} from './base.js';
import { readWatermark } from './node-store.js';
import { BaseTally, hashStored } from './state-hash.js';
import { pagesOfState, StoredState } from './stored-state.js';
import { objectIn, objectRecordOf, putObject, putVersions } from './version-record.js';
import { VersionStore } from './version-store.js';

/*
 * 0.1.0 and 0.2.0 keep the newest object of each key, whole blocks, and up to two bases with all objects. The conversion only adds
 * records that these programs never read: the versions, and a base without objects. The blocks stay as they are. So the older program
 * opens the store until the identity says that it is converted. Only then are the old records deleted.
 */

const oldBaseKey = metaKey('base');
const oldStandingKey = metaKey('base-standing');
/** Bytes of records that the conversion writes in one batch. */
const batchBytes = 2 << 20;

/** The newest base of a store in the old layout. Throws CORRUPT. */
export function readOldBase(store: Pick<Records, 'get'>): Promise<SnapshotBase | undefined> {
  return readBase(store, oldBaseKey);
}

/** Throws CORRUPT. */
export function oldBaseRecords(
  store: Pick<Records, 'scan'>,
  base: SnapshotBase,
): AsyncIterable<SnapshotRecord> {
  return checkedRecords(base, store.scan(oldChunksOf(entryOf(base).index)));
}

/**
 * Adds the records of the present layout. Throws CORRUPT if the old records are damaged. If they contradict each other, it throws
 * INTERNAL: every node of a chain may have that fault, so none may give up its store for it.
 * @param before awaited before the first new record
 */
export async function convert(
  store: Store,
  dir: string,
  before?: () => Promise<void>,
): Promise<void> {
  const { log, records } = store;
  // An earlier attempt may have left records, and the older program may have run since. Their space is needed again.
  await deleteConverted(records);
  if (log.last.index > 0) await before?.();
  let bytes = 0;
  for await (const ops of convertedRecords(store)) {
    records.write(ops, { sync: false, waits: true });
    bytes += bytesOf(ops);
    if (bytes < batchBytes) continue;
    await records.settled();
    bytes = 0;
  }
  await records.settled();
  const versions = new VersionStore(store, { cacheBytes: 0 });
  await versions.open((await readWatermark(records)).index);
  const { hash, watermark } = await hashStored(store, versions);
  const old = new BaseTally();
  for await (const [key, value] of records.scan(objectPrefix, sessionPrefix))
    old.take({ key, value });
  if (old.hashAt(watermark) === hash) return;
  await deleteConverted(records);
  const message = `the store in ${dir} can't be converted: its objects at entry ${watermark.index} are not those of its log. The older program still opens it. If other members serve, start this one with an empty data directory`;
  throw new KeychainError('INTERNAL', message);
}

async function* convertedRecords({ log, records }: Store): AsyncIterable<readonly WriteOp[]> {
  const { index } = log.start;
  // The standing base is the one before the newest, if there are two. With the log after it, it gives all history.
  const only = index === 0 ? undefined : await readOldBase(records);
  const base = (await readBase(records, oldStandingKey)) ?? only;
  if (base !== undefined) {
    const others: SnapshotRecord[] = [];
    for await (const record of oldBaseRecords(records, base)) {
      const found = objectIn(record);
      if (found === undefined) others.push(record);
      else yield [putObject(...found)];
    }
    yield recordBase({ base, records: others }, undefined, chunkBytesMax);
  } else if (index > 0) {
    throw new KeychainError('CORRUPT', `no base stands for the log through entry ${index}`);
  }
  for await (const block of log.read(entryOf(base))) yield putVersions(block);
}

/** The chunks of a snapshot for a follower before 0.3.0: the objects at a base in the order of their keys, which it searches them by. */
export async function* objectsAt(
  { log, versions, chunkBytes }: { log: EventLog; versions: VersionStore; chunkBytes: number },
  base: SnapshotBase,
): AsyncIterable<readonly SnapshotRecord[]> {
  const state = new StoredState(versions, revisionOfBase(base));
  const check = (): void => refuseDropped(log, entryOf(base));
  for await (const page of pagesOfState(state, { bytesMax: chunkBytes }, check)) {
    yield page.map(([key, object]) => objectRecordOf(key, object));
  }
}

function deleteConverted(records: Records): Promise<void> {
  return freeRecords(records, [versionPrefix, baseKey]);
}

/** Deletes what is left of the old layout in a converted store. */
export function deleteOldLayout(records: Records): Promise<void> {
  return freeRecords(records, [objectPrefix, oldChunkPrefix, oldLandmarkPrefix, oldBaseKey]);
}

async function freeRecords(records: Records, prefixes: readonly Uint8Array[]): Promise<void> {
  for (const prefix of prefixes) {
    const range = rangeOfPrefix(prefix);
    if ((await deleteRecords(records, range)) >= batchBytes) await records.reclaim(range);
  }
}
