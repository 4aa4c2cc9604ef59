import t from 'tap';
import { BlockPace, holdMsMax, notHeld } from '../../src/chain/protocol/writes/block-pace.js';

const now = 1_000;

/** A head whose last block has just begun, after a second of such blocks. */
function paceAfter({ writes, reads = 0, everyMs }: Record<string, number>) {
  const pace = new BlockPace();
  for (let at = 0; at <= now; at += everyMs as number) {
    pace.committed(0, at);
    pace.began(writes as number, (reads * at) / (everyMs as number), at);
  }
  return pace;
}

const waiting = (count: number, more = {}) => ({ count, bytes: 100 * count, since: now, ...more });

t.test('a quiet head holds writes only while more than these are on their way', async (t) => {
  const pace = paceAfter({ writes: 4, reads: 10, everyMs: 40 });
  t.equal(pace.holdEnd(waiting(3), 4), now + holdMsMax);
  t.equal(pace.holdEnd(waiting(4), 4), notHeld);
  pace.committed(1, now + 5);
  t.equal(pace.holdEnd(waiting(1), 0), notHeld);
});

t.test('one or two writers never wait, however busy the head is', async (t) => {
  const pace = paceAfter({ writes: 1, reads: 100, everyMs: 1 });
  t.equal(pace.holdEnd(waiting(1), 1), notHeld);
  pace.committed(1, now + 1);
  t.equal(pace.holdEnd(waiting(1), 0), notHeld);
});

t.test('a busy head waits for the commit, and then for most of its writers', async (t) => {
  const pace = paceAfter({ writes: 8, everyMs: 5 });
  t.equal(pace.holdEnd(waiting(12), 8), now + holdMsMax);
  pace.committed(12, now + 4);
  t.equal(pace.holdEnd(waiting(16), 0), now + 8, 'at most as long as the block took');
  t.equal(pace.holdEnd(waiting(17), 0), notHeld);
});

t.test('beside readers it rests twice as long as the block took', async (t) => {
  const pace = paceAfter({ writes: 3, reads: 60, everyMs: 10 });
  pace.committed(2, now + 4);
  t.equal(pace.holdEnd(waiting(63), 0), now + 12);
  t.equal(pace.holdEnd(waiting(64), 0), notHeld, 'enough writes end the rest');
  t.equal(pace.holdEnd(waiting(1, { bytes: 512 << 10 }), 0), notHeld, 'so do enough bytes');
});

t.test('no hold outlasts the limit', async (t) => {
  const pace = paceAfter({ writes: 3, reads: 60, everyMs: 10 });
  t.equal(pace.holdEnd(waiting(1, { since: now - 20 }), 3), now + 10, 'of a write left over');
  pace.committed(2, now + 25);
  t.equal(pace.holdEnd(waiting(2, { since: now + 20 }), 0), now + holdMsMax);
});

t.test('a head is quiet again after a pause', async (t) => {
  const pace = paceAfter({ writes: 8, reads: 60, everyMs: 5 });
  pace.committed(0, now + 4);
  pace.began(3, 12_000, 2 * now);
  pace.committed(1, 2 * now + 4);
  t.equal(pace.holdEnd(waiting(1, { since: 2 * now }), 0), notHeld);
});
