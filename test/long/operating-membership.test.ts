import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { Operated } from '../support/operated.js';

/* The life of one cluster, with one command line. The only other steps are `member remove`, and `member add` for a removed server. */

t.setTimeout(600_000);
const lab = await Lab.plan();
const cluster = new Operated(t, lab);
const three = lab.ids;
await lab.launch();

t.test('a server loses its disk', async (t) => {
  await cluster.isHealthy(t, three);
  await lab.wipe('s1');
  lab.start('s1');
  await cluster.isHealthy(t, three);
});

t.test('all addresses change', async (t) => {
  await lab.killAll();
  for (const id of three) await lab.addServer(id);
  lab.list(three);
  await lab.launch();
  await cluster.isHealthy(t, three);
});

t.test('two servers swap their addresses', async (t) => {
  const [s2, s3] = ['s2', 's3'].map((id) => ({ grpc: lab.named(id).grpc, peer: lab.peer(id) }));
  await Promise.all([lab.kill('s2'), lab.kill('s3')]);
  await lab.addServer('s2', s3);
  await lab.addServer('s3', s2);
  lab.list(three);
  await lab.launch('s2', 's3');
  await cluster.isHealthy(t, three);
});

t.test('3 → 5 → 3 → 1 → 3 servers, with the same names', async (t) => {
  const five = [...three, 's4', 's5'];
  for (const id of ['s4', 's5']) await lab.addServer(id);
  let present = three;
  for (const next of [five, three, ['s1'], three]) {
    lab.list(next);
    for (const id of next.filter((id) => !present.includes(id))) {
      if (three.includes(id))
        t.match(await cluster.run(['s1'], 'member', 'add', id, lab.peer(id)), { code: 0 });
      lab.start(id);
    }
    for (const id of present) if (!next.includes(id)) await cluster.retire(id, 's1');
    await cluster.isHealthy(t, next);
    present = next;
  }
});

t.test('all servers are replaced, one by one, by empty ones at new addresses', async (t) => {
  await lab.addServer('r1', { flags: ['--spare'] });
  lab.list(three);
  const { group = [] } = lab.named('r1');
  await lab.launch('r1');
  for (const id of three) {
    await lab.wipe(id);
    await lab.addServer(id);
    lab.list(three);
    lab.start(id);
    await cluster.isHealthy(t, three);
  }
  lab.named('r1').group = group;
});

t.test('a replica restarts, and every server in its list is retired', async (t) => {
  await lab.kill('r1');
  await lab.launch('r1');
  await cluster.hasAllWrites(t, ['r1']);
});

t.test('a replica restarts while all servers are down, and gives reads and a backup', async (t) => {
  await lab.killAll();
  lab.start('r1');
  await until('r1 is alive', async () => (await lab.fetch('r1', '/livez')).ok);
  const { entries } = await cluster.client('r1').range({ local: true, limit: 1 });
  t.equal(entries.length, 1);
  t.match(await cluster.run(['r1'], 'snapshot', 'save', '--local', 'backup'), { code: 0 });
});
