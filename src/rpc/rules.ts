import type { MethodDefinition } from '@grpc/grpc-js';
import { ArchiveService } from '../gen/keychaindb/v1/archive.js';
import { ChainService } from '../gen/keychaindb/v1/chain.js';
import { CoordinatorService } from '../gen/keychaindb/v1/coordinator.js';
import { KeyExchangeService } from '../gen/keychaindb/v1/key.js';
import { KVService } from '../gen/keychaindb/v1/kv.js';
import { type RaftMessage, RaftService } from '../gen/keychaindb/v1/raft.js';
import { RecoveryService } from '../gen/keychaindb/v1/recovery.js';
import { ServerService } from '../gen/keychaindb/v1/server.js';
import { TelemetryService } from '../gen/keychaindb/v1/telemetry.js';
import type { CertifiedRole } from './identity.js';
import { viewChanges } from './view-changes.js';

/** The callers of a method, and the name that the messages of a stream must carry. */
export interface Rule {
  /** Callers with one of these roles may call it at every address. */
  readonly callers: readonly CertifiedRole[];
  /** At an address for clients, every client may call it. */
  readonly isForClients?: true;
  /** An address may count it among the calls for clients, as etcd does. With users, the method itself demands root. */
  readonly isForInstallers?: true;
  /** No certificate is needed at any address. */
  readonly isPublic?: true;
  /** At an address for clients the chain is asked whether the caller is an operator. */
  readonly isForOperators?: true;
  /** Only our own processes call it, so every call has a handshake. */
  readonly isInternal?: true;
  /** The call has no handshake, so processes of other clusters get an answer (R36). */
  readonly crossesClusters?: true;
  /** It is made without the cluster key, and a closed process answers it (K2). */
  readonly isKeyless?: true;
  /** A dialer talks only to a process with one of these roles. */
  readonly answerers: readonly CertifiedRole[];
  /** A node may make this call only for itself: the request names it. */
  readonly ofNode?: (request: unknown) => string;
  /** The id in a message of the caller, and of the process that answers: it must be the id in the certificate. Undefined: the message is empty. */
  readonly callerIn?: (message: unknown) => string | undefined;
  readonly answererIn?: (message: unknown) => string | undefined;
}

interface Parts<Up, Down> extends Omit<Rule, 'callerIn' | 'answererIn' | 'answerers' | 'ofNode'> {
  readonly ofNode?: (request: Up) => string;
  readonly answerers?: readonly CertifiedRole[];
  readonly callerIn?: (message: Up) => string | undefined;
  readonly answererIn?: (message: Down) => string | undefined;
}

const answerersDefault: readonly CertifiedRole[] = ['coordinator', 'proxy'];

function rule<Up, Down>(
  { path }: MethodDefinition<Up, Down>,
  { answerers = answerersDefault, ...parts }: Parts<Up, Down>,
): readonly [string, Rule] {
  // The types meet again at the method, which has one pair of types.
  return [path, { ...(parts as Omit<Rule, 'answerers'>), answerers }];
}

interface OfNode {
  readonly header: { readonly from: { readonly id: string } | undefined } | undefined;
  readonly message?: unknown;
}

function senderOf({ header, message }: OfNode): string | undefined {
  return header === undefined && message === undefined ? undefined : (header?.from?.id ?? '');
}

function voterOf({ from, term, message }: RaftMessage): string | undefined {
  return from === '' && term === 0 && message === undefined ? undefined : from;
}

const forData = {
  callers: ['proxy', 'operator'],
  isForClients: true,
  answerers: ['node'],
} as const;
const forStatus = {
  callers: ['coordinator', 'node', 'proxy', 'operator'],
  isForClients: true,
} as const;
/** Proxies pass the verbs of operators on. A separate coordinator adds and replaces itself. */
const forOperators = {
  callers: ['coordinator', 'proxy', 'operator'],
  isForOperators: true,
} as const;
const betweenCoordinators = {
  callers: ['coordinator'],
  answerers: ['coordinator'],
  isInternal: true,
} as const;
const betweenNodes = {
  callers: ['node'],
  answerers: ['node'],
  isInternal: true,
  callerIn: senderOf,
  answererIn: senderOf,
} as const;

const forKeys = {
  callers: ['coordinator', 'node', 'proxy'],
  answerers: ['coordinator', 'node'],
  crossesClusters: true,
  isKeyless: true,
} as const;

const ofViewChanges: Rule = { ...forOperators, answerers: answerersDefault };

