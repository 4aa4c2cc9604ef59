import { randomBytes } from 'node:crypto';
import t from 'tap';
import { GatheredBytes } from '../../src/base/gathered-bytes.js';

t.test('a message of a known size leaves no more garbage than its size', async (t) => {
  for (const end of [100_000, 1 << 20, (1 << 20) + 20]) {
    const message = randomBytes(end);
    const gathered = new GatheredBytes();
    const sizes = new Set<number>();
    for (let at = 0; at < end; at += 16_384) {
      gathered.add(message.subarray(at, at + 16_384), end);
      if (gathered.heldBytes > 2 * gathered.byteLength) t.fail(`too much is held at ${at}`);
      sizes.add(gathered.heldBytes);
    }
    t.ok(message.equals(gathered.bytes));
    t.ok([...sizes].reduce((sum, size) => sum + size) <= 2 * end, `${[...sizes]}`);
  }
});

t.test('only a trusted size gets its memory with the first chunk', async (t) => {
  const heldFor = (end?: number) => {
    const gathered = new GatheredBytes(1_000);
    gathered.add(randomBytes(10), end);
    return gathered.heldBytes;
  };
  t.same([heldFor(1_000), heldFor(1_001), heldFor()], [1_000, 10, 10]);
});
