import { createHash } from 'node:crypto';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { credentials } from '@grpc/grpc-js';
import t from 'tap';
import type { KeychainClient, RangeEntry } from '../../src/client/client.js';
import { continuationOf } from '../../src/copy/backup/continuation.js';
import { statusOf } from '../../src/copy/backup/snapshot-file.js';
import { MaintenanceClient } from '../../src/gen/etcdserverpb/maintenance.js';
import { until } from '../../tools/lab/base/until.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { restoredLab, runVerb } from '../../tools/lab/processes/restored.js';
import { LogFolder } from '../../tools/log/folder.js';
import { runCommand } from '../support/commands.js';
import { clientFor, startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';
import { testDir } from '../support/test-dir.js';

/* All data of a cluster is saved while clients write, and restored on other addresses. */

const dir = testDir(t, { password: 'secret', other: 'other' });
const file = join(dir, 'backup');
const lab = await startLab(t, { servers: 1 });
const endpoint = lab.of('proxy')[0]?.grpc ?? '';
const at = ['--endpoints', endpoint];
const asRoot = ['--user', 'root', '--password-file', join(dir, 'password')];

function rootOf(of: Lab): KeychainClient {
  const endpoints = of.of('proxy').map(({ grpc }) => grpc);
  return clientFor(t, { endpoints, user: 'root', password: 'secret', timeoutMs: 30_000 });
}

async function all(client: KeychainClient, revision?: number): Promise<readonly RangeEntry[]> {
  const entries: RangeEntry[] = [];
  const options = revision === undefined ? {} : { revision };
  for await (const entry of client.entries(options)) entries.push(entry);
  return entries;
}

t.test('lines of JSON take keys from one cluster to another', async (t) => {
  const client = lab.client();
  await client.put('a', 'text');
  await client.put(Buffer.of(255, 0), Buffer.of(1, 254));
  const { stdout } = await runVerb('export', ...at);
  t.equal(stdout.trim().split('\n').length, 2);
  await client.delete(Buffer.of(255, 0));
  await client.put('a', 'newer');
  const importing = (...flags: readonly string[]) =>
    runCommand(['import', '-', ...at, ...flags], { input: stdout });
  const kept = await importing('-o', 'json');
  t.match(kept, { code: 3, stdout: /"written":1,"equal":0,"kept":1/ });
  t.match(await client.get('a'), { value: Buffer.from('newer') }, 'clients win');
  t.match(await importing('-o', 'json', '--overwrite'), {
    code: 0,
    stdout: /"written":1,"equal":1/,
  });
  t.match(await client.get('a'), { value: Buffer.from('text') });
  t.match(await client.get(Buffer.of(255, 0)), { value: Buffer.of(1, 254), version: 1 });
});

async function etcdSnapshot(): Promise<Buffer> {
  const maintenance = new MaintenanceClient(endpoint, credentials.createInsecure());
  try {
    const blobs: Uint8Array[] = [];
    for await (const { blob } of maintenance.snapshot({})) blobs.push(blob);
    return Buffer.concat(blobs);
  } finally {
    maintenance.close();
  }
}

t.test(
  'the Snapshot call of etcd gives a file that etcdctl keeps, and that restores',
  async (t) => {
    await lab.client().put('large', Buffer.alloc(600_000, 'v'));
    const bytes = await etcdSnapshot();
    t.equal(bytes.byteLength % 512, 32);
    t.same(bytes.subarray(-32), createHash('sha256').update(bytes.subarray(0, -32)).digest());
    await writeFile(file, bytes);
    const restored = await restoredLab(file, join(dir, 'through-etcd'), 1);
    t.teardown(() => restored.stop());
    t.same(await all(restored.client()), await all(lab.client()));

    await writeFile(file, bytes.subarray(0, -1));
    await t.rejects(statusOf(file), refusal('CORRUPT'), 'the trailer is checked');
    await writeFile(
      file,
      Buffer.concat([Buffer.alloc(16), Buffer.from('edda0ced02000000', 'hex')]),
    );
    await t.rejects(statusOf(file), /damaged snapshot of etcd: it is cut/);
  },
);

t.test('a backup under load is restored elsewhere, and old watches are told', async (t) => {
  const plain = lab.client();
  for (const name of ['root', 'guest']) await plain.auth.addUser(name, 'secret');
  await plain.auth.grantRole('root', 'root');
  await plain.auth.enable();
  const client = rootOf(lab);
  const { id } = await client.leases.grant(3_600);
  await client.put('leased', 'x', { lease: id });
  const value = Buffer.alloc(1_000, 'v');
  for (let i = 0; i < 60; i += 1) {
    const puts = Array.from({ length: 100 }, (_, n) => ({ put: `k/${100 * i + n}`, value }));
    await client.txn({ success: puts });
  }
  const guest = ['--user', 'guest', '--password-file', join(dir, 'password')];
  const refused = await runVerb('snapshot', 'save', file, ...at, ...guest).catch((e: unknown) => e);
  t.match(refused, { stderr: /NOT_PERMITTED.*a backup needs the role root/ });
  await t.rejects(etcdSnapshot(), /user name is empty|permission denied/);

  let isSaved = false;
  const write = async (writer: number): Promise<void> => {
    for (let i = writer; !isSaved; i = (i + 397) % 6_000) {
      if (i % 7 === 0) await client.delete(`k/${i}`);
      else await client.put(`k/${i}`, `${i}`);
    }
  };
  const writers = Promise.all([1, 2, 3, 4].map(write));
  const saving = runVerb('snapshot', 'save', file, '-o', 'json', ...at, ...asRoot);
  const { stdout } = await saving.finally(() => {
    isSaved = true;
  });
  await writers;
  const saved = JSON.parse(stdout) as { readonly revision: number; readonly keys: number };
  const read = await runVerb('snapshot', 'status', file, '-o', 'json');
  t.match(saved, { leases: 1, users: 2 });
  t.match({ file, ...JSON.parse(read.stdout) }, saved);

  const restored = await restoredLab(file, join(dir, 'elsewhere'), 2);
  t.teardown(() => restored.stop());
  const there = rootOf(restored);
  const found = await all(there);
  t.equal(found.length, saved.keys);
  t.same(found, await all(client, saved.revision), 'with revisions, versions and leases');
  t.match(await there.leases.get(id), { lease: { ttlSeconds: 3_600, keyCount: 1 } });
  await t.rejects(restored.client().get('a'), refusal('LOGIN_NEEDED'), 'users are needed');

  const newest = (await client.range({ limit: 1 })).revision;
  const watch = there.watch({ revision: newest + 1 })[Symbol.asyncIterator]();
  const resumed = watch.next();
  await t.rejects(resumed, refusal('COMPACTED'));
  await t.rejects(resumed, { message: /is from before a restore/ });
  const { revision } = await there.put('k/1', 'after');
  t.ok(revision > newest, 'no client sees a revision go back');
  const versions = (await there.history('k/1')).versions.length;
  t.equal(versions, 2, 'the restored version is the beginning of history');
  for (const server of restored.processes) await restored.kill(server.id);
  const verified = await runVerb('log', 'verify', join(dir, 'elsewhere/restored-1/node'));
  t.match(verified.stdout, /./, 'the restored folder passes the checks of the log tools');
});

t.test('a backup and the log of a node undo the deletion of a prefix', async (t) => {
  const client = rootOf(lab);
  await client.auth.addUser('later', 'secret');
  const { id } = await client.leases.grant(600);
  await client.delete('leased');
  const { revision } = await client.put('k/later', 'x', { lease: id });
  const wanted = await all(client);
  await client.txn({ success: [{ deleteRange: { prefix: 'k/10' } }] });
  const { id: server = '', dataDir = '' } = lab.processes[0] ?? {};
  await until('the node has stored its commits', async () => {
    const log = await LogFolder.open(join(dataDir, 'node'));
    return (await continuationOf(log).finally(() => log.close())).toRevision > revision;
  });
  await lab.kill(server);

  const undone = join(dir, 'undone');
  const foreign = ['--continue-from', join(dir, 'elsewhere/restored-1/node')];
  await t.rejects(restoredLab(file, undone, 1, foreign), { code: 2, stderr: /belongs to cluster/ });
  const flags = ['--continue-from', dataDir, '--to-revision', `${revision}`];
  const restored = await restoredLab(file, undone, 1, [...flags, '--bump-revision', '1']);
  t.teardown(() => restored.stop());
  const there = rootOf(restored);
  t.ok(isDeepStrictEqual(await all(there), wanted), 'with revisions, versions and leases');
  t.match(await there.leases.get(id), { lease: { ttlSeconds: 600, keyCount: 1 } });
  const users = (await there.auth.save()).saved?.users.map(({ name }) => name);
  t.same(users, ['guest', 'later', 'root']);
  const { revision: first } = await there.range({ limit: 1 });
  t.equal(first, revision + 2, 'the revision of the deletion is not used again');
});
