import t from 'tap';
import { TimeSlices } from '../../src/base/time-slices.js';
import { Turns } from '../support/turns.js';

t.test('much that came at once is taken in slices, in order, with turns between', async (t) => {
  const turns = new Turns();
  const taken: number[][] = [];
  const slices = new TimeSlices<number>(turns, (items) => taken.push([...items]));
  const items = Array.from({ length: 5_000 }, (_, i) => i);
  slices.add(items.slice(0, 10));
  t.same(taken, [items.slice(0, 10)], 'few are taken at once');
  slices.add(items.slice(10, 4_990));
  slices.add(items.slice(4_990));
  t.equal(taken.flat().length, 266, 'the others wait, also the few that came last');
  for (let turn = 0; turn < 20; turn += 1) {
    const before = taken.flat().length;
    turns.pass();
    t.ok(taken.flat().length - before <= 256);
  }
  t.same(taken.flat(), items);
  slices.add([1]);
  t.equal(taken.flat().length, 5_001, 'and nothing is left over');
});

t.test('a turn ends early where items take long', async (t) => {
  const turns = new Turns();
  let taken = 0;
  const slices = new TimeSlices<number>(turns, (items) => {
    taken += items.length;
    turns.now += 10;
  });
  slices.add(Array.from({ length: 1_000 }, (_, i) => i));
  t.equal(taken, 16);
  turns.pass();
  t.equal(taken, 32);
});

t.test('many turns with few items each share the callback that ends a turn', async (t) => {
  const turns = new Turns();
  let taken = 0;
  const slices = new TimeSlices<number>(turns, (items) => {
    taken += items.length;
  });
  for (let turn = 0; turn < 100; turn += 1) slices.add([turn]);
  t.same([taken, turns.waiting], [100, 0]);
  for (let turn = 0; turn < 29; turn += 1) slices.add([turn]);
  t.same([taken, turns.waiting], [129, 1]);
});
