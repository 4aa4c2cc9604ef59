import { mkdir, rename, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { planArchived } from '../../tools/lab/archive/servers.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { Operated } from '../support/operated.js';
import { testDir } from '../support/test-dir.js';

t.test('a server that has lost only its vote is recovered, and gives up nobody', async (t) => {
  const lab = await Lab.plan({ count: 1 });
  const cluster = new Operated(t, lab);
  await lab.launch();
  await cluster.hasAllWrites(t, ['s1']);
  await lab.kill('s1', 'SIGINT');
  await rm(join(lab.named('s1').dataDir, 'coordinator'), { recursive: true });
  lab.start('s1');
  await lab.logs('s1', /run `keychaindb recover`/);
  t.match(await cluster.run(['s1'], 'recover'), { code: 2, stderr: /no other server.*add --yes/s });
  const { code, stderr } = await cluster.run(['s1'], 'recover', '--yes');
  t.equal(code, 0, stderr);
  t.notMatch(stderr, /gives up|as usual/);
  await cluster.isHealthy(t, ['s1']);
});

t.test(
  'two survivors without the mount of their archive are not recovered, and say why',
  async (t) => {
    const mount = join(testDir(t), 'mount');
    const lab = await planArchived(mount, { count: 2, flags: ['--archive-plain'] });
    const cluster = new Operated(t, lab);
    await lab.launch();
    await lab.status('s1', ({ archive }) => Boolean(archive?.revision));
    // A server that has written the archive surely remembers it.
    for (const id of lab.ids) {
      await lab.kill(id, 'SIGTERM');
      await lab.launch(id);
      await lab.status(id, ({ archive }) => archive?.shipper === id && archive.revision !== null);
    }
    await lab.killAll();
    await rename(mount, `${mount}.away`);
    await mkdir(mount);
    for (const id of lab.ids) {
      await rm(join(lab.named(id).dataDir, 'coordinator'), { recursive: true });
      lab.start(id);
    }
    for (const id of lab.ids) await lab.logs(id, /run `keychaindb recover`/);
    for (const at of [['s1', 's2'], ['s1'], ['s2']]) {
      const { code, stderr } = await cluster.run(at, 'recover', '--yes', '--no-backup');
      t.equal(code, 3, stderr);
      t.match(stderr, /nothing was changed.*check --archive and its mount/);
    }
    await lab.killAll();
  },
);
