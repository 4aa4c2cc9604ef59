import { openSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { chmod, mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import type { Problem } from '../../src/api/status/problems.js';
import { RocksEngine } from '../../src/log/engine/rocks-engine.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { newestRecordOf } from '../log-tools/support.js';
import { startLab } from '../support/labs.js';

/** The first problem of `status` that is as wanted. */
async function problem(lab: Lab, isWanted: (problem: Problem) => boolean) {
  const report = await lab.status('proxy-1', ({ problems }) => problems.some(isWanted));
  return report.problems.find(isWanted);
}

t.test('a node whose disk is not mounted says so, and serves when it is', async (t) => {
  const lab = await startLab(t, { nodes: 1, coordinators: 1 });
  const client = lab.client();
  await client.put('greeting', 'hello');
  const { dataDir } = lab.named('node-1');
  await lab.kill('node-1');
  await rename(dataDir, `${dataDir}-unmounted`);
  lab.start('node-1');
  const found = await problem(lab, ({ message }) => message.includes('mounted'));
  t.match(found?.message, /node-1 runs with an empty --data-dir/);
  await lab.kill('node-1');
  await rm(dataDir, { recursive: true });
  await rename(`${dataDir}-unmounted`, dataDir);
  lab.start('node-1');
  await lab.serving(['node-1']);
  const read = await client.get('greeting');
  t.equal(Buffer.from(read?.value ?? []).toString(), 'hello');
});

t.test('a node whose files are deleted leaves the chain, and is synced anew', async (t) => {
  const lab = await startLab(t, { nodes: 2, coordinators: 1 });
  await lab.client().put('greeting', 'hello');
  const { dataDir } = lab.named('node-2');
  await rm(dataDir, { recursive: true });
  await lab.gone('node-2');
  t.match(lab.log('node-2'), /are deleted.*start node-2 again/);
  lab.start('node-2');
  await lab.serving(['node-1', 'node-2']);
  const read = await lab.client().get('greeting', { node: 'node-2' });
  t.equal(Buffer.from(read?.value ?? []).toString(), 'hello');

  t.test('the last one that serves goes on, and status says what it lacks', async (t) => {
    await lab.kill('node-1');
    await lab.serving(['node-2']);
    await rm(dataDir, { recursive: true });
    const found = await problem(lab, ({ kind }) => kind === 'store-damaged');
    t.match(found, { id: 'node-2', message: /last that serves: .* are deleted/ });
    await lab.client().put('still', 'there');
  });
});

t.test('a node stops before it sets more stores aside than the limit', async (t) => {
  const lab = await startLab(t, { nodes: 2, coordinators: 1 });
  const client = lab.client({ timeoutMs: 30_000 });
  await client.put('greeting', 'hello');
  const { dataDir } = lab.named('node-2');
  const modes = ['', ...readdirSync(dataDir, { recursive: true, encoding: 'utf8' })].map(
    (file) => statSync(join(dataDir, file)).mode & 0o777,
  );
  t.same(new Set(modes), new Set([0o700, 0o600]), 'the data is private');
  await lab.kill('node-1');
  await lab.serving(['node-2']);
  await lab.kill('node-2');
  lab.start('node-1');
  const recovers = () =>
    client.recoverChain('node-1', ['node-2']).then(
      () => true,
      () => false,
    );
  await lab.until('the chain goes on without the store of node-2', recovers);
  await mkdir(join(dataDir, 'set-aside'));
  for (let count = 2; count <= 16; count += 1) await mkdir(join(dataDir, `set-aside-${count}`));
  await chmod(dataDir, 0o755);
  const log = join(lab.dir, 'node-2.log');
  lab.start('node-2', openSync(log, 'w'));
  await client.addMember('node-2', lab.named('node-2').grpc);
  await lab.gone('node-2');
  t.match(readFileSync(log, 'utf8'), /has set 16 stores aside already.*move .*set-aside\* away/);
  t.match(readFileSync(log, 'utf8'), /other users of this machine can read the data directory/);
  await rm(join(dataDir, 'set-aside'), { recursive: true });
  lab.start('node-2');
  await lab.serving(['node-1', 'node-2']);
});

t.test('a store that lacks a record is set aside before it is emptied', async (t) => {
  const lab = await startLab(t, { nodes: 2, coordinators: 1 });
  await lab.client().put('greeting', 'hello');
  // A clean stop stores the commit, so the next start misses the record.
  await lab.kill('node-2', 'SIGTERM');
  const { dataDir } = lab.named('node-2');
  const record = await newestRecordOf(dataDir, 'greeting');
  const engine = await RocksEngine.open(dataDir);
  await engine.write([{ type: 'del', key: record }], { sync: true });
  await engine.close();
  await lab.serving(['node-1']);
  lab.start('node-2');
  await lab.serving(['node-1', 'node-2']);
  t.ok(readdirSync(join(dataDir, 'set-aside')).includes('store'));
});
