import { deepEqual } from 'node:assert/strict';
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { commitThrough, emptyLedger, stageBlock } from '../../src/chain/ledger/fold.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import type { Figures } from '../../src/chain/store/version-figures.js';
import { versionRecordsOf } from '../../src/chain/store/version-record.js';
import { type Purpose, VersionStore } from '../../src/chain/store/version-store.js';
import { ChainRecord, Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, origin, payloadChecksum } from '../../src/log/block.js';
import { BlobEngine } from '../../src/log/engine/blob-engine.js';
import { addressOf, referenceAt } from '../../src/log/engine/blob-reference.js';
import { versionKey } from '../../src/log/engine/keys.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { refusal } from '../support/refusal.js';

/* Decision 68: the index knows where a value lies in the blob files. */

const textOf = (name: string) => name.padEnd(name === 's' ? 1 : 200, name);
const recordOfA = versionKey(1, Buffer.from('a'), false);

function blockOf(letters: string, text: typeof textOf) {
  const entries = [...letters].map((name, at) => {
    const content = { key: Buffer.from(name), value: Buffer.from(text(name)) };
    const value = { ...content, createRevision: 2, version: 1, replaced: undefined };
    const payload = ChainRecord.encode({ record: { $case: 'put', value } }).finish();
    const place = { generation: 1, index: at + 1, revision: at + 2 };
    return { ...Envelope.decode(noBytes), ...place, payload, checksum: payloadChecksum(payload) };
  });
  return encodeBlock({ chainId: 1, previous: origin, entries });
}

/** A store without a value cache, with one entry for each letter. Only the value of s is too small for the blob file. */
async function storeWith(letters: string, { replacesCutEntries = false } = {}) {
  const disk = new MemoryEngine();
  const options = { valueBytesMin: 100, batchBytesMin: 0, fileBytes: 10_000 };
  const engine = await BlobEngine.open(disk, options);
  engine.allowBlobs();
  const { log, records } = await openLog({ engine, fatal: (error) => t.fail(String(error)) });
  const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
  const ledger = emptyLedger();
  if (replacesCutEntries) {
    log.append([blockOf(letters, (name) => textOf(name).toUpperCase())], versionRecordsOf);
    await log.settled();
    log.cut(origin);
  }
  const block = blockOf(letters, textOf);
  stageBlock(ledger, block);
  log.append([block], () => versionRecordsOf(block, ledger.staged[0]?.entries));
  if (!replacesCutEntries) await log.settled();
  commitThrough(ledger, block.end, new CommitChanges(records, versions));
  const gets = t.capture(disk, 'get', disk.get);
  const reads = t.capture(disk.blobFiles, 'read', disk.blobFiles.read);
  /** Checks the values, and counts the calls to the keyspace and to the files. */
  const costOf = async (names: string, purpose: Purpose = 'key') => {
    for (const reset of [gets, reads]) reset();
    const located = [...names].map((name) => [name, versions.index.find(name) as Figures] as const);
    const objects = await versions.objects(located, purpose);
    const texts = objects.map(({ value }) => Buffer.from(value).toString());
    deepEqual(texts, [...names].map(textOf));
    return { gets: gets().length, reads: reads().length };
  };
  return { disk, log, records, versions, costOf };
}

const oneRead = { gets: 0, reads: 1 };

t.test('a miss takes one read, also after a start with or without a saved index', async (t) => {
  const { versions, costOf } = await storeWith('abc');
  t.same(await costOf('b'), oneRead);
  await versions.open(3);
  t.same(await costOf('b'), oneRead);
  await versions.save({ entry: 3, revision: 4, chunkBytes: 1, goesOn: async () => true });
  await versions.open(3);
  t.equal(versions.savedThrough, 3);
  t.same(await costOf('c'), oneRead);
});

t.test('neighbours share a read in any order, and distant values do not', async (t) => {
  const { costOf } = await storeWith('abcsdefghij');
  t.same(await costOf('dab', 'list'), oneRead);
  t.same(await costOf('jsa', 'list'), { gets: 1, reads: 2 });
});

t.test('the first read of a moved value learns its new address', async (t) => {
  const { disk, records, versions, costOf } = await storeWith('abca');
  for await (const _ of versions.sweep(4));
  await records.collect({ isAll: true, goesOn: () => true });
  t.same(await disk.blobFiles.list(), [2]);
  t.same(await costOf('b'), { gets: 1, reads: 1 });
  t.same(await costOf('b'), oneRead);
  t.equal(records.damage, undefined);
});

t.test('a wrong address gives no wrong value, and is no damage', async (t) => {
  const { records, versions, costOf } = await storeWith('abc');
  const { index } = versions;
  const ofB = index.find('b')?.address ?? 0;
  for (const address of [ofB, ofB + 5_000]) {
    index.update('a', 1, (version) => Object.assign(version, { address }));
    t.same(await costOf('a'), { gets: 1, reads: 2 });
  }
  t.equal(records.damage, undefined);
});

t.test('a commit before the sync shows no value of the entries that were cut', async (t) => {
  const { log, costOf } = await storeWith('as', { replacesCutEntries: true });
  t.equal(log.synced.index, 0, 'the disk still has the old entries');
  t.same(await costOf('as'), { gets: 2, reads: 1 });
  t.same(await costOf('a'), oneRead);
});

t.test('a get reports a changed value and a missing file', async (t) => {
  const { disk, records, costOf } = await storeWith('abc');
  disk.flipByte(recordOfA, 50);
  await t.rejects(costOf('a'), refusal('CORRUPT'));
  await disk.blobFiles.remove(1);
  await t.rejects(costOf('b'), refusal('CORRUPT'));
  t.match(records.damage, /values-000001 is missing/);
});

t.test('a comparison finds a lost reference, which a get does not need', async (t) => {
  const { disk, costOf } = await storeWith('abc');
  disk.lose(recordOfA);
  t.same(await costOf('a'), oneRead);
  await t.rejects(costOf('a', 'comparison'), refusal('CORRUPT'));
});

t.test('a place that does not fit into a number has no address', async (t) => {
  const last = { file: 2 ** 25 - 1, offset: 2 ** 28 - 1, length: 1 };
  t.same(referenceAt({ address: addressOf(last), length: 1 }), last);
  t.equal(addressOf({ ...last, file: 2 ** 25 }), 0);
  t.equal(addressOf({ ...last, file: 1, offset: 2 ** 28 }), 0);
});
