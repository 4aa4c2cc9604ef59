/* The steps of docs/leaks.md, under writes. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { connect } from 'node:tls';
import t, { type Test } from 'tap';
import { addressOf } from '../../src/base/address.js';
import { keyIdOf } from '../../src/copy/archive/object-format.js';
import { until } from '../../tools/lab/base/until.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { runCommand } from '../support/commands.js';
import { clientFor, enableUsers, patientFlags, planLab } from '../support/labs.js';

t.setTimeout(900_000);

const lab: Lab = await planLab(t, { count: 4, isSecure: true });
const file = (name: string): string => join(lab.dir, name);
const [oldKey, newKey] = [1, 2].map(() => `${randomBytes(32).toString('hex')}\n`);
writeFileSync(file('archive.key'), `${oldKey}`);
for (const server of lab.processes)
  server.flags = [
    ...patientFlags,
    `--client-crl-file=${file('certs/ca.crl')}`,
    ...[`--archive=${file('archive')}`, `--archive-key-file=${file('archive.key')}`],
    ...(server.id === 's3' ? ['--workers=2'] : []),
  ];
await lab.launch();
await lab.serving(lab.ids);
await enableUsers(lab.client());
lab.tls = filesOf(lab, 'root');

function run(...words: readonly string[]) {
  const { ca = '', cert = '', key = '' } = lab.tls ?? {};
  const tls = { KEYCHAINDB_CACERT: ca, KEYCHAINDB_CERT: cert, KEYCHAINDB_KEY: key };
  const env = { KEYCHAINDB_ENDPOINTS: lab.named('s2').grpc, KEYCHAINDB_TIMEOUT: '30s', ...tls };
  return runCommand(words, { cwd: lab.dir, env });
}

/** An idle connection. */
async function opened(t: Test, address: string, files: ReturnType<typeof filesOf>) {
  const [cert, key] = [files.cert, files.key].map((each) => readFileSync(each ?? ''));
  const socket = connect({ ...addressOf(address), cert, key, rejectUnauthorized: false });
  t.teardown(() => socket.destroy());
  await once(socket.on('error', () => undefined).resume(), 'secureConnect');
  const ask = () => socket.write('GET /v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n');
  // Requests keep the server's own timeouts away.
  const asking = setInterval(ask, 500);
  socket.once('close', () => clearInterval(asking));
  ask();
  await once(socket, 'data');
  return socket;
}

const failures: string[] = [];
let [isOver, puts] = [false, 0];
const writers = ['s2', 's3', 's4'].flatMap((id) =>
  [{}, { user: 'root', password: 'secret' }].map(async (login) => {
    const endpoints = [lab.named(id).grpc];
    const client = clientFor(t, { endpoints, tls: lab.tls, timeoutMs: 30_000, ...login });
    while (!isOver) await client.put(id, `${puts++}`).catch((error) => failures.push(`${error}`));
  }),
);

await t.test('a revoked certificate loses its connections, and opens nothing', async (t) => {
  const former = filesOf(lab, 'app');
  const [stolen, own] = await Promise.all(
    [former, filesOf(lab, 'root')].map((files) => opened(t, lab.named('s3').grpc, files)),
  );
  await run('certs', 'client/app');
  t.match(await run('member', 'remove', 's1', '--yes'), { stderr: 'certs --revoke s1' });
  t.match(await run('certs', '--revoke', 's1', 'ap'), { code: 2, stderr: 'no certificate of ap' });
  t.match((await run('certs', '--revoke', 's1', 'app')).stdout, '3 certificates are revoked');
  await until('the connection of the certificate before the renewal ends', () => stolen?.closed);
  for (const name of ['s1', 'app']) {
    const tls = filesOf(lab, name);
    const refused = (address: string) =>
      clientFor(t, { endpoints: [address], tls })
        .members()
        .then(() => '', String);
    for (const address of [lab.named('s2').grpc, lab.peer('s2')])
      await until(`${name} is refused at ${address}`, async () =>
        /it is revoked/.test(await refused(address)),
      );
  }
  t.equal(own?.closed, false, 'other connections stay');
});

