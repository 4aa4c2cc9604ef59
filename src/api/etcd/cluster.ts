import { status as grpcStatus } from '@grpc/grpc-js';
import { type Clock, waitAtMost } from '../../base/clock.js';
import {
  ClusterService,
  type Member,
  type MemberListResponse,
  type MemberRemoveResponse,
} from '../../gen/etcdserverpb/cluster.js';
import {
  type DefragmentResponse,
  type HashKVResponse,
  MaintenanceService,
  type MoveLeaderResponse,
  type StatusResponse,
} from '../../gen/etcdserverpb/maintenance.js';
import type { DescribeResponse } from '../../gen/keychaindb/v1/server.js';
import { headOf, nodesOf, servingOf } from '../../model/view.js';
import type { Definition } from '../../rpc/method.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { removeServer } from '../../rpc/retry/remove-server.js';
import { needConfirmedRoot, needRoot, needUser } from './auth.js';
import {
  type EtcdCall,
  etcdVersion,
  memberIdOf,
  storageVersion,
  type Translation,
  translation,
} from './call.js';
import { EtcdError, etcdError } from './errors.js';
import { alarm, hashKeys, spaceOfHead } from './maintenance.js';
import {
  chainAnswers,
  newestRevision,
  newestState,
  serializable,
  stalledWaitMs,
} from './revision.js';
import { type Describe, readingSpares, type ServerDirectory } from './servers.js';

/* The calls that describe the cluster and the asked server. Only MoveLeader and MemberRemove need the chain or a coordinator. */

export interface ClusterOptions {
  readonly clock: Clock;
  /** The node of the asked server; undefined at a separate proxy. */
  readonly node: { readonly id: string; readonly address: string } | undefined;
  /** The operator has named the URLs of this server, so the address that a client has used is not listed. */
  readonly isAdvertised?: boolean;
  readonly describe: Describe;
  readonly directory: ServerDirectory;
  /** Resolves when the node at this address has freed the disk space that its history does not need. */
  reclaim(address: string): Promise<unknown>;
  readonly coordinators: ClusterVerbs;
}

/** Milliseconds that these calls wait for another server before they answer without it. */
const waitMs = 500;
/** Milliseconds that the coordinators may take for a change. */
const changeMs = 5_000;

export function clusterTranslations(options: ClusterOptions): readonly Translation[] {
  return [
    translation(ClusterService.memberList, (call) => listMembers(call, options)),
    translation(MaintenanceService.status, (call) => status(call, options)),
    translation(MaintenanceService.alarm, (call, request) => alarm(call, request, options)),
    translation(MaintenanceService.hashKv, (call, { revision }) =>
      hashOwnKeys(call, revision, options),
    ),
    translation(MaintenanceService.hash, async (call) => {
      const { header, hash } = await hashOwnKeys(call, 0, options);
      return { header, hash };
    }),
    translation(MaintenanceService.defragment, (call) => defragment(call, options)),
    translation(MaintenanceService.moveLeader, (call, { targetID }) =>
      moveLeader(call, targetID, options),
    ),
    translation(ClusterService.memberRemove, (call, { ID }) => removeMember(call, ID, options)),
    refused(
      ClusterService.memberAdd,
      'a server adds itself: start it with `keychaindb server --join PEER_ADDRESS`',
    ),
    refused(
      ClusterService.memberUpdate,
      'a server reports its own address: restart it with `keychaindb server --advertise HOST:PORT`',
    ),
    refused(
      ClusterService.memberPromote,
      'a new server gets its vote when it has caught up: `keychaindb wait --for healthy` waits for that',
    ),
    refused(
      MaintenanceService.downgrade,
      'KeychainDB has its own versions: see "Going back" in docs/upgrade.md, and `keychaindb snapshot save`',
    ),
  ];
}

/** A call for a task that KeychainDB does in another way. */
function refused<Request, Response extends object>(
  method: Definition<Request, Response>,
  advice: string,
): Translation {
  return translation(method, () => {
    const name = method.path.slice(method.path.lastIndexOf('/') + 1);
    throw new EtcdError(grpcStatus.UNIMPLEMENTED, `etcdserver: ${name} is not served; ${advice}`);
  });
}

/**
 * Clients replace their endpoints by the URLs in this list. A client that came through a load balancer or a forwarded port may reach
 * none of the servers' URLs, so the asked server also lists the address that the client has used.
 */
async function listMembers(call: EtcdCall, options: ClusterOptions): Promise<MemberListResponse> {
  await needUser(call);
  const { node, directory, clock } = options;
  const { name, address, hasTls, view } = call.server;
  // A server that has just started knows no other one yet. With a list of itself alone, clients would forget the others.
  if (node !== undefined && view === undefined) throw etcdError('noLeader');
  const scheme = hasTls ? 'https' : 'http';
  const used = `${scheme}://${address}`;
  const member = (id: string, peer: string, urls: readonly string[]): Member => ({
    ID: memberIdOf(id),
    name: id,
    peerURLs: [`${scheme}://${peer}`],
    clientURLs: [...urls],
    // A replica serves all calls, and etcd's clients would skip a learner when they sync their endpoints.
    isLearner: false,
  });
  const servers = nodesOf(view).toSorted((a, b) => (a.id < b.id ? -1 : 1));
  if (node === undefined || !servers.some(({ id }) => id === node.id)) {
    const alone = member(name, node?.address ?? address, [used]);
    return { header: call.header(0), members: [alone] };
  }
  await waitAtMost(clock, call.isStalled ? stalledWaitMs : waitMs, directory.refresh(view));
  const listed = servers.flatMap(({ id }) => directory.urlsOf(id));
  const isListed = listed.includes(used) || listed.includes(used.replace('localhost', '127.0.0.1'));
  const extra = isListed || options.isAdvertised ? [] : [used];
  const members = servers.map(({ id, address: peer }) =>
    id === node.id
      ? member(name, peer, [...extra, ...directory.urlsOf(id)])
      : member(id, peer, directory.urlsOf(id)),
  );
  return { header: call.header(0), members };
}

