import t from 'tap';
import { memoryPressure } from '../../src/base/memory-bounds.js';

t.test('memory is short above 75 % of the limit, and critical above 85 %', async (t) => {
  t.same(
    [75, 76, 85, 86].map((bytes) => memoryPressure({ heldBytes: () => bytes, limitBytes: 100 })),
    ['ample', 'short', 'short', 'critical'],
  );
  t.equal(memoryPressure(undefined), 'ample');
});
