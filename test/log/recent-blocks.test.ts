import t from 'tap';
import { type LogBlock, origin } from '../../src/log/event-log.js';
import { RecentBlocks, recentBlocksMax, recentBytesMax } from '../../src/log/recent-blocks.js';
import { block, blocks, ends } from './support.js';

const everything = Number.POSITIVE_INFINITY;

function recentOf(all: readonly LogBlock[], synced = everything): RecentBlocks {
  const recent = new RecentBlocks();
  for (const each of all) recent.add(each, synced);
  return recent;
}

function next(recent: RecentBlocks, after: number): LogBlock | undefined {
  return recent.after(after);
}

t.test('an older block is decoded again from its bytes, and the newest block is not', async (t) => {
  const all = blocks(origin, 100, { size: 100 });
  const recent = recentOf(all);
  t.ok(next(recent, 9_900) === all.at(-1));
  const oldest = next(recent, 0);
  t.ok(oldest?.entries !== all[0]?.entries, 'its entries were not kept');
  t.ok(oldest?.bytes.buffer !== all[0]?.bytes.buffer, 'nor was its buffer');
  t.same(oldest?.bytes, all[0]?.bytes);
  t.equal(oldest?.entries.length, 100);
});

t.test('the oldest blocks leave above the bounds, but only once the disk has them', async (t) => {
  const many = blocks(origin, recentBlocksMax + 1);
  const bytes = new Uint8Array(recentBytesMax + 1);
  const large = [{ ...block(origin), bytes }, block({ generation: 1, index: 1 })];
  for (const all of [many, large]) {
    t.equal(next(recentOf(all), 0), undefined);
    t.equal(next(recentOf(all), 1)?.end.index, 2);
    t.equal(next(recentOf(all, 0), 0)?.end.index, 1);
  }
});

t.test('a reader gets no block that was cut', async (t) => {
  const recent = recentOf(blocks(origin, 6));
  recent.cutAfter(3);
  for (const each of blocks({ generation: 1, index: 3 }, 2, { generation: 2 })) recent.add(each, 3);
  t.equal(ends([1, 2, 3, 4, 5].flatMap((after) => next(recent, after) ?? [])), '1/2 1/3 2/4 2/5');
});

t.test('the ring keeps the newest blocks whole, and never changes one that was read', async (t) => {
  const recent = new RecentBlocks();
  const all: LogBlock[] = [];
  const read: [LogBlock | undefined, LogBlock | undefined][] = [];
  for (let n = 0, bytes = 0; bytes < 3 * recentBytesMax; n += 1) {
    const added = block(all.at(-1)?.end ?? origin, 500 + ((n * 1_777) % 4_000));
    all.push(added);
    bytes += added.bytes.length;
    recent.add(added, everything);
    const older = all.at(-10);
    if (older !== undefined) read.push([next(recent, older.previous.index), older]);
  }
  const isSame = (a?: LogBlock, b?: LogBlock) => a && b && Buffer.compare(a.bytes, b.bytes) === 0;
  t.ok(read.every(([a, b]) => isSame(a, b)));
  const kept = all.slice(all.findIndex(({ previous }) => next(recent, previous.index)));
  t.ok(kept.every((each) => isSame(next(recent, each.previous.index), each)));
  const keptBytes = kept.reduce((sum, { bytes }) => sum + bytes.length, 0);
  t.ok(Math.abs(keptBytes / recentBytesMax - 1) < 0.2, `${keptBytes} bytes are kept`);
});

t.test('a cut reaches the blocks in the ring', async (t) => {
  const recent = recentOf(blocks(origin, 100, { size: 100 }));
  recent.cutAfter(300);
  t.equal(next(recent, 300), undefined);
  recent.add(block({ generation: 1, index: 300 }, 1, 2), 300);
  t.equal(ends([200, 300, 301].flatMap((after) => next(recent, after) ?? [])), '1/300 2/301');
});
