import t from 'tap';
import { readAttemptMs } from '../../src/rpc/retry/retry.js';
import { clientFor, enableUsers, startLab } from '../support/labs.js';
import { readers, readUntilAt, SkippingClock } from '../support/read-until.js';

/* A user with the right to read one key names one server, and reads at all of them. */

const lab = await startLab(t, { servers: 3 });
const first = lab.named('server-1');
const root = lab.client();
await root.put('key', 'value');
await root.auth.addUser('ann', 'the-secret-of-ann');
await root.auth.addRole('reader');
await root.auth.grantPermission('reader', 'read', { key: 'key' });
await root.auth.grantRole('ann', 'reader');
await enableUsers(root);

const clock = new SkippingClock();
const user = { user: 'ann', password: 'the-secret-of-ann' };
const client = clientFor(t, { endpoints: [first.grpc], clock, ...user });

t.test('reads reach all servers, also one that joins later', async (t) => {
  const ids = lab.processes.map(({ id }) => id);
  await readUntilAt(client, clock, ids);
  const id = 'server-4';
  await lab.addServer(id);
  const admin = clientFor(t, { endpoints: [first.grpc], user: 'root', password: 'secret' });
  await admin.addMember(id, lab.peer(id));
  lab.start(id);
  await lab.serving([...ids, id]);
  await readUntilAt(client, clock, [id]);
});

t.test('a paused server gets no reads until it runs again', async (t) => {
  lab.signal('server-4', 'SIGSTOP');
  await lab.serving(['server-1', 'server-2', 'server-3']);
  await readers(client);
  let slow = 0;
  for (let i = 0; i < 100; i++, clock.skippedMs += 100) {
    const begun = performance.now();
    await client.get('key');
    if (performance.now() - begun > 0.75 * readAttemptMs) slow += 1;
  }
  t.ok(slow < 10, `${slow} reads were slow; a quarter of all would wait for its timeouts`);
  lab.signal('server-4', 'SIGCONT');
  await lab.serving(lab.processes.map(({ id }) => id));
  await readUntilAt(client, clock, ['server-4']);
});
