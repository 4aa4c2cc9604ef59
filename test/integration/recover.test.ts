import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { Operated } from '../support/operated.js';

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
