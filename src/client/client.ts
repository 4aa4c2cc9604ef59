import { endpointOf } from '../base/address.js';
import { systemClock } from '../base/clock.js';
import { systemRandom } from '../base/random.js';
import type { LockClient } from '../model/locks/lock-client.js';
import { Locks } from '../model/locks/locks.js';
import { clientConnector } from '../net/tls/secure-connector.js';
import { checkedMethods } from './checked-methods.js';
import { clusterVerbs } from './cluster-verbs.js';
import { jsonFormat, rawCodec, textFormat, ViewCodec } from './codec.js';
import type { ConnectOptions, KeychainClient, LeaseClient } from './keychain-client.js';
import {
  authMethods,
  chainMethods,
  leaseMethods,
  readMethods,
  standbyMethods,
  telemetryMethods,
  writeMethods,
} from './methods.js';
import { Modifier } from './modify.js';
import { Operations } from './operations.js';
import {
  authSignatures,
  checkConnectOptions,
  clientSignatures,
  leaseSignatures,
  lockSignatures,
  quotaSignatures,
  standbySignatures,
} from './options.js';
import { quotaMethods, usageMethod } from './quota-methods.js';
import { runTxn } from './ttl-writes.js';
import { viewOf } from './views.js';
import { Watches } from './watches.js';

export type { Reason } from '../base/errors.js';
export { KeychainError } from '../base/errors.js';
export type { Quota } from '../gen/keychaindb/v1/auth.js';
export type {
  ChainStatusResponse,
  ClusterStatusResponse,
  Member,
  NodeStatus,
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
  ListQuotasResponse,
  PrefixUsage,
  PutResponse,
  QuotaStatus,
  RangeEntry,
  RangeResponse,
  RevokeLeaseResponse,
  Served,
  TxnObject,
  TxnResponse,
  TxnResult,
  UsageResponse,
} from '../gen/keychaindb/v1/kv.js';
export type { Author } from '../gen/keychaindb/v1/log.js';
export type { GetLoadResponse, GetTraceResponse, Span } from '../gen/keychaindb/v1/telemetry.js';
export type * from '../model/locks/lock-client.js';
export type { Comparison, Key, Transaction, TxnStep } from '../model/operations/transaction.js';
export type * from './keychain-client.js';
export { DELETE } from './keychain-client.js';

/** Connects when the first operation needs it. */
export function connect(options: ConnectOptions): KeychainClient {
  checkConnectOptions(options);
  const { endpoints, tls, clock = systemClock, random = systemRandom } = options;
  const parsed = endpoints.map(endpointOf);
  const addresses = parsed.map(({ address }) => address);
  // An endpoint that begins with https:// asks for TLS, and all endpoints then use it.
  const isHttps = parsed.some((endpoint) => endpoint.isHttps);
  const connector = tls || isHttps ? clientConnector(tls ?? {}) : undefined;
  const operations = new Operations(options, { addresses, connector, clock, random });
  const { login, targets, lastCluster } = operations;
  const cluster = clusterVerbs({ addresses, clock, connector, token: () => login?.token() });
  const watches = new Watches({ clock, random, login, targets, lastCluster, operations });
  const watch: KeychainClient['watch'] = (keys = {}) => watches.open(keys);
  const timeoutOf = operations.timeoutOf.bind(operations);
  const reads = readMethods(operations);
  const txn: KeychainClient['txn'] = (steps, limits) => runTxn(operations, steps, limits);
  const modifier = new Modifier({ store: { ...reads, txn }, clock, random, timeoutOf });
  const store = { ...reads, ...writeMethods(operations, modifier), watch };
  const leases = leaseMethods(operations);
  const locks = new Locks({ store, leases, clock });
  const parts = { store, watches, modifier, clock, random, timeoutOf, closed: operations.closed };
  const hold: LeaseClient['hold'] = (ttlSeconds, limits) => locks.hold(ttlSeconds, limits);
  const close = (): void => {
    if (operations.closed.aborted) return;
    for (const part of [locks, watches, operations, cluster]) part.close();
  };
  const client: Omit<KeychainClient, 'json' | 'text'> = {
    ...store,
    ...chainMethods(operations, cluster),
    auth: checkedMethods(authMethods(operations), authSignatures),
    leases: checkedMethods({ ...leases, hold }, leaseSignatures),
    locks: checkedMethods<LockClient>(locks, lockSignatures),
    quotas: checkedMethods(quotaMethods(operations), quotaSignatures),
    usage: usageMethod(operations),
    standby: checkedMethods(standbyMethods(operations), standbySignatures),
    token: (limits) => operations.asUser(async () => login?.token(), limits),
    modify: modifier.modifyFor(rawCodec),
    ...telemetryMethods(operations),
    close,
    [Symbol.asyncDispose]: () => locks.releaseAll().then(close),
  };
  const views: Pick<KeychainClient, 'json' | 'text'> = {
    json: (prefix, schema) => viewOf(parts, new ViewCodec(jsonFormat, prefix, schema)),
    text: (prefix, schema) => viewOf(parts, new ViewCodec(textFormat, prefix, schema)),
  };
  // One object: `entries` and `versions` call the `range` and `history` that an application may have wrapped.
  return Object.assign(client, checkedMethods(client, clientSignatures), views);
}
