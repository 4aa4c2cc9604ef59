import t from 'tap';
import { HeapReserve } from '../../src/cmd/host/process-health.js';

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
