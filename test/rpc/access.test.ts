import { readdirSync } from 'node:fs';
import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import {
  ChainService,
  FollowDown,
  FollowUp,
  PeerMessage,
} from '../../src/gen/keychaindb/v1/chain.js';
import { CoordinatorService, NodeHeartbeat } from '../../src/gen/keychaindb/v1/coordinator.js';
import { RaftMessage, RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { dialStream } from '../../src/net/dial/framed-dialer.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { Certificates } from '../../src/net/tls/certificates.js';
import { Access, type AccessOptions } from '../../src/rpc/access.js';
import { type Method as Offered, stream, unary } from '../../src/rpc/method.js';
import { forClients, ruleFor } from '../../src/rpc/rules.js';
import { listenWith } from '../../tools/lab/base/listener.js';
import { Certified, connectorOf, type Files } from '../support/certified.js';
import { dialGrpc } from '../support/grpc-js.js';

/* Every call of every service, made over TLS with different certificates. */

type Method = MethodDefinition<unknown, unknown>;

/** All services that `proto/keychaindb` has. */
async function allServices(): Promise<readonly ServiceDefinition[]> {
  const folder = new URL('../../src/gen/keychaindb/v1/', import.meta.url);
  const files = readdirSync(folder).filter((file) => file.endsWith('.js'));
  const modules = await Promise.all(files.map((file) => import(new URL(file, folder).href)));
  return modules.flatMap((module: Record<string, ServiceDefinition>) =>
    Object.entries(module).flatMap(([name, value]) => (name.endsWith('Service') ? [value] : [])),
  );
}

const services = await allServices();
const methods = services.flatMap((definition) => Object.values(definition) as Method[]);

/** Answers every call with an empty message, or with `says` on a stream. */
function answering(definition: ServiceDefinition, says?: unknown): readonly Offered[] {
  return Object.values(definition).map((method: Method) => {
    const answer = says ?? method.responseDeserialize(Buffer.alloc(0));
    if (!method.requestStream && !method.responseStream) return unary(method, () => answer);
    return stream(method, (_call, channel) => ({
      message: () => void channel.send(answer),
      closed: () => undefined,
    }));
  });
}

/** An address of the server `s0`, which may answer in every role. */
async function address(
  t: Test,
  files: Files,
  access: AccessOptions,
  offered: readonly Offered[] = services.flatMap((definition) => answering(definition)),
): Promise<string> {
  const listener = await listenWith(offered, {
    security: {
      certificates: new Certificates(files),
      access: new Access(access),
      acceptsPlain: false,
    },
  });
  t.teardown(() => listener.close());
  return listener.address;
}

/** Makes a call with an empty request, or sends `message` on a stream. Resolves with `answered`, or the reason of the refusal. */
async function make(
  attempt: Attempt,
  dial: typeof dialStream = dialStream,
  tries = 10,
): Promise<string> {
  const answer = await makeOnce(attempt, dial);
  // A busy machine can stop this process in the middle of a handshake. The owner of a stream then dials again.
  return answer === 'no connection in time' && tries > 1 ? make(attempt, dial, tries - 1) : answer;
}

function makeOnce(
  { method, at, by: connections, message }: Attempt,
  dial: typeof dialStream,
): Promise<string> {
  const asked = message ?? method.requestDeserialize(Buffer.from(noBytes));
  return new Promise<string>((resolve) => {
    if (method.requestStream || method.responseStream) {
      const channel = dial(connections.streams, method).dial(at, {
        message: () => resolve('answered'),
        closed: resolve,
      });
      channel.send(asked);
      return;
    }
    connections.call(at, method, asked, { timeoutMs: 60_000 }).then(
      () => resolve('answered'),
      ({ message }: Error) => resolve(message),
    );
  });
}

function connections(t: Test, files: Partial<Files>, isForProcesses = false): SocketNetwork {
  const made = new SocketNetwork(undefined, connectorOf(files, isForProcesses));
  t.teardown(() => made.close());
  return made;
}

interface Attempt {
  readonly method: Method;
  readonly at: string;
  /** Connects with the certificate of the caller. */
  readonly by: SocketNetwork;
  readonly message?: unknown;
}

const roles = ['server', 'coordinator', 'node', 'proxy', 'operator'] as const;
/** All callers: without a certificate, with that of a client, and with one of each role. */
async function everyone(
  t: Test,
  certified: Certified,
): Promise<ReadonlyMap<string, SocketNetwork>> {
  const all = new Map([['nobody', connections(t, { ca: certified.ca })]]);
  all.set('client', connections(t, await certified.holder('client')));
  for (const role of roles)
    all.set(role, connections(t, await certified.holder(role, `${role}/a`)));
  return all;
}

async function mayCall(
  method: Method,
  at: string,
  callers: ReadonlyMap<string, SocketNetwork>,
): Promise<string> {
  const answers = await Promise.all(
    [...callers].map(async ([name, by]) => {
      const answer = await make({ method, at, by });
      if (answer === 'answered') return [name];
      const isExplained = /needs a certificate: none came|is not allowed with the certificate of/;
      return isExplained.test(answer) ? [] : [`${name}: ${answer}`];
    }),
  );
  return answers.flat().join(' ');
}

const processes = 'server coordinator node proxy operator';
const forOperators = 'server coordinator proxy operator';
const forData = 'server proxy operator';

/** The callers of each method at an address for processes. A new method needs a row. */
const callersOf: Readonly<Record<string, string>> = {
  'Chain/Follow': 'server node',
  'Chain/Peer': 'server node',
  'Chain/Probe': 'server node',
  'Server/Relay': 'server proxy',
  'Chain/Inspect': 'operator',
  'Server/ArchiveProgress': 'server node',
  'Archive/TakeSnapshot': 'server coordinator proxy operator',
  'Archive/Erase': forOperators,
  'Archive/ListTimelines': 'server coordinator node proxy operator',
  'Server/Describe': forData,
  'Server/RecentChanges': forData,
  'Server/Reclaim': forData,
  'Server/Erase': forData,
  'Server/EraseArchive': forData,
  'Raft/Messages': 'server coordinator',
  'Raft/PrepareRecords': 'server coordinator',
  'Raft/Meet': 'server coordinator',
  'KeyExchange/GetKey': 'server coordinator node proxy',
  'KeyExchange/GetPublicKey': 'server coordinator node proxy',
  'Coordinator/Heartbeat': 'server node',
  'Coordinator/Hello': 'server coordinator',
  'Coordinator/WatchViews': processes,
  'Coordinator/GetMembers': processes,
  'Coordinator/ChainStatus': processes,
  'Coordinator/ClusterStatus': processes,
  'Coordinator/SnapshotCluster': forOperators,
  'Coordinator/AddMember': forOperators,
  'Coordinator/RemoveMember': forOperators,
  'Coordinator/ReadmitMember': forOperators,
  'Coordinator/DrainMember': forOperators,
  'Coordinator/ReorderChain': forOperators,
  'Coordinator/RecoverChain': forOperators,
  'Coordinator/ChooseCopy': forOperators,
  'Coordinator/SetChainLength': forOperators,
  'Coordinator/SetMinCopies': forOperators,
  'Coordinator/SetChainZones': forOperators,
  'Coordinator/FinishUpgrade': forOperators,
  'Coordinator/ChangeEtcdMember': forOperators,
  'Coordinator/JoinCluster': forOperators,
  'Coordinator/RemoveFromCluster': forOperators,
  'Coordinator/TransferLeadership': forOperators,
  'Recovery/Survey': 'server coordinator',
  'Recovery/Recover': forOperators,
  'Telemetry/GetTrace': forOperators,
  'Telemetry/SetLogLevel': forOperators,
  'Telemetry/GetLoad': forOperators,
  'KV/Get': forData,
  'KV/Range': forData,
  'KV/History': forData,
  'KV/Put': forData,
  'KV/Delete': forData,
  'KV/Txn': forData,
  'KV/Compact': forData,
  'KV/Watch': forData,
  'KV/Session': forData,
  'KV/GrantLease': forData,
  'KV/RevokeLease': forData,
  'KV/KeepLeaseAlive': forData,
  'KV/GetLease': forData,
  'KV/ListLeases': forData,
  'KV/ChangeAuth': forData,
  'KV/GetAuth': forData,
  'KV/GetSalt': forData,
  'KV/Login': forData,
  'KV/Logout': forData,
  'KV/Usage': forData,
  'KV/ChangeQuota': forData,
  'KV/ListQuotas': forData,
  'KV/Replay': forData,
  'KV/ChangeStandby': forData,
};

const nameOf = ({ path }: Method): string => path.replace('/keychaindb.v1.', '');

t.test('at an address for processes, only the callers of a method may call it', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('s0', 'server/s0');
  const at = await address(t, files, { isForProcesses: true, clientAuth: 'required' });
  const callers = await everyone(t, certified);
  for (const method of methods) {
    const name = nameOf(method);
    t.equal(await mayCall(method, at, callers), callersOf[name], name);
  }
});

