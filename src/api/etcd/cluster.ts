import { status as grpcStatus } from '@grpc/grpc-js';
import {
  type DefragmentResponse,
  type HashKVResponse,
  MaintenanceService,
  type MoveLeaderResponse,
  type StatusResponse,
} from '../../gen/etcdserverpb/maintenance.js';
import type { DescribeResponse } from '../../gen/keychaindb/v1/server.js';
import { memberNumberIn } from '../../model/etcd-numbers.js';
import { headOf, nodesOf, servingOf } from '../../model/view.js';
import type { Definition } from '../../rpc/method.js';
import { needConfirmedRoot, needRoot, needUser } from './auth.js';
import {
  type EtcdCall,
  etcdVersion,
  storageVersion,
  type Translation,
  translation,
} from './call.js';
import { EtcdError, etcdError } from './errors.js';
import { alarm, hashKeys, spaceOfHead } from './maintenance.js';
import { changeMs, type MemberOptions, memberTranslations, waitMs } from './members.js';
import { chainAnswers, newestRevision, newestState, strongOrOld } from './revision.js';
import { type Describe, readingSpares } from './servers.js';

/* The calls that describe the cluster and the asked server. Only MoveLeader and the changes of members need the chain or a coordinator. */

export interface ClusterOptions extends MemberOptions {
  readonly describe: Describe;
  /** Resolves when the node at this address has freed the disk space that its history does not need. */
  reclaim(address: string): Promise<unknown>;
}

export function clusterTranslations(options: ClusterOptions): readonly Translation[] {
  return [
    ...memberTranslations(options),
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

type OwnState = Omit<DescribeResponse, 'clientUrls'>;

/** A separate proxy has no store. It answers for the head, or for the next node that answers. */
async function ownState(call: EtcdCall, { node, describe }: ClusterOptions): Promise<OwnState> {
  if (node !== undefined) return describe(node);
  const asked = servingOf(call.server.view).map((each) => describe(each).catch(() => undefined));
  for (const answer of asked) {
    const described = await answer;
    if (described !== undefined) return described;
  }
  const { revision, served } = await strongOrOld(call, (how) => newestState(call, how), waitMs);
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
    leader: head === undefined ? '0' : memberNumberIn(call.server.view, head.id),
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
    isLearner: nodesOf(call.server.view).some(
      ({ id, learner }) => learner && id === options.node?.id,
    ),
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
  const head = serving.find((id) => memberNumberIn(call.server.view, id) === target);
  if (head === undefined) throw etcdError('badTransferee');
  const ids = [head, ...serving.filter((id) => id !== head)];
  await coordinators.reorderChain({ ids, expectedEpoch: 0 }, changeMs);
  return { header: call.header(await newestRevision(call)) };
}
