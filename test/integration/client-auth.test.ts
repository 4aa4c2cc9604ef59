import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { get } from 'node:http';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { readSnapshot, statusOf, writeSnapshot } from '../../src/backup/snapshot-file.js';
import { connect, KeychainError } from '../../src/client/client.js';
import { runVerb } from '../../tools/lab/processes/restored.js';
import { FlaggedServers } from '../../tools/lab/programs/flagged-servers.js';
import { filesOf } from '../../tools/lab/programs/secure-servers.js';

/* --trusted-ca-file without --client-cert-auth (src/rpc/client-auth.ts). */

const dir = mkdtempSync(join(tmpdir(), 'keychaindb-client-auth-'));
t.teardown(() => rmSync(dir, { recursive: true }));
const backup = join(dir, 'new.backup');

async function serverIn(t: Test, name: string): Promise<FlaggedServers> {
  const servers = await FlaggedServers.in(join(dir, name), 1);
  t.teardown(() => servers.lab.stop());
  return servers;
}

/** The refusal of a read by each kind of client; '' if it is served. */
async function refusals({ lab }: FlaggedServers): Promise<Record<string, string>> {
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

function asRoot({ lab }: FlaggedServers, ...words: readonly string[]) {
  const { ca, cert, key } = filesOf(lab, 'admin');
  const tls = [`--cacert=${ca}`, `--cert=${cert}`, `--key=${key}`];
  const login = ['--user=root', `--password-file=${join(dir, 'password')}`];
  return runVerb(...words, `--endpoints=${lab.named('s1').grpc}`, ...tls, ...login);
}

async function problems(servers: FlaggedServers): Promise<readonly string[]> {
  const { stdout } = await asRoot(servers, 'wait', '--for', 'healthy', '-o', 'json');
  return (JSON.parse(stdout) as StatusReport).problems.map(({ kind, id }) => `${kind} ${id}`);
}

async function restored(t: Test, name: string, file: string): Promise<FlaggedServers> {
  const servers = await serverIn(t, name);
  const { dataDir, peer } = servers.lab.named('s1');
  await runVerb(
    'snapshot',
    'restore',
    file,
    `--data-dir=${dataDir}`,
    '--id=s1',
    `--peer-listen=${peer}`,
  );
  await servers.start((id) => servers.tlsFlags(id));
  return servers;
}

const asEtcd = { password: 'CERTIFICATE_NEEDED', certificate: 'LOGIN_NEEDED', both: '' };
const lenient = { password: '', certificate: '', both: '' };

t.test('a new cluster needs a certificate, and takes it for no login', async (t) => {
  const servers = await serverIn(t, 'new');
  await servers.start((id) => servers.tlsFlags(id));
  const { auth } = servers.lab.client({ timeoutMs: 30_000 });
  await auth.addUser('root', 'secret');
  await auth.grantRole('root', 'root');
  await auth.enable();
  writeFileSync(join(dir, 'password'), 'secret');
  t.same(await refusals(servers), asEtcd);
  t.same(await problems(servers), []);
  await asRoot(servers, 'snapshot', 'save', backup);
  t.same(
    await refusals(await restored(t, 'restored', backup)),
    asEtcd,
    'and so does its restored backup',
  );

  await servers.start((id) => [...servers.tlsFlags(id), '--client-cert-optional']);
  t.same(await refusals(servers), lenient, 'unless certificates are optional');
});

t.test(
  'the backup of an older cluster locks nobody out, and warns until a flag decides',
  async (t) => {
    const older = join(dir, 'older.backup');
    await writeSnapshot(older, async (write) => {
      for await (const part of readSnapshot(backup)) {
        await write(
          part.$case === 'begin'
            ? { ...part, value: { ...part.value, strictFlags: undefined } }
            : part,
        );
      }
    });
    const servers = await restored(t, 'older', older);
    t.same(await refusals(servers), lenient);
    t.same(
      await problems(servers),
      ['client-auth-unset s1'],
      'the cluster is healthy nevertheless',
    );
    t.match(
      servers.log('s1'),
      /INSECURE: s1 admits clients without a certificate.*--client-cert-optional/,
    );
    await asRoot(servers, 'snapshot', 'save', older);
    t.notOk((await statusOf(older)).strictFlags, 'its own backups keep the meaning');

    await servers.start((id) => [...servers.tlsFlags(id), '--client-cert-auth']);
    t.same(await refusals(servers), { ...lenient, password: 'CERTIFICATE_NEEDED' });
    t.same(await problems(servers), []);
  },
);

t.test('--host-whitelist names all hosts of a new cluster, for programs too', async (t) => {
  const servers = await serverIn(t, 'hosts');
  await servers.start(() => ['--host-whitelist=db.example.com']);
  const status = (host: string, path = '/v1/keys') =>
    new Promise((resolve, reject) => {
      const url = `http://${servers.lab.named('s1').http}${path}`;
      get(url, { headers: { host } }, (response) => resolve(response.resume().statusCode)).on(
        'error',
        reject,
      );
    });
  t.equal(await status('db.example.com:7400'), 200);
  t.equal(await status('other.example.com'), 403);
  t.equal(await status('other.example.com', '/livez'), 200);
});
