import { endpointOf } from '../base/address.js';
import { noBytes } from '../base/bytes.js';
import { systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { systemRandom } from '../base/random.js';
import { TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import { Locks } from '../locks/locks.js';
import { clientConnector } from '../net/tls/secure-connector.js';
import { clusterVerbs } from './cluster-verbs.js';
import type { ConnectOptions, KeychainClient } from './keychain-client.js';
import { authMethods, chainMethods, leaseMethods, readMethods, writeMethods } from './methods.js';
import { Operations } from './operations.js';
import { Watches } from './watches.js';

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
export type * from './keychain-client.js';

/** Connects when the first operation needs it. */
export function connect(options: ConnectOptions): KeychainClient {
  const { endpoints, tls, clock = systemClock, random = systemRandom } = options;
  if (endpoints.length === 0)
    throw new KeychainError('BAD_REQUEST', 'endpoints: name at least one');
  const parsed = endpoints.map(endpointOf);
  const addresses = parsed.map(({ address }) => address);
  // An endpoint that begins with https:// asks for TLS, and all endpoints then use it.
  const isHttps = parsed.some((endpoint) => endpoint.isHttps);
  const connector = tls || isHttps ? clientConnector(tls ?? {}) : undefined;
  const operations = new Operations(options, { addresses, connector, clock, random });
  const { login, targets } = operations;
  const cluster = clusterVerbs({ addresses, clock, connector, token: () => login?.token() });
  const watches = new Watches({ clock, random, login, targets });
  const watch: KeychainClient['watch'] = (keys = {}) => watches.open(keys);
  const store = { ...readMethods(operations), ...writeMethods(operations), watch };
  const leases = leaseMethods(operations);
  const locks = new Locks({ store, leases, clock });
  let isClosed = false;
  return {
    ...store,
    ...chainMethods(operations, cluster),
    auth: authMethods(operations),
    leases,
    locks,
    token: () => operations.asUser(async () => login?.token()),
    async trace(trace, options) {
      const request = {
        traceId: typeof trace === 'string' ? Buffer.from(trace, 'hex') : noBytes,
        entry: typeof trace === 'number' ? { generation: 0, index: trace } : undefined,
        request: undefined,
        keep: false,
      };
      return operations.call(TelemetryService.getTrace, request, options);
    },
    async setLogLevel(level, process = '', options = {}) {
      return operations.call(TelemetryService.setLogLevel, { level, process }, options);
    },
    close() {
      if (isClosed) return;
      isClosed = true;
      locks.close();
      watches.close();
      operations.close();
      cluster.close();
    },
  };
}
