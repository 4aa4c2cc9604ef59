import { once } from 'node:events';
import { mkdtemp, rm } from 'node:fs/promises';
import { connect as connectHttp2, type IncomingHttpHeaders } from 'node:http2';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import t from 'tap';
import { httpPaths, methodPath } from '../../src/api/etcd/http/paths.js';
import { addressOf } from '../../src/base/address.js';
import { noBytes } from '../../src/base/bytes.js';
import { KeychainError } from '../../src/base/errors.js';
import { memoryBounds } from '../../src/base/memory-bounds.js';
import { nodeDefaults, proxyDefaults } from '../../src/base/settings.js';
import { timingDefault } from '../../src/base/timing.js';
import { realHost } from '../../src/cmd/host/host.js';
import { KVService as EtcdKV } from '../../src/gen/etcdserverpb/kv.js';
import { LeaseService } from '../../src/gen/etcdserverpb/lease.js';
import { KVService } from '../../src/gen/keychaindb/v1/kv.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import type { Endpoint } from '../../src/net/http/endpoint.js';
import type { Route } from '../../src/net/http/route.js';
import { noPages } from '../../src/net/http/web-pages.js';
import { freeAddresses } from '../../src/net/socket/free-ports.js';
import type { Call, Connection } from '../../src/rpc/call.js';
import { LocalNetwork } from '../../src/rpc/network.js';
import { traceIdOf } from '../../src/rpc/streams/trace-context.js';
import { startServer } from '../../src/server/roles/server.js';
import { hangUp } from '../../tools/lab/base/hang-up.js';
import { grpcFrame } from '../../tools/lab/http2/client-frames.js';

/*
 * A server runs in this process. Every method and route that it offers is called through every transport that carries it. With the header
 * `x-probe` the method does not run: a probe notes the call that it would have got.
 */

interface Probed {
  readonly transport: string;
  readonly token: string | undefined;
  readonly trace: string;
  readonly hasDeadline: boolean;
}

const traceId = '0af7651916cd43dd8448eb211c80319c';
const probed: Probed[] = [];
const endpoints: (Endpoint & { readonly at: string })[] = [];

/** Throws if the call is a probe. */
function probe(call: Call): void {
  if (
    call.header('x-probe') === undefined &&
    call.transport !== 'frames' &&
    call.transport !== 'local'
  )
    return;
  const { transport, token, leftMs = 0 } = call;
  probed.push({
    transport,
    token,
    trace: traceIdOf(call.trace),
    hasDeadline: leftMs > 40_000 && leftMs <= 50_000,
  });
  throw new KeychainError('BAD_REQUEST', 'probed');
}

function withProbes({ methods, http, operators, ...endpoint }: Endpoint): Endpoint {
  const before =
    <Rest extends unknown[], Result>(work: (call: Call, ...rest: Rest) => Result) =>
    (call: Call, ...rest: Rest): Result => {
      probe(call);
      return work(call, ...rest);
    };
  const ofRoute = (route: Route): Route => ({
    ...route,
    run: (parts, request) => {
      if (route.path !== '/v3/') probe(request.call);
      return route.run(parts, request);
    },
  });
  const permit = async (_path: string, { token }: { token: string | undefined }): Promise<void> => {
    if (token === 'stranger') throw new KeychainError('NOT_PERMITTED', 'no operator');
  };
  return {
    ...endpoint,
    methods: methods.map((each) =>
      each.kind === 'unary'
        ? { ...each, run: before(each.run) }
        : { ...each, accept: before(each.accept) },
    ),
    ...(http && { http: { ...http, routes: http.routes.map(ofRoute) } }),
    ...(operators && { operators: { permit } }),
  };
}

