import { once } from 'node:events';
import { type IncomingHttpHeaders, request } from 'node:http';
import { type AddressInfo, createServer } from 'node:net';
import { NEVER } from 'rxjs';
import type { TraceReader } from '../../src/api/rest/route.js';
import { proxyChecks, restRoutes } from '../../src/api/rest/routes.js';
import { recentReport } from '../../src/api/status/recent.js';
import { noBytes, toHex } from '../../src/base/bytes.js';
import { type Clock, systemClock } from '../../src/base/clock.js';
import { KeychainError } from '../../src/base/errors.js';
import { MemberState, NodeStatus, type View } from '../../src/gen/keychaindb/v1/coordinator.js';
import type { Operation, OperationResult } from '../../src/gen/keychaindb/v1/kv.js';
import { validateOperation } from '../../src/model/operations/lookup.js';
import type { Route } from '../../src/net/http/route.js';
import { Router } from '../../src/net/http/router.js';
import { noPages, type PageRules } from '../../src/net/http/web-pages.js';
import { initialState } from '../../src/proxy/routing/state.js';
import type { ProxyHandle } from '../../src/proxy/runtime.js';
import { Guard } from '../../src/rpc/guard.js';
import { RequestMemory } from '../../src/rpc/request-memory.js';
import { ResponseMemory } from '../../src/rpc/response-budget.js';
import type { ClusterVerbs } from '../../src/rpc/retry/cluster-verbs.js';
import type { Watching } from '../../src/rpc/retry/watches.js';
import { errorResult } from '../../src/rpc/streams/operation-error.js';
import { WatchMemory } from '../../src/rpc/streams/send-window.js';
import { SpanKind, spanOf } from '../../src/telemetry/span.js';
import { guardParts } from '../../tools/lab/base/listener.js';
import { ManualClock } from '../support/manual-clock.js';
import { memberOf, viewOf } from '../support/views.js';

const noOperation = (): void => undefined;
const servedBy = (node: string) => ({ node, epoch: 3, watermark: 41, askedTail: true, chainId: 1 });
export const limits = { keyBytesMax: 64, valueBytesMax: 300_000 };

export interface Fake extends Backend {
  readonly gateway: { readonly address: string; close(): Promise<void> };
}

/** The requests that came through, and the answers that a test wants. */
interface Backend {
  readonly operations: Operation[];
  readonly changes: string[];
  /** Replaces the usual answers. */
  refusal: KeychainError | undefined;
  /** The id of the node that answers. */
  node: string;
  /** The comparisons of transactions hold. */
  succeeded: boolean;
  view: View | undefined;
  trouble: string;
  /** Answers wait for this promise. */
  gate: Promise<void>;
  watches: Watching;
}

/** A gateway in front of a proxy and coordinators that only note the requests. */
export async function startFake(
  t: { teardown(work: () => unknown): void },
  clock: Clock = systemClock,
  arriving = new RequestMemory(new ManualClock()),
  others: readonly Route[] = [],
  pages: PageRules = noPages,
): Promise<Fake> {
  const backend: Backend = {
    operations: [],
    changes: [],
    refusal: undefined,
    node: 'node-2',
    succeeded: true,
    view: viewOf(3, ['node-1']),
    trouble: '',
    gate: Promise.resolve(),
    watches: {
      open: () => ({ resume: noOperation, askProgress: noOperation, close: noOperation }),
    },
  };
  const proxy = proxyOf(backend);
  const rest = restRoutes({
    clock,
    proxy,
    watches: {
      open: (start, reader) => backend.watches.open(start, reader),
      list: () => [],
      memory: new WatchMemory(),
    },
    cluster: coordinatorsOf(backend),
    limits,
    traces: tracesOf(backend),
    archive: { timelines: async () => ({ timelines: [] }) },
    recent: async () => recentReport([], [], 0),
    load: async () => ({ processes: [], silent: [] }),
    servers: async () => [],
    checks: () => proxyChecks(proxy),
    metrics: { text: () => Promise.resolve('') },
  });
  const memory = { requests: arriving, responses: new ResponseMemory(systemClock) };
  const guard = new Guard({ ...guardParts(), methods: [], memory });
  const routes = [...rest, ...others];
  const router = new Router(guard, { routes, pages, keyBytesMax: limits.keyBytesMax }, clock);
  const server = createServer({ allowHalfOpen: true }, router.take).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const close = (): Promise<void> => {
    server.close();
    return router.close(3_000);
  };
  t.teardown(close);
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  return Object.assign(backend, { gateway: { address, close } });
}

interface Reply {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly raw: Buffer;
  readonly body: unknown;
}

/** One request; the path goes out as it is. */
export function ask(
  fake: Fake,
  method: string,
  path: string,
  options: { readonly body?: string | Uint8Array; readonly headers?: Record<string, string> } = {},
): Promise<Reply> {
  const [host, port] = fake.gateway.address.split(':');
  return new Promise((resolve, reject) => {
    const sent = request({
      host,
      port,
      method,
      path,
      headers: { connection: 'keep-alive', ...options.headers },
      agent: false,
    });
    sent.on('error', reject);
    sent.on('response', (response) => {
      const chunks: Buffer[] = [];
      response.on('data', (chunk: Buffer) => chunks.push(chunk));
      response.on('end', () => {
        const raw = Buffer.concat(chunks);
        const isJson = response.headers['content-type'] === 'application/json';
        const body: unknown = isJson ? JSON.parse(raw.toString()) : raw.toString();
        resolve({ status: response.statusCode ?? 0, headers: response.headers, raw, body });
      });
    });
    sent.end(options.body);
  });
}

