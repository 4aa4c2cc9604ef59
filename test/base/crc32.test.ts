import { crc32 as ofZlib } from 'node:zlib';
import * as fc from 'fast-check';
import t from 'tap';
import { crc32 } from '../../src/base/crc32.js';
import '../support/seed.js';

t.test("the package gives zlib's sums for any view and any sum so far", async (t) => {
  const inputs = fc.uint8Array({ minLength: 70, maxLength: 5_000, size: 'max' });
  const sums = fc.integer({ min: 0, max: 2 ** 32 - 1 });
  const property = fc.property(inputs, fc.nat(64), sums, (bytes, from, sum) =>
    [bytes.subarray(from, -1), Buffer.from(bytes).subarray(from)].every(
      (view) => crc32(view, sum) === ofZlib(view, sum),
    ),
  );
  t.doesNotThrow(() => fc.assert(property, { numRuns: 300 }));
  t.equal(crc32(new Uint8Array(new ArrayBuffer(0)), 7), 7, 'no bytes keep the sum');
});