const [peer = ''] = await freeAddresses(1);
const dataDir = await mkdtemp(join(tmpdir(), 'keychaindb-'));
const limits = { keyBytesMax: 100, valueBytesMax: 1 << 20 };
const flags = {
  id: 's1',
  otlpProtocol: 'http',
  traceContent: 0,
  slow: 60_000,
  logLevel: 'error',
} as const;
let isServing = false;
const host = await realHost({ role: 'server', flags });
const server = await startServer(
  {
    id: 's1',
    timing: { ...timingDefault, detectionMs: 30_000 },
    peers: { listen: peer, advertise: peer },
    coordinator: {
      dataDir,
      cluster: { servers: new Map([['s1', peer]]), mayFound: true, isPrivate: true },
      snapshotEntries: 1_000,
      keptEntries: 100,
    },
    node: { dataDir, join: true, settings: { ...nodeDefaults, ...limits } },
    proxy: { listen: '127.0.0.1:0', pages: noPages, settings: { ...proxyDefaults, ...limits } },
  },
  {
    ...host,
    listen: async (endpoint) => {
      const probing = withProbes(endpoint);
      const listener = await host.listen(probing);
      const open = { ...probing, at: listener.address };
      endpoints.push(open);
      // The server also listens while it is empty.
      const close = () => {
        if (!isServing) endpoints.splice(endpoints.indexOf(open), 1);
        return listener.close();
      };
      return { ...listener, close };
    },
  },
);
const address = await server.ready;
isServing = true;
const network = new SocketNetwork();
t.teardown(async () => {
  network.close();
  await rm(dataDir, { recursive: true, force: true });
});

function headersOf(token: string): Record<string, string> {
  return {
    'x-probe': '1',
    authorization: `Bearer ${token}`,
    traceparent: `00-${traceId}-b7ad6b7169203331-00`,
  };
}

const sessions = new Map(
  endpoints.map(({ at }) => [at, connectHttp2(`http://${at}`, { maxSessionMemory: 1_000 })]),
);
t.teardown(() => {
  for (const session of sessions.values()) void hangUp(session);
});

/** The response is not read before `status` is called. */
function overGrpc(
  at: string,
  path: string,
  message: Uint8Array | undefined,
  headers: Record<string, string> = {},
) {
  const head = {
    ':method': 'POST',
    ':path': path,
    'content-type': 'application/grpc',
    'grpc-timeout': '50S',
  };
  const stream = sessions.get(at)?.request({ ...head, ...headers });
  if (stream === undefined) throw new Error(`nobody listens at ${at}`);
  let code = '';
  const note = (given: IncomingHttpHeaders): void => {
    code = String(given['grpc-status']);
  };
  const closed = once(stream.on('response', note).on('trailers', note), 'close');
  if (message !== undefined) stream.end(grpcFrame(message));
  const status = async (): Promise<string> => {
    stream.resume();
    await closed;
    return code;
  };
  return { stream, status };
}

async function overHttp(method: string, path: string, token: string): Promise<void> {
  const headers = { ...headersOf(token), 'x-keychaindb-timeout': '50s' };
  const response = await fetch(`http://${address}${path}`, {
    method,
    headers,
    ...(method === 'POST' && { body: '{}' }),
  });
  await response.arrayBuffer();
}

/** The calls that a caller with this token must cause. */
function expected(transport: string, token: string, isForOperators: boolean): readonly Probed[] {
  return isForOperators && token === 'stranger'
    ? []
    : [{ transport, token, trace: traceId, hasDeadline: true }];
}

t.test(
  'every method gets the same token, trace, deadline and rights on every transport',
  async (t) => {
    const counts = { grpc: 0, http: 0, frames: 0 };
    for (const { at, methods, operators } of endpoints) {
      const local = new LocalNetwork(network, host.clock, {} as Connection);
      local.offer(at, methods);
      for (const { definition, kind, rule } of methods) {
        const { path } = definition;
        const isGuarded = operators !== undefined && rule?.isForOperators === true;
        t.ok(rule, `${path} has a rule`);
        for (const token of ['root', 'stranger']) {
          await overGrpc(at, path, noBytes, headersOf(token)).status();
          t.same(probed.splice(0), expected('grpc', token, isGuarded), `${path} by ${token}`);
        }
        counts.grpc += 1;
        for (const rest of httpPaths.filter((each) => methodPath(each) === path)) {
          for (const token of ['root', 'stranger']) {
            await overHttp('POST', `/v3/${rest}`, token);
            t.same(probed.splice(0), expected('http', token, isGuarded), `/v3/${rest} by ${token}`);
          }
          counts.http += 1;
        }
        if (kind === 'unary') continue;
        // These streams carry no headers: each message has its own token, trace and deadline.
        for (const [transport, via] of Object.entries({ frames: network, local })) {
          await new Promise((closed) =>
            via.dialer(definition).dial(at, { message: () => undefined, closed }),
          );
          t.match(probed.splice(0), [{ transport }], `${path} over ${transport}`);
        }
        counts.frames += 1;
      }
    }
    t.ok(counts.grpc > 100 && counts.http > 40 && counts.frames > 10, JSON.stringify(counts));
  },
);

