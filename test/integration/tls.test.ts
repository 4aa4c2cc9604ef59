import { join } from 'node:path';
import t, { type Test } from 'tap';
import { ask, makeDemoCerts, tlsArgs } from '../../src/cmd/demo/tls.js';
import { makeCerts } from '../../src/cmd/verbs/certs.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { startLoad } from '../support/all-right.js';
import { startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

/* A running cluster of servers changes from plain connections to TLS, while clients read and write. */

const lab = await startLab(t, { servers: 3 });
const ids = lab.processes.map(({ id }) => id);
const tls = await makeDemoCerts(lab.processes, lab.dir);

/** Restarts one server after the other with more flags, under load. */
async function restartAll(t: Test, flags: (id: string) => readonly string[]): Promise<void> {
  const endLoad = await startLoad(lab, { readsPerSecond: 100, writesPerSecond: 40, keys: 40 });
  for (const id of ids) {
    const { members } = await lab.serving(ids);
    const before = members.find((member) => member.id === id)?.incarnation ?? 0;
    await lab.kill(id, 'SIGTERM');
    const server = lab.named(id);
    server.argv = [...server.argv.filter((word) => word !== '--accept-plain'), ...flags(id)];
    lab.start(id);
    await lab.until(`${id} is back`, (view) => {
      const isBack = view.members.every((m) => m.id !== id || m.incarnation > before);
      return isBack && view.members.length === 3 && view.members.every(({ state }) => state === 1);
    });
  }
  await endLoad(t);
}

t.test('first the servers accept both kinds of connections', async (t) => {
  await restartAll(t, (id) => [...tlsArgs(id, lab.dir), '--accept-plain']);
});

t.test('then they require TLS', async (t) => {
  lab.tls = tls;
  await restartAll(t, () => []);
  lab.tls = undefined;
  await t.rejects(lab.client().get('load/0'), refusal('TLS_NEEDED'));
});

/** Of the certificates that a server uses for clients. */
async function expiry(id: string): Promise<number> {
  const pattern = /certificate_expires_timestamp_seconds.*purpose="clients".* (.+)/;
  return Number(pattern.exec(await lab.metrics(id))?.[1]);
}

t.test('a server uses a new certificate without a restart', async (t) => {
  lab.tls = tls;
  const server = lab.named('server-1');
  const before = await expiry(server.id);
  await makeCerts(['server/server-1'], { dir: join(lab.dir, 'certs'), days: 30 });
  await lab.until('server-1 has the new certificate', async () => {
    return (await expiry(server.id)) < before;
  });
  const client = lab.client({ endpoints: [server.grpc] });
  t.match(await client.put('after', 'the change'), { served: {} });
});

t.test('a client can not change the chain, neither over gRPC nor over HTTP', async (t) => {
  const files = filesOf(lab, 'app');
  lab.tls = files;
  await t.rejects(lab.client().drainMember('server-3'), refusal('ROLE_NEEDED'));
  const at = lab.named('server-1').grpc;
  const drain = (by: typeof tls) =>
    ask(at, '/v1/chain/members/nobody/drain', { method: 'POST' }, by);
  t.match(await drain(files), { statusCode: 403 });
  t.match(await drain(tls), { statusCode: 404 }, 'an operator may, and there is no such node');
});
