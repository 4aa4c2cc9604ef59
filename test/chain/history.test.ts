import t from 'tap';
import { fromMapKey, noBytes, toMapKey } from '../../src/base/bytes.js';
import { commitThrough, emptyLedger, stageBlock } from '../../src/chain/ledger/fold.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import { savedIndexKey } from '../../src/chain/store/saved-index.js';
import { DecisionState, StoredState } from '../../src/chain/store/stored-state.js';
import type { Figures } from '../../src/chain/store/version-figures.js';
import {
  objectIn,
  objectRecordOf,
  versionRecordsOf,
} from '../../src/chain/store/version-record.js';
import { holdMs, VersionStore } from '../../src/chain/store/version-store.js';
import { RangeResponse } from '../../src/gen/etcdserverpb/kv.js';
import { ChainRecord } from '../../src/gen/keychaindb/v1/log.js';
import { encodeBlock, payloadChecksum } from '../../src/log/block.js';
import {
  blockKey,
  indexChunkKey,
  indexPrefix,
  versionKey,
  versionPrefix,
} from '../../src/log/engine/keys.js';
import { type LogBlock, origin } from '../../src/log/event-log.js';
import { openLog } from '../../src/log/open-log.js';
import { operationLimitsDefault } from '../../src/model/operations/limits.js';
import { type LogRecord, writesOf } from '../../src/model/operations/records.js';
import { type Transaction, txnRequestOf } from '../../src/model/operations/transaction.js';
import { txn } from '../../src/model/operations/txn.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { refusal } from '../support/refusal.js';
import { seed } from '../support/seed.js';

/* R20: every state since the beginning of history can be read. The model keeps a copy of each state. */

async function openStore(cacheBytes: number) {
  const engine = new MemoryEngine();
  const { log, records } = await openLog({ engine, fatal: (error) => t.fail(String(error)) });
  const versions = new VersionStore({ log, records }, { cacheBytes, pageBytes: 64 });
  const changes = new CommitChanges(records, versions);
  const ledger = emptyLedger();
  /** By log index. Each entry changes a key, so its revision is one more. */
  const states = [new Map<string, string>()];
  const blocks: LogBlock[] = [];
  const append = (record: LogRecord, state: Map<string, string>): void => {
    const index = ledger.last.index + 1;
    const payload = ChainRecord.encode({ record }).finish();
    const rest = { at: 1, request: undefined, trace: noBytes, isGroup: false, payload };
    const entry = {
      ...rest,
      generation: 1,
      index,
      revision: index + 1,
      checksum: payloadChecksum(payload),
    };
    const block = encodeBlock({ chainId: 1, previous: ledger.last, entries: [entry] });
    log.append([block], versionRecordsOf);
    stageBlock(ledger, block);
    blocks.push(block);
    states.push(state);
  };
  const stage = (name: string, text: string | undefined, lease?: string): void => {
    const [key, version] = [fromMapKey(name), ledger.last.index + 1];
    const written = { key, createRevision: 2, version, lease, replaced: undefined };
    const state = new Map(states.at(-1));
    if (text === undefined) state.delete(name);
    else state.set(name, text);
    const record: LogRecord =
      text === undefined
        ? { $case: 'delete', value: { key, existed: true, replaced: undefined } }
        : { $case: 'put', value: { ...written, value: Buffer.from(text) } };
    append(record, state);
  };
  /** @param to '': through the last key */
  const stageRange = (from: string, to: string): void => {
    const before = [...(states.at(-1) ?? [])];
    const left = before.filter(([name]) => name < from || (to !== '' && name >= to));
    const range = { from: fromMapKey(from), to: fromMapKey(to), keys: before.length - left.length };
    const value = { changes: [], succeeded: true, fingerprint: 1, deletedRanges: [range] };
    if (range.keys > 0) append({ $case: 'txn', value }, new Map(left));
  };
  const commit = (): Promise<void> => {
    commitThrough(ledger, ledger.last, changes);
    changes.committed(ledger, 0);
    return changes.stored();
  };
  const versionCount = (): number =>
    engine.durableKeys.filter(([first]) => first === versionPrefix[0]).length;
  return {
    engine,
    log,
    records,
    versions,
    ledger,
    states,
    blocks,
    stage,
    stageRange,
    commit,
    versionCount,
  };
}

