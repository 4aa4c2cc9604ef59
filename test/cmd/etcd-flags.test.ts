import { execFile, execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:http';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { promisify } from 'node:util';
import t from 'tap';
import { addressOf } from '../../src/base/address.js';
import type { ServerFlags } from '../../src/cmd/flags/role-flags.js';
import { program } from '../../src/cmd/program.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab, main } from '../../tools/lab/processes/cluster.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';

/* Command lines that were written for etcd. */

const place =
  '--name s1 --data-dir d --listen-client-urls=http://127.0.0.1:1 --listen-peer-urls http://127.0.0.1:2';

/** Of the last call of `flagsOf`. */
const warnings: string[] = [];

async function flagsOf(line: string): Promise<ServerFlags | undefined> {
  warnings.length = 0;
  const root = program();
  let found: ServerFlags | undefined;
  root.commands
    .find((command) => command.name() === 'server')
    ?.configureOutput({ writeErr: (text) => warnings.push(text), outputError: () => undefined })
    .action((flags: ServerFlags) => {
      found = flags;
    });
  await root.parseAsync(['server', ...(line === '' ? [] : line.split(' '))], { from: 'user' });
  return found;
}

t.test('jwt needs a private key, and has a lifetime of its own', async (t) => {
  const dir = t.testdir({ a: 'one\nkey\n', copy: 'one\r\nkey', b: 'another', empty: '' });
  const jwt = (file: string, more = '') =>
    flagsOf(`${place} --auth-token jwt,sign-method=RS256,priv-key=${join(dir, file)}${more}`);
  const [a, copy, b] = [await jwt('a'), await jwt('copy'), await jwt('b')];
  t.equal(a?.jwtKey, copy?.jwtKey);
  t.not(a?.jwtKey, b?.jwtKey);
  t.equal(a?.authTokenTtl, 300_000);
  t.match(await jwt('a', ',ttl=10m --auth-token-ttl 7'), { authTokenTtl: 600_000 });
  await t.rejects(jwt('none'), /its priv-key .* can't be read/);
  await t.rejects(jwt('empty'), /its priv-key .* is empty/);
  await t.rejects(flagsOf(`${place} --auth-token jwt,pub-key=k`), /add priv-key=FILE/);
  await t.rejects(flagsOf(`${place} --auth-token jws`), /it is simple, or jwt/);
});

t.test('flags with the same meaning work', async (t) => {
  t.match(await flagsOf(`${place} --initial-cluster-state new`), {
    id: 's1',
    listen: '127.0.0.1:1',
    peerListen: '127.0.0.1:2',
  });
  for (const [line, expected] of [
    ['--initial-advertise-peer-urls https://s1:2', { advertise: 's1:2', https: ['--advertise'] }],
    ['--listen-client-http-urls http://s1:3', { extraListen: ['s1:3'] }],
    [
      '--listen-client-urls http://a:1,http://b:1 --listen-client-http-urls http://a:3,http://b:3',
      { listen: 'a:1', extraListen: ['b:1', 'a:3', 'b:3'] },
    ],
    ['--listen-client-urls http://a:1,http://b:1', { listen: 'a:1', extraListen: ['b:1'] }],
    [
      '--initial-cluster-state existing --initial-cluster s0=http://a:2,s1=http://b:2',
      { initialClusterState: 'existing' },
    ],
    [
      '--cipher-suites TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305',
      { cipherSuites: 'ECDHE-RSA-CHACHA20-POLY1305' },
    ],
    ['--max-request-bytes 10485760', { maxRequestBytes: 10 << 20 }],
    ['--auto-compaction-retention 2 --auto-compaction-mode periodic', { historyAge: 7_200_000 }],
    ['--auto-compaction-retention=5m', { historyAge: 300_000 }],
    ['--experimental-watch-progress-notify-interval=2s', { watchProgressNotifyInterval: 2_000 }],
    ['--cert-file --name --client-cert-auth=true', { certFile: '--name', clientCertAuth: true }],
  ] as const) {
    t.has(await flagsOf(`${place} ${line}`), expected, line);
  }
  t.equal((await flagsOf(`${place} --auto-compaction-retention 0`))?.historyAge, undefined);
});

t.test("etcd's defaults apply to its command lines alone", async (t) => {
  t.has(await flagsOf('--listen-client-urls http://127.0.0.1:1'), {
    id: 'default',
    dataDir: 'default.etcd',
  });
  const lone = { id: 'default', listen: 'localhost:2379', peerListen: 'localhost:2380' };
  t.has(await flagsOf(''), { ...lone, dataDir: 'default.etcd' });
  t.has(await flagsOf('--data-dir d'), { ...lone, dataDir: 'd' });
  await t.rejects(
    flagsOf('--id s1 --listen a:1 --peer-listen a:2 --data-dir d --quota-backend-bytes=-1'),
  );
  await t.rejects(flagsOf('--listen 127.0.0.1:1'), /required option '--id/);
});

t.test("etcd's syntax and special values are read as etcd reads them", async (t) => {
  for (const [line, expected] of [
    ['-name s2 -data-dir=e -client-cert-auth=T', { id: 's2', dataDir: 'e', clientCertAuth: true }],
    [
      '--listen-client-urls http://a:1,http://b:1 --listen-client-urls http://c:1',
      { extraListen: undefined },
    ],
    ['--cert-file= --initial-cluster= --tls-min-version= --auth-token=', { certFile: undefined }],
    ['--name= --data-dir=', { id: 'default', dataDir: 'default.etcd' }],
    ['--quota-backend-bytes -1', { quotaBackendBytes: undefined }],
    ['--auto-compaction-retention 0s --auto-compaction-mode=', { historyAge: undefined }],
    ['--auto-compaction-retention 1h0m0s', { historyAge: 3_600_000 }],
    [
      '--auto-compaction-retention 1000 --auto-compaction-mode revision',
      { historyRevisions: 1_000, historyAge: undefined },
    ],
    ['--watch-progress-notify-interval 0 --auth-token-ttl 0', { authTokenTtl: 3_600_000 }],
    [
      '--max-request-bytes 33554432 --max-txn-ops 32768',
      { maxRequestBytes: 10 << 20, maxTxnOps: 4_096 },
    ],
    [
      '--auto-compaction-retention 10000 --auth-token-ttl 99999999',
      { historyAge: 365 * 86_400_000, authTokenTtl: 365 * 86_400_000 },
    ],
    ['--max-txn-ops 0 --max-request-bytes 0', { maxTxnOps: undefined, maxRequestBytes: undefined }],
    [`--name etcd@${'a'.repeat(69)}`, { id: `etcd@${'a'.repeat(69)}` }],
    ['--log-level panic', { logLevel: 'fatal' }],
    ['--advertise-client-urls http://0.0.0.0:1', { advertiseClientUrls: undefined }],
    ['--listen-peer-urls http://0.0.0.0:2', { peerListen: '0.0.0.0:2' }],
    ['--listen-peer-urls http://127.0.0.1:2,http://a:2', { peerListen: 'a:2' }],
    [
      '--initial-cluster =http://b:2,s1=http://a:2,=http://c:2',
      { initialCluster: new Map([['s1', 'a:2']]) },
    ],
    ['--initial-cluster s1=http://a:2,s1=http://a:3', { initialCluster: new Map([['s1', 'a:2']]) }],
  ] as const) {
    const flags: Record<string, unknown> = { ...(await flagsOf(`${place} ${line}`)) };
    t.strictSame(
      Object.keys(expected).map((name) => flags[name]),
      Object.values(expected),
      line,
    );
  }
});

t.test('an empty value of a flag that etcd lacks is refused', async (t) => {
  for (const flag of ['--cluster', '--id'])
    await t.rejects(flagsOf(`${place} ${flag}=`), new RegExp(flag), flag);
});

t.test("etcd's configuration file wins over the flags", async (t) => {
  const dir = t.testdir({
    'etcd.conf': `
name: 'm1'
data-dir:
listen-client-urls: https://a:1,https://b:1
experimental-watch-progress-notify-interval: 2000000000
discovery-fallback: proxy
log-outputs: [stderr]
no-such-key: 1
client-transport-security: { cert-file: c.crt, client-cert-auth: true, auto-tls: false }
peer-transport-security:
  cert-file: p.crt
  allowed-cn: [etcd, peer]
`,
    empty: '# name: m1\n',
    'crl.json': '{"client-transport-security": {"allowed-hostname": ["a"]}}',
    broken: 'name: [',
  });
  t.has(await flagsOf(`--name other --data-dir d --insecure -config-file ${dir}/etcd.conf`), {
    id: 'm1',
    dataDir: 'd',
    insecure: true,
    extraListen: ['b:1'],
    watchProgressNotifyInterval: 2_000,
    certFile: 'c.crt',
    clientCertAuth: true,
    peerCertFile: 'p.crt',
    peerCertAllowedCn: ['etcd', 'peer'],
  });
  t.match(warnings.join(), /no-such-key in .*etcd.conf is ignored/);
  t.has(await flagsOf(`--config-file ${dir}/empty`), { id: 'default' });
  await t.rejects(flagsOf(`--config-file ${dir}/crl.json`), /allowed-hostname in .*no such check/);
  await t.rejects(flagsOf(`--config-file ${dir}/broken`), /config file .*broken: it is not YAML/);
  await t.rejects(flagsOf(`--config-file ${dir}/absent`), /absent/);
});

t.test('a flag that only tunes etcd gets a warning', async (t) => {
  const line = '--pre-vote --snapshot-count 9 --max-txn-ops 5000 --auto-tls=false';
  await flagsOf(`${place} ${line}`);
  t.match(warnings, [/--pre-vote is ignored/, /--log-bytes-max/, /is read as --max-txn-ops=4096/]);
});

t.test("etcd's variables are read if a flag asks for it", async (t) => {
  const variables = {
    ETCD_NAME: 'other',
    ETCD_CLIENT_CERT_AUTH: 'true',
    ETCD_PROXY: 'off',
    ETCD_PORT: 'tcp://a:1',
  };
  Object.assign(process.env, variables);
  t.teardown(() => {
    for (const name of Object.keys(variables)) delete process.env[name];
  });
  t.notOk((await flagsOf(`${place} --id s1`))?.clientCertAuth);
  t.match(
    warnings.join(),
    /^warning: ETCD_CLIENT_CERT_AUTH, ETCD_NAME, ETCD_PROXY: .* ignored beside --id/,
  );
  t.has(await flagsOf(''), { id: 'other', clientCertAuth: true });
  t.has(await flagsOf(`${place} --client-cert-auth=false`), {
    id: 's1',
    clientCertAuth: false,
  });
});

t.test(
  'flags for safety and access that cannot be honoured are refused, all in one error',
  async (t) => {
    const ofEtcd = t.testdir({ member: { snap: { db: '' } } });
    for (const [line, message] of [
      [`--data-dir ${ofEtcd}`, /holds the data of etcd/],
      ['--listen-client-urls https://a:1,unix://b', /a Unix socket has no TLS/],
      ['--force-new-cluster --client-cert-allowed-hostname h', /recover.*\n.*no such check/],
      ['--cipher-suites TLS_RSA_WITH_AES_128_CBC_SHA', /name one of TLS_ECDHE/],
      ['--auto-compaction-mode size', /periodic or revision/],
      ['--name', /its value is missing/],
      ['--nonsense', /unknown option/],
    ] as const) {
      await t.rejects(flagsOf(`${place} ${line}`), { message }, line);
    }
  },
);

t.test('a server stops at its start if no peer would accept its certificate', async (t) => {
  const dir = t.testdir();
  execFileSync(process.execPath, [main, 'certs', 'server/s2', 'client/etcd', '--dir', dir], {
    stdio: 'ignore',
  });
  const start = (name: string) => {
    const words = [
      ...place.replace('peer-urls http:', 'peer-urls https:').split(' '),
      '--initial-cluster=s1=127.0.0.1:2,s2=127.0.0.1:3',
      `--peer-cert-file=${join(dir, `${name}.crt`)}`,
      `--peer-key-file=${join(dir, `${name}.key`)}`,
      `--peer-trusted-ca-file=${join(dir, 'ca.crt')}`,
    ];
    const options = { cwd: dir, timeout: 30_000 };
    return promisify(execFile)(process.execPath, [main, 'server', ...words], options);
  };
  await t.rejects(start('etcd'), /etcd\.crt: it lacks the URI keychaindb:\/\/server\/s1 .*certs/);
  await t.rejects(start('s2'), /it is for keychaindb:\/\/server\/s2, not/);
});

t.test('a server has several client URLs, a plain port for monitors, and TLS 1.2', async (t) => {
  const lab = await Lab.plan({ count: 1, isSecure: true });
  t.teardown(() => lab.stop());
  const [second = '', monitors] = await freeAddresses(2);
  const server = lab.named('s1');
  server.group = [];
  server.flags = [
    `--listen-client-urls=https://${server.grpc},https://${second}`,
    `--listen-metrics-urls=http://${monitors}`,
  ];
  await lab.launch();
  await lab.client({ endpoints: [second] }).put('a', '1');
  const paths = ['livez', 'readyz', 'health', 'metrics', 'v1/status', 'v1/kv/a', ''];
  const responses = await Promise.all(paths.map((path) => fetch(`http://${monitors}/${path}`)));
  t.same(
    responses.map(({ status }) => status),
    [200, 200, 200, 200, 404, 404, 404],
  );

  const handshake = (address: string, ciphers: string): Promise<unknown> => {
    const ca = readFileSync(filesOf(lab, 'app').ca);
    const socket = connect({ ...addressOf(address), ca, ciphers, maxVersion: 'TLSv1.2' });
    return once(socket, 'secureConnect').finally(() => socket.destroy());
  };
  await t.resolves(handshake(second, 'AESGCM'));
  await t.rejects(handshake(second, 'AES:!AESGCM'), 'no CBC');
  await t.rejects(handshake(lab.peer('s1'), 'AESGCM'), 'peers need TLS 1.3');

  // Kubespray rewrites the state once the cluster runs.
  await lab.kill('s1');
  server.group = ['--initial-cluster-state=existing'];
  await lab.launch();
  t.equal((await lab.client().get('a'))?.version, 1);
});

t.test('a server serves a Unix socket, also after a kill', async (t) => {
  const lab = await Lab.plan({ count: 1 });
  t.teardown(() => lab.stop());
  const server = lab.named('s1');
  const socketPath = join(lab.dir, 'etcd.sock');
  server.flags = [`--listen-client-urls=unix://${socketPath},http://${server.grpc}`];
  for (const start of ['first', 'second']) {
    await lab.launch();
    const [response] = await once(get({ socketPath, path: '/version', agent: false }), 'response');
    t.equal(response.resume().statusCode, 200, start);
    await lab.kill('s1');
  }
});

t.test('without the gateway, HTTP serves no data', async (t) => {
  const lab = await Lab.found({ count: 1, flags: ['--enable-grpc-gateway=false'] });
  t.teardown(() => lab.stop());
  await lab.client().put('a', '1');
  const statusOf = async (path: string, init?: RequestInit): Promise<number> =>
    (await fetch(`http://${lab.named('s1').grpc}/${path}`, init)).status;
  for (const path of ['health', 'metrics', 'version']) t.equal(await statusOf(path), 200, path);
  t.equal(await statusOf('v1/keys/a'), 404);
  t.equal(await statusOf('v3/kv/range', { method: 'POST', body: '{"key":"YQ=="}' }), 404);
});

t.test('clients get no newer TLS than --tls-max-version', async (t) => {
  const lab = await Lab.found({ count: 1, isSecure: true, flags: ['--tls-max-version=TLS1.2'] });
  t.teardown(() => lab.stop());
  await lab.client().put('a', '1');
  const ca = readFileSync(filesOf(lab, 'app').ca);
  const socket = connect({ ...addressOf(lab.named('s1').grpc), ca });
  await once(socket, 'secureConnect');
  t.equal(socket.getProtocol(), 'TLSv1.2');
  socket.destroy();
});

t.test('writes go on within a quota if a number of revisions is kept', async (t) => {
  const lab = await Lab.found({
    count: 1,
    flags: [
      '-auto-compaction-mode=revision',
      '-auto-compaction-retention=5',
      `-quota-backend-bytes=${8 << 20}`,
    ],
  });
  t.teardown(() => lab.stop());
  const client = lab.client();
  for (let count = 0; count < 50; count += 1)
    await until('a put', () => client.put('a', randomBytes(400_000)));
  t.ok((await client.history('a')).historyFrom > 20);
});

t.test("no setting of TLS in etcd's file is dropped", async (t) => {
  const dir = t.testdir({
    merged: `peer-transport-security: &tls { trusted-ca-file: ca.crt, client-cert-auth: true }
client-transport-security: { <<: *tls, cert-file: c.crt }`,
    misspelled: 'client-transport-security: { trusted-ca-files: ca.crt }',
  });
  t.has(await flagsOf(`--config-file ${dir}/merged`), {
    trustedCaFile: 'ca.crt',
    clientCertAuth: true,
  });
  await t.rejects(
    flagsOf(`--config-file ${dir}/misspelled`),
    /trusted-ca-files.*correct or remove/,
  );
});
