import { notDeepStrictEqual } from 'node:assert';
import t from 'tap';
import { RenewingMap, RenewingSet } from '../../src/base/renewing-map.js';

type Numbers = Map<number, number> | RenewingMap<number, number>;

const tableOf = (map: RenewingMap<number, number>): unknown => Reflect.get(map, 'table');

/** Writes through a window of ten keys, and returns how often the map has replaced its table. */
function renewalsOf(map: RenewingMap<number, number>, writes: number): number {
  const tables = new Set([tableOf(map)]);
  for (let key = 0; key < writes; key += 1) {
    map.set(key, key);
    map.delete(key - 10);
    tables.add(tableOf(map));
  }
  return tables.size - 1;
}

function filled(size: number): RenewingMap<number, number> {
  return new RenewingMap(Array.from({ length: size }, (_, at) => [-100 - at, at] as const));
}

t.test('a busy map renews its table, and keeps its entries in order', async (t) => {
  const map = filled(1);
  t.equal(renewalsOf(map, 1_024), 4);
  t.same([...map.keys()], [-100, ...Array.from({ length: 10 }, (_, at) => 1_014 + at)]);
});

t.test('a larger map is copied less often, and a huge one never', async (t) => {
  t.equal(renewalsOf(filled(1_000), 2_100), 2);
  t.equal(renewalsOf(filled(5_000), 20_000), 0);
});

t.test('a loop sees the writes and deletions of its own body, as with a Map', async (t) => {
  const visited = (map: Numbers): readonly number[] => {
    const keys: number[] = [];
    for (const [key] of map) {
      keys.push(key);
      map.delete(key + 1);
      if (key < 2_000) for (const next of [key + 2, key + 3]) map.set(next, 0);
    }
    return keys;
  };
  t.same(visited(new RenewingMap([[0, 0]])), visited(new Map([[0, 0]])));
});

t.test('renewals resume after a loop, however it ends', async (t) => {
  const map = filled(3);
  const [first] = map.keys();
  t.equal(first, -100);
  t.same([...map.values()], [0, 1, 2]);
  t.throws(() => {
    for (const _ of map) throw new Error('in a loop');
  });
  t.equal(renewalsOf(map, 256), 1);
});

t.test('deep comparisons tell maps with different entries apart', async (t) => {
  t.notSame(filled(2), filled(3));
  t.doesNotThrow(() => notDeepStrictEqual(filled(2), filled(3)));
});

t.test('a set keeps each item once, in order', async (t) => {
  const set = new RenewingSet<string>();
  for (const item of 'abca') set.add(item);
  t.same([set.delete('b'), set.delete('b'), set.has('c'), set.size], [true, false, true, 2]);
  t.same([...set], ['a', 'c']);
});
