/* The content of the fixtures with blob files and a saved index. Stored fixtures have these values, so they never change. */
import { createHash } from 'node:crypto';

/** Values of 2 KB are copied into a blob file, and those of 8 KB are written in pieces. Short ones stay in the keyspace. */
const sizes = [2_000, 8_000, 20] as const;

function entriesOf(numbers: readonly number[], seed: string): ReadonlyMap<string, Buffer> {
  return new Map(
    numbers.map((number) => {
      const hash = createHash('shake256', { outputLength: sizes[number % sizes.length] });
      return [`large/${number}`, hash.update(`${seed} ${number}`).digest()];
    }),
  );
}

/** Written before the index is saved. */
export const indexedValues = entriesOf([...Array(18).keys()], 'indexed');
/** Written after it, over old keys and to new ones. */
export const laterValues = entriesOf([0, 1, 4, 7, 18, 19, 22], 'later');
/** Deleted after it. */
export const deletedKey = 'large/3';
