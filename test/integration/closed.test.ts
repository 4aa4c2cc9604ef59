/* K1 to K3: users close the peer ports. rights-of-calls has the client port, and long/closed-lives the changes of members. */

import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { connect } from 'node:tls';
import t from 'tap';
import { addressOf } from '../../src/base/address.js';
import { noBytes } from '../../src/base/bytes.js';
import { systemClock } from '../../src/base/clock.js';
import { isUnanswered } from '../../src/base/errors.js';
import { KeyExchangeService } from '../../src/gen/keychaindb/v1/key.js';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { clientConnector } from '../../src/net/tls/secure-connector.js';
import { Handshake } from '../../src/rpc/handshake.js';
import type { Definition } from '../../src/rpc/method.js';
import { Recipient } from '../../src/server/key-wrap.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { installers, machineOf, ofKubespray, Pki, processOf } from '../support/installers.js';
import { clientFor, enableUsers, patientFlags, planLab } from '../support/labs.js';
import { needs } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

const lab = await planLab(t, { flags: patientFlags });
lab.named('s2').flags = ['--workers=2'];
await lab.launch();
const asClient = new SocketNetwork();
const asProcess = new SocketNetwork(
  new Handshake({ process: 'server stranger', clock: systemClock, refused: () => undefined }),
);
t.teardown(() => asClient.close());
t.teardown(() => asProcess.close());

const folder = new URL('../../src/gen/', import.meta.url);
const methods: Definition[] = [];
for (const file of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
  if (!file.endsWith('.js')) continue;
  for (const [name, service] of Object.entries(await import(new URL(file, folder).href)))
    if (name.endsWith('Service')) methods.push(...Object.values(service as Definition[]));
}

const options = { timeoutMs: 3_000 };
const publicToPeers = [
  'Health/Check',
  'Health/List',
  'Health/Watch',
  'KeyExchange/GetKey',
  'KeyExchange/GetPublicKey',
  'Raft/Meet',
];

/** The methods that do not refuse an empty request of a caller without any credential, once the process says that it is closed. */
async function openAt(address: string, network: SocketNetwork): Promise<string[]> {
  const shown = () => network.call(address, KeyExchangeService.getPublicKey, {}, options);
  await until(`${address} is closed`, async () => (await shown()).isClosed);
  return unrefused(address, network, /lack the cluster key|UNIMPLEMENTED/);
}

async function unrefused(address: string, network: SocketNetwork, refusal: RegExp) {
  const open = await Promise.all(
    methods.map((method) => {
      const name = method.path.replace(/^.*\./, '');
      const request = method.requestDeserialize(Buffer.from(noBytes));
      return until(`${address} answers ${name}`, () =>
        network.call(address, method, request, options).then(
          () => [name],
          (error) => {
            if (refusal.test(error.message)) return [];
            // A call that times out on a busy machine shows nothing.
            if (isUnanswered(error) && !publicToPeers.includes(name)) throw error;
            return [name];
          },
        ),
      );
    }),
  );
  return open.flat().sort();
}

t.test('`auth enable` fails no put, and ends the streams of strangers', async (t) => {
  const ended = Promise.withResolvers<string>();
  const opened = Promise.withResolvers<void>();
  const session = asProcess.dialer(KVService.session).dial(lab.peer('s1'), {
    message: () => opened.resolve(),
    closed: ended.resolve,
  });
  const ping = setInterval(() => session.send({ operations: [], cancelled: [] }), 50);
  t.teardown(() => clearInterval(ping));
  await opened.promise;

  const setup = lab.client();
  await setup.auth.addUser('app', 'secret');
  await setup.auth.grantRole('app', 'root');
  const epoch = (await lab.serving(lab.ids)).epoch;
  const puts = new Map(lab.ids.map((id) => [id, 0]));
  let isDone = false;
  const writers = lab.ids.map(async (id) => {
    const login = { user: 'app', password: 'secret' };
    const client = clientFor(t, { endpoints: [lab.named(id).grpc], ...login });
    while (!isDone) {
      await client.put(id, 'x');
      puts.set(id, (puts.get(id) ?? 0) + 1);
    }
  });
  const flows = async (): Promise<void> => {
    const before = new Map(puts);
    await until('puts flow', () => [...puts].every(([id, n]) => n > (before.get(id) ?? 0) + 5));
  };
  await flows();
  await enableUsers(setup);
  for (const open of await Promise.all(lab.ids.map((id) => openAt(lab.peer(id), asClient))))
    t.same(open, publicToPeers);
  t.match(await ended.promise, /lack the cluster key/);
  await Promise.race([flows(), ...writers]);
  isDone = true;
  await Promise.all(writers);
  t.equal((await lab.serving(lab.ids)).epoch, epoch, 'nobody was evicted');
});

