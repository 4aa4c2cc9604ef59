import t from 'tap';
import { findFor, foundKeysMax } from '../../src/data/find-for.js';
import type { KeyValue } from '../../src/data/key-value.js';
import { type Transaction, txnRequestOf } from '../../src/data/transaction.js';
import { refusal } from '../support/refusal.js';

const value = Buffer.alloc(1 << 20, 'v');
const object: KeyValue = { value, createRevision: 2, modRevision: 3, version: 2 };

/** Every key exists; ranges have this many keys. Returns the loaded keys, each with the bytes of its value. */
async function foundFor(transaction: Transaction, count = 2): Promise<Record<string, number>> {
  const asked = { $case: 'txn', value: txnRequestOf(transaction) } as const;
  const found = findFor(asked, {
    find: (_, withValue) => (withValue ? object : { ...object, value: Buffer.alloc(0) }),
    names: ({ from }) => Array.from({ length: count }, (_, i) => `${Buffer.from(from)}${i}`),
    valueBytes: () => value.length,
  });
  const all = [...found.objects.entries(), ...found.inRanges];
  return Object.fromEntries(all.map(([key, of]) => [key, of?.value.byteLength ?? -1]));
}

t.test('a write loads only the values that it compares, changes or shows', async (t) => {
  const keys = [{ put: 'a', value: '' }, { delete: 'b' }, { get: 'c' }, { increment: 'd' }];
  t.same(await foundFor({ success: keys }), { 0: 0, 1: 0, 2: value.length, 3: value.length });
  const ranges: Transaction = {
    compare: [{ keys: { prefix: 'a' }, version: 1 }],
    success: [{ deleteRange: { prefix: 'b' } }, { range: { prefix: 'c', keysOnly: true } }],
    failure: [{ txn: { success: [{ range: { prefix: 'd' } }] } }],
  };
  const [none, all] = [0, value.length];
  const sizes = { a0: none, a1: none, b0: none, b1: none, c0: none, c1: none, d0: all, d1: all };
  t.same(await foundFor(ranges), sizes);
  const both = { success: [{ range: { prefix: 'c' } }, { put: 'c0', value: '' }] };
  t.same(await foundFor(both), { 0: all, c0: all, c1: all }, 'the range shows the key');
});

t.test('a write that names too much at once is refused, with the limit', async (t) => {
  const tooLarge = refusal('REQUEST_TOO_LARGE');
  await t.rejects(foundFor({ success: [{ range: {} }] }, 17), tooLarge, 'bytes');
  t.ok(await foundFor({ success: [{ deleteRange: {} }] }, 17), 'their values are not needed');
  await t.rejects(foundFor({ success: [{ deleteRange: {} }] }, foundKeysMax + 1), tooLarge, 'keys');
});