type Store = Awaited<ReturnType<typeof openStore>>;
const names = Array.from({ length: 30 }, (_, i) => `k${i}${i % 3 === 0 ? '\xff' : ''}`);

/** The first difference between the state after an entry and the model. */
async function differenceAt(
  store: Store,
  index: number,
  random: SeededRandom,
): Promise<string | undefined> {
  const [from, to] = [random.pick(['', ...names]), random.pick(names)];
  const range = { from: fromMapKey(from), to: to === 'k1' ? undefined : fromMapKey(to) };
  const options = { limit: 1 + random.int(30), bytesMax: 1 << 20, reverse: random.chance(0.5) };
  const inside = [...(store.states[index] ?? [])]
    .filter(([name]) => name >= from && (to === 'k1' || name < to))
    .sort(([a], [b]) => (a < b === options.reverse ? 1 : -1));
  const state = new StoredState(store.versions, index + 1);
  const { found } = await state.page(range, options);
  const encoded = (await state.encodedPage(range, options, 0)).found;
  const first = await state.encodedPage(range, { ...options, bytesMax: 1 }, options.limit);
  const seen = JSON.stringify([
    state.count(range),
    found.map(([key, { value }]) => [toMapKey(key), toMapKey(value)]),
    RangeResponse.decode(encoded).kvs.map(({ key, value }) => [toMapKey(key), toMapKey(value)]),
    first.totalBytes,
  ]);
  const page = inside.slice(0, options.limit);
  const wanted = JSON.stringify([inside.length, page, page, encoded.length]);
  return seen === wanted ? undefined : `after entry ${index}: ${seen}, not ${wanted}`;
}

for (const cacheBytes of [0, 1_500, 12_000, 1 << 20]) {
  t.test(
    `each state of history stays amid sweeps and restarts, with a cache of ${cacheBytes} bytes`,
    async (t) => {
      t.comment(`seed ${seed}`);
      const random = new SeededRandom(seed);
      const store = await openStore(cacheBytes);
      const differences: (string | undefined)[] = [];
      let start = 0;
      for (let round = 0; round < 40; round += 1) {
        for (let count = 0; count < 20; count += 1) {
          if (random.chance(0.05))
            store.stageRange(random.pick(names), random.pick(['', ...names]));
          const name = random.pick(names);
          const isDeleted = store.states.at(-1)?.has(name) === true && random.chance(0.4);
          const lease = random.chance(0.5) ? undefined : random.pick(['5', '18446744073709551615']);
          store.stage(
            name,
            isDeleted ? undefined : `${round}.${count} `.repeat(random.int(30)),
            lease,
          );
        }
        await store.commit();
        const last = store.ledger.last.index;
        if (random.chance(0.5)) start += random.int(last - start);
        store.log.drop({ generation: 1, index: start });
        for await (const _ of store.versions.sweep(start))
          differences.push(await differenceAt(store, start, random));
        if (random.chance(0.3)) await save(store);
        if (random.chance(0.3)) await store.versions.open(last);
        for (let at = start; at <= last; at += 1)
          differences.push(await differenceAt(store, at, random));
      }
      t.same(
        differences.filter((each) => each !== undefined),
        [],
      );
      for await (const _ of store.versions.sweep(store.ledger.last.index));
      await store.log.close();
      t.equal(store.versionCount(), store.states.at(-1)?.size, 'only the live versions are left');
    },
  );
}

/** Saves the index with one page in each chunk. @param between runs after each chunk */
async function save({ versions, ledger }: Store, between = async (): Promise<void> => undefined) {
  const goesOn = () => between().then(() => true);
  const { watermark, committedRevision: revision } = ledger;
  await versions.save({ entry: watermark.index, revision, chunkBytes: 1, goesOn });
  await versions.deleteOldCopies(async () => true);
}

/** Entries 1 to 4 put a, b and c, and delete b by a range. The index is saved while three more entries write c. */
async function savedStore(): Promise<Store> {
  const store = await openStore(0);
  for (const name of ['a', 'b', 'c']) store.stage(name, name, '7');
  store.stageRange('b', 'c');
  await store.commit();
  await save(store, async () => {
    if (store.ledger.last.index < 7) store.stage('c', `later ${store.ledger.last.index}`);
    await store.commit();
  });
  return store;
}

