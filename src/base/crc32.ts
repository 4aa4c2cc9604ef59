import { createRequire } from 'node:module';
import { crc32 as ofZlib } from 'node:zlib';

/*
 * CRC-32 of values (decision 67). Node's zlib computes it with tables. The optional package uses the processor's carry-less
 * multiplication, and is several times as fast for long inputs. Both give the same sums.
 */

type Crc32 = (bytes: Uint8Array, sum: number) => number;

/** Below this length, the call into the package costs more than it saves. */
const longBytesMin = 512;
let ofLongInput: Crc32 | undefined;

/** @param sum of the bytes before these */
export function crc32(bytes: Uint8Array, sum = 0): number {
  // zlib returns 0 for some empty inputs, and ignores the sum so far.
  if (bytes.length < longBytesMin) return bytes.length === 0 ? sum : ofZlib(bytes, sum);
  ofLongInput ??= fastestCrc32();
  return ofLongInput(bytes, sum);
}

/** zlib's function if the package is not installed, or has no binary for this machine. */
export function fastestCrc32(): Crc32 {
  try {
    return createRequire(import.meta.url)('@node-rs/crc32').crc32;
  } catch {
    return ofZlib;
  }
}
