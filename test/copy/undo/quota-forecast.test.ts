import t from 'tap';
import { QuotaForecast } from '../../../src/copy/undo/quota-forecast.js';
import type { Action } from '../../../src/copy/undo/undo.js';

/** Each folder of `q/` has one key and 900 of 1,000 bytes. */
async function warningsOf(...steps: [Action, string, number, number][]): Promise<string> {
  const forecast = new QuotaForecast([{ prefix: Buffer.from('q/'), each: true, maxBytes: 1_000 }]);
  for (const [action, key, from, to] of steps)
    forecast.add({
      action,
      key: Buffer.from(key),
      present: Buffer.alloc(from),
      value: Buffer.alloc(to),
      expected: 0,
    });
  return (await Array.fromAsync(forecast.warnings(async () => ({ keys: 1, bytes: 900 })))).join(
    '\n',
  );
}

t.test('new keys must fit the bytes of their own folder', async (t) => {
  t.match(
    await warningsOf(['create', 'q/a/k', 0, 200]),
    /^q\/a\/ would have 1,125 bytes, .* allows 1,000\./,
  );
  t.equal(await warningsOf(['create', 'q/a/k', 0, 50], ['create', 'q/b/k', 0, 50]), '');
  t.equal(await warningsOf(['create', 'other', 0, 5_000], ['skip', 'q/a/k', 0, 5_000]), '');
});

t.test('existing keys may grow by a quarter more', async (t) => {
  t.equal(await warningsOf(['change', 'q/a/k', 100, 450]), '');
  t.match(await warningsOf(['change', 'q/a/k', 100, 451]), '1,251 bytes');
});
