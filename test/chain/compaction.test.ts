import t from 'tap';
import { systemClock } from '../../src/base/clock.js';
import { startState } from '../../src/chain/protocol/start.js';
import { Compaction, compactionDefault } from '../../src/chain/store/compaction.js';
import { LogSummaries } from '../../src/chain/store/log-summaries.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import { BlobEngine } from '../../src/log/engine/blob-engine.js';
import { del, put } from '../../src/log/engine/engine.js';
import { versionKey } from '../../src/log/engine/keys.js';
import { readError } from '../../src/log/engine/rocks-status.js';
import { openLog } from '../../src/log/open-log.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { ManualClock } from '../support/manual-clock.js';
import { timing } from '../support/pure-cluster.js';

const summaries = new LogSummaries(compactionDefault);

t.test(
  'a log that can not be read for want of a file handle is made shorter later, a damaged one never',
  async (t) => {
    for (const [text, again] of [
      ['IO error: While open a file: /d/1.sst: Too many open files', true],
      ['Corruption: block checksum mismatch', false],
    ] as const) {
      const engine = new MemoryEngine();
      const { log, records } = await openLog({ engine, fatal: (error) => t.fail(String(error)) });
      let reads = 0;
      engine.pages = () => {
        reads += 1;
        throw readError(new Error(text));
      };
      const clock = new ManualClock();
      const told: string[] = [];
      const state = startState(identityOf('b'), 1, timing, 0);
      state.ledger.bytes = 1 << 30;
      const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
      const failed = (error: unknown): void => void told.push(String(error));
      const parts = {
        state,
        log,
        records,
        versions,
        summaries,
        clock,
        stored: () => log.settled(),
        give() {},
        failed,
      };
      const compaction = new Compaction(parts, compactionDefault);
      const look = async (): Promise<void> => {
        compaction.tick();
        while (compaction.isRunning) await Promise.resolve();
      };
      await look();
      await look();
      t.equal(reads, 1, 'not at every look');
      t.equal(told.length, 1);
      clock.stall(60_000);
      await look();
      t.equal(reads, again ? 2 : 1, text);
      await compaction.close();
    }
  },
);

for (const [name, fill, bytesPerSecond, diskRoomBytes, restsMs, bytesPerSlice = 0] of [
  ['a compaction keeps to its share', 0.9, 10e6, 1e12, [40, 40]],
  ['a compaction that writes outrun allows no rest', 0.9, 10e6, 1e12, [40, 0], 12e6],
  ['a log above its bound leaves half the time to light writes', 1.1, 10e3, 1e12, [10, 10]],
  ['a log above its bound allows no rest under heavy writes', 1.1, 10e6, 1e12, [0, 0]],
  ['a log above its bound allows no rest without writes', 1.1, 0, 1e12, [0, 0]],
  ['a log above its bound allows no rest on a full disk', 1.1, 10e3, 0, [0, 0]],
] as const) {
  t.test(name, async (t) => {
    const failed = (error: unknown) => t.error(error);
    const { log, records } = await openLog({ engine: new MemoryEngine(), fatal: failed });
    const state = startState(identityOf('b'), 1, timing, 0);
    const { ledger } = state;
    state.space.diskRoomBytes = diskRoomBytes;
    const clock = new ManualClock();
    t.capture(clock, 'after', (milliseconds: number, then: () => void) => {
      clock.stall(milliseconds);
      return systemClock.after(0, then);
    });
    const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
    const rests: number[] = [];
    t.capture(log, 'read', () => []);
    t.capture(versions, 'sweep', async function* () {
      while (rests.length < 3) {
        clock.stall(10);
        if (bytesPerSecond > 0) ledger.last = { generation: 1, index: ledger.last.index + 1 };
        ledger.bytes += bytesPerSlice;
        const before = clock.monotonic();
        yield 0;
        rests.push(clock.monotonic() - before);
      }
    });
    const parts = {
      state,
      log,
      records,
      versions,
      summaries,
      clock,
      stored: () => log.settled(),
      give() {},
      failed,
    };
    const compaction = new Compaction(parts, compactionDefault);
    const run = async () => {
      compaction.dropped();
      compaction.tick();
      while (compaction.isRunning) await new Promise(setImmediate);
    };
    await run();
    log.reset({ generation: 1, index: 1 });
    ledger.last = { generation: 1, index: fill * state.bounds.logEntriesMax };
    ledger.bytes += 10 * bytesPerSecond;
    clock.stall(10_000);
    await run();
    // The first slice also follows the writes that filled the log.
    t.same(rests.slice(1), restsMs);
  });
}

