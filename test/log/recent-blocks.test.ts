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
  t.ok(oldest?.bytes === all[0]?.bytes);
  t.equal(oldest?.entries.length, 100);
});

t.test('the oldest blocks leave above the bounds, but only once the disk has them', async (t) => {
  const many = blocks(origin, recentBlocksMax + 1);
  const bytes = new Uint8Array(recentBytesMax);
  const large = [block(origin), { ...block({ generation: 1, index: 1 }), bytes }];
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
