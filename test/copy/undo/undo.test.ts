import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import t from 'tap';
import { fromMapKey, toMapKey } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import { flagsToReach } from '../../../src/cmd/verbs/client-command.js';
import { clockAheadMs } from '../../../src/copy/past/cluster.js';
import { differenceOf } from '../../../src/copy/undo/difference.js';
import { StoredBatches } from '../../../src/copy/undo/stored-batches.js';
import {
  applyBatch,
  type Batch,
  type KeyEntry,
  Plan,
  type Target,
} from '../../../src/copy/undo/undo.js';
import '../../support/seed.js';

type Keys = Map<string, Omit<KeyEntry, 'key'>>;

const names = ['\0', 'a', 'a\0', 'ab', 'b', '\x7f', '\x80', '\xff', '\xff\xff'];
const anyName = fc.constantFrom(...names);
const anyValue = fc.record({
  value: fc.constantFrom('', '1', '2', '11').map(fromMapKey),
  revision: fc.constant(5),
  lease: fc.constantFrom(undefined, undefined, undefined, '7'),
});
const anyKeys = fc.array(fc.tuple(anyName, anyValue)).map((pairs): Keys => new Map(pairs));

function stateOf(keys: Keys): readonly KeyEntry[] {
  const entries = [...keys].map(([name, stored]) => ({ ...stored, key: fromMapKey(name) }));
  return entries.sort((a, b) => Buffer.compare(a.key, b.key));
}

/** Takes at most three steps in a transaction. */
function targetOn(keys: Keys): Target {
  return {
    read: async (key) => keys.get(toMapKey(key)),
    async write(batch) {
      if (batch.length > 3) throw new KeychainError('BAD_REQUEST', 'too many');
      return batch.map(({ key, value, expected }) => {
        if ((keys.get(toMapKey(key))?.revision ?? 0) !== expected) return false;
        if (value === undefined) keys.delete(toMapKey(key));
        else keys.set(toMapKey(key), { value, revision: 9 });
        return true;
      });
    },
  };
}

async function batchesOf(past: Keys, present: Keys, onlyMissing = false): Promise<Batch[]> {
  const comparison = { past: stateOf(past), present: stateOf(present), onlyMissing };
  const batches: Batch[] = [];
  for await (const batch of new Plan().batches(comparison, () => undefined)) batches.push(batch);
  return batches;
}

t.test('an undo gives the past state, except for leased keys and later writes', async (t) => {
  const inputs = [anyKeys, anyKeys, fc.array(anyName, { maxLength: 2 }), fc.boolean()] as const;
  const property = fc.asyncProperty(...inputs, async (past, present, late, onlyMissing) => {
    const steps = (await batchesOf(past, present, onlyMissing)).flat();
    const keys = new Map(present);
    for (const name of late) keys.set(name, { value: fromMapKey('late'), revision: 6 });
    const wanted = names.map((name) => {
      const isLeased = (past.get(name) ?? present.get(name))?.lease !== undefined;
      const stays = isLeased || late.includes(name) || (onlyMissing && present.has(name));
      return (stays ? keys : past).get(name)?.value;
    });
    const conflicts = steps.filter(({ key }) => late.includes(toMapKey(key)));
    for (const run of ['first run', 'repeated']) {
      assert.deepEqual(await applyBatch(targetOn(keys), steps), conflicts, run);
      assert.deepEqual(
        names.map((name) => keys.get(name)?.value),
        wanted,
        run,
      );
    }
    assert.deepEqual(await batchesOf(past, past), []);
  });
  await t.resolves(fc.assert(property, { numRuns: 300 }));
});

t.test('batches are bounded, and come back from the file as they were', async (t) => {
  const sizes = [...Array<number>(130).fill(1), 1_500_000, 600_000, 600_000, 1];
  const past: Keys = new Map(
    sizes.map((size, at) => [`${1_000 + at}`, { value: Buffer.alloc(size, at), revision: 2 }]),
  );
  const batches = await batchesOf(past, new Map());
  t.same(
    batches.map(({ length }) => length),
    [128, 2, 1, 1, 2],
  );
  const stored = new StoredBatches(100_000);
  for (const batch of batches) await stored.add(batch);
  const read: Batch[] = [];
  for await (const batch of stored) read.push(batch);
  await stored.close();
  t.doesNotThrow(() => assert.deepEqual(read, batches));
});

t.test(
  'a batch whose response is lost is sent again, and is no conflict with itself',
  async (t) => {
    const keys: Keys = new Map();
    const [batch = []] = await batchesOf(
      new Map([['a', { value: Buffer.of(1), revision: 2 }]]),
      keys,
    );
    const losing = (responses: number): Target => ({
      ...targetOn(keys),
      async write(steps) {
        const written = await targetOn(keys).write(steps);
        responses -= 1;
        if (responses < 0) return written;
        throw new KeychainError('OUTCOME_UNKNOWN', 'lost');
      },
    });
    t.same(await applyBatch(losing(2), batch), []);
    await t.rejects(applyBatch(losing(3), batch), { message: 'lost' });
  },
);

t.test('a preview shows the lines that differ, and where a long line does', async (t) => {
  const of = (present: string, value: string) =>
    differenceOf({ present: Buffer.from(present), value: Buffer.from(value) });
  t.strictSame(of('a\nb\nc', 'a\nB\nc'), ['- b', '+ B']);
  t.match(of(`${'x'.repeat(999)}1`, `${'x'.repeat(999)}2`), [/^- …x{30}1$/, /^\+ …x{30}2$/]);
  t.strictSame(of('\0a', '\0b'), ['- (binary, 2 bytes)', '+ (binary, 2 bytes)']);
  t.equal(of('', 'line\n'.repeat(100)).at(-1), '… and 94 more');
});

t.test('the local clock is compared with the time that most nodes report', async (t) => {
  const nodes = [50_000, 900_000, 50_000].map((wallMs) => ({ wallMs, silentMs: 100 }));
  t.strictSame(
    [100, 51_000, 60_100].map((now) => clockAheadMs(nodes, now)),
    [-50_000, 0, 10_000],
  );
  t.equal(clockAheadMs([{ silentMs: 0 }], 60_000), 0);
});

t.test('an offered command has no PEM text', async (t) => {
  const flags = { endpoints: ['a:1'], cert: 'my.crt', key: '-----BEGIN PRIVATE KEY-----\nsecret' };
  t.match(flagsToReach({ ...flags, timeout: 1, output: 'table' }), {
    '--cert': 'my.crt',
    '--key': /^KEY_FILE$/,
  });
});
