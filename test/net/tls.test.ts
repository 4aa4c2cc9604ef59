import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { copyFile } from 'node:fs/promises';
import { connect as connectHttp2 } from 'node:http2';
import { request } from 'node:https';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text as textOf } from 'node:stream/consumers';
import type { PeerCertificate } from 'node:tls';
import { connect } from 'node:tls';
import { Client } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { addressOf } from '../../src/base/address.js';
import { lifetimeOf, makeCerts } from '../../src/cmd/verbs/certs.js';
import { RaftMessage, RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { TelemetryService } from '../../src/gen/keychaindb/v1/telemetry.js';
import { Connections } from '../../src/net/dial/connections.js';
import { dialStream } from '../../src/net/dial/framed-dialer.js';
import { newConnection } from '../../src/net/dial/grpc-call.js';
import { fromServiceError } from '../../src/net/grpc/errors.js';
import type { Listener } from '../../src/net/http/endpoint.js';
import { json, type Route } from '../../src/net/http/route.js';
import { type CertificateFiles, Certificates } from '../../src/net/tls/certificates.js';
import { credentialsOf } from '../../src/net/tls/grpc-credentials.js';
import { identityOf } from '../../src/net/tls/peer.js';
import { SecureConnector } from '../../src/net/tls/secure-connector.js';
import { Access } from '../../src/rpc/access.js';
import type { Call } from '../../src/rpc/call.js';
import { stream as streamMethod, unary } from '../../src/rpc/method.js';
import { listenWith } from '../../tools/lab/base/listener.js';
import { Certified, connectorOf, type Files } from '../support/certified.js';
import { ManualClock } from '../support/manual-clock.js';

/* An address with TLS, on this machine. Its handlers answer everything. */

const nothing = RaftMessage.decode(new Uint8Array(0));

interface Options {
  readonly files: CertificateFiles;
  readonly acceptsPlain?: boolean;
}

/** The services of a coordinator that answer everything. */
const methods = [
  streamMethod(RaftService.messages, (_call, channel) => ({
    message: () => void channel.send({ ...nothing, from: 'c1' }),
    closed: () => undefined,
  })),
  unary(TelemetryService.setLogLevel, (call) => ({
    process: 'c1',
    before: commonNameOf(call) ?? 'nobody',
  })),
];

function commonNameOf({ connection }: Call): string | undefined {
  return connection.peer.identity?.commonName;
}

async function plain(t: Test): Promise<Listener> {
  const listener = await listenWith(methods);
  t.teardown(() => listener.close());
  return listener;
}

interface Secured {
  readonly listener: Listener;
  readonly certificates: Certificates;
}

async function secure(t: Test, { files, acceptsPlain = false }: Options): Promise<Secured> {
  const certificates = new Certificates(files);
  const run: Route['run'] = (_, { call }) => json(`HTTP/1.1 ${commonNameOf(call)}`);
  const listener = await listenWith(methods, {
    http: { routes: [{ method: 'GET', path: '/livez', isHealth: true, run }] },
    security: {
      certificates,
      access: new Access({ isForProcesses: true, clientAuth: 'required' }),
      acceptsPlain,
    },
  });
  t.teardown(() => listener.close());
  return { listener, certificates };
}

/** Says something on a stream of frames. Resolves with the first answer, or the reason why the stream closed. */
async function stream(address: string, connector?: SecureConnector): Promise<string> {
  const connections = new Connections(undefined, connector);
  try {
    return await new Promise<string>((resolve) => {
      const channel = dialStream(connections, RaftService.messages).dial(address, {
        message: ({ from }) => resolve(`answer of ${from}`),
        closed: resolve,
      });
      channel.send({ ...nothing, from: 'c2' });
    });
  } finally {
    connections.close();
  }
}

/** A unary call over gRPC: `done`, or the error. */
async function call(address: string, connector?: SecureConnector): Promise<string> {
  const client = new Client(address, credentialsOf(connector), newConnection);
  const { path, requestSerialize, responseDeserialize } = TelemetryService.setLogLevel;
  const asked = { process: 'c1', level: 'warn' };
  return new Promise<string>((resolve) => {
    client.makeUnaryRequest(path, requestSerialize, responseDeserialize, asked, (error, answer) => {
      if (error === null) resolve(`asked by ${answer?.before}`);
      else resolve(`${fromServiceError(error)?.reason}: ${error.details}`);
    });
  }).finally(() => client.close());
}

function get(address: string, files: Partial<Files>): Promise<string> {
  const read = (path: string | undefined) => path && readFileSync(path);
  const options = { ca: read(files.ca), cert: read(files.cert), key: read(files.key) };
  return new Promise((resolve, reject) => {
    request(`https://${address}/livez`, options, (response) => {
      response.setEncoding('utf8').on('data', resolve);
    })
      .on('error', reject)
      .end();
  });
}

/** Of the certificate that an address shows. */
function commonName(address: string, { ca }: Files): Promise<string> {
  const { host, port } = addressOf(address);
  return new Promise((resolve) => {
    const socket = connect({ host, port, ca: readFileSync(ca) }, () => {
      resolve(String(socket.getPeerCertificate().subject.CN));
      socket.destroy();
    });
  });
}

t.test('one address answers gRPC, frames and HTTP/1.1 inside TLS', async (t) => {
  const certified = await Certified.make(t);
  const { listener } = await secure(t, { files: await certified.holder('c1', 'coordinator/c1') });
  const files = await certified.holder('c2', 'coordinator/c2');
  const connector = connectorOf(files, true);
  t.equal(await stream(listener.address, connector), 'answer of c1');
  t.equal(await call(listener.address, connector), 'asked by c2');
  t.equal(
    await get(listener.address, { ca: files.ca }),
    'HTTP/1.1 undefined',
    'health needs no certificate',
  );
  t.equal(await get(listener.address, files), 'HTTP/1.1 c2', 'a handler learns the common name');
});

t.test('servers may share a certificate whose common name they allow', async (t) => {
  const certified = await Certified.make(t);
  const serverNames = ['servers'];
  const shared = await certified.holder('servers');
  const dial = ({ listener }: Secured, files: Files): Promise<string> => {
    const certificates = new Certificates({ ...files, ca: certified.ca, serverNames });
    return stream(listener.address, new SecureConnector({ certificates, isForProcesses: true }));
  };
  const allowing = await secure(t, { files: { ...shared, serverNames } });
  t.equal(await dial(allowing, shared), 'answer of c1');
  t.equal(await dial(allowing, await certified.holder('c2', 'coordinator/c2')), 'answer of c1');
  t.match(await dial(allowing, await certified.holder('app')), /not allowed/);
  t.notMatch(await dial(allowing, await certified.holder('star', 'server/*')), /answer of/);
  t.match(await dial(allowing, await (await Certified.make(t)).holder('servers')), /another CA/);
  t.match(await dial(await secure(t, { files: shared }), shared), /not allowed/, 'only on request');
  t.match(await stream(allowing.listener.address, connectorOf(shared, true)), /names no process/);
});

t.test(
  'without a URI, a certificate is the server of its common name at its address',
  async (t) => {
    const [serverAuth, clientAuth] = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'];
    let addresses = ['10.0.0.2:2380'];
    const addressesOf = (id: string) => (id === 's2' ? addresses : []);
    const naming = { unnamed: { addressesOf, ignoresNames: false } };
    const identity = (CN: string, subjectaltname: string, ...ext_key_usage: string[]) =>
      identityOf({ subject: { CN }, subjectaltname, ext_key_usage } as PeerCertificate, naming);
    const [host, s2] = ['IP Address:10.0.0.2', [{ role: 'server', id: 's2' }]];
    t.same(identity('s2', host, serverAuth, clientAuth).names, s2);
    t.same(identity('s2', host, clientAuth).names, [], 'a client');
    t.same(identity('app', host, serverAuth, clientAuth).names, [], 'no member');
    const moved = identity('s2', 'IP Address:10.0.0.9', serverAuth, clientAuth);
    t.same(moved.names, [], 'another host');
    addresses = ['10.0.0.9:2380', 's2:2380'];
    t.same(moved.names, s2, 'once that is announced');
    t.same(identity('s2', '', serverAuth, clientAuth).names, [], 'a common name is no host');
  },
);

t.test('where the CA says who is a peer, a certificate needs the host of a member', async (t) => {
  const [serverAuth, clientAuth] = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'];
  const addressesOf = () => ['store-1.store.ns.svc:2380', '10.0.0.2:2380'];
  const naming = { unnamed: { addressesOf, ignoresNames: true } };
  const namesOf = (subjectaltname: string, ext_key_usage?: string[], from = '10.0.0.9') =>
    identityOf({ subject: {}, subjectaltname, ext_key_usage } as PeerCertificate, naming, from)
      .names;
  const [hosts, any] = ['DNS:*.store.ns.svc', [{ role: 'server', id: '*' }]];
  t.same(namesOf(hosts, [serverAuth, clientAuth]), any);
  t.same(namesOf(hosts), any, 'cert-manager names no usage');
  t.same(namesOf(hosts, [clientAuth]), [], 'a client');
  t.same(namesOf('DNS:*.other.ns.svc'), [], 'another cluster');
  t.same(namesOf(''), [], 'no host');
  t.same(namesOf('IP Address:10.0.0.2', undefined, '10.0.0.2'), any);
  t.same(namesOf('IP Address:10.0.0.2'), [], 'a caller from another machine');
});

t.test('a process does not compare the host name of its peer, but a client does', async (t) => {
  const certified = await Certified.make(t);
  const moved = await certified.holder('c1', 'coordinator/c1', undefined, ['former.test']);
  const { listener } = await secure(t, { files: moved });
  const files = await certified.holder('c2', 'coordinator/c2');
  t.equal(await stream(listener.address, connectorOf(files, true)), 'answer of c1');
  t.match(await stream(listener.address, connectorOf(files)), /made for other names/);
});

t.test('a client without TLS is told to use TLS, in its own protocol', async (t) => {
  const certified = await Certified.make(t);
  const { listener } = await secure(t, { files: await certified.holder('c1', 'coordinator/c1') });
  const { address } = listener;
  t.match(await stream(address), /this address speaks TLS only/);
  t.match(await call(address), /^TLS_NEEDED: this address speaks TLS only/);
  const answer = await fetch(`http://${address}/livez`);
  t.equal(answer.status, 401);
  t.match(await answer.json(), { details: [{ reason: 'TLS_NEEDED' }] });

  const session = connectHttp2(`http://${address}`);
  const closed = once(session, 'close');
  const ask = async (method: string, type: string) => {
    const request = session.request({ ':method': method, 'content-type': type }).end();
    const [[head], body] = await Promise.all([once(request, 'response'), textOf(request)]);
    return `${head[':status']} ${head['grpc-status'] ?? body}`;
  };
  const calls = Array.from({ length: 50 }, () => ask('POST', 'application/grpc'));
  const [get, head] = [ask('GET', 'text/plain'), ask('HEAD', 'text/plain')];
  t.same(await Promise.all(calls), Array(50).fill('200 16'), 'many calls on one connection');
  t.match(await get, /^401 .*TLS_NEEDED/);
  t.equal(await head, '401 ');
  await t.resolves(closed, 'the server ends the connection');
});

t.test('while a cluster changes to TLS, an address accepts both', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('c1', 'coordinator/c1');
  const { listener } = await secure(t, { files, acceptsPlain: true });
  const { address } = listener;
  const connector = connectorOf(await certified.holder('c2', 'coordinator/c2'), true);
  t.equal(await stream(address), 'answer of c1');
  t.equal(await call(address), 'asked by nobody');
  t.equal(await (await fetch(`http://${address}/livez`)).text(), 'HTTP/1.1 undefined');
  t.equal(await stream(address, connector), 'answer of c1');
  t.equal(await call(address, connector), 'asked by c2');
});

