import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { restoreInto } from '../../tools/lab/processes/restored.js';

/* V1 on real processes: two servers and a witness, which is the first of the list in order. */

const timeoutMs = 30_000;
const run = promisify(execFile);

async function planned(t: Test): Promise<Lab> {
  const lab = await Lab.plan({ ids: ['s1', 's2', 'w'] });
  t.teardown(() => lab.stop());
  lab.named('w').flags = ['--witness'];
  return lab;
}

function command(lab: Lab, ...words: readonly string[]) {
  const flags = [`--endpoints=${lab.named('s1').grpc}`, '--timeout=30s'];
  return run(process.execPath, [main, ...words, ...flags]);
}

/** Starts a process with these flags in place of its own. Rejects with the output of its refusal. */
function startWith(lab: Lab, id: string, ...flags: readonly string[]) {
  const [program = '', ...words] = [...lab.named(id).argv, ...flags];
  return run(program, words, { timeout: timeoutMs });
}

async function hasVoters(lab: Lab, names: string): Promise<void> {
  const client = lab.clientOf('s1');
  await until(`the voters are ${names}`, async () => {
    const { coordinators } = await client.status();
    const voters = coordinators.map((c) => (c.answered && !c.learner ? c.id : `no ${c.id}`));
    if (voters.sort().join() === names) return true;
    throw new Error(voters.join());
  });
}

async function textOf(lab: Lab, key: string): Promise<string> {
  const found = await lab.clientOf('s1').get(key, { timeoutMs });
  return Buffer.from(found?.value ?? []).toString();
}

t.test('a witness founds, votes, replaces its disk, is removed and returns', async (t) => {
  const lab = await planned(t);
  await lab.launch();
  const client = lab.client({ endpoints: ['s1', 's2'].map((id) => lab.named(id).grpc), timeoutMs });
  t.match((await client.members()).witness, { id: 'w', address: lab.peer('w') });
  const refused = await lab.fetch('w', '/v1/kv/key');
  t.match([refused.status, await refused.text()], [503, /w is a witness.*s1, s2/]);

  for (const id of lab.ids) {
    await client.put(id, 'down');
    await lab.wipe(id);
    const alone = client.put('alone', id, { timeoutMs: 3_000 });
    await (id === 'w'
      ? t.resolves(alone)
      : t.rejects(alone, `no write has one copy without ${id}`));
    await lab.launch(id);
    await lab.serving(['s1', 's2']);
  }

  await hasVoters(lab, 's1,s2,w');

  await command(lab, 'member', 'remove', 'w');
  await lab.logs('w', /w: it was removed from the cluster/);
  await hasVoters(lab, 's1,s2');
  t.equal((await client.members()).witness, undefined, 'it stays out');
  await command(lab, 'member', 'add', 'w', lab.peer('w'));
  await hasVoters(lab, 's1,s2,w');
  for (const id of lab.ids) t.equal(await textOf(lab, id), 'down');

  await Promise.all([lab.kill('w', 'SIGTERM'), lab.kill('s2', 'SIGINT')]);
  const [list = ''] = lab.named('w').group ?? [];
  await t.rejects(startWith(lab, 'w', list), /belongs to a witness/);
  await t.rejects(startWith(lab, 's2', list, '--witness'), /belongs to a server/);
  await t.rejects(startWith(lab, 'w', '--witness'), /--witness needs --cluster/);
  await t.rejects(startWith(lab, 'w', list, '--witness', '--spare'), /leave out --spare/);
  await t.rejects(startWith(lab, 'w', list, '--witness', '--workers=2'), /leave out --workers/);
  lab.named('w').env = { KEYCHAINDB_WORKERS: '2' };
  await lab.launch('s2', 'w');
  await hasVoters(lab, 's1,s2,w');
});

t.test('a witness follows a recovery, whether it is down or runs', async (t) => {
  const lab = await planned(t);
  await lab.addServer('r1', { flags: ['--spare'] });
  await lab.launch();
  await lab.clientOf('s1').put('key', 'kept', { timeoutMs });
  await Promise.all([lab.kill('s2'), lab.kill('w'), lab.kill('r1')]);
  const { stderr } = await command(lab, 'recover', '--yes', '--no-backup');
  t.match(stderr, /keeps: the copy of s1.*gives up: r1, s2, w\n/s);
  await lab.launch('w');
  t.match(lab.log('w'), /w joins the cluster \w+, which replaces its former one/);
  await lab.launch('s2', 'r1');
  await hasVoters(lab, 's1,s2,w');
  t.equal(await textOf(lab, 'key'), 'kept');

  // The list of the witness does not name the replica.
  await Promise.all([lab.kill('s1'), lab.kill('s2')]);
  const at = `--endpoints=${lab.named('r1').grpc}`;
  await run(process.execPath, [main, 'recover', '--yes', '--no-backup', at]);
  await until('w votes in the second successor', async () => {
    const { coordinators } = await lab.clientOf('r1').status();
    return coordinators.some(({ id, learner }) => id === 'w' && !learner);
  });
  await lab.launch('s1', 's2');
  await hasVoters(lab, 'r1,s1,s2,w');
  t.equal(await textOf(lab, 'key'), 'kept');
});

t.test('servers restore their archive, although the witness is first', async (t) => {
  const lab = await planned(t);
  const archive = [`--archive=${join(lab.dir, 'archive')}`, '--archive-plain'];
  for (const id of ['s1', 's2']) lab.named(id).flags = archive;
  await lab.launch();
  const { revision } = await lab.clientOf('s1').put('key', 'archived', { timeoutMs });
  await until('the archive has the write', async () => {
    const words = ['archive', 'status', join(lab.dir, 'archive'), '--output=json'];
    const { stdout } = await run(process.execPath, [main, ...words]);
    return stdout.includes(`"revision":${revision},`);
  });
  for (const id of ['s1', 's2']) {
    await lab.wipe(id);
    lab.named(id).flags = [...archive, '--archive-restore=latest'];
  }
  for (const id of ['s1', 's2']) lab.start(id);
  await lab.logs('s1', /Only the witness w answers.*empty its data directory/);
  await lab.wipe('w');
  lab.start('w');
  await lab.ready();
  t.equal(await textOf(lab, 'key'), 'archived');
});

t.test('a server restored from a file waits until the witness is emptied', async (t) => {
  const lab = await planned(t);
  await lab.launch();
  await lab.clientOf('s1').put('key', 'saved', { timeoutMs });
  const file = join(lab.dir, 'backup');
  await command(lab, 'snapshot', 'save', file);
  await Promise.all([lab.wipe('s1'), lab.wipe('s2')]);
  await restoreInto(lab, 's2', 'snapshot', 'restore', file);
  for (const id of ['s1', 's2']) lab.start(id);
  await lab.logs('s2', /holds a restored backup, but w at .* runs in cluster/);
  await lab.logs('s1', /Only the witness w answers/);
  await lab.wipe('w');
  lab.start('w');
  await lab.ready();
  await lab.serving(['s1', 's2']);
  await hasVoters(lab, 's1,s2,w');
  t.equal(await textOf(lab, 'key'), 'saved');
  t.match(await lab.clientOf('s1').members(), { minCopies: 2, witness: { id: 'w' }, others: [] });
});