t.test('a start reads only the records after the saved index', async (t) => {
  const { engine, versions } = await savedStore();
  const described = ({ index } = versions) =>
    ['a', 'b', 'c'].flatMap((name) => [...index.history(name)]);
  const before = described();
  engine.flipByte(versionKey(1, Buffer.from('a'), false), 1);
  t.equal(await versions.open(7), undefined);
  t.equal(before.length, 7);
  t.same(described(), before);
  t.equal(versions.unsaved, 3);
  t.equal(await objectAt(new StoredState(versions, 5), 'b'), undefined);
  await t.rejects(objectAt(new StoredState(versions, 8), 'a'), refusal('CORRUPT'), 'a read checks');
});

t.test('a start reads all records if the saved index is damaged', async (t) => {
  const harms: Record<string, (engine: MemoryEngine) => void> = {
    'a lost chunk': (engine) => engine.lose(indexChunkKey(4, 0)),
    'a changed chunk': (engine) => engine.flipByte(indexChunkKey(4, 0), 1),
    'a changed name': (engine) => engine.flipByte(savedIndexKey, 1),
  };
  for (const [what, harm] of Object.entries(harms)) {
    const { engine, versions } = await savedStore();
    harm(engine);
    t.equal(await versions.open(7), undefined, what);
    t.same([versions.index.versions, versions.unsaved], [7, 7], what);
  }
});

t.test('damage that one start has found is found by the next one, too', async (t) => {
  const store = await openStore(0);
  store.stage('a', 'a');
  await store.commit();
  store.engine.flipByte(versionKey(1, Buffer.from('a'), false), 1);
  await store.versions.open(1);
  await save(store);
  t.match(await store.versions.open(1), /record a\/1\/a/);
});

t.test('a saved index outlasts the sweeps before its entry', async (t) => {
  const store = await savedStore();
  const { log, versions } = store;
  await save(store);
  const entries = ({ index } = versions) =>
    ['a', 'b', 'c'].flatMap((name) => [...index.history(name)].map(({ entry }) => entry).reverse());
  log.drop({ generation: 1, index: 5 });
  await versions.sweep(5).next();
  await versions.open(7);
  t.equal(entries().length, 7, 'after a crash amid a sweep, the next one repeats it');
  for await (const _ of versions.sweep(5));
  t.same([entries(), versions.unsaved], [[1, 5, 6, 7], 3]);
  await versions.open(7);
  t.same([entries(), versions.unsaved, versions.savedThrough], [[1, 5, 6, 7], 3, 7]);
  t.equal(versions.unsavedBytes, 0, 'a start has read no record');
});

t.test('a sweep deletes binary keys, and takes no memory that other writes share', async (t) => {
  const { log, records, versions, stage, commit, versionCount } = await openStore(0);
  const names = ['\0', 'a\x80\xff', 'k'.repeat(4_096)];
  for (const text of ['value', undefined]) for (const name of names) stage(name, text);
  await commit();
  t.equal(versionCount(), 6);
  log.drop({ generation: 1, index: 6 });
  const record = records.write.bind(records);
  const keys: Uint8Array[] = [];
  records.write = (ops) => {
    keys.push(...ops.map(({ key }) => key));
    record(ops, { sync: true });
  };
  for await (const _ of versions.sweep(6));
  t.equal(versionCount(), 0);
  t.same(
    [...new Set(keys.map(({ buffer }) => buffer))].map(({ byteLength }) => byteLength),
    [Buffer.concat(keys).length],
  );
});

t.test('a save replaces the chunks of an interrupted one', async (t) => {
  const store = await savedStore();
  const { log, versions } = store;
  let asked = 0;
  await versions.save({ entry: 7, revision: 8, chunkBytes: 1, goesOn: async () => ++asked < 7 });
  log.drop({ generation: 1, index: 4 });
  for await (const _ of versions.sweep(4));
  await save(store);
  await versions.open(7);
  t.same([versions.savedThrough, versions.index.versions], [7, 5]);
});

t.test('a saved index is deleted, and counts no more, when the log begins after it', async (t) => {
  const { log, records, versions, versionCount } = await savedStore();
  await versions.open(7);
  log.drop({ generation: 1, index: 7 });
  t.equal(versions.unsaved, 7);
  for await (const _ of versions.sweep(7));
  records.write([], { sync: true });
  await log.settled();
  t.equal(versionCount(), 2, 'the deletion of the range is swept, too');
  await versions.open(7);
  t.equal(versions.index.versions, 2);
  t.ok((await versions.deleteOldCopies(async () => true)) > 0);
  for await (const [key] of records.scan(indexPrefix)) t.fail(`chunk ${toMapKey(key)} is left`);
});

