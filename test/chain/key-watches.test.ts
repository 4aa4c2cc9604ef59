import t from 'tap';
import { KeyWatches } from '../../src/chain/watches/key-watches.js';
import { watchedKeys } from '../../src/model/operations/watch.js';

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
