import t from 'tap';
import { fromMapKey, toMapKey } from '../../../src/base/bytes.js';
import { encodeVersion } from '../../../src/chain/store/version-record.js';
import type { Quota } from '../../../src/gen/keychaindb/v1/auth.js';
import { changeQuota } from '../../../src/model/operations/change-quota.js';
import { operationLimitsDefault } from '../../../src/model/operations/limits.js';
import { QuotaTable } from '../../../src/model/operations/quota.js';
import {
  recordBytesOf,
  recordOverheadBytesMax,
} from '../../../src/model/operations/record-bytes.js';
import { TopFolders } from '../../../src/model/operations/top-folders.js';
import { SeededRandom } from '../../../tools/lab/base/seeded-random.js';
import { seed } from '../../support/seed.js';

/** A star at the end stands for `each`. */
function quotaOf(text: string): Quota {
  return { prefix: fromMapKey(text.replace('*', '')), each: text.endsWith('*'), maxKeys: 1 };
}

t.test(
  'a key is limited by all quotas above it, and a folder with its own by no `each`',
  async (t) => {
    const table = new QuotaTable(['*', 'a/*', 'a/b', 'a/c/', 'a/d/*', 'ab', 'b/x/y/'].map(quotaOf));
    const limited = (key: string): readonly string[] =>
      table.scopesOf(key).map(({ prefix, quota }) => `${prefix} by ${toMapKey(quota.prefix)}`);
    t.same(limited('a/b/1'), ['a/b by a/b', 'a/b/ by a/']);
    t.same(limited('a/c/1'), ['a/c/ by a/c/']);
    t.same(limited('a/d/e/1'), ['a/d/e/ by a/d/']);
    t.same(limited('a/e/'), ['a/e/ by a/'], 'a key that is a folder lies in it');
    t.same(limited('a/loose'), []);
    t.same(limited('abc/1'), ['ab by ab', 'abc/ by ']);
    t.same(limited('b/x/z'), ['b/ by '], 'the quota before a key need not be one of its own');
    t.same(limited('z'), []);
    t.same(table.quotaOf('a/b/'), quotaOf('a/*'));
    t.equal(table.quotaOf('a/d/'), undefined, 'its quota limits only its folders');
    t.same(
      ['a/d/', 'a/b/'].map((prefix) => table.has(prefix)),
      [true, false],
    );
  },
);

t.test('a bad quota is refused with the remedy', async (t) => {
  const faultOf = (quota: Partial<Quota>): string | undefined => {
    const change = { $case: 'set', value: { ...quotaOf('a/'), ...quota } } as const;
    return changeQuota.check?.({ change, request: undefined }, operationLimitsDefault)?.message;
  };
  t.match(faultOf({ maxKeys: undefined }), 'the quota has no limit');
  t.match(faultOf({ maxBytes: 0 }), 'a limit is at least 1');
  t.match(faultOf(quotaOf('')), '--quota-bytes');
  t.match(faultOf(quotaOf('a*')), 'ends with a slash');
  t.match(faultOf(quotaOf('a'.repeat(513))), 'has 513 bytes and the limit for a quota is 512');
  for (const good of ['*', 'a', 'a/*', 'a'.repeat(512)]) t.equal(faultOf(quotaOf(good)), undefined);
});

t.test('the size of a record is known before it is encoded', async (t) => {
  const random = new SeededRandom(seed);
  const numbers = [1, 127, 128, 16_384, 2 ** 30, Number.MAX_SAFE_INTEGER];
  const wrong = Array.from({ length: 2_000 }).flatMap(() => {
    const key = new Uint8Array(random.pick([1, 127, 128, 16_384]));
    const object = {
      value: new Uint8Array(random.pick([0, 1, 127, 128, 20_000])),
      createRevision: random.pick(numbers),
      modRevision: random.pick(numbers),
      version: random.pick(numbers),
      lease: random.chance(0.3)
        ? undefined
        : `${random.pick([1n, 128n, 2n ** 63n - 1n, 2n ** 64n - 1n])}`,
    };
    const { length } = encodeVersion(key, object.modRevision, object);
    const isBounded = length <= key.length + object.value.length + recordOverheadBytesMax;
    return recordBytesOf(key.length, object) === length && isBounded ? [] : length;
  });
  t.same(wrong, []);
});

t.test('of many folders the heaviest stay, and long names shorten the list', async (t) => {
  const top = new TopFolders(3, ({ bytes }) => bytes);
  for (let at = 0; at < 1_000; at += 1)
    top.offer({ name: `${at}/`, keys: 1, bytes: (at * 7) % 500 });
  const names = (bytesMax: number): readonly string[] =>
    top.list(bytesMax).map(({ prefix, bytes }) => `${toMapKey(prefix)} ${bytes}`);
  t.same([top.count, names(1_000)], [1_000, ['357/ 499', '857/ 499', '214/ 498']]);
  t.same(names(1), ['357/ 499']);
});
