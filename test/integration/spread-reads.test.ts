import { join } from 'node:path';
import t from 'tap';
import { connect } from '../../src/client/client.js';
import { freePorts } from '../../src/cmd/demo/plan.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { startLogged } from '../../tools/lab/processes/faults.js';
import { readers, readUntilAt, SkippingClock } from '../support/read-until.js';

/* A user with the right to read one key names one server, and reads at all of them. */

const lab = await Lab.start({ servers: 3 });
t.teardown(() => lab.stop());
const first = lab.named('server-1');
const root = lab.client();
await root.put('key', 'value');
await root.auth.addUser('root', 'the-secret-of-root');
await root.auth.grantRole('root', 'root');
await root.auth.addUser('ann', 'the-secret-of-ann');
await root.auth.addRole('reader');
await root.auth.grantPermission('reader', 'read', { key: 'key' });
await root.auth.grantRole('ann', 'reader');
await root.auth.enable();

const clock = new SkippingClock();
const user = { user: 'ann', password: 'the-secret-of-ann' };
const client = connect({ endpoints: [first.grpc], clock, ...user });
t.teardown(() => client.close());

t.test('reads reach all servers, also one that joins later', async () => {
  const ids = lab.processes.map(({ id }) => id);
  await readUntilAt(client, clock, ids);
  const id = 'server-4';
  const [grpc = '', peer = ''] = (await freePorts(2)).map((port) => `127.0.0.1:${port}`);
  const dataDir = join(lab.dir, id);
  const flags = ['--listen', grpc, '--peer-listen', peer, '--join', first.peer ?? ''];
  const argv = [process.execPath, main, 'server', '--id', id, '--data-dir', dataDir, ...flags];
  lab.add({ role: 'server', id, grpc, http: grpc, peer, dataDir, argv, pid: 0 });
  startLogged(lab, id);
  await lab.serving([...ids, id]);
  await readUntilAt(client, clock, [id]);
});

t.test('a paused server gets no reads until it runs again', async (t) => {
  lab.signal('server-4', 'SIGSTOP');
  await lab.serving(['server-1', 'server-2', 'server-3']);
  await readers(client);
  const begun = performance.now();
  for (let i = 0; i < 100; i++, clock.skippedMs += 100) await client.get('key');
  t.ok(performance.now() - begun < 4_000, 'a quarter of them would wait 10 s for its timeouts');
  lab.signal('server-4', 'SIGCONT');
  await lab.serving(lab.processes.map(({ id }) => id));
  await readUntilAt(client, clock, ['server-4']);
});
