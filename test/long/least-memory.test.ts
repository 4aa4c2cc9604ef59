/* A server with the least memory that it accepts gets each limit: just below, just above, and at ten times its size. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from 'node:http2';
import { status } from '@grpc/grpc-js';
import t, { type Test } from 'tap';
import { KeychainError } from '../../src/base/errors.js';
import { memoryBytesMin } from '../../src/base/memory-bounds.js';
import type { KeychainClient } from '../../src/client/client.js';
import { withMemoryCap } from '../../tools/bench/cgroups.js';
import { cleanUp } from '../../tools/bench/programs.js';
import { EtcdClient } from '../../tools/lab/etcd-api/client.js';
import { Lab } from '../../tools/lab/processes/cluster.js';

const options = { skip: process.getuid?.() !== 0 && 'needs root, for cgroups', timeout: 600_000 };
t.setTimeout(1_200_000);
const MiB = 1 << 20;
const itemsMax = 131_072;

/** Resolves to '' or to the server's refusal. */
type Attempt = (address: string, size: number) => Promise<string>;

/** When the last request was ready to be sent. */
let sentAt = 0;

async function post(address: string, path: string, body: unknown): Promise<string> {
  const text = typeof body === 'string' ? body : JSON.stringify(body);
  sentAt = performance.now();
  const response = await fetch(`http://${address}${path}`, { method: 'POST', body: text });
  const answer = await response.text();
  return response.ok ? '' : answer;
}

/** Sends one message. On a stream, the first response counts as success. */
async function call(address: string, path: string, message: Buffer): Promise<string> {
  sentAt = performance.now();
  const session = connect(`http://${address}`, { maxSessionMemory: 1_000 });
  const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' };
  const stream = session.on('error', () => undefined).request(headers);
  const head = Buffer.alloc(5);
  head.writeUInt32BE(message.length, 1);
  stream.write(head);
  stream.write(message);
  if (!/Session|Watch/.test(path)) stream.end();
  return new Promise<string>((resolve, reject) => {
    const ended = ({ 'grpc-message': why }: IncomingHttpHeaders) => why && resolve(`${why}`);
    stream.on('response', ended).on('trailers', ended).on('error', reject);
    stream.on('data', (data: Buffer) => data.length > 5 && resolve(''));
    stream.on('close', () => reject(new Error('the stream was cut')));
  }).finally(() => session.destroy());
}

/** A field of Protobuf with a length. */
function field(number: number, ...parts: readonly (Buffer | string)[]): Buffer {
  const content = Buffer.concat(
    parts.map((part) => (typeof part === 'string' ? Buffer.from(part) : part)),
  );
  const head = [(number << 3) | 2];
  for (let rest = content.length; head.length === 1 || rest > 0; rest >>= 7)
    head.push((rest & 0x7f) | (rest > 0x7f ? 0x80 : 0));
  return Buffer.concat([Buffer.from(head), content]);
}

const repeated = (part: Buffer, count: number): Buffer => Buffer.alloc(part.length * count, part);
const text = (bytes: number): string => 'x'.repeat(bytes);
const listOf = <Item>(length: number, item: (at: number) => Item): Item[] =>
  Array.from({ length }, (_, at) => item(at));
const nested = (depth: number): object =>
  depth === 1 ? {} : { success: [{ txn: nested(depth - 1) }] };
const [ours, etcd] = ['/keychaindb.v1.KV/', '/etcdserverpb.KV/'];

