import t from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import type { Page, StoredRecord } from '../../src/log/engine/engine.js';
import { versionKey } from '../../src/log/engine/keys.js';
import { seal } from '../../src/log/engine/record.js';
import { readVersions } from '../../src/log/read-versions.js';
import { key } from './support.js';

/** 400 versions, in pages of ten. The value of each one is its key. */
class Store {
  readonly calls = { gets: 0, pages: 0 };
  readonly records: StoredRecord[];
  readablePages = Infinity;

  constructor(keysInEntry = 1) {
    this.records = Array.from({ length: 400 }, (_, at) => {
      const name = versionKey(1 + Math.floor(at / keysInEntry), key(`k${1_000 + at}`), false);
      return [name, seal(name, name)];
    });
  }

  /** Forty keys, against the order of the store. */
  keys(step: number): Uint8Array[] {
    const all = this.records.filter((_, at) => at % step === 0).map(([name]) => name);
    return all.slice(0, 40).reverse();
  }

  async get(wanted: Uint8Array): Promise<Uint8Array | undefined> {
    this.calls.gets += 1;
    return this.records.find(([name]) => Buffer.compare(name, wanted) === 0)?.[1];
  }

  async *pages({ gte, lt }: { gte: Uint8Array; lt: Uint8Array }): AsyncIterable<Page> {
    const left = this.records.filter(
      ([name]) => Buffer.compare(name, gte) >= 0 && Buffer.compare(name, lt) < 0,
    );
    while (left.length > 0) {
      if (this.calls.pages === this.readablePages) throw new KeychainError('CORRUPT', 'a table');
      this.calls.pages += 1;
      yield left.splice(0, 10);
    }
  }
}

function readByKeys(store: Store, keys: readonly Uint8Array[], mayScan: boolean) {
  const wanted = keys.map((key) => ({ key, length: 0, address: 0 }));
  return readVersions(store, wanted, mayScan);
}

const cases = [
  { says: 'one scan reads neighbours', step: 2, gets: 0, pages: 8 },
  { says: 'gets read scattered records', step: 10, gets: 40, pages: 0 },
  { says: 'a scan ends among unwanted records', keysInEntry: 10, step: 10, gets: 39, pages: 1 },
  { says: 'gets go on where a scan meets damage', readablePages: 1, step: 1, gets: 30, pages: 1 },
  { says: 'the caller can forbid the scan', mayScan: false, step: 1, gets: 40, pages: 0 },
];
for (const { says, keysInEntry, readablePages, mayScan = true, step, gets, pages } of cases) {
  void t.test(says, async (t) => {
    const store = new Store(keysInEntry);
    store.readablePages = readablePages ?? Infinity;
    const keys = store.keys(step);
    t.same(await readByKeys(store, keys, mayScan), keys);
    t.same(store.calls, { gets, pages });
  });
}

void t.test('a scan begins and ends at wanted records, also within an entry', async (t) => {
  const store = new Store(400);
  const keys = store.records.slice(100, 140).map(([name]) => name);
  t.same(await readByKeys(store, keys, true), keys);
  t.same(store.calls, { gets: 0, pages: 4 });
});

void t.test('a wrong checksum fails only the reads that want the record', async (t) => {
  const store = new Store();
  store.records[1]?.[1].fill(0);
  t.same(await readByKeys(store, store.keys(2), true), store.keys(2));
  await t.rejects(readByKeys(store, store.keys(1), true), /checksum/);
});

void t.test('a missing record leaves its place empty', async (t) => {
  const store = new Store();
  const keys = store.keys(1);
  store.records.splice(39, 1);
  t.same(await readByKeys(store, keys, true), [undefined, ...keys.slice(1)]);
});