t.test('a process that tries both reaches addresses with TLS and without', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('c1', 'coordinator/c1');
  const certificates = new Certificates(await certified.holder('c2', 'coordinator/c2'));
  const connector = new SecureConnector({ certificates, isForProcesses: true, triesPlain: true });
  const { listener } = await secure(t, { files });
  const former = await plain(t);
  for (const { address } of [listener, former]) {
    t.equal(await stream(address, connector), 'answer of c1');
    t.match(await call(address, connector), /^asked by/);
  }
});

t.test('an error names the fault of the certificate that a server has', async (t) => {
  const certified = await Certified.make(t);
  const foreign = await Certified.make(t);
  const dayMs = 86_400_000;
  const past = lifetimeOf(-1, Date.now() - dayMs);
  const future = lifetimeOf(9, Date.now() + dayMs);
  const faults = new Map([
    [await foreign.holder('f', 'coordinator/c1'), /signed by another CA than the trusted ones/],
    [await certified.holder('old', 'coordinator/c1', past), /it has expired: it was valid until/],
    [await certified.holder('new', 'coordinator/c1', future), /it is not valid before .*clocks/],
    [
      await certified.holder('far', undefined, undefined, ['example.com']),
      /made for other names: DNS:ex/,
    ],
  ]);
  for (const [files, expected] of faults) {
    const { listener } = await secure(t, { files });
    const connector = connectorOf({ ca: certified.ca });
    t.match(await stream(listener.address, connector), expected);
    await call(listener.address, connector);
    t.match(connector.troubleAt(listener.address), { reason: 'TLS_FAILED', message: expected });
  }
});

