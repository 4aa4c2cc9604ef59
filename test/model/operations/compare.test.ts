import t from 'tap';
import { noBytes } from '../../../src/base/bytes.js';
import { Relation } from '../../../src/gen/keychaindb/v1/kv.js';
import { holds } from '../../../src/model/operations/compare.js';
import type { KeyState } from '../../../src/model/operations/key-state.js';
import { keysOf } from '../../../src/model/operations/transaction.js';

const stored = Buffer.alloc(1 << 20, 'b');
const names = Array.from({ length: 1_000 }, (_, i) => String(i)).sort();
const object = { value: noBytes, createRevision: 1, modRevision: 1, version: 1, lease: undefined };

/** Compares 1,000 values of 1 MiB. Returns the result, the values that were read, and the MiB that count as work. */
function compared(relation: Relation, value: Buffer, isCached = true): readonly unknown[] {
  let [reads, work] = [0, 0];
  const state: KeyState = {
    find: () => {
      reads += 1;
      return isCached ? { ...object, value: stored } : object;
    },
    valueBytes: () => stored.length,
    count: () => 1_000,
    entries: ({ from }, limit) =>
      names
        .filter((name) => name >= from)
        .slice(0, limit)
        .map((name) => [name, object]),
  };
  const target = { $case: 'value', value } as const;
  const result = holds({ key: noBytes, keys: keysOf({}), relation, target }, state, (bytes) => {
    work += bytes / stored.length;
    return true;
  });
  return [result, reads, work];
}

t.test('a test for equality reads only values of the same length', async (t) => {
  t.same(compared(Relation.NOT_EQUAL, Buffer.from('b')), [true, 0, 0]);
  t.same(compared(Relation.EQUAL, Buffer.from('b')), [false, 0, 0]);
  t.same(compared(Relation.EQUAL, stored), [true, 1_000, 1_000]);
});

t.test('a comparison ends at the first key that fails', async (t) => {
  t.same(compared(Relation.LESS, Buffer.from('a')), [false, 1, 1]);
});

t.test('a comparison asks for 8 MiB of uncached values at a time', async (t) => {
  t.same(compared(Relation.GREATER, Buffer.from('a'), false), [false, 8, 8]);
});