t.test('every route gets them, too', async (t) => {
  const routes = endpoints
    .flatMap(({ http }) => http?.routes ?? [])
    .filter(({ path }) => path !== '/v3/');
  t.ok(routes.length > 30);
  for (const { method, path, call } of routes) {
    for (const token of ['root', 'stranger']) {
      await overHttp(method, path, token);
      t.same(
        probed.splice(0),
        expected('http', token, call !== undefined),
        `${method} ${path} by ${token}`,
      );
    }
  }
});

const key = Buffer.from('k');
const { responses } = host.memory;

async function until(isSo: () => boolean): Promise<void> {
  while (!isSo()) await new Promise(setImmediate);
}

t.test(
  'large responses count in one budget on every transport, until they are fetched',
  async (t) => {
    const put = { key, value: Buffer.alloc(1 << 20), request: undefined };
    await network.call(address, KVService.put, put, { timeoutMs: 60_000 });
    const get = KVService.get.requestSerialize({ key, node: '' });
    const range = { ...EtcdKV.range.requestDeserialize(get), rangeEnd: Buffer.from('l') };
    const success = [{ request: { $case: 'requestRange', value: range } } as const];
    for (const [{ path }, request] of [
      [KVService.get, get],
      [KVService.range, noBytes],
      [EtcdKV.range, get],
      [EtcdKV.range, EtcdKV.range.requestSerialize(range)],
      [EtcdKV.txn, EtcdKV.txn.requestSerialize({ compare: [], success, failure: [] })],
    ] as const) {
      const reads = Array.from({ length: 40 }, () => overGrpc(address, path, request));
      await until(() => responses.bytes > 14 << 20);
      t.ok(
        responses.bytes <= memoryBounds.responses.each,
        `${path} holds ${responses.bytes} bytes`,
      );
      t.same(new Set(await Promise.all(reads.map(({ status }) => status()))), new Set(['0']), path);
      await until(() => responses.bytes === 0);
    }
    const body = JSON.stringify({ key: key.toString('base64') });
    for (const asked of [
      'GET /v1/keys/k HTTP/1.1\r\nhost: h\r\n\r\n',
      `POST /v3/kv/range HTTP/1.1\r\nhost: h\r\ncontent-length: ${body.length}\r\n\r\n${body}`,
    ]) {
      // The kernel takes the first responses.
      const socket = connect(addressOf(address)).pause();
      socket.write(asked.repeat(40));
      await until(() => responses.bytes > 0);
      t.ok(responses.bytes < 2 << 20, asked);
      socket.destroy();
      await until(() => responses.bytes === 0);
    }
  },
);

t.test('a server that stops finishes running calls, and tells streams to move', async (t) => {
  const keepAlive = overGrpc(address, LeaseService.leaseKeepAlive.path, undefined);
  const session = overGrpc(address, KVService.session.path, undefined);
  const slow = overGrpc(address, KVService.put.path, undefined);
  await overGrpc(address, KVService.listLeases.path, noBytes).status();
  server.stop({ leaves: false });
  t.same([await keepAlive.status(), await session.status()], ['14', '14'], 'UNAVAILABLE');
  slow.stream.end(
    grpcFrame(KVService.put.requestSerialize({ key, value: key, request: undefined })),
  );
  t.equal(await slow.status(), '0', 'a write whose request comes after the stop has begun');
  await server.exited;
});