/** One rule for each call of our own services. A call without a rule is refused (test/rpc/access.test.ts). */
const rules: ReadonlyMap<string, Rule> = new Map([
  rule(ChainService.follow, betweenNodes),
  rule(ChainService.peer, betweenNodes),
  rule(ChainService.probe, {
    callers: ['node'],
    answerers: ['node'],
    isInternal: true,
    callerIn: ({ from }) => from || undefined,
  }),
  rule(ChainService.inspect, { callers: ['operator'], answerers: ['node'], isInternal: true }),
  rule(ServerService.recentChanges, { callers: ['proxy', 'operator'], answerers: ['coordinator'] }),
  rule(ServerService.relay, { callers: ['proxy'], answerers: ['node'], isInternal: true }),
  rule(ServerService.reclaim, { callers: ['proxy', 'operator'], answerers: ['node'] }),
  rule(ServerService.erase, { callers: ['proxy', 'operator'], answerers: ['node'] }),
  rule(ServerService.eraseArchive, { callers: ['proxy', 'operator'], answerers: ['node'] }),
  rule(ServerService.archiveProgress, { callers: ['node'], answerers: ['node'] }),
  rule(ServerService.describe, { callers: ['proxy', 'operator'], answerers: ['node'] }),

  rule(RaftService.messages, { ...betweenCoordinators, callerIn: voterOf, answererIn: voterOf }),
  rule(RaftService.prepareRecords, betweenCoordinators),
  rule(RaftService.meet, { ...betweenCoordinators, crossesClusters: true, isKeyless: true }),

  rule(KeyExchangeService.getKey, forKeys),
  rule(KeyExchangeService.getPublicKey, forKeys),

  rule(CoordinatorService.heartbeat, {
    callers: ['node'],
    answerers: ['coordinator'],
    isInternal: true,
    // A heartbeat without an id belongs to no member.
    callerIn: ({ id }) => id || undefined,
  }),
  rule(CoordinatorService.hello, betweenCoordinators),
  rule(CoordinatorService.watchViews, forStatus),
  rule(CoordinatorService.getMembers, forStatus),
  rule(CoordinatorService.chainStatus, forStatus),
  rule(CoordinatorService.clusterStatus, forStatus),
  rule(CoordinatorService.snapshotCluster, forOperators),
  rule(CoordinatorService.removeMember, forOperators),
  ...viewChanges.map((name) => [CoordinatorService[name].path, ofViewChanges] as const),
  // This replaces the rule above: a node that ends leaves the chain first.
  rule(CoordinatorService.drainMember, { ...forOperators, ofNode: ({ id }) => id }),
  rule(CoordinatorService.joinCluster, forOperators),
  rule(CoordinatorService.removeFromCluster, forOperators),
  rule(CoordinatorService.transferLeadership, forOperators),

  rule(RecoveryService.survey, { callers: ['coordinator'], crossesClusters: true }),
  rule(RecoveryService.recover, forOperators),

  rule(ArchiveService.takeSnapshot, { ...forOperators, answerers: ['node', 'proxy'] }),
  rule(ArchiveService.erase, { ...forOperators, answerers: ['proxy'] }),
  rule(ArchiveService.listTimelines, { ...forStatus, answerers: ['node', 'proxy'] }),

  rule(TelemetryService.getTrace, forOperators),
  rule(TelemetryService.setLogLevel, forOperators),
  rule(TelemetryService.getLoad, { ...forOperators, answerers: ['coordinator', 'node', 'proxy'] }),

  rule(KVService.get, forData),
  rule(KVService.range, forData),
  rule(KVService.history, forData),
  rule(KVService.put, forData),
  rule(KVService.delete, forData),
  rule(KVService.txn, forData),
  rule(KVService.compact, forData),
  rule(KVService.watch, forData),
  rule(KVService.session, forData),
  rule(KVService.grantLease, forData),
  rule(KVService.revokeLease, forData),
  rule(KVService.keepLeaseAlive, forData),
  rule(KVService.getLease, forData),
  rule(KVService.listLeases, forData),
  rule(KVService.login, forData),
  rule(KVService.logout, forData),
  rule(KVService.getSalt, forData),
  rule(KVService.getAuth, forData),
  rule(KVService.changeAuth, forData),
  rule(KVService.usage, forData),
  rule(KVService.changeQuota, forData),
  rule(KVService.listQuotas, forData),
  rule(KVService.replay, forData),
  rule(KVService.changeStandby, forData),
]);

const ofEtcd: Rule = { callers: ['operator'], isForClients: true, answerers: ['proxy'] };
const ofEtcdForOperators: Rule = {
  callers: ['operator'],
  isForInstallers: true,
  answerers: ['proxy'],
};
const changesCluster =
  /^\/etcdserverpb\.(Maintenance\/MoveLeader|Cluster\/Member(Add|Promote|Update|Remove))$/;

/** Health checks: the programs that make them seldom have a certificate. */
export const forAnybody: Rule = { callers: [], isPublic: true, answerers: [] };
/** Calls that need no role: metrics, reflection, and the routes that stand for no method of an operator. */
export const forClients: Rule = { callers: [], isForClients: true, answerers: [] };

export function isOfEtcd(path: string): boolean {
  return /^\/(etcdserverpb|v3lockpb|v3electionpb)\./.test(path);
}

/** Undefined: with TLS nobody may make this call. @param path of the gRPC method */
export function ruleFor(path: string): Rule | undefined {
  if (path.startsWith('/grpc.health.v1.')) return forAnybody;
  if (path.startsWith('/grpc.reflection.')) return forClients;
  // etcd's API is served only at addresses for clients.
  if (isOfEtcd(path)) return changesCluster.test(path) ? ofEtcdForOperators : ofEtcd;
  return rules.get(path);
}
