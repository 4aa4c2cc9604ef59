import { existsSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { Authority, lifetimeOf } from '../../src/cmd/verbs/certs.js';
import { statusOf } from '../../src/copy/backup/snapshot-file.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { Operated, password } from '../support/operated.js';

/* The worst days of one cluster with TLS and users. Workers serve the clients of r1. */

t.setTimeout(600_000);
const lab = await Lab.plan({ isSecure: true });
const cluster = new Operated(t, lab);
const three = lab.ids;
await lab.launch();
await cluster.enableUsers('s1');

t.test('a certificate expires, and status blames its server', async (t) => {
  const files = filesOf(lab, 's3');
  const [ca = '', caKey = '', cert = '', key = ''] = await Promise.all(
    [files.ca, filesOf(lab, 'ca').key, files.cert, files.key].map((file) => readFile(file, 'utf8')),
  );
  const install = (pair: { cert: string; key: string }) =>
    Promise.all([writeFile(files.cert, pair.cert), writeFile(files.key, pair.key)]);
  const holder = { commonName: 's3', hosts: ['127.0.0.1'], uris: ['keychaindb://server/s3'] };
  const authority = await Authority.of({ cert: ca, key: caKey });
  await cluster.isHealthy(t, three);
  await install(await authority.certify(holder, lifetimeOf(0, Date.now() + 8_000)));
  const report = await lab.status('s1', ({ problems }) =>
    problems.some(({ kind }) => kind === 'certificate-expired'),
  );
  t.match(report, { healthy: false, problems: [{ id: 's3' }] });

  await lab.killAll();
  lab.start('s3');
  await lab.launch('s1', 's2');
  await lab.logs('s3', /expired/);
  await lab.status(
    's1',
    ({ problems }) => problems.length > 0 && problems.every(({ id }) => id === 's3'),
  );
  await cluster.hasAllWrites(t, ['s1', 's2']);
  await install({ cert, key });
  if (!lab.isRunning('s3')) lab.start('s3');
  await cluster.isHealthy(t, three);
});

t.test('recover is refused while a quorum answers', async (t) => {
  await lab.kill('s3');
  t.match(await cluster.run(three, 'recover', '--yes'), {
    code: 2,
    stderr: /a quorum answers \(s1, s2\)/,
  });
  await lab.launch('s3');
  await cluster.isHealthy(t, three);
});

t.test('two of three servers are lost', async (t) => {
  await cluster.client('s1').auth.addUser('ann', password);
  await Promise.all([lab.wipe('s2'), lab.kill('s3')]);
  // A supervisor starts it on a new disk. It waits.
  lab.start('s2');
  const recover = (...words: string[]) => cluster.run(three, 'recover', ...words);
  const { cert, key } = filesOf(lab, 'app');
  t.match(await recover('--yes', '--user=ann', '--cert', cert, '--key', key), {
    stderr: /NOT_PERMITTED/,
  });
  t.match(await recover(), {
    code: 2,
    stderr: /keeps: the copy of s1.*gives up: s2, s3.*add --yes/s,
  });
  t.match(await recover('--yes', '--backup-file', 'missing/file'), {
    code: 2,
    stderr: /nothing was changed/,
  });
  const report = await lab.status('s1', ({ leader }) => leader === '');
  t.match(report.problems.find(({ kind }) => kind === 'no-leader')?.command, 'keychaindb recover');

  const began = performance.now();
  const { code, stdout, stderr } = await recover('--yes', '-o', 'json');
  t.equal(code, 0, stderr);
  const { revision } = await cluster.client('s1').put('after', '');
  const seconds = (performance.now() - began) / 1_000;
  t.ok(seconds < 30, `writes go on ${seconds.toFixed(1)} s after the command began`);
  t.ok(revision > 2 ** 30, 'no revision of the lost servers is used again');
  const saved = await statusOf(join(lab.dir, JSON.parse(stdout).backup));
  t.match(saved, { users: 2, mayBeBehind: true });
  await t.rejects(lab.clientOf('s1').get('after'), 'a client still needs a user');

  lab.start('s3');
  await cluster.isHealthy(t, three);
  t.ok(existsSync(join(lab.named('s3').dataDir, 'node/set-aside/store')), 's3 keeps its old data');
});

t.test('only a replica is left, and later the old quorum returns at once', async (t) => {
  await lab.addServer('r1', { flags: ['--spare', '--workers=2'] });
  lab.list(three);
  await lab.launch('r1');
  // The replica may lack the last writes before the loss.
  await cluster.withoutWrites(async () => {
    await cluster.client('r1').range({ limit: 1, node: 'r1' });
    await Promise.all(three.map((id) => lab.kill(id)));
  });
  t.match(await cluster.run(['r1'], 'recover', '--yes'), {
    code: 0,
    stderr: /may lose: every later write/,
  });
  await lab.launch(...three);
  await cluster.isHealthy(t, ['r1', ...three]);
});
