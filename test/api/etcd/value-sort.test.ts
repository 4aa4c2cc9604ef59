import t from 'tap';
import { sortedByValue } from '../../../src/api/etcd/value-sort.js';
import type { RangeEntry } from '../../../src/gen/keychaindb/v1/kv.js';

/** Sorts values, and names each by its place in the input. */
async function sorted(all: readonly Buffer[], limit: number, descending: boolean) {
  let reads = 0;
  async function* values(some: readonly RangeEntry[]): AsyncIterable<Uint8Array> {
    reads += some.length;
    for (const { version } of some) yield all[version] as Buffer;
  }
  const entries = all.map((_, version) => ({ version }) as RangeEntry);
  const found = await sortedByValue(entries, limit, { descending, values });
  return { places: found.map(({ version }) => version), reads };
}

t.test('the order is that of a stable sort in memory', async (t) => {
  const parts = [Buffer.of(), Buffer.of(0), Buffer.of(255), Buffer.alloc(300, 7)];
  const all = Array.from({ length: 1_024 }, (_, i) =>
    Buffer.concat([0, 2, 4, 6, 8].map((shift) => parts[((i * 389 + 231) >> shift) & 3] as Buffer)),
  );
  for (const sign of [1, -1]) {
    const expected = [...all.entries()].sort(([, a], [, b]) => sign * Buffer.compare(a, b));
    for (const limit of [1, 500, Infinity]) {
      const { places } = await sorted(all, limit, sign < 0);
      t.same(
        places,
        expected.slice(0, limit).map(([place]) => place),
      );
    }
  }
  t.same((await sorted([], 1, false)).places, []);
});

t.test('values with a long common prefix are read once', async (t) => {
  const all = Array.from({ length: 100 }, (_, i) => Buffer.from(String(i).padStart(10_000)));
  t.equal((await sorted(all, Infinity, false)).reads, 101);
});
