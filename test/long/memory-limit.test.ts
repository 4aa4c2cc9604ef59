/* One server in a cgroup with little memory. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import t, { type Test } from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { withMemoryCap } from '../../tools/bench/cgroups.js';
import { cleanUp } from '../../tools/bench/programs.js';
import { until } from '../../tools/lab/base/until.js';
import { EtcdClient } from '../../tools/lab/etcd-api/client.js';
import { succeed } from '../../tools/lab/etcd-api/snapshots.js';
import { planLab } from '../support/labs.js';

const options = { skip: process.getuid?.() !== 0 && 'needs root, for cgroups', timeout: 300_000 };

/** With a channel to its parent, a server cannot execute Node again to size its heap. That is the harder case. */
function limitedTo(t: Test, mebibytes: number, { withoutIpc = false } = {}) {
  t.teardown(cleanUp);
  const placeOf = () => ({ wrapper: withMemoryCap(mebibytes << 20) });
  return planLab(t, { count: 1, placeOf, withoutIpc, env: { MALLOC_ARENA_MAX: '2' } });
}

t.test('a server refuses a limit that is too small', options, async (t) => {
  const lab = await limitedTo(t, 100);
  const [code] = await once(lab.start('s1'), 'exit');
  t.equal(code, 2);
  t.match(lab.log('s1'), /may use 100 MiB of memory, and needs at least 256 MiB/);
});

t.test('a server refuses new keys before they outgrow its memory', options, async (t) => {
  const lab = await limitedTo(t, 256);
  await lab.launch();
  const client = lab.client({ timeoutMs: 20_000 });
  let count = 0;
  const fill = async (): Promise<never> => {
    for (;;) await client.put(`key/${count++}/`.padEnd(1_000, 'x'), '');
  };
  const [refusal] = await Promise.all(
    Array.from({ length: 64 }, () => fill().catch(KeychainError.from)),
  );
  t.match(refusal, {
    reason: 'DISK_FULL',
    message: /the memory limit of s1 allows \d+ keys/,
  });
  const { revision } = await client.txn({ success: [{ deleteRange: { prefix: 'key/' } }] });
  await client.compact(revision);
  await t.resolves(until('writes resume', () => client.put('after', '')));
});

t.test(
  'a watch gets the previous values of a deletion that exceed the memory',
  options,
  async (t) => {
    const lab = await limitedTo(t, 256, { withoutIpc: true });
    await lab.launch();
    const client = lab.client({ timeoutMs: 20_000 });
    const value = randomBytes(1 << 20);
    for (let key = 0; key < 280; key += 1)
      await client.put(`a/${key < 3 ? 'few' : ''}/${key}`, value);
    const etcd = new EtcdClient(lab.named('s1').grpc);
    t.teardown(() => etcd.close());
    const watch = async (prefix: string, prev_kv: boolean) => {
      const stream = etcd.open('Watch');
      const [key, range_end] = [Buffer.from(`${prefix}/`), Buffer.from(`${prefix}0`)];
      stream.send({ create_request: { key, range_end, prev_kv } });
      await stream.read(1);
      return stream;
    };
    const streams = [await watch('a', true), await watch('a', false), await watch('a/few', true)];
    const { revision } = await client.txn({ success: [{ deleteRange: { prefix: 'a/' } }] });
    await client.put('a/next', '');
    const [[all, next] = [], [keys] = [], [few] = []] = await Promise.all(
      streams.map((each, at) => each.read(at === 0 ? 2 : 1)),
    );
    const rightValues = (answer: unknown): number =>
      (answer as { events: { prev_kv: { value: Buffer } }[] }).events.filter(({ prev_kv }) =>
        value.equals(prev_kv.value),
      ).length;
    t.same([all, few].map(rightValues), [280, 3]);
    t.match(keys, { canceled: false, events: { length: 280 } });
    t.match(next, { header: { revision: `${revision + 1}` } }, 'and goes on');
    await t.rejects(
      client.watch({ prefix: 'a/', previous: true, revision })[Symbol.asyncIterator]().next(),
      {
        message: /delete less at once/,
      },
    );
  },
);

t.test(
  'no list of all keys ends a server whose index fills much of its memory',
  options,
  async (t) => {
    const lab = await limitedTo(t, 256);
    await lab.launch();
    const etcd = new EtcdClient(lab.named('s1').grpc);
    t.teardown(() => etcd.close());
    const count = 300_000;
    for (let first = 0; first < count; first += 125) {
      const keys = Array.from({ length: 125 }, (_, at) => Buffer.from(`pods/${first + at}`));
      await succeed(etcd, 'Txn', { success: keys.map((key) => ({ request_put: { key } })) });
    }
    const all = { key: Buffer.from('pods/'), range_end: Buffer.from('pods0') };
    const sizeOf = async (asked: object) =>
      ((await succeed(etcd, 'Range', { ...all, ...asked }))['kvs'] as unknown[]).length;
    t.equal(await sizeOf({ keys_only: true }), count);
    t.equal(await sizeOf({ keys_only: true, min_mod_revision: 3 }), count - 125);
    const newestFirst = { sort_target: 'MOD', sort_order: 'DESCEND' };
    await t.rejects(sizeOf(newestFirst), /INVALID_ARGUMENT.*set a limit/);
    t.equal(await sizeOf({ ...newestFirst, limit: 10 }), 10);
  },
);
