/* `archive verify` builds the newest state, and `--compare` holds it against the cluster. */
import { cpSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { systemClock } from '../../src/base/clock.js';
import { listTimelines } from '../../src/copy/archive/locate.js';
import { openArchive } from '../../src/copy/archive/open.js';
import { compareWithCluster } from '../../src/copy/past/drill.js';
import type { RangeEntry } from '../../src/gen/keychaindb/v1/kv.js';
import { runCommand } from '../support/commands.js';
import { planLab } from '../support/labs.js';

t.setTimeout(300_000);

const [lab, other] = [await planLab(t, { count: 1 }), await planLab(t, { count: 1 })];
const [url, copy] = [join(lab.dir, 'archive'), join(lab.dir, 'copy')];
lab.named('s1').flags = [`--archive=${url}`, '--archive-plain'];
await Promise.all([lab.launch(), other.launch()]);
const client = lab.client({ timeoutMs: 30_000 });
const archived = (revision: number) =>
  lab.status('s1', ({ archive }) => Number(archive?.revision) >= revision);
const verify = (from: string, at = lab, ...flags: readonly string[]) =>
  runCommand([
    'archive',
    'verify',
    from,
    '--compare',
    `--endpoints=${at.named('s1').grpc}`,
    ...flags,
  ]);

await client.auth.addUser('ann');
for (const key of ['a', 'gone']) await client.put(key, 'first');
await archived(3);
await runCommand(['archive', 'snapshot', `--endpoints=${lab.named('s1').grpc}`]);
await client.put('leased', '', { lease: (await client.leases.grant(600)).id });
await client.put('a', 'second');
const { revision } = await client.delete('gone');
await archived(revision);
cpSync(url, copy, { recursive: true });

await t.test('a quiet cluster is equal to its archive', async (t) => {
  const { code, stdout, stderr } = await verify(url, lab, '-o', 'json');
  t.equal(code, 0, stderr);
  t.match(JSON.parse(stdout), {
    restored: { revision, keys: 2, users: 1 },
    lagMs: 0,
    failure: null,
  });
  t.match(await runCommand(['archive', 'verify', url]), {
    stderr: `restored revision ${revision} `,
  });
});

await t.test('the archive of another cluster fails', async (t) => {
  t.match(await verify(url, other), { code: 6, stdout: 'it is of another cluster' });
});

await t.test('one key that differs fails', async (t) => {
  const timelines = await listTimelines(await openArchive({ archive: url }));
  const changes: Record<string, (entry: RangeEntry) => RangeEntry[]> = {
    'differ in the key a': (entry) => [{ ...entry, value: Buffer.from('other') }],
    'the cluster lacks the key a': () => [],
    'the archive lacks the key 0': (entry) => [{ ...entry, key: Buffer.from('0') }, entry],
  };
  for (const [failure, change] of Object.entries(changes)) {
    async function* entries(...options: Parameters<typeof client.entries>) {
      for await (const entry of client.entries(...options))
        yield* String(entry.key) === 'a' ? change(entry) : [entry];
    }
    t.match(await compareWithCluster(timelines, { ...client, entries }), { failure });
  }
});

await t.test('a copy that has stopped growing fails after a minute', async (t) => {
  const newest = await client.put('later', '');
  t.match(await verify(copy), { code: 0, stderr: /the archive is [\d.]+ s behind/ });
  const clock = { ...systemClock, wall: () => Date.now() + 61_000 };
  const timelines = await listTimelines((await openArchive({ archive: copy })).with({ clock }));
  t.match(await compareWithCluster(timelines, client), { failure: 'the archive is stale' });
  await client.compact(newest.revision);
  t.match(await verify(copy), { code: 6, stdout: 'the archive is stale' });
});
