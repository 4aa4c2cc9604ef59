import t from 'tap';
import { KeyIndex } from '../../src/chain/store/key-index.js';
import { ValueCache } from '../../src/chain/store/value-cache.js';

t.test('the cache shrinks while memory is short, and never shows another record', async (t) => {
  const index = new KeyIndex();
  const cache = new ValueCache(index, 64 << 20);
  const records = Array.from({ length: 200 }, (_, at) => Buffer.alloc(256 << 10, at));
  const rows = records.map(({ length }, at) => {
    const version = { revision: at + 2, index: at + 1, createRevision: at + 2, version: 1 };
    return index.add(`key ${at}`, version, length, length);
  });
  const readAll = (): number => {
    let wrong = 0;
    for (const [at, row] of rows.entries()) {
      const [record = Buffer.of(), found] = [records[at], cache.find(row)];
      if (found === undefined) cache.putMissed(row, record);
      else if (!record.equals(found)) wrong += 1;
    }
    return wrong;
  };
  const mebibytesAfter = (isShort: boolean): number => {
    cache.fit(isShort);
    t.equal(readAll() + readAll(), 0);
    return cache.bytes >> 20;
  };
  const steps = [false, true, true, true, true, true, true, true, false];
  t.same(steps.map(mebibytesAfter), [52, 36, 24, 16, 12, 8, 4, 4, 52]);
});