t.test('an error names the fault of the certificate that a client has', async (t) => {
  const certified = await Certified.make(t);
  const { listener } = await secure(t, { files: await certified.holder('c1', 'coordinator/c1') });
  const past = lifetimeOf(-1, Date.now() - 86_400_000);
  const old = await certified.holder('old', 'coordinator/c2', past);
  const foreign = await Certified.make(t);
  const other = { ...(await foreign.holder('c2', 'coordinator/c2')), ca: certified.ca };
  const faults = new Map<Partial<Files>, RegExp>([
    [{ ca: certified.ca }, /needs a certificate: none came/],
    [old, /not accepted: it has expired/],
    [other, /not accepted: it is signed by another CA/],
  ]);
  for (const [files, expected] of faults) {
    t.match(await stream(listener.address, connectorOf(files)), expected);
    t.match(await call(listener.address, connectorOf(files)), /^CERTIFICATE_NEEDED/);
    t.match(await call(listener.address, connectorOf(files)), expected);
  }
});

t.test('a process tells once that it does not trust an address', async (t) => {
  const certified = await Certified.make(t);
  const foreign = await Certified.make(t);
  const { listener } = await secure(t, { files: await foreign.holder('c1', 'coordinator/c1') });
  const told: string[] = [];
  const connector = new SecureConnector({
    certificates: new Certificates(await certified.holder('c2', 'coordinator/c2')),
    isForProcesses: true,
    troubled: ({ message }) => told.push(message),
  });
  for (let attempt = 0; attempt < 3; attempt += 1) await stream(listener.address, connector);
  t.match(told, [/signed by another CA/]);
  t.equal(told.length, 1);
});

