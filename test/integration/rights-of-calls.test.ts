import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import {
  Client,
  credentials,
  Metadata,
  type MethodDefinition,
  type ServiceError,
  status,
} from '@grpc/grpc-js';
import t from 'tap';
import { etcdHealthRoutes } from '../../src/api/etcd/http/health.js';
import { httpRoutes } from '../../src/api/etcd/http/routes.js';
import { routes } from '../../src/api/rest/routes.js';
import { systemClock } from '../../src/base/clock.js';
import type { KeychainClient } from '../../src/client/client.js';
import { consoleRoutes } from '../../src/console/routes.js';
import { AuthService } from '../../src/gen/etcdserverpb/auth.js';
import { ClusterService } from '../../src/gen/etcdserverpb/cluster.js';
import { KVService as EtcdService } from '../../src/gen/etcdserverpb/kv.js';
import { LeaseService } from '../../src/gen/etcdserverpb/lease.js';
import { MaintenanceService } from '../../src/gen/etcdserverpb/maintenance.js';
import { WatchCreateRequest, WatchService } from '../../src/gen/etcdserverpb/watch.js';
import { ArchiveService } from '../../src/gen/keychaindb/v1/archive.js';
import { CoordinatorService } from '../../src/gen/keychaindb/v1/coordinator.js';
import { KVService, Operation, WatchStart } from '../../src/gen/keychaindb/v1/kv.js';
import { RecoveryService } from '../../src/gen/keychaindb/v1/recovery.js';
import { TelemetryService } from '../../src/gen/keychaindb/v1/telemetry.js';
import { ElectionClient, ElectionService } from '../../src/gen/v3electionpb/election.js';
import { LockService } from '../../src/gen/v3lockpb/lock.js';
import { clientFor, enableUsers, planLab, startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

/*
 * Every call and every route, by every sort of caller. A call without a line in these tables fails the test: a new call needs a decision on
 * its rights.
 */

const lab = await startLab(t, { servers: 1 });
const address = lab.of('proxy')[0]?.grpc ?? '';
const [password, text] = ['secret', (word: string) => Buffer.from(word)];

/** Keys from k up to m are permitted, for reading or for both. */
const setup = lab.client();
for (const [user, access] of [
  ['reader', 'read'],
  ['owner', 'both'],
] as const) {
  await setup.auth.addUser(user, password);
  await setup.auth.addRole(user);
  await setup.auth.grantPermission(user, access, { from: 'k', to: 'm' });
  await setup.auth.grantRole(user, user);
}
const leases = { inside: '71', beyond: '72' } as const;
/** Some callers may revoke these leases. */
async function grantLeases(client: KeychainClient): Promise<void> {
  for (const [place, key] of [
    ['inside', 'k/leased'],
    ['beyond', 'x/leased'],
  ] as const) {
    const id = leases[place];
    await client.leases.grant(600, { id }).catch(() => undefined);
    await client.put(key, '1', { lease: id });
  }
}
await grantLeases(setup);
await enableUsers(setup, password);
const operator = clientFor(t, { endpoints: [address], user: 'root', password });

async function tokenOf(user: string): Promise<string> {
  return (await lab.json<{ token: string }>('server-1', '/v1/login', { user, password })).token;
}

const tokens = {
  nobody: '',
  stranger: `${(await tokenOf('root')).slice(0, -4)}AAAA`,
  reader: await tokenOf('reader'),
  owner: await tokenOf('owner'),
  root: await tokenOf('root'),
};
type Caller = keyof typeof tokens;
const callers = Object.keys(tokens) as readonly Caller[];

type Place = 'inside' | 'beyond';
type Fields = Readonly<Record<string, unknown>>;

/** The right that a call needs, and the fields of its request. */
type Rule =
  | readonly [right: 'read' | 'write', request: (place: Place, token: string | undefined) => Fields]
  | readonly [right: 'none' | 'login' | 'root', request: Fields]
  /** The call is always refused, or it would end this test. */
  | 'elsewhere';

const key = (place: Place): Buffer => text(place === 'inside' ? 'k/1' : 'x/1');
/** The range begins with permitted keys. */
const end = (place: Place): Buffer => text(place === 'inside' ? 'l' : 'n');
const range = (place: Place) => ({ from: text('k'), to: end(place) });
const put = (place: Place) => ({ key: key(place), value: text('1') });
const empty = text('');
const addRole = { change: { change: { $case: 'addRole', value: { name: 'another' } } } };

const ours: Readonly<Record<string, Rule>> = {
  get: ['read', (place) => ({ key: key(place) })],
  range: ['read', range],
  history: ['read', (place) => ({ key: key(place) })],
  put: ['write', put],
  delete: ['write', (place) => ({ key: key(place) })],
  txn: [
    'write',
    (place) => ({
      success: [{ operation: { $case: 'put', value: put('inside') } }],
      // This branch does not run.
      failure: [{ operation: { $case: 'put', value: put(place) } }],
      compare: [],
    }),
  ],
  compact: ['root', { revision: 2 }],
  grantLease: ['login', { ttlSeconds: 60 }],
  revokeLease: ['write', (place) => ({ id: leases[place] })],
  keepLeaseAlive: ['write', (place) => ({ id: leases[place] })],
  getLease: ['read', (place) => ({ id: leases[place], withKeys: true })],
  listLeases: ['root', {}],
  changeAuth: ['root', addRole],
  usage: ['read', (place) => ({ prefix: key(place) })],
  changeQuota: ['root', { change: { $case: 'remove', value: text('k') } }],
  listQuotas: ['root', {}],
  replay: ['root', { revision: 1 }],
  changeStandby: ['root', { change: { $case: 'lag', value: { revisions: 0, at: 0 } } }],
  getAuth: ['none', {}],
  getSalt: ['none', { user: 'reader' }],
  login: ['none', { user: 'reader', password }],
  logout: ['login', {}],
  session: [
    'write',
    (place, token) => {
      const request = { clientId: randomBytes(16), seq: 1, answeredBelow: 1 };
      const value = { ...put(place), request };
      const operation = { $case: 'put', value };
      return {
        operations: [{ ...Operation.decode(empty), id: 1, timeoutMs: 5_000, token, operation }],
      };
    },
  ],
  watch: [
    'read',
    (place, token) => {
      const keys = { ...range(place), prefix: empty };
      return { start: [{ ...WatchStart.decode(empty), id: 1, keys, token }] };
    },
  ],
};

const ofCluster: Readonly<Record<string, Rule>> = {
  getMembers: ['none', {}],
  chainStatus: ['none', {}],
  clusterStatus: ['none', {}],
  addMember: ['root', {}],
  removeMember: ['root', { id: 'nobody' }],
  readmitMember: ['root', { id: 'nobody' }],
  drainMember: ['root', { id: 'nobody' }],
  reorderChain: ['root', { ids: ['nobody'] }],
  recoverChain: ['root', { id: 'nobody' }],
  chooseCopy: ['root', { id: 'nobody' }],
  setChainLength: ['root', {}],
  setMinCopies: ['root', {}],
  setChainZones: ['root', {}],
  changeEtcdMember: ['root', {}],
  finishUpgrade: ['root', {}],
  joinCluster: ['root', {}],
  removeFromCluster: ['root', { id: 'nobody' }],
  transferLeadership: ['root', { id: 'nobody' }],
  snapshotCluster: ['root', {}],
  watchViews: ['none', {}],
  heartbeat: 'elsewhere',
  hello: 'elsewhere',
  survey: 'elsewhere',
  recover: ['root', {}],
  takeSnapshot: ['root', {}],
  erase: ['root', { timeoutMs: 100 }],
  listTimelines: ['none', {}],
  getTrace: ['root', { entry: { generation: 0, index: 1 } }],
  getLoad: ['root', {}],
  setLogLevel: ['root', { level: 'info' }],
};

const user = { name: 'reader' };
const ofEtcd: Readonly<Record<string, Rule>> = {
  range: ['read', (place) => ({ key: text('k'), rangeEnd: end(place) })],
  rangeStream: ['read', (place) => ({ key: text('k'), rangeEnd: end(place) })],
  watch: [
    'read',
    (place) => {
      const value = { ...WatchCreateRequest.decode(empty), key: text('k'), rangeEnd: end(place) };
      return { requestUnion: { $case: 'createRequest', value } };
    },
  ],
  put: ['write', put],
  deleteRange: ['write', (place) => ({ key: text('k/none'), rangeEnd: end(place) })],
  txn: [
    'write',
    (place) => ({
      success: [{ request: { $case: 'requestPut', value: { ...put(place), lease: '0' } } }],
      failure: [],
      compare: [],
    }),
  ],
  compact: ['root', { revision: 2 }],
  leaseGrant: ['login', { TTL: 60, ID: '0' }],
  leaseRevoke: ['write', (place) => ({ ID: leases[place] })],
  leaseTimeToLive: ['read', (place) => ({ ID: leases[place], keys: true })],
  leaseLeases: ['root', {}],
  leaseKeepAlive: ['write', (place) => ({ ID: leases[place] })],
  memberList: ['login', {}],
  memberRemove: ['root', {}],
  memberAdd: ['root', {}],
  memberUpdate: ['root', {}],
  memberPromote: ['root', {}],
  downgrade: ['none', {}],
  status: ['login', {}],
  alarm: ['login', {}],
  defragment: ['root', {}],
  hash: ['root', {}],
  hashKv: ['root', {}],
  moveLeader: ['root', {}],
  snapshot: 'elsewhere',
  authStatus: ['none', {}],
  authenticate: ['none', { ...user, password }],
  authEnable: ['root', {}],
  authDisable: 'elsewhere',
  userAdd: ['root', { name: 'another' }],
  userGet: ['root', { name: 'root' }],
  userList: ['root', {}],
  userDelete: ['root', { name: 'nobody' }],
  userChangePassword: ['root', { name: 'nobody' }],
  userGrantRole: ['root', { user: 'nobody', role: 'reader' }],
  userRevokeRole: ['root', { name: 'nobody', role: 'reader' }],
  roleAdd: ['root', { name: 'more' }],
  roleGet: ['root', { role: 'another' }],
  roleList: ['root', {}],
  roleDelete: ['root', { role: 'nobody' }],
  roleGrantPermission: [
    'root',
    { name: 'nobody', perm: { permType: 0, key: text('a'), rangeEnd: text('') } },
  ],
  roleRevokePermission: ['root', { role: 'nobody', key: text('a') }],
};

/** All callers of a lock use one lease, so nobody waits for the lock. */
const office = (place: Place) => ({ name: key(place), lease: leases[place] });
const leader = (place: Place) => ({ leader: { ...office(place), key: key(place), rev: 1 } });
const ofLocks: Readonly<Record<string, Rule>> = {
  lock: ['write', office],
  unlock: ['write', (place) => ({ key: key(place) })],
  campaign: ['write', office],
  proclaim: ['write', leader],
  leader: ['read', office],
  observe: ['read', office],
  resign: ['write', leader],
};

const proxy = new Client(address, credentials.createInsecure());
t.teardown(() => proxy.close());

/** 'served', although the answer may be an error of another sort, or what the caller lacks. */
function call(
  client: Client,
  method: MethodDefinition<unknown, unknown>,
  fields: Fields,
  caller: Caller,
  deadline = Number.POSITIVE_INFINITY,
): Promise<string> {
  const { path, requestSerialize, requestDeserialize, responseDeserialize } = method;
  const metadata = new Metadata();
  if (tokens[caller] !== '') metadata.set('authorization', `Bearer ${tokens[caller]}`);
  // On the wire every call is a stream.
  const stream = client.makeBidiStreamRequest(
    path,
    requestSerialize,
    responseDeserialize,
    metadata,
    { deadline },
  );
  // An empty message has the default of each field.
  stream.write({ ...(requestDeserialize(empty) as Fields), ...fields });
  if (!method.requestStream) stream.end();
  return new Promise<string>((resolve) => {
    stream.on('error', ({ code, details }: ServiceError) =>
      resolve(verdictIn(`${status[code]} ${details}`)),
    );
    stream.on('data', (answer: { ids?: unknown[]; results?: unknown[]; canceled?: boolean }) => {
      // A watch of etcd without a token is created first, and refused by the next message.
      if (caller === 'nobody' && answer.canceled === false) return;
      if (!method.requestStream) resolve('served');
      // Empty messages only keep a stream alive.
      else if ((answer.ids ?? answer.results)?.length !== 0)
        resolve(verdictIn(JSON.stringify(answer)));
    });
  }).finally(() => stream.cancel());
}

let lacksQuorum = false;

function verdictIn(said: string): string {
  if (/PERMISSION_DENIED|permission denied|NOT_PERMITTED/.test(said)) return 'no right';
  if (/needs a user|user name is empty/.test(said)) return 'no login';
  if (lacksQuorum && /UNAVAILABLE|DEADLINE|NOT_SERVING/.test(said)) return 'no answer';
  return /UNAUTHENTICATED|invalid auth token|TOKEN_INVALID/.test(said) ? 'bad token' : 'served';
}

function expected(right: string, caller: Caller, place: Place): string {
  if (right === 'none' || caller === 'root') return 'served';
  if (caller === 'nobody') return 'no login';
  if (caller === 'stranger') return 'bad token';
  if (right === 'login') return 'served';
  const isEnough = right === 'read' || (right === 'write' && caller === 'owner');
  return isEnough && place === 'inside' ? 'served' : 'no right';
}

const tables = [
  ['our calls', proxy, [KVService], ours],
  [
    'calls of operators',
    proxy,
    [CoordinatorService, TelemetryService, RecoveryService, ArchiveService],
    ofCluster,
  ],
  [
    'calls of etcd',
    proxy,
    [EtcdService, WatchService, LeaseService, ClusterService, MaintenanceService, AuthService],
    ofEtcd,
  ],
  ['locks and elections of etcd', proxy, [LockService, ElectionService], ofLocks],
] as const;

t.test('every service has a table, unless only peers call it', async (t) => {
  const folder = new URL('../../src/gen/', import.meta.url);
  const listed = new Set(tables.flatMap(([, , services]): readonly unknown[] => services));
  const others: string[] = [];
  for (const file of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    if (!file.endsWith('.js')) continue;
    for (const [name, value] of Object.entries(await import(new URL(file, folder).href))) {
      if (name.endsWith('Service') && !listed.has(value)) others.push(name);
    }
  }
  t.same(others.sort(), [
    'ChainService',
    'HealthService',
    'KeyExchangeService',
    'RaftService',
    'ServerReflectionService',
    'ServerService',
  ]);
});

for (const [name, client, services, rules] of tables) {
  t.test(`${name} are served by the rights of the caller`, async (t) => {
    const methods = services.flatMap((service) =>
      Object.entries(service as unknown as Record<string, MethodDefinition<unknown, unknown>>),
    );
    for (const [method, definition] of methods) {
      const rule = rules[method];
      if (rule === undefined) t.fail(`nobody has said which right ${method} needs`);
      if (rule === undefined || rule === 'elsewhere') continue;
      const [right, request] = rule;
      const places =
        typeof request === 'function' ? (['beyond', 'inside'] as const) : (['inside'] as const);
      for (const place of places) {
        for (const caller of callers) {
          const token = tokens[caller] || undefined;
          const fields = typeof request === 'function' ? request(place, token) : request;
          // These calls serve callers without a token, and refuse a bad one.
          const isAsked = ['getAuth', 'authStatus'].includes(method);
          if (caller === 'stranger' && isAsked) continue;
          const seen = await call(client, definition, fields, caller);
          t.equal(seen, expected(right, caller, place), `${method} ${place} by ${caller}`);
          if (/revoke/i.test(method) && seen === 'served') await grantLeases(operator);
          if (method === 'logout' && seen === 'served') tokens[caller] = await tokenOf(caller);
        }
      }
    }
  });
}

const json = (fields: Fields) => JSON.stringify(fields);
/** By method and path of the route: the right, what follows the path, and the body. */
const ofRoutes: Readonly<
  Record<string, readonly [right: string, (place: Place) => readonly [string, string?]]>
> = {
  'GET /v1/keys': ['read', (place) => [`?from=k&to=${end(place)}`]],
  'GET /v1/keys/': ['read', (place) => [`${key(place)}`]],
  'GET /v1/history/': ['read', (place) => [`${key(place)}`]],
  'POST /v1/keys': ['write', (place) => ['', json({ key: `${key(place)}`, valueText: '1' })]],
  'PUT /v1/keys/': ['write', (place) => [`${key(place)}`, json({ valueText: '1' })]],
  'DELETE /v1/keys/': ['write', (place) => [`${key(place)}`]],
  'POST /v1/txn': [
    'write',
    (place) => ['', json({ success: [{ delete: { key: `${key(place)}` } }] })],
  ],
  'GET /v1/watch': ['read', (place) => [`?from=k&to=${end(place)}`]],
  'POST /v1/compact': ['root', () => ['', json({ revision: 2 })]],
  'GET /v1/leases': ['root', () => ['']],
  'POST /v1/leases': ['login', () => ['', json({ ttlSeconds: 60 })]],
  'GET /v1/leases/': ['login', (place) => [leases[place]]],
  'POST /v1/leases/': ['login', () => ['4711/keep-alive']],
  'DELETE /v1/leases/': ['login', () => ['4711']],
  'POST /v1/login': ['none', () => ['', json({ user: 'reader', password })]],
  'POST /v1/logout': ['login', () => ['']],
  'GET /v1/auth': ['none', () => ['']],
  'POST /v1/auth': ['root', () => ['', json({ addRole: { name: 'another' } })]],
  'GET /v1/usage': ['read', (place) => [`?prefix=${key(place)}`]],
  'GET /v1/quotas': ['root', () => ['']],
  'POST /v1/quotas': ['root', () => ['', json({ prefix: 'k', maxKeys: 1_000 })]],
  'DELETE /v1/quotas': ['root', () => ['?prefix=k']],
  'GET /v1/chain/members': ['none', () => ['']],
  'GET /v1/status': ['none', () => ['']],
  'GET /v1/recent': ['none', () => ['']],
  'GET /v1/archive': ['none', () => ['']],
  'GET /v1/servers': ['none', () => ['']],
  'GET /v1/cluster/status': ['none', () => ['']],
  'POST /v1/chain/members': ['root', () => ['', '{}']],
  'DELETE /v1/chain/members/': ['root', () => ['nobody']],
  'POST /v1/chain/members/': ['root', () => ['nobody/drain']],
  'PUT /v1/chain/order': ['root', () => ['', '{}']],
  'POST /v1/upgrade/finish': ['root', () => ['', '{}']],
  'POST /v1/chain/recover': ['root', () => ['', '{}']],
  'POST /v1/chain/choose': ['root', () => ['', '{}']],
  'PUT /v1/chain/length': ['root', () => ['', '{}']],
  'PUT /v1/chain/zones': ['root', () => ['', '{}']],
  'PUT /v1/chain/min-copies': ['root', () => ['', '{}']],
  'POST /v1/cluster/members': ['root', () => ['', '{}']],
  'DELETE /v1/cluster/members/': ['root', () => ['nobody']],
  'POST /v1/cluster/leader': ['root', () => ['', json({ id: 'nobody' })]],
  'GET /v1/watches': ['root', () => ['']],
  'GET /v1/traces': ['root', () => ['']],
  'GET /v1/top': ['root', () => ['']],
  'GET /v1/traces/': ['root', () => ['1']],
  'GET /v1/openapi.json': ['none', () => ['']],
  'GET /': ['none', () => ['']],
  'GET /console/': ['none', () => ['absent.js']],
  'POST /v3/': ['write', (place) => ['kv/put', json({ key: key(place).toString('base64') })]],
  'GET /v3/': ['none', () => ['kv/put']],
  'GET /version': ['none', () => ['']],
  'POST /v3beta/': ['root', () => ['maintenance/alarm', json({ action: 'DEACTIVATE' })]],
  'GET /v3beta/': ['none', () => ['kv/put']],
  'GET /health': ['none', () => ['']],
  'GET /livez/serializable_read': ['none', () => ['']],
  'GET /readyz/serializable_read': ['none', () => ['']],
  'GET /readyz/linearizable_read': ['none', () => ['']],
  'GET /readyz/data_corruption': ['none', () => ['']],
  'GET /readyz/non_learner': ['none', () => ['']],
  'GET /livez': ['none', () => ['']],
  'GET /readyz': ['none', () => ['']],
  'GET /healthz': ['none', () => ['']],
  'GET /metrics': ['none', () => ['']],
};

/** A watch may be answered before its first line says that there is no right. */
async function fetched(method: string, path: string, body: string | undefined, caller: Caller) {
  const headers = tokens[caller] === '' ? {} : { authorization: `Bearer ${tokens[caller]}` };
  const abort = new AbortController();
  const asked = { method, headers, signal: abort.signal, ...(body !== undefined && { body }) };
  const answer = await fetch(`http://${address}${path}`, asked);
  const part = await answer.body?.getReader().read();
  abort.abort();
  const isMetrics = path === '/metrics';
  const said = isMetrics ? '' : Buffer.from(part?.value ?? []).toString();
  if (answer.status === 403 || said.includes('"NOT_PERMITTED"')) return 'no right';
  if (/"LOGIN_NEEDED"|user name is empty/.test(said)) return 'no login';
  return answer.status === 401 || said.includes('"TOKEN_INVALID"') ? 'bad token' : 'served';
}

t.test('routes are served by the rights of the caller', async (t) => {
  // Only the paths of these routes are used here.
  const etcd = [
    ...httpRoutes(systemClock, {} as never),
    ...etcdHealthRoutes({} as never, {} as never, undefined, () => ''),
  ];
  for (const { method, path } of [...routes, ...etcd, ...consoleRoutes]) {
    const rule = ofRoutes[`${method} ${path}`];
    if (rule === undefined) {
      t.fail(`nobody has said which right ${method} ${path} needs`);
      continue;
    }
    const [right, request] = rule;
    for (const place of ['beyond', 'inside'] as const) {
      for (const caller of callers) {
        if (caller === 'stranger' && path === '/v1/auth') continue;
        const [rest, body] = request(place);
        const seen = await fetched(method, `${path}${rest}`, body, caller);
        t.equal(seen, expected(right, caller, place), `${method} ${path} ${place} by ${caller}`);
        if (path === '/v1/logout' && seen === 'served') tokens[caller] = await tokenOf(caller);
      }
    }
  }
});

t.test('the gateway takes a token as metadata, and refuses a hash for a password', async (t) => {
  const body = json({ name: 'reader', hashedPassword: 'JDJhJDEwJA==' });
  for (const path of ['add', 'changepw']) {
    const asked = { method: 'POST', body, headers: { 'Grpc-Metadata-Token': tokens.reader } };
    const answer = await fetch(`http://${address}/v3/auth/user/${path}`, asked);
    t.match(await answer.json(), { code: 3, message: /hashedPassword is not served/ });
  }
  const asked = { method: 'POST', body: '{}', headers: { 'Grpc-Metadata-Token': tokens.reader } };
  t.equal((await fetch(`http://${address}/v3/cluster/member/list`, asked)).status, 200);
});

t.test('a stream has the rights of its user', async (t) => {
  const own = clientFor(t, { endpoints: [address], user: 'reader', password });
  await t.rejects(
    own.watch({ from: 'k', to: 'n' })[Symbol.asyncIterator]().next(),
    refusal('NOT_PERMITTED'),
  );
  const watch = own.watch({ from: 'k', to: 'l', progress: true })[Symbol.asyncIterator]();
  t.equal((await watch.next()).done, false);
  await t.rejects(own.put('k/1', '2'), refusal('NOT_PERMITTED'));
});

t.test('locks and elections of etcd wait for changes with the rights of the caller', async (t) => {
  const elections = new ElectionClient(address, credentials.createInsecure());
  t.teardown(() => elections.close());
  const metadata = new Metadata();
  metadata.set('token', tokens.reader);
  // The key of a candidate ends with its lease, in hexadecimal digits.
  const proclaim = (value: string) => operator.put('k/office/47', value, { lease: leases.inside });
  await proclaim('first');
  const stream = elections.observe({ name: text('k/office') }, metadata);
  t.teardown(() => stream.cancel());
  const leaders = stream[Symbol.asyncIterator]();
  t.equal(`${Buffer.from((await leaders.next()).value.kv.value)}`, 'first');
  await proclaim('second');
  t.equal(`${Buffer.from((await leaders.next()).value.kv.value)}`, 'second');
});

t.test('without a quorum, a stranger gets only what needs no right', async (t) => {
  const pair = await planLab(t, { count: 2 });
  await pair.launch();
  await enableUsers(pair.client({ timeoutMs: 30_000 }));
  await pair.kill('s1', 'SIGINT');
  await pair.killAll();
  pair.start('s1');
  await pair.logs('s1', /no majority/);
  lacksQuorum = true;
  const { grpc } = pair.named('s1');
  const client = new Client(grpc, credentials.createInsecure());
  t.teardown(() => client.close());
  const calls = tables.flatMap(([, , services, rules]) =>
    services
      .flatMap((service) => Object.entries(service as object))
      .map(async ([method, definition]) => {
        const [right, request] = rules[method] === 'elsewhere' ? [] : (rules[method] ?? []);
        if (request === undefined || right === 'none') return [];
        const fields = typeof request === 'function' ? request('inside', undefined) : request;
        const seen = await call(client, definition, fields, 'nobody', Date.now() + 4_000);
        return seen === 'served' ? definition.path : [];
      }),
  );
  const routed = Object.entries(ofRoutes).map(async ([route, [right, request]]) => {
    if (right === 'none') return [];
    const [[method = '', path], [rest, body = null]] = [route.split(' '), request('inside')];
    const signal = AbortSignal.timeout(4_000);
    const answer = await fetch(`http://${grpc}${path}${rest}`, { method, body, signal })
      .then(async (each) => (each.ok ? each.text() : undefined))
      .catch(() => undefined);
    return answer === undefined || answer.includes('"error"') ? [] : route;
  });
  t.same((await Promise.all([...calls, ...routed])).flat(), []);
});