/** `refusal` matches above the limit, and not at it. Some requests at the limit fail for another cause. */
const limits: readonly (readonly [name: string, limit: number, refusal: RegExp, Attempt])[] = [
  ['key, gRPC', 4_096, /limit is/, (at, n) => call(at, `${ours}Put`, field(1, text(n)))],
  ['key, JSON', 4_096, /limit is/, (at, n) => post(at, '/v1/keys', { key: text(n), value: '' })],
  [
    'value, gRPC',
    1.5 * MiB,
    /limit is/,
    (at, n) => call(at, `${ours}Put`, Buffer.concat([field(1, 'k'), field(2, text(n))])),
  ],
  [
    'value, JSON',
    1.5 * MiB,
    /limit is/,
    (at, n) => post(at, '/v1/keys', { key: 'k', valueText: text(n) }),
  ],
  [
    'request, etcd',
    1.5 * MiB - 7,
    /too large|larger than max/,
    (at, n) => call(at, `${etcd}Put`, Buffer.concat([field(1, 'k'), field(2, text(n))])),
  ],
  [
    "request, etcd's gateway",
    1.5 * MiB - 7,
    /too large/,
    (at, n) => post(at, '/v3/kv/put', { key: 'aw==', value: btoa(text(n)) }),
  ],
  [
    'message of a stream',
    24 * MiB,
    /larger than max/,
    (at, n) => call(at, `${ours}Session`, field(1, field(5, field(2, Buffer.alloc(n - 15))))),
  ],
  [
    'steps of a transaction',
    128,
    /limit is|items/,
    (at, n) => post(at, '/v1/txn', { success: listOf(n, (key) => ({ get: { key: `${key}` } })) }),
  ],
  [
    'steps of a transaction, etcd',
    128,
    /too many operations/,
    (at, n) => call(at, `${etcd}Txn`, repeated(field(2, field(1, field(1, 'a'))), n)),
  ],
  [
    'keys and values of a transaction',
    1.5 * MiB + 4_096,
    /limit is|larger than max/,
    (at, n) => {
      const put = (key: string, bytes: number) =>
        field(2, field(2, field(1, key), field(2, text(bytes))));
      return call(at, `${ours}Txn`, Buffer.concat([put('a', MiB - 1), put('b', n - MiB - 1)]));
    },
  ],
  [
    'MiB that a transaction returns',
    4,
    /need more than 4194304/,
    async (at, n) => {
      await post(at, '/v1/keys', { key: 'large', valueText: text(MiB - 1_024) });
      return post(at, '/v1/txn', { success: listOf(n, () => ({ get: { key: 'large' } })) });
    },
  ],
  [
    'headers',
    64_000,
    /too long/,
    (at, n) =>
      fetch(`http://${at}/v1/keys/a`, {
        headers: { 'x-long': text(n > 64_000 ? n + 16_000 : n) },
      }).then((response) => response.text()),
  ],
  ['nested transactions', 16, /nested/, (at, n) => post(at, '/v1/txn', nested(n))],
  [
    'parts of nested transactions',
    4_096,
    /4096 parts|limit is|items/,
    (at, n) => {
      const gets = (first: number) =>
        listOf(Math.min(128, n - first) - 1, () => ({ get: { key: 'a' } }));
      const success = listOf(Math.ceil(n / 128), (each) => ({
        txn: { success: gets(128 * each) },
      }));
      return post(at, '/v1/txn', { success });
    },
  ],
  [
    'nesting of JSON',
    64,
    /levels deep/,
    (at, n) => post(at, '/v3/kv/txn', '['.repeat(n) + ']'.repeat(n)),
  ],
  ...['/v1/txn', '/v3/kv/txn'].map(
    (path) =>
      [
        `values of JSON, ${path}`,
        itemsMax / 2 - 1,
        /131072 items/,
        (at: string, n: number) => post(at, path, { compare: listOf(n, () => ({})) }),
      ] as const,
  ),
  ...[ours, etcd].map(
    (service) =>
      [
        `items, ${service}Txn`,
        itemsMax,
        /131072 items|message has|larger than max/,
        (at: string, n: number) => call(at, `${service}Txn`, repeated(field(1), n)),
      ] as const,
  ),
  [
    'items of a session',
    itemsMax - 1,
    /131072 items/,
    (at, n) => call(at, `${ours}Session`, field(1, field(8, repeated(field(2, field(2)), n)))),
  ],
  [
    'operations of a session',
    itemsMax,
    /131072 items/,
    (at, n) => call(at, `${ours}Session`, repeated(field(1), n)).catch(() => ''),
  ],
];

async function smallServer(t: Test): Promise<Lab> {
  const lab = await Lab.plan({
    count: 1,
    withoutIpc: true,
    placeOf: () => ({ wrapper: withMemoryCap(memoryBytesMin) }),
    env: { MALLOC_ARENA_MAX: '2' },
  });
  t.teardown(async () => {
    await lab.stop();
    await cleanUp();
  });
  await lab.launch();
  return lab;
}

t.test('each limit of a request is checked before its memory is spent', options, async (t) => {
  const lab = await smallServer(t);
  const { grpc } = lab.named('s1');
  for (const [name, limit, refusal, attempt] of limits) {
    t.notMatch(await attempt(grpc, limit), refusal, `${name}: ${limit}`);
    for (const size of [limit + 1, 10 * limit]) {
      t.match(await attempt(grpc, size), refusal, `${name}: ${size}`);
      t.ok(performance.now() - sentAt < 5_000, 'within 5 s');
    }
  }
  await t.resolves(lab.client().put('after', ''));
});

