import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { connect, KeychainError } from '../../src/client/client.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { filesOf, tlsFlags } from '../../tools/lab/processes/command-lines.js';
import { restoreInto, runVerb } from '../../tools/lab/processes/restored.js';
import { restartWith } from '../../tools/lab/programs/secure-servers.js';
import { ask } from '../support/asking.js';
import { enableUsers, planLab } from '../support/labs.js';

/* --trusted-ca-file without --client-cert-auth (src/rpc/client-auth.ts). */

const dir = mkdtempSync(join(tmpdir(), 'keychaindb-client-auth-'));
t.teardown(() => rmSync(dir, { recursive: true }));
const backup = join(dir, 'new.backup');

async function serverIn(t: Test, name: string): Promise<Lab> {
  const lab = await planLab(t, { dir: join(dir, name), count: 1 });
  await lab.certify();
  return lab;
}

/** The refusal of a read by each kind of client; '' if it is served. */
async function refusals(lab: Lab): Promise<Record<string, string>> {
  const root = filesOf(lab, 'root');
  const login = { user: 'root', password: 'secret' };
  const clients = {
    password: { tls: { ca: root.ca }, ...login },
    certificate: { tls: root },
    both: { tls: root, ...login },
  };
  const found: Record<string, string> = {};
  for (const [name, options] of Object.entries(clients)) {
    const client = connect({ endpoints: [lab.named('s1').grpc], timeoutMs: 30_000, ...options });
    found[name] = await client.put('a', 'b').then(
      () => '',
      (thrown) => KeychainError.from(thrown).reason,
    );
    client.close();
  }
  return found;
}

function asRoot(lab: Lab, ...words: readonly string[]) {
  const { ca, cert, key } = filesOf(lab, 'admin');
  const tls = [`--cacert=${ca}`, `--cert=${cert}`, `--key=${key}`];
  const login = ['--user=root', `--password-file=${join(dir, 'password')}`];
  return runVerb(...words, `--endpoints=${lab.named('s1').grpc}`, ...tls, ...login);
}

async function problems(lab: Lab): Promise<readonly string[]> {
  const { stdout } = await asRoot(lab, 'wait', '--for', 'healthy', '-o', 'json');
  return (JSON.parse(stdout) as StatusReport).problems.map(({ kind, id }) => `${kind} ${id}`);
}

async function restored(t: Test, name: string, file: string): Promise<Lab> {
  const lab = await serverIn(t, name);
  await restoreInto(lab, 's1', 'snapshot', 'restore', file);
  await restartWith(lab, (id) => tlsFlags(lab, id));
  return lab;
}

const asEtcd = { password: 'CERTIFICATE_NEEDED', certificate: 'LOGIN_NEEDED', both: '' };
const lenient = { password: '', certificate: '', both: '' };

t.test('a new cluster needs a certificate, and takes it for no login', async (t) => {
  const lab = await serverIn(t, 'new');
  await restartWith(lab, (id) => tlsFlags(lab, id));
  await enableUsers(lab.client({ timeoutMs: 30_000 }));
  writeFileSync(join(dir, 'password'), 'secret');
  t.same(await refusals(lab), asEtcd);
  t.same(await problems(lab), []);
  await asRoot(lab, 'snapshot', 'save', backup);

  await restartWith(lab, (id) => [...tlsFlags(lab, id), '--client-cert-optional']);
  t.same(await refusals(lab), lenient, 'unless certificates are optional');
});

t.test('the flags mean the same after a restore', async (t) => {
  const lab = await restored(t, 'again', backup);
  t.same(await refusals(lab), asEtcd);

  await restartWith(lab, (id) => [...tlsFlags(lab, id), '--client-cert-auth']);
  t.same(await refusals(lab), { ...lenient, password: 'CERTIFICATE_NEEDED' });
  t.same(await problems(lab), []);
});

t.test('--host-whitelist names all hosts of a new cluster, for programs too', async (t) => {
  const lab = await planLab(t, { count: 1 });
  await restartWith(lab, () => ['--host-whitelist=db.example.com']);
  const status = async (host: string, path = '/v1/keys') =>
    (await ask(lab.named('s1').http, path, { headers: { host } })).status;
  t.equal(await status('db.example.com:7400'), 200);
  t.equal(await status('other.example.com'), 403);
  t.equal(await status('other.example.com', '/livez'), 200);
});
