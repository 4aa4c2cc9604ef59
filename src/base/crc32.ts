import { createRequire } from 'node:module';

/* CRC-32 of all stored data (decision 67). */

type Crc32 = (bytes: Uint8Array, sum: number) => number;

/** Loaded at the first call: clients import this module, and compute no sum. */
let compute: Crc32 | undefined;

/** @param sum of the bytes before these */
export function crc32(bytes: Uint8Array, sum = 0): number {
  compute ??= createRequire(import.meta.url)('@node-rs/crc32').crc32 as Crc32;
  return compute(bytes, sum);
}
