import { firstValueFrom, Subject } from 'rxjs';
import t from 'tap';
import { assert } from '../../src/base/assert.js';
import { noBytes, toMapKey } from '../../src/base/bytes.js';
import { commitThrough, cutSuffix, emptyLedger, stageBlock } from '../../src/chain/ledger/fold.js';
import { comparePaceDefault, stateEnd } from '../../src/chain/protocol/divergence/comparison.js';
import type { ChainInput } from '../../src/chain/protocol/inputs.js';
import { CommitChanges } from '../../src/chain/store/node-log.js';
import { rememberLedger } from '../../src/chain/store/node-store.js';
import { Replay } from '../../src/chain/store/replay.js';
import { BaseTally } from '../../src/chain/store/state-hash.js';
import {
  hashChunk,
  middleOf,
  readChunk,
  type StateChunk,
  StateScan,
} from '../../src/chain/store/state-scan.js';
import { StoredState } from '../../src/chain/store/stored-state.js';
import { encodeVersion, versionRecordsOf } from '../../src/chain/store/version-record.js';
import { VersionStore } from '../../src/chain/store/version-store.js';
import type { EntryId, SnapshotRecord } from '../../src/gen/keychaindb/v1/log.js';
import {
  afterKey,
  objectKey,
  objectPrefix,
  sessionPrefix,
  usersKey,
  versionKey,
} from '../../src/log/engine/keys.js';
import { seal } from '../../src/log/engine/record.js';
import type { EventLog, LogBlock } from '../../src/log/event-log.js';
import { openLog } from '../../src/log/open-log.js';
import type { Records } from '../../src/log/records.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { ManualClock } from '../support/manual-clock.js';
import { history } from '../support/random-history.js';
import { refusal } from '../support/refusal.js';

const fatal = (error: unknown): void => {
  throw error;
};

/** A store that commits when the test says so. */
class Store {
  readonly engine = new MemoryEngine();
  readonly ledger = emptyLedger();
  log!: EventLog;
  records!: Records;
  #changes: CommitChanges | undefined;
  versions = new VersionStore(this, { cacheBytes: 0 });
  readonly committed = {
    watermark: () => this.ledger.watermark,
    state: () => new StoredState(this.versions, this.ledger.committedRevision),
  };

  async open(): Promise<this> {
    ({ log: this.log, records: this.records } = await openLog({ engine: this.engine, fatal }));
    this.versions = new VersionStore(this, { cacheBytes: 1 << 20 });
    this.#changes = new CommitChanges(this.records, this.versions);
    return this;
  }

  /** Puts blocks into the log and on the disk, as every serving member does before any of them is committed. */
  async append(blocks: readonly LogBlock[]): Promise<void> {
    this.log.append(blocks, versionRecordsOf);
    for (const block of blocks) stageBlock(this.ledger, block);
    await this.log.settled();
  }

