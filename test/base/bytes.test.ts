import t from 'tap';
import { allocate, partOf, setUint64, toMapKey, uint32At } from '../../src/base/bytes.js';

t.test('no two allocated buffers share a byte, across many pools', async (t) => {
  const half = Buffer.poolSize / 2;
  const sizes = [0, 1, 7, 300, half - 1, half, half + 1, 3 * half];
  const lengths = sizes.flatMap((first) => sizes.flatMap((second) => [first, second]));
  const buffers = lengths.map((length, at) => allocate(length).fill(at));
  t.same(
    buffers.map((bytes, at) => bytes.filter((byte) => byte === at).length),
    lengths,
  );
  t.throws(() => allocate(-1), RangeError);
});

t.test('a part is a view of the same class, and never shows its neighbours', async (t) => {
  const memory = Uint8Array.of(0, 1, 2, 3, 4, 5, 6, 7);
  for (const bytes of [memory.subarray(2, 6), Buffer.from(memory.buffer, 2, 4)]) {
    const part = partOf(bytes, 1, 4);
    t.strictSame(part, bytes.subarray(1, 4));
    t.equal(part.buffer, memory.buffer);
    t.equal(partOf(bytes, 4, 4).length, 0);
    for (const [begin, end] of [
      [0, 5],
      [-1, 2],
      [3, 2],
      [0, Number.NaN],
    ] as const)
      t.throws(() => partOf(bytes, begin, end), RangeError);
  }
});

t.test("numbers and map keys have the bytes of Node's own methods", async (t) => {
  for (const number of [0, 255, 256, 2 ** 31, 2 ** 32 - 1, 2 ** 32, 2 ** 45 + 77, 2 ** 53 - 1]) {
    const [ours, nodes] = [Buffer.alloc(10, 9), Buffer.alloc(10, 9)];
    setUint64(ours, 1, number);
    nodes.writeBigUInt64BE(BigInt(number), 1);
    t.same(ours, nodes);
    t.equal(uint32At(ours, 5), nodes.readUInt32BE(5));
    t.equal(toMapKey(new Uint8Array(ours).subarray(1, 9)), nodes.toString('latin1', 1, 9));
  }
});
