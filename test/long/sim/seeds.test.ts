import tap from 'tap';
import { allHold } from '../../sim/all-hold.js';

/* test/sim/seeds has the seeds before these. */
tap.test('clusters keep their promises with the seeds 5 to 16', async (t) => {
  await allHold(t, [5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16]);
});
