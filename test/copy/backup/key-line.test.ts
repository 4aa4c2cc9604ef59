import assert from 'node:assert/strict';
import { setImmediate } from 'node:timers/promises';
import * as fc from 'fast-check';
import t from 'tap';
import { decodeLines } from '../../../src/base/text-file.js';
import { exportLines } from '../../../src/copy/backup/export-lines.js';
import { importLines, parseLine } from '../../../src/copy/backup/import-lines.js';
import { lineOf } from '../../../src/copy/backup/key-line.js';
import '../../support/seed.js';

function entryOf(key: Uint8Array, value: Uint8Array) {
  return { key, value, revision: 9, createRevision: 8, version: 2, lease: undefined };
}

t.test('any key and value come back from their line', async (t) => {
  const bytes = fc.oneof(fc.uint8Array(), fc.string({ unit: 'binary' }).map(Buffer.from));
  fc.assert(
    fc.property(bytes, bytes, (key, value) => {
      fc.pre(key.byteLength > 0);
      const line = lineOf(entryOf(key, value));
      const found = parseLine(line);
      return (
        !line.includes('\n') &&
        !Buffer.compare(found.key, key) &&
        !Buffer.compare(found.value, value)
      );
    }),
  );
  t.equal(
    lineOf(entryOf(Buffer.from('a'), Buffer.of(255))),
    '{"key":"a","valueBase64":"/w==","revision":9,"createRevision":8,"version":2}',
  );
});

t.test('a key without a lease is imported, however the line says so', async (t) => {
  for (const lease of [null, '', '0', 0]) {
    t.equal(parseLine(JSON.stringify({ key: 'a', value: '1', lease })).lease, undefined);
  }
});

t.test('a comment in a line is ignored', async (t) => {
  const plain = { key: 'a', value: '1' };
  for (const name of ['comment', '//']) {
    const line = JSON.stringify({ ...plain, [name]: { any: 'thing' } });
    t.same(parseLine(line), parseLine(JSON.stringify(plain)), name);
  }
});

t.test('an error names the line, and the lines before it are imported', async (t) => {
  for (const [wrong, message] of [
    ['{"key":"b"', /not JSON: .* at column 11/],
    ['{"key":"YQ==","value":"MQ==","revision":"5","createRevision":"5","version":"1"}', /`export`/],
    ['7', /not a JSON object/],
    ['[', /JSON array.*consul kv export/],
    ['{"header":{"cluster_id":1},"kvs":[]}', /etcdctl get -w json.*\.kvs\[\]/],
    ['{"key":"Yg==","value":"","mod_revision":2}', /etcdctl get -w json/],
    ['{"key":"b","value":"","validUntil":1}', /validUntil: unknown field/],
    ['{"key":"b","value":"","more":false}', /more: it is not true/],
    ['{"key":"b"}', /one of value and valueBase64/],
    ['{"value":"b"}', /one of key and keyBase64/],
    ['{"key":"","value":"b"}', /at least one byte/],
    ['{"key":"b","valueBase64":"?"}', /valueBase64: this is no base64/],
    ['{"key":"\\ud800","value":""}', /lone surrogate/],
    ['{"key":"b","value":1}', /value: it is not a string/],
    ['{"key":"b","value":"","leese":"7"}', /leese: unknown field: did you mean "lease"/],
    ['{"key":"b","flags":0,"value":"NQ=="}', /export of Consul/],
    ['{"key":"b","value":"","ttl":60}', /ttl: unknown field/],
    ['{"key":"Yg==","value":"","encoding":"base64"}', /encoding: unknown field/],
    ['{"key":"b","value":"","key":"c"}', /key: it is given twice at column 23/],
  ] as const) {
    const keys: unknown[] = [];
    const client = {
      txn: async ({ success = [] }) => {
        keys.push(...success.map((step) => JSON.stringify(step)));
        return { results: success.map(() => ({ txn: { succeeded: true, results: [] } })) };
      },
    } as unknown as Parameters<typeof importLines>[0]['client'];
    const lines = async function* () {
      yield '{"key":"a","value":"1"}';
      yield wrong;
      yield '{"key":"c","value":"1"}';
    };
    const options = {
      name: 'f',
      lines: lines(),
      client,
      overwrite: false,
      progress: () => undefined,
    };
    const { source } = message;
    await t.rejects(importLines(options), {
      reason: 'BAD_REQUEST',
      message: new RegExp(`^f, line 2: .*${source}`),
    });
    t.equal(keys.length, 1, 'only the first line');
  }
});

interface Put {
  readonly put: Uint8Array;
  readonly value: Uint8Array;
  readonly ttlSeconds?: number;
}

/** The puts that an import into an empty store makes, in their order. The first transaction is slow. */
async function putsOf(all: readonly string[]): Promise<readonly Put[]> {
  const puts: Put[] = [];
  let calls = 0;
  const txn = async ({ success }: { success: { txn: { success: Put[] } }[] }) => {
    if (++calls === 1) await setImmediate();
    puts.push(...success.flatMap((step) => step.txn.success));
    return { results: success.map(() => ({ txn: { succeeded: true, results: [] } })) };
  };
  const lines = ReadableStream.from(all);
  await importLines({
    name: 'f',
    lines,
    client: { txn } as never,
    overwrite: true,
    progress: () => undefined,
  });
  return puts;
}

t.test('keys, values and TTLs survive an export, and every cut of it is refused', async (t) => {
  const line = fc.tuple(
    fc.uint8Array({ minLength: 1 }),
    fc.uint8Array(),
    fc.option(fc.integer({ min: 1, max: 99 }), { nil: undefined }),
  );
  const leases = { get: async (id: string) => ({ lease: { leftMs: 1_000 * Number(id) } }) };
  await fc.assert(
    fc.asyncProperty(
      fc.uniqueArray(line, { selector: ([key]) => key.join(), maxLength: 5 }),
      async (all) => {
        const entries = all.map(([key, value, ttl]) => ({
          ...entryOf(key, value),
          lease: ttl?.toString(),
        }));
        const lines = await Array.fromAsync(exportLines(entries, leases as never));
        const found = (await putsOf(lines)).map(({ put, value, ttlSeconds }) => [
          new Uint8Array(put),
          new Uint8Array(value),
          ttlSeconds,
        ]);
        assert.deepEqual(
          found,
          all.map((each) => [...each]),
        );
        for (const kept of lines.keys())
          await assert.rejects(putsOf(lines.slice(0, kept)), /f is (empty|cut after line)/);
        const file = Buffer.from(lines.join('\n'));
        for (const bytes of file.keys()) {
          const cut = decodeLines(ReadableStream.from([file.subarray(0, bytes)]), 'f');
          await assert.rejects(Array.fromAsync(cut).then(putsOf), { reason: 'BAD_REQUEST' });
        }
      },
    ),
    { numRuns: 30 },
  );
  t.same(await putsOf(await Array.fromAsync(exportLines([], leases as never))), []);
});

t.test('the lines of one key are written in their order', async (t) => {
  const puts = await putsOf(['on', 'off'].map((value) => JSON.stringify({ key: 'a', value })));
  t.same(
    puts.map(({ value }) => String(value)),
    ['on', 'off'],
  );
});
