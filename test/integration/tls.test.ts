import { openSync, readFileSync } from 'node:fs';
import { request } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import t, { type Test } from 'tap';
import { ask, makeDemoCerts, tlsArgs } from '../../src/cmd/demo/tls.js';
import { makeCerts } from '../../src/cmd/verbs/certs.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { Load } from '../../tools/lab/processes/load.js';
import { Recorder } from '../../tools/lab/processes/recorder.js';
import { endsAllRight } from '../support/all-right.js';
import { refusal } from '../support/refusal.js';

/* A running cluster of servers changes from plain connections to TLS, while clients read and write. */

const lab = await Lab.start({ servers: 3 });
t.teardown(() => lab.stop());
const ids = lab.processes.map(({ id }) => id);
const tls = await makeDemoCerts(lab.processes, lab.dir);

/** Restarts one server after the other with more flags, under load. */
async function restartAll(t: Test, flags: (id: string) => readonly string[]): Promise<void> {
  const recorder = new Recorder();
  const rates = { readsPerSecond: 100, writesPerSecond: 40, keys: 40 };
  const load = new Load({ clients: [lab.client()], ...rates, recorder });
  await load.prepare();
  load.start();
  for (const id of ids) {
    const { members } = await lab.serving(ids);
    const before = members.find((member) => member.id === id)?.incarnation ?? 0;
    lab.signal(id, 'SIGTERM');
    await lab.gone(id);
    const server = lab.named(id);
    server.argv = [...server.argv.filter((word) => word !== '--accept-plain'), ...flags(id)];
    lab.start(id, openSync(join(lab.dir, `${id}.new.log`), 'a'));
    await lab.until(`${id} is back`, (view) => {
      const isBack = view.members.every((m) => m.id !== id || m.incarnation > before);
      return isBack && view.members.length === 3 && view.members.every(({ state }) => state === 1);
    });
  }
  await endsAllRight(t, lab, load, recorder);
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
function expiry(at: string): Promise<string> {
  const contents = {
    ca: readFileSync(tls.ca),
    cert: readFileSync(tls.cert),
    key: readFileSync(tls.key),
  };
  return new Promise((resolve, reject) => {
    const asked = request(`https://${at}/metrics`, contents, (response) => {
      text(response).then((metrics) => {
        resolve(
          /certificate_expires_timestamp_seconds.*purpose="clients".* (.+)/.exec(metrics)?.[1] ??
            '',
        );
      }, reject);
    });
    asked.on('error', reject).end();
  });
}

t.test('a server uses a new certificate without a restart', async (t) => {
  lab.tls = tls;
  const server = lab.named('server-1');
  const before = Number(await expiry(server.grpc));
  await makeCerts(['server/server-1'], { dir: join(lab.dir, 'certs'), days: 30 });
  await lab.until('server-1 has the new certificate', async () => {
    return Number(await expiry(server.grpc)) < before;
  });
  const client = lab.client({ endpoints: [server.grpc] });
  t.match(await client.put('after', 'the change'), { served: {} });
});

t.test('a client can not change the chain, neither over gRPC nor over HTTP', async (t) => {
  const certs = join(lab.dir, 'certs');
  lab.tls = { ca: tls.ca, cert: join(certs, 'app.crt'), key: join(certs, 'app.key') };
  await t.rejects(lab.client().drainMember('server-3'), refusal('ROLE_NEEDED'));
  const files = { ca: tls.ca, cert: join(certs, 'app.crt'), key: join(certs, 'app.key') };
  const at = lab.named('server-1').grpc;
  const drain = (by: typeof tls) =>
    ask(at, '/v1/chain/members/nobody/drain', { method: 'POST' }, by);
  t.match(await drain(files), { statusCode: 403 });
  t.match(await drain(tls), { statusCode: 404 }, 'an operator may, and there is no such node');
});