t.test('at an address for clients, clients may use the data and see the status', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('s0', 'server/s0');
  const callers = await everyone(t, certified);
  for (const needsCertificate of [true, false]) {
    const at = await address(t, files, {
      isForProcesses: false,
      clientAuth: needsCertificate ? 'required' : 'optional',
    });
    const clients = needsCertificate ? 'client' : 'nobody client';
    for (const method of methods) {
      const name = nameOf(method);
      const isOpen = /^KV|WatchViews|GetMembers|ChainStatus|ClusterStatus|ListTimelines/.test(name);
      const expected = isOpen ? `${clients} ${processes}` : callersOf[name];
      t.equal(await mayCall(method, at, callers), expected, name);
    }
  }
});

/** Messages that name their sender. */
const header = (id: string) => ({
  ...{ chainId: 1, lineage: 1, epoch: 1, to: undefined, seenEpoch: 1 },
  from: { id, incarnation: 1 },
});
const named: ReadonlyMap<string, (id: string) => unknown> = new Map([
  [ChainService.follow.path, (id) => ({ ...FollowUp.decode(noBytes), header: header(id) })],
  [ChainService.peer.path, (id) => ({ ...PeerMessage.decode(noBytes), header: header(id) })],
  [ChainService.probe.path, (from) => ({ from, padding: noBytes, wantsPadding: false })],
  [RaftService.messages.path, (from) => ({ ...RaftMessage.decode(noBytes), from })],
  [CoordinatorService.heartbeat.path, (id) => ({ ...NodeHeartbeat.decode(noBytes), id })],
] as [string, (id: string) => unknown][]);