function resultOf(operation: Operation, { node, succeeded }: Backend): OperationResult['result'] {
  const served = servedBy(node);
  const asked = operation.operation;
  switch (asked?.$case) {
    case 'get': {
      const value = new Uint8Array([0xff, 0x00, 0x10]);
      return {
        $case: 'get',
        value: { value, revision: 40, createRevision: 2, version: 3, served },
      };
    }
    case 'put':
      return { $case: 'put', value: { revision: 42, served } };
    case 'txn': {
      const object = { value: Buffer.from('5'), revision: 44, createRevision: 2, version: 3 };
      const none = { range: undefined, deleted: 0, txn: undefined };
      const results = [
        { object, existed: false, ...none },
        { object: undefined, existed: true, ...none },
      ];
      return { $case: 'txn', value: { succeeded, revision: 44, results, served } };
    }
    default:
      return { $case: 'delete', value: { revision: 43, existed: false, served } };
  }
}

/** Answers every valid operation. */
function proxyOf(fake: Backend): ProxyHandle {
  return {
    executeNow: () => undefined,
    unread: () => undefined,
    queue: { bytes: 0, limit: 0 },
    execute(operation) {
      const error = validateOperation(operation, limits) ?? fake.refusal;
      if (error !== undefined) return Promise.resolve(errorResult(operation.id, error));
      fake.operations.push(operation);
      return fake.gate.then(() => ({ id: operation.id, result: resultOf(operation, fake) }));
    },
    get view() {
      return fake.view;
    },
    view$: NEVER,
    isStalled: false,
    get trouble() {
      return fake.trouble;
    },
    state: initialState(new Uint8Array(16)),
    logins: {
      watch: (watches, start, reader) => watches.open(start, reader),
      useToken: () => undefined,
    },
    close: () => Promise.resolve(),
  };
}

/** Remembers one write, of revision 42. */
function tracesOf(fake: Backend): TraceReader {
  const own = { service: 'keychaindb-node', instance: fake.node };
  const span = spanOf(own, {
    ...{ traceId: '0af7651916cd43dd8448eb211c80319c', spanId: '01', parentId: '' },
    ...{ name: 'chain.write', kind: SpanKind.INTERNAL, startUs: 1, endUs: 2, attributes: {} },
  });
  return {
    find: ({ traceId, entry }) => {
      const isKnown = entry?.index === 42 || toHex(traceId) === span.traceId;
      return Promise.resolve({ spans: isKnown ? [span] : [], silent: [] });
    },
    noted: () => Promise.resolve([span]),
  };
}

/** The last heartbeat of node-1. */
const heard = { ...NodeStatus.decode(noBytes), id: 'node-1', incarnation: 1 };

/** Coordinators that answer questions, and only note the changes. */
function coordinatorsOf(fake: Backend): ClusterVerbs {
  return {
    ...changesOf(fake),
    members: () =>
      Promise.resolve({
        ...viewOf(7, ['node-1', 'node-2'], ['node-9']),
        members: [
          memberOf('node-1', MemberState.LASTSRV),
          memberOf('node-2', MemberState.SERVING),
          memberOf('node-3', MemberState.JOINING),
        ],
      }),
    status: () =>
      Promise.resolve({
        members: { 'c-1': 'h:1' },
        coordinators: [],
        heard: [],
        leader: 'c-1',
        term: 4,
      }),
    chainStatus: () =>
      Promise.resolve({
        view: viewOf(7, ['node-1'], ['node-9']),
        nodes: [heard],
        refused: [],
        strangers: [],
        evictions: [],
      }),
    readmitMember: () => Promise.resolve(),
    transferLeadership: (id) => Promise.resolve(id === '' ? 'c-2' : id),
    snapshotCluster: () => Promise.reject(new Error('not asked here')),
    call: () => Promise.reject(new Error('not asked here')),
    follow: () => undefined,
    close: () => undefined,
  };
}

/** The epoch that a change expects. */
const at = (epoch: number): string => (epoch === 0 ? '' : ` at ${epoch}`);

/** Notes each change in words. */
function changesOf({ changes }: Backend) {
  return {
    addMember({ id, address, spare, expectedEpoch }) {
      changes.push(`add ${id} ${address}${spare ? ' as a spare' : ''}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
    removeMember({ id, expectedEpoch }) {
      changes.push(`remove ${id}${at(expectedEpoch)}`);
      return id === 'none'
        ? Promise.reject(new KeychainError('MEMBER_NOT_FOUND', 'none is not a member'))
        : Promise.resolve();
    },
    finishUpgrade() {
      changes.push('finish the upgrade');
      return Promise.resolve();
    },
    joinCluster(id, address) {
      changes.push(`join ${id} ${address}`);
      return Promise.resolve();
    },
    removeFromCluster(id) {
      changes.push(`leave ${id}`);
      return Promise.resolve();
    },
    drainMember({ id, expectedEpoch }) {
      changes.push(`drain ${id}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
    reorderChain({ ids, expectedEpoch }) {
      changes.push(`reorder ${ids.join()}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
    recoverChain({ id, lostIds, expectedEpoch }) {
      changes.push(`recover ${id} without ${lostIds.join()}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
    chooseCopy({ id, expectedEpoch }) {
      changes.push(`choose ${id}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
    changeEtcdMember: () => Promise.resolve(),
    setChainZones({ zones, expectedEpoch }) {
      changes.push(`zones ${zones.join(' ')}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
    setMinCopies({ count, expectedEpoch }) {
      changes.push(`min-copies ${count}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
    setChainLength({ length, expectedEpoch }) {
      changes.push(`length ${length}${at(expectedEpoch)}`);
      return Promise.resolve();
    },
  } satisfies Partial<ClusterVerbs>;
}
