import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import t from 'tap';
import { KeyWatches } from '../../src/chain/watches/key-watches.js';
import { watchedKeys } from '../../src/model/operations/watch.js';
import '../support/seed.js';

const bytes = (text: string): Uint8Array => Buffer.from(text, 'latin1');

function watchOf(
  text: string,
  keys: {
    readonly key?: string;
    readonly from?: string;
    readonly to?: string;
    readonly prefix?: string;
  },
) {
  const { key, from = '', to = '', prefix = '' } = keys;
  const range = { from: bytes(from), to: bytes(to), prefix: bytes(prefix) };
  const side = { key: bytes(key ?? ''), keys: key === undefined ? range : undefined };
  return { text, keys: watchedKeys(side) };
}

t.test(
  'a key finds the watches of the key itself, of its prefixes, and of ranges with it',
  async (t) => {
    const all = [
      watchOf('key a/1', { key: 'a/1' }),
      watchOf('key a', { key: 'a' }),
      watchOf('prefix a/', { prefix: 'a/' }),
      watchOf('everything', {}),
      watchOf('from a/1 to b', { from: 'a/1', to: 'b' }),
      watchOf('from a/2', { from: 'a/2' }),
    ];
    const watches = new KeyWatches<(typeof all)[number]>();
    for (const watch of all) watches.add(watch);
    const of = (name: string) =>
      watches.of(name).flatMap((same) => [...same].map(({ text }) => text));
    t.same(of('a/1'), ['key a/1', 'prefix a/', 'everything', 'from a/1 to b']);
    t.same(of('a'), ['key a', 'everything']);
    t.same(of('c'), ['everything', 'from a/2']);
    for (const watch of all) watches.delete(watch);
    t.same(of('a/1'), []);
    t.equal(watches.all.size, 0);
  },
);

t.test('a range that has all keys with a prefix is found as a prefix', async (t) => {
  t.same(
    watchedKeys({
      key: bytes(''),
      keys: { from: bytes('a/'), to: bytes('a0'), prefix: bytes('') },
    }),
    { type: 'prefix', prefix: 'a/' },
  );
  t.same(
    watchedKeys({
      key: bytes(''),
      keys: { from: bytes('a/'), to: bytes('a1'), prefix: bytes('') },
    }),
    { type: 'range', from: 'a/', to: 'a1' },
  );
});

t.test('ranges come and go, and a key finds the same ones as a scan does', async (t) => {
  const name = fc.string({ unit: fc.constantFrom('\0', 'a', 'b', '\xff'), maxLength: 3 });
  const range = fc.record({ from: name, to: fc.option(name, { nil: undefined }) });
  const step = fc.tuple(range, fc.option(fc.nat(), { freq: 2 }), name);
  const property = fc.property(fc.array(step, { maxLength: 200, size: 'max' }), (steps) => {
    const all = steps.map(([keys], id) => ({ id, keys: { ...keys, type: 'range' as const } }));
    const watches = new KeyWatches<(typeof all)[number]>();
    const open: typeof all = [];
    for (const [at, [, closed, key]] of steps.entries()) {
      for (const watch of all.slice(at, at + 1)) {
        watches.add(watch);
        open.push(watch);
      }
      if (closed !== null)
        for (const watch of open.splice(closed % open.length, 1)) watches.delete(watch);
      const found = watches.of(key).flatMap((same) => [...same]);
      assert.deepEqual(
        found.sort((a, b) => a.id - b.id),
        open.filter(({ keys: { from, to } }) => from <= key && (to === undefined || key < to)),
      );
    }
  });
  t.doesNotThrow(() => fc.assert(property));
});
