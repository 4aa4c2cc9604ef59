import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import type { TimelineReport } from '../../src/api/status/archive.js';
import {
  archived,
  loseAll,
  planArchived,
  restoreFirst,
  useArchiveKey,
} from '../../tools/lab/archive/servers.js';
import { until } from '../../tools/lab/base/until.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { runVerb } from '../../tools/lab/processes/restored.js';
import { needsHistory, previousMain } from '../support/release-builds.js';
import { testDir } from '../support/test-dir.js';

const dir = testDir(t, { short: 'abcd\n' });
useArchiveKey(dir);

async function keysOf(lab: Lab): Promise<string> {
  const { entries } = await lab.client({ timeoutMs: 60_000 }).range();
  return entries.map(({ key }) => Buffer.from(key)).join();
}

t.test('empty servers wait over an archive, restore it, or begin anew', async (t) => {
  const url = join(dir, 'lost');
  const lab = await planArchived(url);
  t.teardown(() => lab.stop());
  const startEmpty = async (...flags: readonly string[]): Promise<void> => {
    await loseAll(lab);
    // What a restore leaves if it is killed.
    if (flags.includes('--archive-timeline'))
      mkdirSync(join(lab.named('s1').dataDir, 'restoring/node'), { recursive: true });
    for (const server of lab.processes) server.flags = flags;
    for (const id of lab.ids) lab.start(id);
  };
  await lab.launch();
  const client = lab.client({ timeoutMs: 60_000 });
  const { revision } = await client.put('a', '1');
  await archived(lab, (await client.put('b', '2')).revision);
  const { archive } = await lab.status('s1', (report) => Boolean(report.archive?.shipper));
  const metrics = await (await lab.fetch(archive?.shipper ?? '', '/metrics')).text();
  t.match(metrics, /^keychaindb_archive_lag_seconds\{.*\} 0$/m);

  await startEmpty();
  await lab.logs('s1', /their archive holds data.*archive restore.*an empty path/);
  t.equal((await lab.fetch('s1', '/readyz')).status, 503);
  // The server that waits takes up what is restored into its directory.
  await restoreFirst(lab, url, '--to-revision', `${revision}`);
  await lab.ready();
  t.equal(await keysOf(lab), 'a');
  const second = await lab.client({ timeoutMs: 60_000 }).put('c', '3');
  await archived(lab, second.revision);

  await startEmpty('--archive-restore', 'latest');
  await lab.logs('s1', /2 timelines fit: choose one with --archive-timeline/);
  const ofFirst = ['--archive-timeline', archive?.timeline ?? ''];
  await startEmpty('--archive-restore', `${revision + 1}`, ...ofFirst);
  await lab.ready();
  t.equal(await keysOf(lab), 'a,b', 'the first timeline is untouched');
  const third = await lab.client({ timeoutMs: 60_000 }).put('d', '4');
  t.ok(third.revision > second.revision + 2 ** 30, 'no revision of any timeline returns');
  await lab.killAll();
  await lab.launch();
  t.equal(await keysOf(lab), 'a,b,d', 'servers with data restore nothing');

  await archived(lab, third.revision);
  await startEmpty('--archive-restore', `${revision + 1}`, ...ofFirst);
  await lab.logs('s1', /the flags may be left from an earlier restore/);

  mkdirSync(join(dir, 'anew'));
  await startEmpty('--archive', join(dir, 'anew'));
  await lab.ready();
  t.equal(await keysOf(lab), '');
});

t.test('after a restore, an undo to an earlier time reads the old timeline', async (t) => {
  const url = join(dir, 'undone');
  const lab = await planArchived(url, { count: 1 });
  t.teardown(() => lab.stop());
  const server = lab.named('s1');
  server.flags = ['--archive-restore', 'latest'];
  lab.start('s1');
  await lab.logs('s1', /finds no data.*without --archive-restore/);
  await lab.kill('s1');
  server.flags = [];
  await lab.launch();
  const client = lab.client({ timeoutMs: 60_000 });
  await archived(lab, (await client.put('a', '1')).revision);
  const { archive } = await lab.status('s1', (report) => Boolean(report.archive?.shipper));
  const time = new Date().toISOString();
  await client.delete('a');
  await archived(lab, (await client.put('b', '2')).revision);
  await loseAll(lab);
  await restoreFirst(lab, url);
  await lab.launch();
  await archived(lab, (await lab.client({ timeoutMs: 60_000 }).put('c', '3')).revision);
  const flags = ['--endpoints', server.grpc, '--timeout=60s', '--archive', url, '--to-time', time];
  const undo = (...more: readonly string[]) => runVerb('undo', ...flags, '--prefix=a', ...more);
  await undo('--apply');
  t.equal(await keysOf(lab), 'a,b,c');

  await loseAll(lab);
  const { stderr } = await restoreFirst(lab, url, '--to-time', time);
  t.match(stderr, `of 2 timelines, ${archive?.timeline} is restored`);
});