/** Each adds one item until the server refuses. Ten times the limit ends the attempt. */
const counts: readonly (readonly [
  name: string,
  limit: number,
  refusal: RegExp,
  add: (client: KeychainClient, at: number, lease: string) => Promise<unknown>,
])[] = [
  ['leases', 200_000, /memory|at most 200000/, ({ leases }) => leases.grant(3_600)],
  [
    'keys of a lease',
    1_024,
    /take another lease|heap/,
    (client, at, lease) => client.put(`${at}`.padEnd(4_096, 'x'), '', { lease }),
  ],
  [
    'permissions of a role',
    2_000,
    /limit is 2000/,
    ({ auth }, at) => auth.grantPermission('role', 'read', { key: `${at}` }),
  ],
  [
    'bytes of the users',
    256,
    /limit is 1048576/,
    ({ auth }, at) => auth.grantPermission('role', 'read', { key: `${at}`.padEnd(2_048, 'x') }),
  ],
  ['quotas', 256, /256 quotas/, ({ quotas }, at) => quotas.set(`${at}/`, { maxKeys: 1 })],
  [
    'nodes',
    1_024,
    /limit is 1024/,
    (client, at) => client.addMember(`n${at}`, `127.1.${at >> 8}.${at & 255}:1`),
  ],
];

for (const [name, limit, refusal, add] of counts) {
  t.test(`${name} are refused before they fill the memory`, options, async (t) => {
    const client = (await smallServer(t)).client({ timeoutMs: 60_000 });
    await client.auth.addRole('role');
    const lease = (await client.leases.grant(3_600)).id;
    let count = 0;
    const fill = async (): Promise<void> => {
      while (count < 10 * limit) await add(client, count++, lease);
    };
    const writers = ['leases', 'nodes'].includes(name) ? 64 : 4;
    const ends = await Promise.all(listOf(writers, () => fill().catch(KeychainError.from)));
    for (const end of ends) t.match(end, { message: refusal });
    await t.resolves(client.get('a'));
  });
}

t.test('watches are refused before they fill the memory', options, async (t) => {
  const lab = await smallServer(t);
  const etcd = new EtcdClient(lab.named('s1').grpc);
  t.teardown(() => etcd.close());
  const stream = etcd.open('Watch');
  const limit = 9_362;
  let refused = 0;
  for (let first = 0; first < 10 * limit; first += 151) {
    for (let at = first; at < first + 151; at += 1) {
      const [key, range_end] = [Buffer.from(`shard/${at}a`), Buffer.from(`shard/${at}m`)];
      stream.send({ create_request: { key, range_end } });
    }
    // The limit is 62 of these rounds. A refused watch is created, and then cancelled.
    const answers = await stream.read(first < limit ? 151 : 2 * 151);
    refused += answers.filter((answer) => answer !== 'end' && answer['canceled']).length;
  }
  t.equal(refused, 9 * limit);
  await t.resolves(lab.client().put('shard/7b', ''));
});

/** Sends a request `count` times at once, on 160 connections. Counts the calls by how they end. */
async function flood(t: Test, lab: Lab, own: object, message: Buffer, count: number) {
  const headers = { ':method': 'POST', 'content-type': 'application/grpc', ...own };
  const request = Buffer.concat([Buffer.of(0, 0, 0, 0, message.length), message]);
  const send = (session: ClientHttp2Session) =>
    new Promise<unknown>((resolve) => {
      const stream = session.request(headers).end(request).resume();
      const ended = ({ 'grpc-status': code, 'grpc-message': why = '' }: IncomingHttpHeaders) =>
        code && resolve(`${code} ${decodeURIComponent(`${why}`)}`);
      stream
        .on('response', ended)
        .on('trailers', ended)
        .on('error', ({ message }) => resolve(message));
      stream.on('close', () => resolve('closed'));
    });
  const calls: Promise<unknown>[] = [];
  while (calls.length < count) {
    const session = connect(`http://${lab.named('s1').grpc}`).on('error', () => undefined);
    t.teardown(() => session.destroy());
    await once(session, 'remoteSettings');
    calls.push(...listOf(count / 160, () => send(session)));
  }
  const ends = Map.groupBy(await Promise.all(calls), String);
  t.comment([...ends].map(([end, { length }]) => `${length} × ${end}`).join(', '));
  return (code: status, words = /^/): number =>
    [...ends].flatMap(([end, all]) => (end.startsWith(`${code} `) && words.test(end) ? all : []))
      .length;
}