  commit(through: EntryId): void {
    if (this.#changes === undefined) throw new Error('not open');
    commitThrough(this.ledger, through, this.#changes);
    this.#changes.committed(
      { ...emptyLedger(), watermark: through, historyFrom: 1, committedRevision: 0 },
      0,
    );
    this.#changes.store();
  }

  /** The key of an object that is stored. */
  anObject(): Uint8Array {
    const { index } = this.versions;
    const names = Array.from({ length: 12 }, (_, i) => `key-${i}`);
    const name = names.find((each) => index.find(each) !== undefined);
    if (name === undefined) throw new Error('there is none');
    return versionKey(index.find(name)?.entry ?? 0, Buffer.from(name), false);
  }

  read(from = objectPrefix, records = 1_000, to = stateEnd): Promise<StateChunk> {
    const limits = { records, bytes: 1 << 20 };
    return readChunk(this.records, { from, to }, limits, this.committed);
  }
}

const newer = (a: EntryId, b: EntryId): EntryId => (a.index > b.index ? a : b);

t.test('parts that were read at any moments amid commits hash the same at one entry', async (t) => {
  let rolled = 0;
  for (let seed = 1; seed <= 60; seed += 1) {
    const random = new SeededRandom(seed);
    const stores = [await new Store().open(), await new Store().open()] as const;
    const blocks = history(random, 40);
    for (const store of stores) await store.append(blocks);
    // Each store commits at its own pace, while its parts are read.
    const committing = stores.map(async (store) => {
      const pace = random.fork();
      for (const { end } of blocks) {
        if (pace.chance(0.6)) store.commit(end);
        for (let i = pace.int(12); i > 0; i -= 1) await Promise.resolve();
      }
      store.commit(blocks.at(-1)?.end ?? emptyLedger().last);
    });
    let from: Uint8Array = objectPrefix;
    for (let part = 0; ; part += 1) {
      const own = await stores[1].read(from, 1 + random.int(6));
      for (let i = random.int(20); i > 0; i -= 1) await Promise.resolve();
      const theirs = await stores[0].read(from, 1 + random.int(9), own.range.to);
      const at = newer(own.range.through, theirs.range.through);
      const { to } = theirs.range;
      const [a, b] = await Promise.all([
        hashChunk(stores[0].log, theirs, at),
        hashChunk(stores[1].log, own, at, to),
      ]);
      if (at.index > own.range.through.index) rolled += 1;
      t.ok(a?.hash !== undefined && a.hash === b?.hash, `seed ${seed}, part ${part}`);
      if (Buffer.compare(to, stateEnd) === 0) break;
      from = to;
    }
    await Promise.all(committing);
  }
  t.ok(rolled > 50, `${rolled} parts were brought to a later entry`);
});

t.test('R18: a node hashes its own part at the entry that its neighbour names', async (t) => {
  const store = await new Store().open();
  const blocks = history(new SeededRandom(1), 10);
  await store.append(blocks);
  const inputs = new Subject<ChainInput>();
  const committed = { ...store.committed, stored: () => store.log.settled() };
  const { effects } = new StateScan(
    store,
    new ManualClock(),
    comparePaceDefault,
    committed,
    (input) => inputs.next(input),
  );
  for (const { end } of blocks.slice(0, 5)) store.commit(end);
  effects.readRange({ type: 'readRange', nonce: 1, from: objectPrefix, to: stateEnd });
  await firstValueFrom(inputs);
  store.commit(store.ledger.last);
  await store.log.settled();
  const theirs = await hashChunk(store.log, await store.read(), store.ledger.last);
  assert(theirs !== undefined, 'the log reaches back');
  effects.rollRange({ type: 'rollRange', nonce: 1, theirs });
  t.match(await firstValueFrom(inputs), { type: 'RangeRolled', own: theirs });
});

t.test('a started node has the leases and users that the log gives', async (t) => {
  let attached = 0;
  let added = 0;
  for (let seed = 1; seed <= 30; seed += 1) {
    const store = await new Store().open();
    const blocks = history(new SeededRandom(seed), 40);
    await store.append(blocks);
    // Entries that are not committed are staged again.
    for (const { end } of blocks.slice(0, 10 + seed)) store.commit(end);
    await store.log.settled();
    const { leases, users, committedUsers } = await rememberLedger(store);
    t.same(leases, store.ledger.leases, `seed ${seed}`);
    const of = { users, committedUsers };
    t.same(of, { users: store.ledger.users, committedUsers: store.ledger.committedUsers });
    added += users.revision === committedUsers.revision ? 0 : committedUsers.users.size;
    attached += leases.attached.size;
    cutSuffix(store.ledger, store.ledger.watermark);
    t.equal(store.ledger.leases.staged.size + store.ledger.leases.attaching.size, 0);
    t.equal(store.ledger.users, store.ledger.committedUsers);
  }
  t.ok(added > 5, `${added} users were there while others were not committed`);
  t.ok(attached > 30, `${attached} keys belonged to leases`);
});

t.test('a base holds the leases, and a replay begins with them', async (t) => {
  const store = await new Store().open();
  const blocks = history(new SeededRandom(5), 40);
  await store.append(blocks);
  store.commit(blocks.at(-1)?.end ?? emptyLedger().last);
  await store.log.settled();
  const { watermark: at, leases, committedUsers, epochRanges } = store.ledger;
  const tally = new BaseTally();
  const records: SnapshotRecord[] = [];
  for await (const [key, value] of store.records.scan(usersKey, sessionPrefix)) {
    records.push({ key, value });
    t.ok(tally.take({ key, value }));
  }
  const { sessions } = tally;
  const stateHash = tally.hashAt(at);
  const base = { ...{ at, chunks: 1, objects: 0, sessions, time: 0 }, revision: 0 };
  const replay = new Replay();
  await replay.beginWith({ ...base, stateHash, epochRanges }, records);
  t.ok(leases.attached.size > 0);
  t.same(replay.ledger.leases, leases);
  t.ok(committedUsers.revision > 1);
  t.same(replay.ledger.committedUsers, committedUsers);
});

t.test('one object that is another one, or is missing, makes another hash', async (t) => {
  const blocks = history(new SeededRandom(1), 30);
  const hashes = new Set<string>();
  for (const harm of ['none', 'other', 'missing', 'added'] as const) {
    const store = await new Store().open();
    await store.append(blocks);
    store.commit(blocks.at(-1)?.end ?? emptyLedger().last);
    await store.log.settled();
    const some = store.anObject();
    const written = {
      value: Buffer.from('A'),
      revision: 1,
      index: 1,
      createRevision: 1,
      version: 1,
      replaced: undefined,
    };
    const extra = Buffer.from('key-00');
    const record = harm === 'added' ? versionKey(1, extra, false) : some;
    if (harm === 'missing') store.engine.lose(record);
    else if (harm !== 'none')
      store.engine.replace(record, seal(record, encodeVersion(extra, 1, written)));
    // No tally is stored for this entry, so the index takes the records as they are.
    await store.versions.open(store.ledger.last.index + 1);
    const chunk = await store.read();
    hashes.add((await hashChunk(store.log, chunk, chunk.range.through))?.hash ?? '');
  }
  t.equal(hashes.size, 4);
});

t.test('a damaged record is named; a log that lost its beginning gives no hash', async (t) => {
  const store = await new Store().open();
  const blocks = history(new SeededRandom(2), 10);
  await store.append(blocks);
  store.commit(blocks[4]?.end ?? emptyLedger().last);
  await store.log.settled();
  const chunk = await store.read();
  store.commit(blocks[9]?.end ?? emptyLedger().last);
  store.log.drop(blocks[7]?.end ?? emptyLedger().last);
  await store.log.settled();
  await t.rejects(hashChunk(store.log, chunk, store.ledger.watermark), { name: 'BlocksDropped' });
  store.engine.flipByte(store.anObject(), 1);
  await t.rejects(store.read(), refusal('CORRUPT'));
});

t.test('halving a part ends at one key, without the gaps beside it', async (t) => {
  const store = await new Store().open();
  await store.append(history(new SeededRandom(1), 40));
  store.commit(store.ledger.last);
  await store.log.settled();
  const key = objectKey(store.anObject().subarray(versionKey(0, noBytes, false).length));
  let [from, to]: [Uint8Array, Uint8Array] = [objectPrefix, stateEnd];
  for (;;) {
    const middle = middleOf(await store.read(from, 1_000, to), to);
    if (middle === undefined) break;
    if (Buffer.compare(key, middle) < 0) to = middle;
    else from = middle;
  }
  t.same([from, to].map(toMapKey), [key, afterKey(key)].map(toMapKey));
});