type OwnState = Omit<DescribeResponse, 'clientUrls'>;

/** A separate proxy has no store. It answers for the head, or for the next node that answers. */
async function ownState(call: EtcdCall, { node, describe }: ClusterOptions): Promise<OwnState> {
  if (node !== undefined) return describe(node);
  const asked = servingOf(call.server.view).map((each) => describe(each).catch(() => undefined));
  for (const answer of asked) {
    const described = await answer;
    if (described !== undefined) return described;
  }
  const { revision, served } = await serializable(call, (how) => newestState(call, how), waitMs);
  const watermark = served?.watermark ?? 0;
  const unknown = { historyFrom: 0, hasReadLease: false, storeBytes: 0, liveBytes: 0 };
  return { ...unknown, revision, watermark, index: watermark };
}

/** A separate proxy asks each serving node and each replica that describes itself. */
async function defragment(call: EtcdCall, options: ClusterOptions): Promise<DefragmentResponse> {
  await needRoot(call);
  const { node, describe, reclaim } = options;
  if (node !== undefined) await reclaim(node.address);
  const { view } = call.server;
  for (const each of node === undefined ? [...servingOf(view), ...readingSpares(view)] : []) {
    if (await describe(each).catch(() => undefined)) await reclaim(each.address);
  }
  return { header: undefined };
}

/** etcd's leader takes the writes, and so does the head. */
async function status(call: EtcdCall, options: ClusterOptions): Promise<StatusResponse> {
  await needUser(call);
  // The strong read comes first: it lets a serving node commit what was acknowledged before this call.
  const [isAnswered, space] = await Promise.all([chainAnswers(call, waitMs), spaceOfHead(options)]);
  const own = await ownState(call, options);
  const head = isAnswered || own.hasReadLease ? headOf(call.server.view) : undefined;
  const header = call.header(own.revision);
  return {
    header,
    version: etcdVersion,
    storageVersion,
    leader: head === undefined ? '0' : memberIdOf(head.id),
    errors: [
      ...(head === undefined ? [etcdError('noLeader').message] : []),
      ...space.alarms.map(({ memberID }) => `memberID:${memberID} alarm:NOSPACE `),
    ],
    raftIndex: own.index,
    raftAppliedIndex: own.watermark,
    raftTerm: header.raftTerm,
    // `etcdctl endpoint status` divides by the size.
    dbSize: Math.max(1, own.storeBytes),
    dbSizeInUse: Math.max(1, own.liveBytes),
    dbSizeQuota: space.quotaBytes,
    isLearner: false,
    downgradeInfo: { enabled: false, targetVersion: '' },
  };
}

/** @param asked the revision to hash; 0: the newest one of the server */
async function hashOwnKeys(
  call: EtcdCall,
  asked: number,
  options: ClusterOptions,
): Promise<HashKVResponse> {
  await needRoot(call);
  await chainAnswers(call, waitMs);
  const own = await ownState(call, options);
  if (asked > own.revision) throw etcdError('future');
  const revision = asked > 0 ? asked : own.revision;
  return {
    header: call.header(own.revision),
    hash: await hashKeys(call, revision, options.node?.id ?? ''),
    // etcd answers -1 until its first compaction.
    compactRevision: own.historyFrom > 1 ? own.historyFrom : -1,
    hashRevision: revision,
  };
}

/** Makes a serving member the head. The others keep their order. */
async function moveLeader(
  call: EtcdCall,
  target: string,
  { coordinators }: ClusterOptions,
): Promise<MoveLeaderResponse> {
  await needConfirmedRoot(call);
  const serving = servingOf(call.server.view).map(({ id }) => id);
  const head = serving.find((id) => memberIdOf(id) === target);
  if (head === undefined) throw etcdError('badTransferee');
  const ids = [head, ...serving.filter((id) => id !== head)];
  await coordinators.reorderChain({ ids, expectedEpoch: 0 }, changeMs);
  return { header: call.header(await newestRevision(call)) };
}

async function removeMember(
  call: EtcdCall,
  target: string,
  options: ClusterOptions,
): Promise<MemberRemoveResponse> {
  await needConfirmedRoot(call);
  const { members } = await listMembers(call, options);
  const { coordinators } = options;
  // A removal that was interrupted has left the coordinator.
  const voters = Object.keys((await coordinators.status(changeMs)).members);
  const ids = [...nodesOf(call.server.view).map(({ id }) => id), ...voters];
  const id = ids.find((each) => memberIdOf(each) === target);
  if (id === undefined) throw etcdError('memberNotFound');
  await removeServer(coordinators, id, changeMs);
  return { header: call.header(0), members: members.filter(({ ID }) => ID !== target) };
}