t.test('a peer that hangs up in the handshake is reported only if it goes on', async (t) => {
  const certified = await Certified.make(t);
  const server = createServer((socket) => socket.once('data', () => socket.destroy()));
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.teardown(() => server.close());
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const told: string[] = [];
  const clock = new ManualClock();
  const connector = new SecureConnector({
    certificates: new Certificates(await certified.holder('c2', 'coordinator/c2')),
    isForProcesses: true,
    troubled: ({ message }) => told.push(message),
    clock,
  });
  for (let attempt = 0; attempt < 3; attempt += 1) await stream(address, connector);
  t.same(told, []);
  await clock.pass(5_000);
  await stream(address, connector);
  t.match(told, [/does not speak TLS/]);
});

t.test('a client with TLS is told that an address has none', async (t) => {
  const certified = await Certified.make(t);
  const { address } = await plain(t);
  t.match(await stream(address, connectorOf({ ca: certified.ca })), /does not speak TLS/);
});

t.test('new connections get the new certificate, and open ones go on', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('c1', 'coordinator/c1');
  const { listener, certificates } = await secure(t, { files });
  const connector = connectorOf(await certified.holder('c2', 'coordinator/c2'), true);
  const connections = new Connections(undefined, connector);
  t.teardown(() => connections.close());
  let came = (_from: string): void => undefined;
  const channel = dialStream(connections, RaftService.messages).dial(listener.address, {
    message: ({ from }) => came(from),
    closed: (why) => came(why),
  });
  const exchange = (): Promise<string> =>
    new Promise((resolve) => {
      came = resolve;
      channel.send({ ...nothing, from: 'c2' });
    });
  t.equal(await exchange(), 'c1');
  t.equal(await certificates.look(), false, 'the files are the same');

  const next = await certified.holder('next', 'coordinator/c1');
  await copyFile(next.cert, files.cert);
  await t.rejects(certificates.look(), { message: /c1.key is not the key of/ });
  t.equal(await commonName(listener.address, files), 'c1', 'half of a change does no harm');
  await copyFile(next.key, files.key);
  t.equal(await certificates.look(), true);
  t.equal(await commonName(listener.address, files), 'next');
  t.equal(await exchange(), 'c1', 'the open stream goes on');
});

t.test('two CAs count side by side while one replaces the other', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'keychaindb-cas-'));
  t.teardown(() => rmSync(dir, { recursive: true }));
  const folders = ['former', 'next'].map((name) => join(dir, name));
  for (const folder of folders) await makeCerts(['server/s1'], { dir: folder, days: 1 });
  const ca = join(dir, 'both.crt');
  writeFileSync(ca, folders.map((folder) => readFileSync(join(folder, 'ca.crt'))).join('\n'));
  const all = folders.map((folder) => {
    return { ca, cert: join(folder, 's1.crt'), key: join(folder, 's1.key') };
  });
  for (const files of all) {
    const { listener } = await secure(t, { files });
    for (const own of all) t.equal(await commonName(listener.address, own), 's1');
  }
});