t.test('the guard of an address for clients sees all that is left to it', async (t) => {
  const guarded = methods.filter(({ path }) => ruleFor(path)?.isForOperators === true);
  t.equal(guarded.length, 22);
  // The guard asks the chain only about unary calls.
  t.same(
    guarded.filter(({ requestStream, responseStream }) => requestStream || responseStream),
    [],
  );
});

t.test('no process can speak for another one', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('s0', 'server/s0');
  const at = await address(t, files, { isForProcesses: true, clientAuth: 'required' });
  const internal = methods.filter(
    ({ path, requestStream }) => requestStream && !/KV|Relay/.test(path),
  );
  t.same(new Set(internal.map(({ path }) => path)), new Set(named.keys()), 'each has a row');
  for (const method of internal) {
    const role = method === RaftService.messages ? 'coordinator' : 'node';
    const own = connections(t, await certified.holder('a', `${role}/a`));
    const other = connections(t, await certified.holder('b', `${role}/b`));
    const message = named.get(method.path)?.('a');
    t.equal(await make({ method, at, by: own, message }), 'answered', method.path);
    const refusal = new RegExp(
      `a message of a came with the certificate of keychaindb://${role}/b`,
    );
    t.match(await make({ method, at, by: other, message }), refusal);
    const overGrpc = await make({ method, at, by: own, message }, dialGrpc);
    t.match(overGrpc, /comes as frames, not over gRPC/, 'there is no way around the check');
  }
});

