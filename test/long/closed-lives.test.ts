/* K3, K4: the usual commands work in a cluster that has closed itself. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { CoordinatorService } from '../../src/gen/keychaindb/v1/coordinator.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { type Lab, main, unusedAddress } from '../../tools/lab/processes/cluster.js';
import { filesOf, tlsFlags } from '../../tools/lab/processes/command-lines.js';
import { LogFolder } from '../../tools/log/folder.js';
import { runProgram } from '../support/commands.js';
import { clientFor, enableUsers, planLab, startLab } from '../support/labs.js';
import { testDir } from '../support/test-dir.js';

t.setTimeout(900_000);
const login = { user: 'root', password: 'secret' };
const patient = { timeoutMs: 30_000 };
/** `recover` saves a backup there. */
const cwd = testDir(t);
const stranger = new SocketNetwork();
t.teardown(() => stranger.close());

async function closedLab(t: Test, count = 3): Promise<Lab> {
  const lab = await planLab(t, { count });
  await lab.launch();
  await lab.client(patient).put('greeting', 'hello');
  await enableUsers(lab.client(patient));
  return lab;
}

async function run(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runProgram([process.execPath, main, ...words], {
    input: login.password,
    cwd,
  });
  if (code !== 0) throw new Error(stderr);
  return stdout;
}

const asRoot = (lab: Lab, at: string, ...words: string[]) =>
  run(...words, `--endpoints=${lab.named(at).grpc}`, '--user=root', '--password-file=-');

async function servesClosed(t: Test, lab: Lab, ids: readonly string[]): Promise<void> {
  for (const id of ids) {
    const client = clientFor(t, { endpoints: [lab.named(id).grpc], ...login, ...patient });
    t.equal(`${Buffer.from((await client.get('greeting', { node: id }))?.value ?? [])}`, 'hello');
    await client.put(id, 'x');
    const status = stranger.call(lab.peer(id), CoordinatorService.getMembers, {} as never, {
      timeoutMs: 5_000,
    });
    await t.rejects(status, /lack the cluster key|TLS|no connection/, `${id} is closed`);
  }
}

async function keyIn(dataDir: string): Promise<string | undefined> {
  const folder = await LogFolder.open(join(dataDir, 'node'));
  await folder.close();
  return folder.identity.key?.secret;
}

t.test('a lost disk needs no step, and a new server needs `member add`', async (t) => {
  const lab = await closedLab(t);
  await lab.wipe('s2');
  await lab.launch('s2');
  await servesClosed(t, lab, ['s2']);
  for (const [id, ...flags] of [['s4'], ['replica', '--spare']] as const) {
    await lab.addServer(id, { flags });
    lab.start(id);
    const [, command = ''] =
      /`keychaindb (member add .*?)`/.exec(await lab.logs(id, /member add/)) ?? [];
    t.notMatch(JSON.stringify(await lab.client(patient).members()), id, 'it stays out');
    await asRoot(lab, 's1', ...command.split(' '));
    await lab.ready(id);
    await servesClosed(t, lab, [id]);
  }
  await asRoot(lab, 's1', 'member', 'remove', 's3');
  await lab.wipe('s3');
  lab.start('s3');
  await lab.logs('s3', /knows no member at the address/);
});

t.test('a removed server deletes its key, and gets it again with `member add`', async (t) => {
  const lab = await closedLab(t);
  const { dataDir } = lab.named('s3');
  await asRoot(lab, 's1', 'member', 'remove', 's3');
  await lab.logs('s3', /it was removed from the cluster/);
  await lab.kill('s3');
  const files = readdirSync(dataDir, { recursive: true, withFileTypes: true });
  const paths = files
    .filter((file) => file.isFile())
    .map((file) => join(file.parentPath, file.name));
  t.same(
    paths.filter((path) => readFileSync(path).includes('drawnAt')),
    [],
    'no file has a key',
  );
  lab.start('s3');
  await asRoot(lab, 's1', 'member', 'add', 's3', lab.peer('s3'));
  await lab.ready('s3');
  await servesClosed(t, lab, ['s3']);
});

t.test('a server that was down at the closing, or that had not started yet, gets in', async (t) => {
  const lab = await planLab(t, { count: 5 });
  await lab.launch();
  await lab.client(patient).put('greeting', 'hello');
  await lab.kill('s4');
  await lab.wipe('s5');
  await enableUsers(lab.client({ ...patient, endpoints: [lab.named('s1').grpc] }));
  await lab.launch('s4', 's5');
  await servesClosed(t, lab, lab.ids);
});

