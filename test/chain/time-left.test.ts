import t from 'tap';
import { TimeLeft } from '../../src/chain/streams/time-left.js';

t.test('the time left follows the pace of one backlog on one link', async (t) => {
  const left = new TimeLeft();
  const at = (seconds: number, count: number, dial = 1, unit: 'chunks' | 'entries' = 'entries') =>
    left.estimate({ dial, unit, count }, 1_000 * seconds);
  t.same([at(0, 100), at(1, 90), at(4, 80)], [undefined, undefined, 16_000]);
  t.same([at(10, 200), at(20, 100)], [undefined, 10_000], 'the backlog has grown meanwhile');
  t.equal(at(30, 50, 2), undefined);
  t.equal(at(40, 40, 2, 'chunks'), undefined);
  t.equal(at(50, 0, 2, 'chunks'), undefined);
});
