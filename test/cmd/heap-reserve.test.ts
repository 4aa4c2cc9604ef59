import t from 'tap';
import { HeapGauge, HeapReserve } from '../../src/cmd/host/process-health.js';

t.test('what a running job holds is not reserved a second time', async (t) => {
  const reserve = new HeapReserve();
  const after = (liveBytes: number) => {
    reserve.collected(liveBytes);
    return reserve.bytes;
  };
  reserve.want(200, false);
  t.same([after(80), after(100)], [200, 200], 'other growth leaves the reserve whole');
  reserve.want(200, true);
  t.same([after(250), after(350)], [50, 0]);
  reserve.want(200, false);
  t.equal(reserve.bytes, 0, 'the last reading still has the objects of the job');
  t.equal(after(280), 20, 'so may a collection that began before its end');
  t.equal(after(120), 200);
});

t.test('the heap is full only when a collection that stops the program says so', async (t) => {
  const left = [40, 70, 60];
  const gauge = new HeapGauge(() => left.shift() ?? Number.NaN);
  const read = (now: number): number => gauge.read(now, 67);
  gauge.collected(68);
  t.equal(read(250), 66, 'one collection proves nothing');
  gauge.collected(80);
  t.equal(read(300), 40, 'two are checked at once');
  gauge.collected(75);
  t.same([read(550), read(800)], [66, 70], 'one is checked a moment later');
  t.same([read(10_700), read(10_800)], [70, 60], 'a full heap is collected now and then');
  t.same(left, []);
});
