import t from 'tap';
import { assuredSlots, CallSlots, streamPool, usedBytes } from '../../src/net/http2/call-slots.js';

const whole = streamPool(8 << 20);

function flooded(pool: typeof whole, count: number) {
  const slots = new CallSlots(4_096, pool);
  const open = Array.from({ length: count }, () => ({
    ownBytes: 4 << 10,
    paidBytes: 0,
    isUnpaid: false,
    hasSlot: false,
  })).filter((stream) => slots.open(stream));
  const started: typeof open = [];
  for (const stream of open) slots.take(stream, () => started.push(stream));
  return { slots, open, started };
}

t.test('the memory bounds the calls of all connections, and each keeps a few slots', async (t) => {
  const pool = { ...whole };
  const connections = [4_096, 4_096, 4_096].map((count) => flooded(pool, count));
  t.same(
    connections.map(({ started }) => started.length),
    [256, assuredSlots, assuredSlots],
  );
  t.same(
    connections.map(({ open }) => open.length),
    [4_096, assuredSlots + 2_048, assuredSlots],
  );
  t.ok(usedBytes(pool, whole) > 16 << 20);
  for (const { slots, open, started } of connections.toReversed()) {
    for (const stream of started) slots.close(stream);
    t.equal(started.length, open.length, 'the waiting calls run, whatever the others hold');
  }
  t.same(pool, whole);
});
