import type { MethodDefinition } from '@grpc/grpc-js';
import { endpointOf } from '../base/address.js';
import { noBytes } from '../base/bytes.js';
import { type Clock, systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { deadlineMsDefault, deadlineMsMax } from '../base/limits.js';
import { systemRandom } from '../base/random.js';
import { leaseIdOf } from '../data/lease.js';
import { contentBytesOf, isLongRead, withRequestId } from '../data/lookup.js';
import type { AskedRead, AskedWrite, ResponseOf } from '../data/operation.js';
import { bytesOf, type Key, type Transaction, txnRequestOf, wholeOf } from '../data/transaction.js';
import type { ClusterStatusResponse, View } from '../gen/keychaindb/v1/coordinator.js';
import type {
  CompactResponse,
  DeleteResponse,
  GetResponse,
  HistoryResponse,
  KeyVersion,
  LoginResponse,
  PutResponse,
  RangeEntry,
  RangeResponse,
  TxnResponse,
} from '../gen/keychaindb/v1/kv.js';
import {
  type GetTraceResponse,
  type SetLogLevelResponse,
  TelemetryService,
} from '../gen/keychaindb/v1/telemetry.js';
import { Locks } from '../locks/locks.js';
import { failureOf, isReady, metadataOf, noMetadata } from '../net/dial/grpc-call.js';
import { clientConnector } from '../net/tls/secure-connector.js';
import type { ClusterVerbs } from '../retry/cluster-verbs.js';
import { parseTraceparent } from '../wire/trace-context.js';
import { type AttemptResult, runOperation } from './attempts.js';
import { Auth } from './auth-client.js';
import { Score } from './balancer.js';
import { clusterVerbs } from './cluster-verbs.js';
import { Endpoint } from './endpoint.js';
import type {
  AddOptions,
  AuthClient,
  ChainStatusResponse,
  ChangeOptions,
  Changes,
  ConnectOptions,
  GetOptions,
  HistoryOptions,
  KeychainClient,
  LeaseClient,
  MembersOptions,
  OperationOptions,
  PutOptions,
  RangeOptions,
  WatchOptions,
} from './keychain-client.js';
import { isFailed, type KvOperation, KvPlan, readAnswer, readGet } from './kv-plan.js';
import { Leases, type Operations } from './lease-client.js';
import { connectMs, operationOverheadBytes, utf8BytesMax } from './limits.js';
import { Login } from './login.js';
import { ProxyConnection } from './proxy-connection.js';
import { getRequestOf, historyRequestOf, rangeRequestOf } from './read-requests.js';
import { ReadServers, type Target } from './read-servers.js';
import { refusalOf } from './refusal.js';
import { Rotation } from './rotation.js';
import { Watches } from './watches.js';
import { WriteIds } from './write-ids.js';

export type { Reason } from '../base/errors.js';
export { KeychainError } from '../base/errors.js';
export type { Comparison, Key, Transaction, TxnStep } from '../data/transaction.js';
export type {
  ClusterStatusResponse,
  Member,
  View,
} from '../gen/keychaindb/v1/coordinator.js';
export type {
  CompactResponse,
  DeleteResponse,
  GetAuthResponse,
  GetLeaseResponse,
  GetResponse,
  GrantLeaseResponse,
  HistoryResponse,
  KeepLeaseAliveResponse,
  KeyChange,
  KeyVersion,
  LeaseStatus,
  ListLeasesResponse,
  PutResponse,
  RangeEntry,
  RangeResponse,
  RevokeLeaseResponse,
  Served,
  TxnObject,
  TxnResponse,
  TxnResult,
} from '../gen/keychaindb/v1/kv.js';
export type { GetTraceResponse, Span } from '../gen/keychaindb/v1/telemetry.js';
export type * from '../locks/lock-client.js';
export type { WaitOptions } from '../locks/patience.js';
export type * from './keychain-client.js';
export type { ChainStatusResponse, NodeStatus } from './keychain-client.js';

/** Connects when the first operation needs it. */
export function connect(options: ConnectOptions): KeychainClient {
  return new Client(options);
}

/** An endpoint that begins with https:// asks for TLS, and all endpoints then use it. */
function addressesOf(endpoints: readonly string[]): { addresses: string[]; isHttps: boolean } {
  if (endpoints.length === 0)
    throw new KeychainError('BAD_REQUEST', 'endpoints: name at least one');
  const parsed = endpoints.map(endpointOf);
  return {
    addresses: parsed.map(({ address }) => address),
    isHttps: parsed.some(({ isHttps }) => isHttps),
  };
}

class Client implements KeychainClient {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  /** The current endpoint is used until it fails. */
  readonly #targets: Rotation<Target>;
  /** Undefined: reads go to the current endpoint too. */
  readonly #readServers: ReadServers | undefined;
  readonly #cluster: ClusterVerbs;
  readonly #writeIds: WriteIds;
  readonly #watches: Watches;
  /** Undefined: the client has no user. */
  readonly #login: Login | undefined;
  readonly leases: LeaseClient;
  readonly auth: AuthClient;
  readonly locks: Locks;
  /** Gets, puts and deletes that wait for their answer. */
  #operations = 0;
  #isClosed = false;

  constructor({
    endpoints,
    timeoutMs,
    tls,
    user,
    password = '',
    spreadReads = true,
    discover = true,
    clock = systemClock,
    random = systemRandom,
  }: ConnectOptions) {
    const { addresses, isHttps } = addressesOf(endpoints);
    this.#clock = clock;
    this.#timeoutMs = timeoutMs ?? deadlineMsDefault;
    this.#writeIds = new WriteIds(random.bytes(16));
    const connector = tls || isHttps ? clientConnector(tls ?? {}) : undefined;
    const login = user === undefined ? undefined : new Login(() => this.#logIn(user, password));
    const token = login?.token;
    this.#login = login;
    const targetAt = (address: string, isLearned: boolean): Target => {
      const connection = new ProxyConnection(address, clock, connector, isLearned);
      const endpoint = new Endpoint({ connection, clock, random, token });
      return { connection, endpoint, score: new Score() };
    };
    const given = new Rotation(addresses.map((address) => targetAt(address, false)));
    const learn = discover ? (address: string): Target => targetAt(address, true) : undefined;
    const hasTls = connector !== undefined;
    this.#targets = given;
    this.#readServers = spreadReads
      ? new ReadServers({ clock, random, given, hasTls, token, learn })
      : undefined;
    this.#cluster = clusterVerbs({
      addresses,
      clock,
      connector,
      ...(token && { token }),
    });
    this.#watches = new Watches({ clock, random, login, targets: this.#targets });
    const operations: Operations = {
      read: <Read extends AskedRead>(asked: Read, options: OperationOptions) =>
        this.#read(asked, 0, options, readAnswer<Read['$case']>(asked.$case)),
      write: (asked, options) => this.#write(asked, options),
    };
    this.leases = new Leases(operations, clock);
    this.auth = new Auth(operations);
    this.locks = new Locks({ store: this, leases: this.leases, clock });
  }

  #logIn(user: string, password: string): Promise<LoginResponse> {
    const value = { user, password, key: noBytes, local: false };
    return this.#run(this.#reading({ $case: 'login', value }, 0, {}, readAnswer('login')));
  }

  token(): Promise<string | undefined> {
    return this.#asUser(async () => this.#login?.token());
  }

  /** Does some work as the user of this client. */
  #asUser<Result>(work: () => Promise<Result>): Promise<Result> {
    return this.#login === undefined ? work() : this.#login.during(work);
  }

  async get(key: Key, options: GetOptions = {}): Promise<GetResponse | undefined> {
    const value = getRequestOf(key, options);
    return this.#read({ $case: 'get', value }, value.key.byteLength, options, readGet);
  }

  async range(options: RangeOptions = {}): Promise<RangeResponse> {
    const value = rangeRequestOf(options);
    const { from, to, prefix, page } = value;
    const bytes = [from, to, prefix, page].reduce((sum, { byteLength }) => sum + byteLength, 0);
    return this.#read({ $case: 'range', value }, bytes, options, readAnswer('range'));
  }

  async *entries(options: RangeOptions = {}): AsyncIterable<RangeEntry> {
    let { page = noBytes } = options;
    do {
      const answer = await this.range({ ...options, page });
      yield* answer.entries;
      page = answer.page;
    } while (page.byteLength > 0);
  }

  async history(key: Key, options: HistoryOptions = {}): Promise<HistoryResponse> {
    const value = historyRequestOf(key, options);
    const read = readAnswer('history');
    return this.#read({ $case: 'history', value }, value.key.byteLength, options, read);
  }

  async *versions(key: Key, options: HistoryOptions = {}): AsyncIterable<KeyVersion> {
    let { before = 0 } = options;
    let page: HistoryResponse;
    do {
      page = await this.history(key, { ...options, before });
      yield* page.versions;
      before = page.versions.at(-1)?.revision ?? 0;
    } while (page.more);
  }

  watch(options: WatchOptions = {}): AsyncIterable<Changes> {
    return this.#watches.open(options);
  }

  /** @param bytes of the keys in the request */
  #read<Response>(
    asked: AskedRead,
    bytes: number,
    options: GetOptions,
    read: KvOperation<Response>['read'],
  ): Promise<Response> {
    return this.#asUser(() => this.#run(this.#reading(asked, bytes, options, read)));
  }

  #reading<Response>(
    asked: AskedRead,
    bytes: number,
    options: GetOptions,
    read: KvOperation<Response>['read'],
  ): KvOperation<Response> {
    return {
      kind: 'read',
      isLong: isLongRead(asked),
      timeoutMs: this.#timeoutOf(options),
      trace: parseTraceparent(options.traceparent),
      bytes: bytes + (options.node?.length ?? 0) * utf8BytesMax + operationOverheadBytes,
      asked: () => asked,
      read,
      renew: () => false,
      settled: () => undefined,
    };
  }

  async put(key: Key, value: Key, options: PutOptions = {}): Promise<PutResponse> {
    const entry = {
      key: bytesOf(key, 'key'),
      value: bytesOf(value, 'value'),
      lease: leaseIdOf(options.lease),
      request: undefined,
    };
    return this.#write({ $case: 'put', value: entry }, options);
  }

  async delete(key: Key, options: OperationOptions = {}): Promise<DeleteResponse> {
    const entry = { key: bytesOf(key, 'key'), request: undefined };
    return this.#write({ $case: 'delete', value: entry }, options);
  }

  async txn(transaction: Transaction, options: OperationOptions = {}): Promise<TxnResponse> {
    return this.#write({ $case: 'txn', value: txnRequestOf(transaction) }, options);
  }

  async compact(revision: number, options: OperationOptions = {}): Promise<CompactResponse> {
    const value = { revision: wholeOf(revision, 'revision'), request: undefined };
    return this.#write({ $case: 'compact', value }, options);
  }

  async raiseRevision(revision: number, options: OperationOptions = {}): Promise<number> {
    const value = { revision: wholeOf(revision, 'revision'), leap: true, request: undefined };
    for (;;) {
      const { revision: newest } = await this.#write({ $case: 'compact', value }, options);
      if (newest >= revision) return newest;
    }
  }

  async compareAndSet(
    key: Key,
    revision: number,
    value: Key,
    options?: OperationOptions,
  ): Promise<PutResponse | undefined> {
    const compare = [{ key, revision }];
    const response = await this.txn({ compare, success: [{ put: key, value }] }, options);
    return response.succeeded ? response : undefined;
  }

  async compareAndDelete(
    key: Key,
    revision: number,
    options?: OperationOptions,
  ): Promise<PutResponse | undefined> {
    const compare = [{ key, revision }];
    const response = await this.txn({ compare, success: [{ delete: key }] }, options);
    return response.succeeded ? response : undefined;
  }

  async increment(key: Key, by: number | bigint = 1, options?: OperationOptions): Promise<bigint> {
    const { results } = await this.txn({ success: [{ increment: key, by }] }, options);
    return BigInt(Buffer.from(results[0]?.object?.value ?? []).toString());
  }

  append(key: Key, value: Key, options?: OperationOptions): Promise<PutResponse> {
    return this.txn({ success: [{ append: key, value }] }, options);
  }

  status(options: OperationOptions = {}): Promise<ClusterStatusResponse> {
    return this.#cluster.status(this.#timeoutOf(options));
  }

  async chainStatus(options: OperationOptions = {}): Promise<ChainStatusResponse> {
    const status = await this.#cluster.chainStatus(this.#timeoutOf(options));
    const nodes = status.nodes.map((node) => {
      return { ...node, leaseMs: node.readLeaseMs, comparedRevision: node.comparedIndex };
    });
    return { ...status, nodes };
  }

  members(options: MembersOptions = {}): Promise<View> {
    return this.#cluster.members(this.#timeoutOf(options), options.stale);
  }

  addMember(id: string, address: string, options: AddOptions = {}): Promise<void> {
    const { expectedEpoch = 0, spare = false } = options;
    const request = { id, address, spare, expectedEpoch };
    return this.#asUser(() => this.#cluster.addMember(request, this.#timeoutOf(options)));
  }

  removeMember(id: string, options: ChangeOptions = {}): Promise<void> {
    const { expectedEpoch = 0 } = options;
    return this.#asUser(() =>
      this.#cluster.removeMember({ id, expectedEpoch }, this.#timeoutOf(options)),
    );
  }

  drainMember(id: string, options: ChangeOptions = {}): Promise<void> {
    const { expectedEpoch = 0 } = options;
    return this.#asUser(() =>
      this.#cluster.drainMember({ id, expectedEpoch }, this.#timeoutOf(options)),
    );
  }

  reorderChain(ids: readonly string[], options: ChangeOptions = {}): Promise<void> {
    const { expectedEpoch = 0 } = options;
    return this.#asUser(() =>
      this.#cluster.reorderChain({ ids, expectedEpoch }, this.#timeoutOf(options)),
    );
  }

  recoverChain(id: string, lostIds: readonly string[], options: ChangeOptions = {}): Promise<void> {
    const { expectedEpoch = 0 } = options;
    return this.#asUser(() =>
      this.#cluster.recoverChain({ id, lostIds, expectedEpoch }, this.#timeoutOf(options)),
    );
  }

  setChainLength(length: number, options: ChangeOptions = {}): Promise<void> {
    const { expectedEpoch = 0 } = options;
    return this.#asUser(() =>
      this.#cluster.setChainLength({ length, expectedEpoch }, this.#timeoutOf(options)),
    );
  }

  trace(trace: string | number, options: OperationOptions = {}): Promise<GetTraceResponse> {
    const request = {
      traceId: typeof trace === 'string' ? Buffer.from(trace, 'hex') : noBytes,
      entry: typeof trace === 'number' ? { generation: 0, index: trace } : undefined,
      request: undefined,
      keep: false,
    };
    return this.#ask(TelemetryService.getTrace, request, options);
  }

  setLogLevel(
    level: string,
    process = '',
    options: OperationOptions = {},
  ): Promise<SetLogLevelResponse> {
    return this.#ask(TelemetryService.setLogLevel, { level, process }, options);
  }

  /** Calls a method of another service on the endpoint's connection; only for methods that may safely be repeated. */
  #ask<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    options: OperationOptions,
  ): Promise<Response> {
    return this.#asUser(() => this.#askNow(method, request, options));
  }

  #askNow<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    options: OperationOptions,
  ): Promise<Response> {
    let target = this.#targets.current;
    return runOperation<Response>(this.#clock, {
      kind: 'read',
      timeoutMs: this.#timeoutOf(options),
      isPatient: this.#targets.all.length === 1,
      attempt: (remainingMs, ended) => {
        target = this.#targets.current;
        void this.#call(target, remainingMs, method, request).then(ended);
        return () => false;
      },
      leave: () => this.#targets.leave(target),
      renew: () => false,
      settled: () => undefined,
    });
  }

  async #call<Request, Response>(
    target: Target,
    remainingMs: number,
    { path, requestSerialize, responseDeserialize }: MethodDefinition<Request, Response>,
    request: Request,
  ): Promise<AttemptResult<Response>> {
    if (this.#isClosed) return { type: 'closed', hasLeft: false };
    const { connection } = target;
    const wall = this.#clock.wall();
    if (!(await isReady(connection.calls, new Date(wall + Math.min(connectMs, remainingMs))))) {
      this.#targets.leave(target);
      return { type: 'unsent' };
    }
    // The client may have been closed meanwhile: a closed channel throws.
    if (this.#isClosed) return { type: 'closed', hasLeft: false };
    const deadline = new Date(wall + remainingMs);
    const token = this.#login?.token();
    return new Promise((resolve) => {
      connection.calls.makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        token === undefined ? noMetadata : metadataOf({ authorization: `Bearer ${token}` }),
        { deadline },
        (error, response) => {
          const result: AttemptResult<Response> =
            error === null
              ? { type: 'answered', response: response as Response }
              : failureOf(error);
          if (isFailed(result)) this.#targets.leave(target);
          resolve(result);
        },
      );
    });
  }

  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.locks.close();
    this.#watches.close();
    for (const { endpoint, connection } of this.#targets.all) {
      endpoint.close();
      connection.close();
    }
    this.#readServers?.close();
    this.#cluster.close();
  }

  /** Throws BAD_REQUEST. */
  #timeoutOf({ timeoutMs }: OperationOptions): number {
    const asked = Math.min(timeoutMs ?? this.#timeoutMs, deadlineMsMax);
    if (Number.isNaN(asked)) throw new KeychainError('BAD_REQUEST', 'timeoutMs is not a number');
    return asked;
  }

  #write<Write extends AskedWrite>(
    asked: Write,
    options: OperationOptions,
  ): Promise<ResponseOf<Write['$case']>> {
    return this.#asUser(() => this.#writeNow(asked, options));
  }

  /** Throws OVERLOADED. */
  #writeNow<Write extends AskedWrite>(
    asked: Write,
    options: OperationOptions,
  ): Promise<ResponseOf<Write['$case']>> {
    const timeoutMs = this.#timeoutOf(options);
    const trace = parseTraceparent(options.traceparent);
    let id = this.#writeIds.take();
    return this.#run({
      kind: 'write',
      timeoutMs,
      trace,
      bytes: contentBytesOf(asked) + operationOverheadBytes,
      asked: () => withRequestId(asked, id.request),
      read: readAnswer<Write['$case']>(asked.$case),
      renew: () => {
        const renewed = this.#writeIds.renew(id);
        id = renewed ?? id;
        return renewed !== undefined;
      },
      settled: () => this.#writeIds.done(id),
    });
  }

  #run<Response>(operation: KvOperation<Response>): Promise<Response> {
    const error = refusalOf(operation.bytes, this.#operations);
    if (error !== undefined) {
      operation.settled();
      return Promise.reject(error);
    }
    this.#operations += 1;
    const isSpread =
      operation.kind === 'read' && this.#readServers?.admits(operation.asked(), operation.bytes);
    const servers = isSpread ? this.#readServers : undefined;
    const plan = new KvPlan(operation, this.#targets, servers, this.#clock, () => {
      this.#operations -= 1;
    });
    return runOperation(this.#clock, plan);
  }
}