t.test(
  'an archive of the previous release goes on, and an emptied one begins again on demand',
  needsHistory,
  async (t) => {
    const url = join(dir, 'upgraded');
    const lab = await planArchived(url, { count: 1 });
    t.teardown(() => lab.stop());
    const server = lab.named('s1');
    const { argv } = server;
    const put = async (key: string) =>
      archived(lab, (await lab.client({ timeoutMs: 60_000 }).put(key, '')).revision);
    const snapshot = (...flags: readonly string[]) =>
      runVerb('archive', 'snapshot', '--endpoints', server.grpc, ...flags);
    Object.assign(server, { argv: argv.with(1, previousMain()) });
    await lab.launch();
    // The span begins with the first snapshot.
    await archived(lab, 1);
    await put('old');
    await lab.kill('s1', 'SIGTERM');
    Object.assign(server, { argv });
    await lab.launch();
    await put('new');
    t.match((await snapshot()).stdout, /snapshot of revision 3 .* read back/);
    t.match(
      (await runVerb('archive', 'verify', url)).stdout,
      /\n1 .* 3 .* 2\n$/,
      'one span, two snapshots',
    );
    renameSync(url, `${url}-away`);
    await lab.status('s1', ({ problems }) =>
      problems.some(({ kind }) => kind === 'archive-unreadable'),
    );
    await t.rejects(snapshot(), /check its mount.*--init/);
    await snapshot('--init');
    await loseAll(lab);
    await restoreFirst(lab, url);
    await lab.launch();
    t.equal(await keysOf(lab), 'new,old');
  },
);

t.test('a server refuses wrong flags before it makes its data directory', async (t) => {
  const lab = await planArchived(join(dir, 'refused'), { count: 1 });
  t.teardown(() => lab.stop());
  const { argv, group = [], dataDir } = lab.named('s1');
  const start = (...flags: readonly string[]) => runVerb(...argv.slice(2), ...group, ...flags);
  await t.rejects(start('--archive-key-file', join(dir, 'short')), /has no key in line 1/);
  await t.rejects(start('--archive-key-file', join(dir, 'absent')), /can't be read/);
  await t.rejects(start('--archive-plain'), /contradicts --archive-key-file/);
  await t.rejects(start('--archive-keep', '7'), /Add a unit/);
  await t.rejects(start('--archive-restore', '2026-12-28T10:00:00'), /a time with its zone/);
  delete process.env['KEYCHAINDB_ARCHIVE_KEY_FILE'];
  await t.rejects(start(), /--archive needs --archive-key-file/);
  t.notOk(existsSync(dataDir));
  writeFileSync(join(dir, 'refused'), '');
  lab.named('s1').flags = ['--archive-plain'];
  lab.start('s1');
  await lab.logs('s1', /the archive may hold data, and can't be read/);
});

t.test('an emptied archive is no longer listed as restorable', { timeout: 120_000 }, async (t) => {
  const url = join(dir, 'emptied');
  const lab = await planArchived(url, { count: 1, flags: ['--archive-plain'] });
  t.teardown(() => lab.stop());
  await lab.launch();
  const client = lab.client({ timeoutMs: 60_000 });
  for (const key of 'ab') await archived(lab, (await client.put(key, '1')).revision);
  // A write of the shipper that races with the deletion keeps the archive alive. It then gets a snapshot of revision 3.
  const listsFirst = async () => {
    const { timelines } = await lab.json<{ timelines: TimelineReport[] }>('s1', '/v1/archive');
    return timelines.some(({ spans }) => spans.some(({ from }) => from.revision < 3));
  };
  t.ok(await listsFirst());
  rmSync(join(url, 'v1'), { recursive: true });
  await until('the lost state is not listed', async () => !(await listsFirst()), 90_000);
});