t.test("a stranger who names a member's address cannot read the key", async (t) => {
  const ask = (address: string) =>
    asProcess.call(
      lab.peer('s1'),
      KeyExchangeService.getKey,
      { address, clusterId: '', keyName: '' },
      { timeoutMs: 5_000 },
    );
  await t.rejects(ask('127.0.0.1:1'), /knows no member/);
  const { key } = await ask(lab.peer('s2'));
  t.ok(key);
  t.throws(() => key && new Recipient().unwrap(key));
});

t.test('a wrong key opens no connection', async (t) => {
  const pskCallback = () => ({ psk: Buffer.alloc(32), identity: 'guess' });
  const socket = connect({ ...addressOf(lab.peer('s1')), pskCallback, rejectUnauthorized: false });
  const outcome = new Promise((resolve) => {
    socket.once('secureConnect', () => resolve('connected')).once('error', () => resolve('failed'));
  });
  t.equal(await outcome, 'failed');
});

t.test('a server that restarts without a quorum is closed', async (t) => {
  await lab.killAll();
  lab.start('s1');
  await until('s1 listens', async () => (await lab.fetch('s1', '/v1/auth?local=true')).ok);
  for (const network of [asClient, asProcess])
    t.same(await openAt(lab.peer('s1'), network), publicToPeers);
});

t.test("with users, a worker's certificate opens no peer port", needs('openssl'), async (t) => {
  await lab.killAll();
  const own = Lab.around([], testDir(t));
  t.teardown(() => own.stop());
  const machine = await machineOf(installers.Kubespray, 1);
  const { name } = machine;
  const start = (settings = {}, ...flags: string[]): Promise<void> => {
    own.add({ ...processOf(installers.Kubespray, machine, own.dir, settings), flags }, [name]);
    return own.launch(name);
  };
  own.tls = ofKubespray(new Pki(own.dir), 'etcd-node-worker');
  const asWorker = new SocketNetwork(undefined, clientConnector(own.tls));
  t.teardown(() => asWorker.close());
  const isClosed = async (why: string): Promise<void> => {
    const open = await unrefused(own.peer(name), asWorker, /is not allowed with|UNIMPLEMENTED/);
    t.same(open, ['Health/Check', 'Health/List', 'Health/Watch'], why);
    await own.kill(name, 'SIGTERM');
  };
  await start();
  await asWorker.call(own.peer(name), RaftService.meet, {}, options);
  await t.rejects(enableUsers(own.client()), /--peer-cert-allowed-cn/, 'a peer has come');
  await own.kill(name, 'SIGTERM');

  await start();
  await own.client().auth.enable();
  const add = () => own.json(name, '/v3/cluster/member/add', { peerURLs: ['https://127.0.0.1:1'] });
  t.match(await add(), { message: /user name is empty/ }, 'only root changes the members');
  await isClosed('a lone server stops to trust the CA');

  const second = await machineOf(installers.Kubespray, 2);
  const list = [machine, second].map((each) => `${each.name}=${each.peerUrls}`).join();
  const refusesToRun = async (which: typeof machine): Promise<void> => {
    const settings = { 'initial-cluster': list, 'initial-cluster-state': 'existing' };
    own.add(processOf(installers.Kubespray, which, own.dir, settings), [which.name]);
    const [code] = await once(own.start(which.name), 'exit');
    t.not(code, 0);
    t.match(own.log(which.name).trim().split('\n').at(-1), /^(?!.*admits).*--peer-cert-allowed-cn/);
  };
  const peers = { 'peer-cert-allowed-cn': 'etcd-member-node1,etcd-member-node2' };
  await start(peers, '--operator-cert-allowed-cn=etcd-admin-node1');
  t.match(await add(), { message: /a common name in --operator-cert-allowed-cn/ });
  await refusesToRun(second);
  await isClosed('the flag lists the peers');
  await refusesToRun(machine);
});
