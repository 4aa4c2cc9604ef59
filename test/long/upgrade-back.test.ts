/* R41: an upgrade is taken back on its first day, and by a snapshot after it is finished. */
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { main, servingIds } from '../../tools/lab/processes/cluster.js';
import { runProgram } from '../support/commands.js';
import { planLab } from '../support/labs.js';
import { serverIn, startServer } from '../support/lone-server.js';
import { OldCluster, valuesOf } from '../support/old-cluster.js';
import { needsHistory, previousMain } from '../support/release-builds.js';
import { age } from '../support/release-upgrades.js';

t.setTimeout(900_000);

const runWith = (program: string, ...words: readonly string[]) =>
  runProgram([process.execPath, program, ...words]);

function runNew({ lab, login }: Pick<OldCluster, 'lab' | 'login'>, ...words: readonly string[]) {
  return runWith(main, ...words, `--endpoints=${lab.named('s1').grpc}`, '--timeout=60s', ...login);
}

async function hasAllKeys(t: Test, { lab, client, expected }: OldCluster): Promise<void> {
  for (const id of lab.ids)
    t.same(await valuesOf(client, expected.keys(), id), expected, `keys at ${id}`);
}

/** What a day with the new release may bring. */
async function liveADay(t: Test, cluster: OldCluster): Promise<void> {
  const { lab, client, expected } = cluster;
  const large = 'x'.repeat(100_000);
  await client.put('large', large);
  expected.set('large', large);
  await client.delete('gone');
  expected.set('gone', 'absent');
  await cluster.command('user', 'remove', 'former');
  t.equal((await runNew(cluster, 'auth', 'rotate')).code, 0);
  await cluster.write(60);
  t.equal((await runNew(cluster, 'compact', `${(await client.put('mark', '')).revision}`)).code, 0);
  const [head = ''] = servingIds(await lab.serving(lab.ids));
  await lab.kill(head);
  await cluster.write(120);
  // It keeps the store of its coordinator, so it gets a snapshot, and the members do not change.
  await rm(join(lab.named(head).dataDir, 'node'), { recursive: true });
  await cluster.launch([head], main);
  await lab.serving(lab.ids);
  t.equal((await runNew(cluster, 'archive', 'snapshot')).code, 0);
}

t.test('three servers go to this release and back', needsHistory, async (t) => {
  const cluster = await OldCluster.start(t, { hasArchive: true });
  const { lab } = cluster;
  await cluster.secure();
  await cluster.command('user', 'add', 'former', '--new-password-file', join(lab.dir, 'password'));
  await cluster.client.put('gone', 'soon');
  await age(cluster);
  await cluster.rollUnderWrites();
  const { format, advice } = await lab.status('s1', ({ format }) => format.risesAt !== null);
  t.match(format, { version: 7, roseBecause: '' });
  t.ok(Math.abs(Date.parse(format.risesAt ?? '') - Date.now() - 86_400_000) < 60_000);
  t.match(
    advice.find(({ kind }) => kind === 'upgrade-unfinished'),
    { command: 'upgrade finish' },
  );
  await liveADay(t, cluster);

  await cluster.rollUnderWrites(previousMain());
  await hasAllKeys(t, cluster);
  t.notMatch(await cluster.command('user', 'ls'), 'former');
  await cluster.command('archive', 'snapshot');
  t.match(await runWith(previousMain(), 'archive', 'verify', join(lab.dir, 'archive')), {
    code: 0,
  });

  await t.test('`upgrade finish` needs all servers, and ends the way back', async (t) => {
    await cluster.restart(['s1'], main, 'SIGTERM');
    t.match(await runNew(cluster, 'upgrade', 'finish'), {
      code: 5,
      stderr: 'the previous release runs on s2, s3',
    });
    for (const id of ['s2', 's3']) await cluster.restart([id], main, 'SIGTERM');
    t.notMatch(
      await runNew({ lab, login: [] }, 'upgrade', 'finish'),
      { code: /^0$/ },
      'it needs an operator',
    );
    t.match(await runNew(cluster, 'member', 'add', 's4', lab.peer('s1')), {
      stderr: 'ADDRESS_IN_USE',
    });
    // The refused change has left the way back open.
    for (const program of [previousMain(), main]) await cluster.restart(['s3'], program, 'SIGTERM');
    for (const time of ['first', 'second'])
      t.match(await runNew(cluster, 'upgrade', 'finish'), { code: 0 }, time);
    const report = await lab.status('s1', ({ format }) => format.version === 8);
    t.same(report.format, {
      version: 8,
      risesAt: null,
      roseBecause: 'an operator finished the upgrade',
    });
    await lab.logs('s2', /record level 6, because an operator finished/);
    t.match(await lab.metrics('s2'), /^keychaindb_data_format\S* 8$/m);
    await hasAllKeys(t, cluster);
  });

  await t.test('the previous release restores a snapshot of this one', async (t) => {
    await cluster.write(10);
    const file = join(lab.dir, 'backup');
    t.equal((await runNew(cluster, 'snapshot', 'save', file)).code, 0);
    const server = await serverIn(join(lab.dir, 'restored'));
    const place = [
      '--id',
      'server-1',
      '--data-dir',
      server.dataDir,
      '--peer-listen',
      server.peer ?? '',
    ];
    t.match(await runWith(previousMain(), 'snapshot', 'restore', file, ...place), { code: 0 });
    const root = startServer(t, { ...server, argv: server.argv.with(1, previousMain()) })('root');
    t.same(await valuesOf(root, cluster.expected.keys(), 'server-1'), cluster.expected);
    t.same((await root.auth.status()).isRoot, true);
  });
});

t.test('a witness and a replica go to this release and back', needsHistory, async (t) => {
  const lab = await planLab(t, { ids: ['s1', 's2', 'w'], program: previousMain() });
  lab.named('w').flags = ['--witness'];
  await lab.launch();
  await lab.serving(['s1', 's2']);
  await lab.addServer('r');
  lab.named('r').flags = ['--spare'];
  await lab.launch('r');
  const endpoints = `--endpoints=${lab.named('s1').grpc}`;
  const run = (program: string, ...words: readonly string[]) =>
    runWith(program, ...words, endpoints, '--timeout=60s');
  const roll = async (program: string): Promise<void> => {
    for (const id of ['r', 'w', 's2', 's1']) {
      t.match(await run(main, 'wait', '--for=healthy'), { code: 0 }, `before ${id}`);
      await lab.kill(id, 'SIGTERM');
      lab.named(id).argv = lab.named(id).argv.with(1, program);
      await lab.launch(id);
    }
    t.match(await run(program, 'wait', '--for=healthy'), { code: 0 });
  };
  await roll(main);
  const { format } = await lab.status('s1', ({ format }) => format.risesAt !== null);
  t.equal(format.version, 7);
  t.equal((await run(main, 'put', 'key', 'written by this release')).code, 0);
  await roll(previousMain());
  const read = ['get', 'key', `--endpoints=${lab.named('r').grpc}`, '--timeout=60s'];
  t.match(await runWith(previousMain(), ...read), { stdout: 'written by this release' });
});