t.test('an interrupted save leaves the older copy', async (t) => {
  const { versions } = await savedStore();
  let asked = 0;
  await versions.save({ entry: 7, revision: 8, chunkBytes: 1, goesOn: async () => ++asked < 3 });
  t.ok((await versions.deleteOldCopies(async () => true)) > 0, 'its own chunks are deleted');
  await versions.open(7);
  t.equal(versions.unsaved, 3);
});

async function objectAt(state: StoredState, name: string) {
  const range = { from: Buffer.from(name), to: Buffer.from(`${name}\0`) };
  return (await state.page(range, { limit: 1, bytesMax: 1 })).found[0]?.[1];
}

t.test('a value is stored once, and its block is read as it was written', async (t) => {
  const store = await openStore(0);
  store.stage('a', 'x'.repeat(1_000), '7');
  await store.commit();
  t.ok((store.engine.peek(blockKey(1))?.length ?? Infinity) < 200);
  t.same((await store.log.blockOf(1))?.bytes, store.blocks[0]?.bytes);
  store.engine.lose(versionKey(1, Buffer.from('a'), false));
  await t.rejects(store.log.blockOf(1), refusal('CORRUPT'));
  await t.rejects(store.versions.open(1), refusal('CORRUPT'), 'a missing record is no absent key');
});

t.test('writes fill a quarter of the cache, and misses let it grow', async (t) => {
  const limit = 256 << 10;
  const { versions, stage, commit, ledger } = await openStore(limit);
  for (let key = 0; key < 150; key += 1) stage(`key ${key}`, 'x'.repeat(1_000));
  await commit();
  t.equal(versions.bytes, limit / 4);
  await versions.open(ledger.watermark.index);
  t.ok(versions.bytes <= limit / 4, 'a start takes no more');
  const all = { from: noBytes, to: undefined };
  const list = (purpose?: 'snapshot') =>
    new StoredState(versions, ledger.revision).page(all, { limit: 150, bytesMax: limit }, purpose);
  t.equal((await list('snapshot')).keys, 150);
  t.ok(versions.bytes <= limit / 4, 'nor does a snapshot');
  await list();
  await list();
  const { misses } = versions;
  t.ok(misses > 0);
  await list();
  t.equal(versions.misses, misses, 'now it holds all values');
  t.ok(versions.bytes <= limit);
});

t.test('R6: a cut deletes the versions of its blocks, written or not', async (t) => {
  const store = await openStore(0);
  store.stage('a', 'x'.repeat(100));
  await store.log.settled();
  store.stage('b', 'x'.repeat(100));
  store.log.cut(origin);
  await store.log.settled();
  t.equal(store.versionCount(), 0);
});

t.test('a start keeps a damaged version as one that can not be read', async (t) => {
  const store = await openStore(1 << 20);
  for (const name of ['a', 'b', 'a']) store.stage(name, name);
  await store.commit();
  store.engine.flipByte(versionKey(3, Buffer.from('a'), false), 1);
  t.match(await store.versions.open(3), /record a\/3\/a/);
  const state = new StoredState(store.versions, 4);
  await t.rejects(objectAt(state, 'a'), refusal('CORRUPT'));
  t.match(await objectAt(state, 'b'), { modRevision: 3 });
});

t.test('only the last copy replaces a damaged version, and no decision reads one', async (t) => {
  const { stage, commit, engine, versions } = await openStore(0);
  for (const name of ['a', 'a']) stage(name, name);
  await commit();
  engine.flipByte(versionKey(2, Buffer.from('a'), false), 1);
  await versions.open(2);
  const decided = async (transaction: Transaction, isLastCopy = true) => {
    const keys = new DecisionState(
      versions,
      () => 3,
      () => isLastCopy,
    );
    const { record } = txn.decide(txnRequestOf(transaction), 4, { keys }, operationLimitsDefault);
    if (keys.lacksValues) await keys.load();
    return writesOf(record).map(({ createRevision, version }) => [createRevision, version]);
  };
  const put = { put: 'a', value: 'new' };
  t.same(await decided({ success: [put] }), [[4, 1]], 'the key begins again');
  for (const step of [{ delete: 'a' }, { deleteRange: { prefix: '' } }])
    t.equal((await decided({ success: [step] })).length, 1);
  const withRemedy = { reason: 'CORRUPT', message: /a\/2\/a.*overwrite or delete this key/ };
  await t.rejects(decided({ success: [put] }, false), withRemedy);
  for (const reading of [
    { compare: [{ key: 'a', version: 0 }], success: [put] },
    { compare: [{ keys: { prefix: '' }, version: 0 }], success: [put] },
    { success: [{ ...put, keepLease: true }] },
    { success: [{ get: 'a' }, put] },
    { success: [{ range: { prefix: '', keysOnly: true } }, put] },
  ])
    await t.rejects(decided(reading), withRemedy, JSON.stringify(reading));
  await t.rejects(objectAt(new StoredState(versions, 3), 'a'), withRemedy);
  t.equal(versions.replacedObject('a', { revision: 2, index: 2 }), undefined, 'a watch goes on');
});