t.test('ten times the calls that may run at once wait, or are refused', options, async (t) => {
  const lab = await smallServer(t);
  const ended = await flood(t, lab, { ':path': `${etcd}Put` }, field(1, 'k'), 81_920);
  t.ok(ended(status.OK) >= 8_192);
  await t.resolves(lab.client({ timeoutMs: 20_000 }).put('after', ''));
});

t.test(
  'of ten times the logins that may wait, the further ones are refused',
  options,
  async (t) => {
    const lab = await smallServer(t);
    const { auth } = lab.client();
    await auth.addUser('root', 'right');
    await auth.grantRole('root', 'root');
    await auth.enable();
    const wrong = Buffer.concat([field(1, 'root'), field(2, 'wrong')]);
    const headers = { ':path': '/etcdserverpb.Auth/Authenticate', 'grpc-timeout': '20S' };
    const ended = await flood(t, lab, headers, wrong, 40_960);
    t.equal(ended(status.OK), 0);
    // After any other code the Go client would end its watches.
    t.ok(ended(status.UNAVAILABLE, /4096 logins from your address wait/) > 0, 'refused in time');
    t.ok(ended(status.INVALID_ARGUMENT) < 100, 'few of the passwords were tried');
    const login = { user: 'root', password: 'right' };
    t.equal(await post(lab.named('s1').grpc, '/v1/login', login), '');
  },
);

t.test(
  'of ten times the snapshots that may run, the further ones are refused',
  options,
  async (t) => {
    const lab = await smallServer(t);
    const client = lab.client();
    for (let at = 0; at < 40; at += 1) await client.put(`${at}`, randomBytes(MiB));
    const path = '/etcdserverpb.Maintenance/Snapshot';
    const headers = { ':method': 'POST', ':path': path, 'content-type': 'application/grpc' };
    const codes: unknown[] = [];
    for (let count = 0; count < 40; count += 1) {
      const session = connect(`http://${lab.named('s1').grpc}`).on('error', () => undefined);
      t.teardown(() => session.destroy());
      // Nobody reads the stream, so a snapshot that begins does not end.
      const stream = session
        .request(headers)
        .end(Buffer.alloc(5))
        .on('error', () => undefined);
      const [response] = await once(stream, 'response');
      codes.push(response['grpc-status']);
    }
    t.same(codes, [...Array(4).fill(undefined), ...Array(36).fill(`${status.RESOURCE_EXHAUSTED}`)]);
    await t.resolves(client.put('after', ''));
  },
);

t.test('a comparison of more values than it may read is refused', options, async (t) => {
  const lab = await smallServer(t);
  const client = lab.client({ timeoutMs: 20_000 });
  const value = randomBytes(MiB);
  for (let at = 1_000; at < 1_640; at += 1) await client.put(`${at}`, value);
  const compare = (keys: number): Promise<string> => {
    const range = { key: btoa('1000'), range_end: btoa(`${1_000 + keys}`) };
    const equals = { ...range, target: 'VALUE', result: 'EQUAL', value: value.toString('base64') };
    return post(lab.named('s1').grpc, '/v3/kv/txn', { compare: [equals] });
  };
  t.equal(await compare(63), '');
  for (const keys of [257, 640]) {
    t.match(await compare(keys), /too large/, `${keys} MiB`);
    t.ok(performance.now() - sentAt < 5_000, 'within 5 s');
  }
  await t.resolves(client.put('after', ''));
});

t.test('six clients list 40 MB at the same time', options, async (t) => {
  const lab = await smallServer(t);
  const client = lab.client({ timeoutMs: 20_000 });
  const value = text(2_000);
  for (let first = 0; first < 20_000; first += 100)
    await client.txn({ success: listOf(100, (at) => ({ put: `pods/${first + at}`, value })) });
  const body = JSON.stringify({ key: btoa('pods/'), range_end: btoa('pods0') });
  const count = async (): Promise<number> => {
    const url = `http://${lab.named('s1').grpc}/v3/kv/range`;
    return ((await (await fetch(url, { method: 'POST', body })).json()) as { kvs: [] }).kvs.length;
  };
  for (const round of ['first', 'second'])
    t.same(await Promise.all(listOf(6, count)), Array(6).fill(20_000), round);
});