await t.test('the archive takes a new key without a restart', async (t) => {
  writeFileSync(file('archive.key'), 'half a ke');
  await lab.logs('s2', /has no key in line 1.*the former keys stay in use/);
  for (const keys of [`${oldKey}${newKey}`, `${newKey}${oldKey}`]) {
    const count = (id: string): number => lab.log(id).split('new keys for the archive').length;
    const before = new Map(['s2', 's3', 's4'].map((id) => [id, count(id)]));
    writeFileSync(file('archive.key'), keys);
    await until('all have the keys', () => [...before].every(([id, was]) => count(id) > was));
  }
  t.equal((await run('archive', 'snapshot')).code, 0);
  for (const [name, key] of Object.entries({ old: oldKey, new: newKey })) {
    writeFileSync(file(name), `${key}`);
    const { code } = await run(
      ...['archive', 'restore', 'archive', `--archive-key-file=${name}`],
      ...['--id=r', `--data-dir=${name}.data`, '--peer-listen=127.0.0.1:7100'],
    );
    t.equal(code === 0, name === 'new', `the ${name} key`);
  }
});

await t.test('a new key for tokens ends the former ones, and watches go on', async (t) => {
  const options = { endpoints: [lab.named('s4').grpc], tls: lab.tls, timeoutMs: 30_000 };
  const root = clientFor(t, { ...options, user: 'root', password: 'secret' });
  await using watch = root.watch({ key: 'after' });
  await watch.ready();
  const headers = { authorization: `Bearer ${await root.token()}` };
  t.equal((await lab.fetch('s2', '/v1/keys/s2', { headers })).status, 200);
  const [ca, cert, key] = ['ca.crt', 'root.crt', 'root.key'].map((name) =>
    readFileSync(file(`certs/${name}`)),
  );
  const url = `${lab.urlOf(lab.named('s2').http)}/v1/watch?key=after&progress=true`;
  const [ofThief] = await once(get(url, { headers, ca, cert, key, agent: false }), 'response');
  t.equal((await run('auth', 'rotate')).code, 0);
  t.match(await text(ofThief), 'TOKEN_INVALID', 'a watch that has only a token ends');
  t.match(await (await lab.fetch('s2', '/v1/keys/s2', { headers })).text(), 'TOKEN_INVALID');
  for (let round = 0; round < 30; round += 1) {
    const before = puts;
    await until('the writers go on', () => puts > before + 60);
    await root.auth.rotate();
  }
  const { revision } = await root.put('after', '');
  t.match(await watch[Symbol.asyncIterator]().next(), { value: { revision } });
});

await t.test('after an erasure the former key of the archive opens nothing', async (t) => {
  const ids = (): Set<string | undefined> => {
    const files = readdirSync(file('archive'), { recursive: true, withFileTypes: true });
    const data = files.filter(
      (each) =>
        each.isFile() &&
        /\/(log|snapshots)\//.test(each.parentPath) &&
        !each.name.endsWith('.part'),
    );
    return new Set(
      data.map(({ parentPath, name }) => keyIdOf(readFileSync(join(parentPath, name)))),
    );
  };
  t.equal(ids().size, 2);
  const { stdout } = await run('put', 'mark', '');
  t.match(await run('compact', stdout.replace(/\D/g, ''), '--erase'), { code: 0 });
  t.equal(ids().size, 1);
  t.equal((await run('archive', 'verify', 'archive', '--archive-key-file=new')).code, 0);
});

await t.test('the clients of a removed CA lose their connections', async (t) => {
  await run('certs', '--dir=other', 'client/root');
  const own = readFileSync(file('certs/ca.crt'));
  appendFileSync(file('certs/ca.crt'), readFileSync(file('other/ca.crt')));
  const tls = {
    ca: file('certs/ca.crt'),
    cert: file('other/root.crt'),
    key: file('other/root.key'),
  };
  const endpoints = [lab.named('s2').grpc];
  await until('the CA is trusted', () => clientFor(t, { endpoints, tls }).get('s2'));
  const [foreign, known] = await Promise.all(
    [tls, filesOf(lab, 'root')].map((files) => opened(t, lab.named('s2').grpc, files)),
  );
  writeFileSync(file('certs/ca.crt'), own);
  await until('the connection ends', () => foreign?.closed);
  t.equal(known?.closed, false);
});

await t.test('no put has failed', async (t) => {
  isOver = true;
  await Promise.all(writers);
  t.same(failures, []);
});

await t.test('a server says that its own certificate is revoked', async (t) => {
  await run('certs', '--revoke', 's4');
  await t.resolves(lab.logs('s4', /this server's certificate for processes is revoked/));
});