t.test('a start in the middle of a sweep brings no deleted key back', async (t) => {
  for (const isRange of [false, true]) {
    for (let batches = 1; batches < 6; batches += 1) {
      const store = await openStore(0);
      // The first key alone has more versions than one batch deletes.
      for (let count = 0; count < 1_500; count += 1) store.stage('a', 'old');
      for (const name of names) store.stage(name, 'old');
      if (isRange) store.stageRange('', '');
      else for (const name of ['a', ...names]) store.stage(name, undefined);
      await store.commit();
      const { index } = store.ledger.last;
      const sweep = store.versions.sweep(index);
      for (let done = 0; done < batches; done += 1) await sweep.next();
      await store.versions.open(index);
      t.equal(store.versions.index.live.keys, 0, `after ${batches} batches`);
    }
  }
});

t.test('a value that comes from the disk late is not cached for another version', async (t) => {
  const store = await openStore(1 << 20);
  for (const text of ['one', 'two', 'six']) store.stage('a', text);
  await store.commit();
  const { versions } = store;
  await save(store);
  await versions.open(3);
  const { index } = versions;
  await versions.object('a', index.find('a', 3) as Figures);
  const loading = versions.object('a', index.find('a', 2) as Figures);
  for (const _ of index.prune(2));
  t.equal(toMapKey((await loading).value), 'one');
  const cached = [...index.history('a')].map((each) => versions.cachedObject(each)?.value);
  t.same(cached, [undefined, Buffer.from('two')]);
});

t.test('a cached value is a copy: the cache moves its bytes', async (t) => {
  const store = await openStore(1_500);
  store.stage('a', 'a'.repeat(100));
  await store.commit();
  const kept = await objectAt(new StoredState(store.versions, 2), 'a');
  for (const name of names) store.stage(name, 'b'.repeat(100));
  await store.commit();
  t.equal(toMapKey(kept?.value ?? noBytes), 'a'.repeat(100));
});

t.test('a version whose record is missing is damage, not an absent key', async (t) => {
  const store = await openStore(0);
  store.stage('a', 'a');
  await store.commit();
  store.engine.lose(versionKey(1, Buffer.from('a'), false));
  await t.rejects(objectAt(new StoredState(store.versions, 2), 'a'), refusal('CORRUPT'));
});

t.test('R22: a decision does not use a loaded value that a commit has replaced', async (t) => {
  const store = await openStore(0);
  const keys = new DecisionState(store.versions, () => store.ledger.committedRevision);
  for (const text of ['old', 'new']) {
    store.stage('a', text);
    await store.commit();
    keys.find('a', 'value');
    t.ok(keys.lacksValues, text);
    await keys.load();
    t.equal(toMapKey(keys.find('a', 'value')?.value ?? noBytes), text);
  }
});

t.test('a key of 0.1.0 names no entry, and gets that of its revision', async (t) => {
  const old = { value: noBytes, createRevision: 3, modRevision: 7, version: 2 };
  t.equal(objectIn(objectRecordOf(Buffer.from('a'), old))?.[1].index, 7);
});

t.test(
  'a list holds its state for a while after its last page, and only at its node',
  async (t) => {
    const [one, other] = [await openStore(0), await openStore(0)];
    one.versions.holds.add(5, 1_000);
    const heldAt = ({ versions }: Store, now: number): number =>
      versions.holds.oldest(now - holdMs);
    t.equal(heldAt(one, holdMs), 5);
    t.equal(heldAt(other, holdMs), Infinity);
    t.equal(heldAt(one, holdMs + 2_000), Infinity);
  },
);
