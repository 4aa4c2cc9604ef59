/* C1 with real processes: after each kind of restore, one disk is destroyed right after an acknowledgment. */
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { type Lab, servingIds } from '../../tools/lab/processes/cluster.js';
import { runCommand } from '../support/commands.js';
import { patientFlags, planLab } from '../support/labs.js';

t.setTimeout(0);

async function run(...words: string[]): Promise<void> {
  const { code, stderr } = await runCommand(words);
  if (code !== 0) throw new Error(stderr);
}

/** Destroys the disk of the head, which has every write first. If that costs the quorum, it recovers as the manual says. */
async function loseHeadAfterWrite(t: Test, lab: Lab, keys: readonly string[]): Promise<void> {
  const client = lab.client({ timeoutMs: 60_000 });
  const [head = ''] = servingIds(
    await lab.until('a chain exists', ({ members }) => members.length > 0),
  );
  await client.put('last', 'acknowledged');
  await lab.wipe(head);
  lab.start(head);
  const endpoints = lab.of('proxy').flatMap(({ id, grpc }) => (id === head ? [] : grpc));
  const survivor = lab.client({ endpoints, timeoutMs: 5_000 });
  const read = () => Array.fromAsync(survivor.entries({ prefix: '' }));
  const entries = await until(
    'the survivors serve',
    () =>
      read().catch(async (error) => {
        await runCommand(['recover', '--yes', '--no-backup', `--endpoints=${endpoints}`]);
        throw error;
      }),
    120_000,
  );
  const found = new Set(entries.map(({ key }) => Buffer.from(key).toString()));
  t.same(
    [...keys, 'last'].filter((key) => !found.has(key)),
    [],
    'no key is lost',
  );
}

const original = await planLab(t, { count: 1 });
const archive = [join(original.dir, 'archive'), '--archive-plain'];
const backup = join(original.dir, 'backup');
original.named('s1').flags = ['--archive', ...archive];
await original.launch();
await original.client().put('old', 'restored');
await run('snapshot', 'save', backup, `--endpoints=${original.addresses('proxy')}`);
await original.kill('s1', 'SIGTERM');

const placeOf = (lab: Lab, id: string) => [
  `--id=${id}`,
  `--data-dir=${lab.named(id).dataDir}`,
  `--peer-listen=${lab.peer(id)}`,
];

const restores: Record<string, (lab: Lab) => Promise<unknown>> = {
  'a snapshot on one server': (lab) => run('snapshot', 'restore', backup, ...placeOf(lab, 's1')),
  'a snapshot on each server, as with etcd': (lab) =>
    Promise.all(lab.ids.map((id) => run('snapshot', 'restore', backup, ...placeOf(lab, id)))),
  'the archive': (lab) => run('archive', 'restore', ...archive.slice(0, 1), ...placeOf(lab, 's1')),
};

for (const [name, restore] of Object.entries(restores)) {
  t.test(`a restore of ${name}`, async (t) => {
    const lab = await planLab(t, { founding: '--initial-cluster', flags: patientFlags });
    await restore(lab);
    lab.start('s1');
    await lab.status('s1', ({ copies }) => copies.minimum === 2);
    const alone = lab.client({ endpoints: [lab.named('s1').grpc], timeoutMs: 2_000 });
    await t.rejects(alone.put('alone', ''), /nothing was applied/);
    for (const id of ['s2', 's3']) lab.start(id);
    await loseHeadAfterWrite(t, lab, ['old']);
  });
}

t.test('empty servers restore the archive by themselves', async (t) => {
  const flags = [...patientFlags, '--archive', ...archive, '--archive-restore=latest'];
  const lab = await planLab(t, { flags });
  for (const id of lab.ids) lab.start(id);
  await loseHeadAfterWrite(t, lab, ['old']);
});