t.test('the rewrite of a large store waits until clients write little', async (t) => {
  const failed = (error: unknown) => t.error(error);
  const { log, records } = await openLog({ engine: new MemoryEngine(), fatal: failed });
  const state = startState(identityOf('b'), 1, timing, 0);
  const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
  versions.index.bytes = 20e9;
  versions.index.live.bytes = 20e9;
  t.capture(versions, 'deleteOldCopies', async () => 15e9);
  const rewrites = t.capture(records, 'reclaim');
  let now = 0;
  const clock = Object.create(systemClock, { monotonic: { value: () => now } });
  const parts = {
    state,
    log,
    records,
    versions,
    summaries,
    stored: () => log.settled(),
    give() {},
    failed,
    clock,
  };
  const compaction = new Compaction(parts, compactionDefault);
  const rewritesAfter = async (bytes: number) => {
    now += 10_000;
    state.ledger.bytes += bytes;
    state.kept = { ...state.kept, base: { ...state.kept.base, bytes: state.ledger.bytes } };
    compaction.tick();
    while (compaction.isRunning) await new Promise(setImmediate);
    return rewrites().length;
  };
  await rewritesAfter(0);
  log.reset({ generation: 1, index: 1 });
  compaction.dropped();
  t.equal(await rewritesAfter(400e6), 0);
  t.equal(await rewritesAfter(1e6), 1);
  t.equal(await rewritesAfter(0), 0, 'once');
});

t.test(
  'blob files are collected when an eighth of the data is garbage, also after a start',
  async (t) => {
    const failed = (error: unknown) => t.error(error);
    const engine = Object.assign(new MemoryEngine(), { blobBytes: 11e9 });
    const { log, records } = await openLog({ engine, fatal: failed });
    log.reset({ generation: 1, index: 1 });
    const state = startState(identityOf('b'), 1, timing, 0);
    const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
    versions.index.bytes = 10e9;
    versions.index.live.bytes = 10e9;
    const collections = t.capture(records, 'collect');
    const parts = {
      state,
      log,
      records,
      versions,
      summaries,
      stored: () => log.settled(),
      give() {},
      failed,
    };
    const compaction = new Compaction({ ...parts, clock: systemClock }, compactionDefault);
    const collectionsAfter = async (sweptBytes: number) => {
      t.capture(versions, 'sweep', () => [sweptBytes]);
      compaction.dropped();
      compaction.tick();
      while (compaction.isRunning) await new Promise(setImmediate);
      return collections().length;
    };
    t.equal(await collectionsAfter(0), 0);
    t.equal(await collectionsAfter(1e9), 1);
    t.equal(await collectionsAfter(1e9), 0);
    state.space.diskRoomBytes = 0;
    t.equal(await collectionsAfter(0), 1, 'a full disk gets all garbage back');
    t.equal(await collectionsAfter(0), 0);
  },
);

for (const [name, diskRoomBytes, writes, gapsMs] of [
  ['defrag leaves the disk to clients between two removals of blob files', 1e12, 4, [200, 200]],
  ['defrag does not rest without writes', 1e12, 0, [40, 40]],
  ['a full disk gets its space back without rests', 0, 4, [40, 40]],
] as const) {
  t.test(name, async (t) => {
    const failed = (error: unknown) => t.error(error);
    const disk = new MemoryEngine();
    const engine = await BlobEngine.open(disk, {
      valueBytesMin: 1,
      batchBytesMin: 0,
      fileBytes: 1,
    });
    engine.allowBlobs();
    const { log, records } = await openLog({ engine, fatal: failed });
    const keys = [1, 2, 3].map((entry) => versionKey(entry, Buffer.from('k'), false));
    for (const key of keys) await engine.write([put(key, Buffer.alloc(100))], { sync: true });
    await engine.write(keys.map(del), { sync: true });
    const clock = new ManualClock();
    const removedAt: number[] = [];
    t.capture(disk.blobFiles, 'remove', async () => {
      removedAt.push(clock.monotonic());
      clock.stall(40);
      state.ledger.last = { generation: 1, index: writes * removedAt.length };
    });
    t.capture(clock, 'after', (milliseconds: number, then: () => void) => {
      clock.stall(milliseconds);
      return systemClock.after(0, then);
    });
    const state = startState(identityOf('b'), 1, timing, 0);
    state.space.diskRoomBytes = diskRoomBytes;
    const versions = new VersionStore({ log, records }, { cacheBytes: 0 });
    const parts = {
      state,
      log,
      records,
      versions,
      summaries,
      clock,
      stored: () => log.settled(),
      give() {},
      failed,
    };
    await new Compaction(parts, compactionDefault).reclaim();
    t.same(
      removedAt.slice(1).map((at, i) => at - (removedAt[i] ?? 0)),
      gapsMs,
    );
  });
}
