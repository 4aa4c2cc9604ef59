import t from 'tap';
import { cellOf } from '../../tools/bench/growth.js';

void t.test('the table tells a failed step from one that the product lacks', async (t) => {
  const costs = { 'join, s': undefined };
  t.equal(cellOf(costs, 'join, s'), 'failed');
  t.equal(cellOf(costs, 'restore, s'), '');
  t.equal(cellOf(undefined, 'fill, s'), 'failed');
});