t.test(
  'a process that is dialed can not answer for another one, nor in another role',
  async (t) => {
    const certified = await Certified.make(t);
    const own = connections(t, await certified.holder('a', 'node/a'), true);
    const method = ChainService.follow as Method;
    const says = { ...FollowDown.decode(noBytes), header: header('b') };
    const access = { isForProcesses: true, clientAuth: 'required' } as const;
    const answerOf = async (uri: string): Promise<string> => {
      const files = await certified.holder('dialed', uri);
      const at = await address(t, files, access, answering(ChainService, says));
      return make({ method, at, by: own });
    };
    t.equal(await answerOf('node/b'), 'answered');
    t.equal(await answerOf('server/b'), 'answered');
    t.match(
      await answerOf('node/c'),
      /a message of b came with the certificate of keychaindb:..node.c/,
    );
    t.match(await answerOf('proxy/b'), /not allowed with the certificate of keychaindb:..proxy.b/);
  },
);

t.test('a process can not hide behind an empty name', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('s0', 'server/s0');
  const at = await address(t, files, { isForProcesses: true, clientAuth: 'required' });
  const by = connections(t, await certified.holder('a', 'server/a'));
  for (const [method, message] of [
    [ChainService.follow, { ...FollowUp.decode(noBytes), header: header('') }],
    [ChainService.peer, { message: { $case: 'viewRequest', value: {} } }],
    [RaftService.messages, { ...RaftMessage.decode(noBytes), term: 9 }],
  ] as [Method, unknown][]) {
    t.match(await make({ method, at, by, message }), /a message of no sender came/, method.path);
  }
});

t.test('a node can take itself out of the chain, and no other node', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('s0', 'server/s0');
  const at = await address(t, files, { isForProcesses: true, clientAuth: 'required' });
  const by = connections(t, await certified.holder('a', 'node/a'));
  const method = CoordinatorService.drainMember as Method;
  const drain = (id: string): Promise<string> =>
    make({ method, at, by, message: { id, expectedEpoch: 0 } });
  t.equal(await drain('a'), 'answered');
  t.match(await drain('b'), /DrainMember for b is not allowed with the certificate of .*node.a/);
});

t.test('a server speaks for its own node and coordinator, also after a replacement', async (t) => {
  const certified = await Certified.make(t);
  const files = await certified.holder('s0', 'server/s0');
  const at = await address(t, files, { isForProcesses: true, clientAuth: 'required' });
  const s1 = connections(t, await certified.holder('s1', 'server/s1'));
  const speakAs = (from: string): Promise<string> =>
    make({
      method: RaftService.messages as Method,
      at,
      by: s1,
      message: named.get(RaftService.messages.path)?.(from),
    });
  t.equal(await speakAs('s1'), 'answered');
  t.equal(await speakAs('s1-2'), 'answered');
  t.match(await speakAs('s2'), /a message of s2 came with the certificate of/);
  t.match(await speakAs('s1-b'), /a message of s1-b came with the certificate of/);
});

t.test('tools may ask for the services wherever clients are served', async (t) => {
  const stranger = { address: '', hasTls: true };
  const path = '/grpc.reflection.v1.ServerReflection/ServerReflectionInfo';
  const at = (needsCertificate: boolean): string | undefined =>
    new Access({
      isForProcesses: false,
      clientAuth: needsCertificate ? 'required' : 'optional',
    }).refusal(stranger, path, ruleFor(path), 'grpc')?.reason;
  t.equal(at(false), undefined);
  t.equal(at(true), 'CERTIFICATE_NEEDED');
});

t.test('a CA alone demands a certificate', async (t) => {
  const access = new Access({ isForProcesses: false, clientAuth: 'unset' });
  const refusal = access.refusal({ address: '', hasTls: true }, '/v1/keys', forClients, 'http');
  t.equal(refusal?.reason, 'CERTIFICATE_NEEDED');
});
