import { randomBytes } from 'node:crypto';
import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { commitThrough, emptyLedger, stageBlock } from '../../src/chain/ledger/fold.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import type { Figures } from '../../src/chain/store/version-figures.js';
import {
  encodeVersion,
  uncopiedValueBytesMin,
  versionRecordsOf,
} from '../../src/chain/store/version-record.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { ChainRecord, Envelope } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, origin, payloadChecksum } from '../../src/log/block.js';
import { BlobEngine, blobOptionsDefault } from '../../src/log/engine/blob-engine.js';
import { versionKey } from '../../src/log/engine/keys.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';

/* A long value goes from its block to the blob file without a copy. The stored bytes are those of any other version. */

const puts = [
  { name: 'short', bytes: uncopiedValueBytesMin - 1 },
  { name: 'long', bytes: uncopiedValueBytesMin },
  { name: 'leased', bytes: 50_000, lease: String(2n ** 62n) },
  { name: 'long key'.repeat(600), bytes: 20_000 },
].map(({ name, bytes, lease }) => ({
  key: Buffer.from(name),
  value: randomBytes(bytes),
  createRevision: 2,
  version: 1,
  replaced: undefined,
  lease,
}));

const block = encodeBlock({
  chainId: 1,
  previous: origin,
  entries: puts.map((value, at) => {
    const payload = ChainRecord.encode({ record: { $case: 'put', value } }).finish();
    const place = { generation: 1, index: at + 1, revision: at + 2 };
    return { ...Envelope.decode(noBytes), ...place, payload, checksum: payloadChecksum(payload) };
  }),
});

async function stored(batchBytesMin: number) {
  const disk = new MemoryEngine();
  const engine = await BlobEngine.open(disk, { ...blobOptionsDefault, batchBytesMin });
  engine.allowBlobs();
  const appends = t.capture(disk.blobFiles, 'append', disk.blobFiles.append);
  const { log, records } = await openLog({ engine, fatal: (error) => t.fail(String(error)) });
  log.append([block], versionRecordsOf);
  await log.settled();
  return { log, records, appended: appends().flatMap(({ args }) => args[2]) };
}

t.test('a blob file takes the long values from the memory of their block', async (t) => {
  const { appended } = await stored(0);
  const views = appended.filter(({ buffer }) => buffer === block.bytes.buffer);
  for (const { value } of puts.slice(1)) t.ok(views.some((view) => value.equals(view)));
});

for (const [place, batchBytesMin] of [
  ['a blob file', 0],
  ['the keyspace', Infinity],
] as const) {
  t.test(`${place} has the usual records, and gives the block back`, async (t) => {
    const { log, records, appended } = await stored(batchBytesMin);
    t.equal(appended.length > 0, batchBytesMin === 0);
    for (const [at, put] of puts.entries()) {
      const record = await records.get(versionKey(at + 1, put.key, false));
      t.ok(encodeVersion(put.key, at + 2, put).equals(record ?? noBytes));
    }
    const [read] = await log.readFromDisk(origin, puts.length);
    t.equal(Buffer.compare(read?.bytes ?? noBytes, block.bytes), 0);
  });
}

t.test('a commit puts the whole record of a long value into the cache', async (t) => {
  const { log, records } = await stored(0);
  const versions = new VersionStore({ log, records }, { cacheBytes: 16 << 20 });
  const ledger = emptyLedger();
  const granted = { ttlSeconds: 5, keys: new Set<string>() };
  ledger.leases.granted.set(String(2n ** 62n), granted);
  stageBlock(ledger, block);
  commitThrough(ledger, block.end, new CommitChanges(records, versions));
  for (const [at, put] of puts.entries()) {
    const version = versions.index.find(put.key.toString()) as Figures;
    t.ok(
      encodeVersion(put.key, at + 2, put).equals(
        versions.cachedRecord(version.ticket, 0, version.bytes) ?? noBytes,
      ),
    );
    t.ok(put.value.equals(versions.cachedObject(version)?.value ?? noBytes));
  }
});
