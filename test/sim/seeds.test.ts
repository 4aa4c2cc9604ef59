import tap from 'tap';
import { seed as first } from '../support/seed.js';
import { allHold } from './all-hold.js';

/* KEYCHAINDB_SEED is the first seed, and KEYCHAINDB_SEEDS their number. */
const seeds = Number(process.env['KEYCHAINDB_SEEDS'] ?? 4);

const last = first + seeds - 1;
tap.test(`clusters keep their promises with the seeds ${first} to ${last}`, async (t) => {
  await allHold(
    t,
    Array.from({ length: seeds }, (_, index) => first + index),
  );
});
