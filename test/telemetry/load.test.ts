import t from 'tap';
import { HeavyHitters, rowsMax } from '../../src/telemetry/heavy-hitters.js';
import { RecentLoad } from '../../src/telemetry/load.js';
import { topReport } from '../../src/telemetry/top.js';

const one = { requests: 1, bytes: 10, milliseconds: 2 };

t.test('a heavy key that comes late is kept among any number of others', async (t) => {
  const table = new HeavyHitters<string, string>();
  const add = (key: string, requests: number): void => {
    (table.find(key) ?? table.insert(key, key)).requests += requests;
  };
  for (let n = 0; n < 100; n += 1) add(`early-${n}`, 100 + n);
  for (let n = 0; n < 200_000; n += 1) add(n % 20 === 0 ? 'heavy' : `once-${n}`, 1);
  t.ok(table.rows.size <= rowsMax);
  t.ok((table.find('heavy')?.requests ?? 0) > 9_000);
});

t.test('keys count for two levels of prefixes, as text, for one minute', async (t) => {
  const load = new RecentLoad();
  for (const key of ['/a/b/c/d', '/a/b/e', '/a/x', 'only:one:1', 'flat', '\x1b/k'])
    load.addToPrefixes(Buffer.from(key), one, 0);
  const shown = (now: number): unknown => {
    const answer = { processes: [{ process: 's1', ...load.report(now) }], silent: [] };
    const { prefixes } = topReport([answer, answer], 'requests');
    return Object.fromEntries(prefixes.map(({ prefix, requests }) => [prefix, requests]));
  };
  t.same(shown(59_000), { '/a/': 3, '/a/b/': 2, 'only:one:': 1, '': 1, '\\x1b/': 1 });
  t.same(shown(60_000), {});
});

t.test('the client that costs most comes first, and not its victim', async (t) => {
  const load = new RecentLoad();
  const add = (id: string, weights: typeof one) =>
    load.addToClient({ id, address: id, user: '', certificate: '' }, weights, 0);
  add('victim', { requests: 130, bytes: 13_000, milliseconds: 90_000 });
  add('lister', { requests: 20, bytes: 700e6, milliseconds: 20_000 });
  add('chatty', { requests: 5_000, bytes: 10_000, milliseconds: 5_000 });
  const answer = { processes: [{ process: 's1', ...load.report(0) }], silent: [] };
  t.same(
    topReport([answer]).clients.map(({ address }) => address),
    ['lister', 'chatty', 'victim'],
  );
  t.equal(topReport([answer], 'time').clients[0]?.address, 'victim');
});