t.test('a restore on every server and a recovery stay closed; nothing shows the key', async (t) => {
  const lab = await closedLab(t);
  const backup = join(lab.dir, 'backup');
  await asRoot(lab, 's1', 'snapshot', 'save', backup);
  const shown = [JSON.stringify(await lab.status('s1')), await lab.metrics('s1')];
  await lab.killAll();
  const { dataDir } = lab.named('s1');
  const key = (await keyIn(dataDir)) ?? '';
  t.match(key, /^[0-9a-f]{64}$/);
  for (const role of ['node', 'coordinator'])
    for (const verb of ['dump', 'replay', 'verify'])
      shown.push(await run('log', verb, join(dataDir, role), '-o', 'json'));
  const all = Buffer.concat([Buffer.from(`${shown} ${lab.log('s1')}`), readFileSync(backup)]);
  const bytes = Buffer.from(key, 'hex');
  for (const form of [key, bytes, bytes.toString('base64')]) t.notOk(all.includes(form));

  for (const { id, dataDir, peer } of lab.processes) {
    await lab.wipe(id);
    const place = [`--id=${id}`, `--data-dir=${dataDir}`, `--peer-listen=${peer}`];
    await run('snapshot', 'restore', backup, ...place);
  }
  await lab.launch();
  await lab.status('s1', ({ healthy }) => healthy);
  await servesClosed(t, lab, lab.ids);

  await lab.kill('s1');
  await lab.wipe('s2');
  await asRoot(lab, 's3', 'recover', '--yes');
  await lab.launch('s1', 's2');
  await servesClosed(t, lab, lab.ids);
});

t.test('a closed cluster changes to certificates, and deletes its key', async (t) => {
  const lab = await closedLab(t);
  await lab.certify();
  for (const more of [['--accept-plain'], []])
    for (const id of lab.ids) {
      await lab.kill(id, 'SIGTERM');
      lab.named(id).flags = [...tlsFlags(lab, id, '--peer-'), ...more];
      await lab.launch(id);
      await lab.status(id, ({ healthy }) => healthy);
      await servesClosed(t, lab, [id]);
    }
  await lab.killAll();
  t.equal(await keyIn(lab.named('s1').dataDir), undefined);
});

t.test('clients that need a certificate close a cluster without users', async (t) => {
  const lab = await planLab(t);
  await lab.certify();
  for (const { id } of lab.processes)
    lab.named(id).flags = [...tlsFlags(lab, id), `--listen-peer-urls=http://${lab.peer(id)}`];
  for (const id of lab.ids) lab.start(id);
  for (const id of lab.ids) {
    await lab.logs(id, /epoch \d+: this node/);
    const asked = stranger.call(lab.peer(id), CoordinatorService.getMembers, {} as never, {
      timeoutMs: 5_000,
    });
    await t.rejects(asked, /lack the cluster key/);
  }
});

t.test("root recovers with a client's certificate", async (t) => {
  const lab = await planLab(t, { isSecure: true });
  await lab.launch();
  await enableUsers(lab.client(patient));
  await lab.kill('s1', 'SIGINT');
  await lab.killAll();
  lab.start('s1');
  await lab.logs('s1', /no majority/);
  const recover = (holder: string) => {
    const { ca, cert, key } = filesOf(lab, holder);
    const tls = [`--cacert=${ca}`, `--cert=${cert}`, `--key=${key}`];
    return run('recover', '--yes', `--endpoints=${lab.named('s1').grpc}`, ...tls);
  };
  await t.rejects(recover('app'));
  await t.resolves(recover('root'));
});

t.test('http:// is plain beside https://, and a CA for no address is refused', async (t) => {
  const lab = await planLab(t, { count: 1 });
  await lab.certify();
  const [server, plain] = [lab.named('s1'), await unusedAddress()];
  server.flags = [...tlsFlags(lab, 's1'), `--listen=http://${plain}`];
  lab.start('s1');
  await lab.logs('s1', /would keep nobody out/);
  await lab.gone('s1');
  server.flags = [...tlsFlags(lab, 's1'), `--extra-listen=http://${plain}`];
  lab.start('s1');
  await clientFor(t, { endpoints: [plain], timeoutMs: 30_000 }).put('greeting', 'hello');
  await t.rejects(clientFor(t, { endpoints: [server.grpc] }).get('greeting'), /TLS/);
});

t.test('a separate proxy refuses `auth enable`, which would cut it off', async (t) => {
  const lab = await startLab(t, { nodes: 1, coordinators: 1, proxies: 1 });
  await t.rejects(enableUsers(lab.client(patient)), /separate proxy gets no cluster key/);
  await t.resolves(lab.client(patient).put('greeting', 'hello'));
});
