import t from 'tap';
import { ValueCache } from '../../src/chain/store/value-cache.js';

t.test('the cache shrinks while memory is short, and never shows another record', async (t) => {
  const records = Array.from({ length: 200 }, (_, at) => Buffer.alloc((256 << 10) - 12, at));
  const live = { keys: 200, bytes: Buffer.concat(records).length, entrySum: 0 };
  const cache = new ValueCache(live, 64 << 20);
  const tickets = records.map(() => 0);
  const readAll = (): number => {
    let wrong = 0;
    for (const [at, record] of records.entries()) {
      const found = cache.find(tickets[at] ?? 0, 0, record.length);
      if (found === undefined) tickets[at] = cache.putMissed(record);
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

t.test('a busy key pushes no quiet one out, and an old ticket finds no new record', async (t) => {
  const cache = new ValueCache({ keys: 101, bytes: 1_010, entrySum: 0 }, 1 << 16);
  const recordOf = (number: number): Buffer => Buffer.from(String(number).padStart(10));
  const shown = (ticket: number): string => Buffer.from(cache.find(ticket, 0, 10) ?? []).toString();
  const tickets: number[] = [];
  const isQuiet = (at: number): boolean => at < 1_000 && at % 10 === 9;
  for (let at = 0; at < 20_000; at += 1) {
    const ticket = cache.putMissed(recordOf(at));
    tickets.push(ticket);
    if (!isQuiet(at)) cache.replaced(ticket);
  }
  const isRight = (ticket: number, at: number): boolean =>
    shown(ticket) === recordOf(at).toString() || (shown(ticket) === '' && !isQuiet(at));
  t.ok(tickets.every(isRight));
  t.equal(shown(tickets[0] ?? 0), '');
});
