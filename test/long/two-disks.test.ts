/* C1 with real processes: after each kind of restore, and after an upgrade, one disk is destroyed right after an acknowledgment. */
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { type Lab, main, servingIds } from '../../tools/lab/processes/cluster.js';
import { runCommand } from '../support/commands.js';
import { patientFlags, planLab } from '../support/labs.js';
import { needsHistory, previousMain } from '../support/release-builds.js';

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

const formerLayouts: Record<string, (lab: Lab) => Promise<void>> = {
  'two servers and a witness': async (lab) => {
    lab.named('s3').flags = ['--witness'];
    await lab.launch();
  },
  'a chain of length 1': async (lab) => {
    await lab.launch();
    await lab.serving(lab.ids);
    await lab.client().setChainLength(1);
    await lab.until('one member serves', ({ members }) => members.length === 1);
  },
};

for (const [name, start] of Object.entries(formerLayouts)) {
  t.test(
    `${name} of the previous release get two copies by an upgrade`,
    needsHistory,
    async (t) => {
      const lab = await planLab(t, { program: previousMain(), flags: patientFlags });
      await start(lab);
      await lab.until('a write has one copy', (view) => view.records === 4 && !view.minCopies);
      const client = lab.client({ timeoutMs: 60_000 });
      const keys: string[] = [];
      let isUpgraded = false;
      const write = async () => {
        while (!isUpgraded) {
          await client.put(`key/${keys.length}`, '');
          keys.push(`key/${keys.length}`);
        }
      };
      const upgrade = async () => {
        for (const server of lab.processes) {
          await lab.kill(server.id, 'SIGTERM');
          server.argv = server.argv.with(1, main);
          await lab.launch(server.id);
          await lab.status('s1', ({ healthy }) => healthy);
        }
        await lab.until('a write needs two copies', ({ minCopies }) => minCopies === 2);
      };
      await Promise.all([write(), upgrade().finally(() => (isUpgraded = true))]);
      t.ok(keys.length > 0, `${keys.length} writes during the upgrade`);
      await loseHeadAfterWrite(t, lab, keys);
    },
  );
}
