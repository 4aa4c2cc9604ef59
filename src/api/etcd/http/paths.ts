import type { MethodDefinition } from '@grpc/grpc-js';
import { AuthService } from '../../../gen/etcdserverpb/auth.js';
import { ClusterService } from '../../../gen/etcdserverpb/cluster.js';
import { KVService } from '../../../gen/etcdserverpb/kv.js';
import { LeaseService } from '../../../gen/etcdserverpb/lease.js';
import { MaintenanceService } from '../../../gen/etcdserverpb/maintenance.js';
import { WatchService } from '../../../gen/etcdserverpb/watch.js';
import { ElectionService } from '../../../gen/v3electionpb/election.js';
import { LockService } from '../../../gen/v3lockpb/lock.js';

type Method = Pick<MethodDefinition<never, never>, 'path'>;

/** The path of each method below /v3/. */
const methods: Readonly<Record<string, Method>> = {
  'kv/range': KVService.range,
  'kv/put': KVService.put,
  'kv/deleterange': KVService.deleteRange,
  'kv/txn': KVService.txn,
  'kv/compaction': KVService.compact,
  'kv/lease/revoke': LeaseService.leaseRevoke,
  'kv/lease/timetolive': LeaseService.leaseTimeToLive,
  'kv/lease/leases': LeaseService.leaseLeases,
  'lease/grant': LeaseService.leaseGrant,
  'lease/revoke': LeaseService.leaseRevoke,
  'lease/timetolive': LeaseService.leaseTimeToLive,
  'lease/leases': LeaseService.leaseLeases,
  'lease/keepalive': LeaseService.leaseKeepAlive,
  watch: WatchService.watch,
  'cluster/member/list': ClusterService.memberList,
  'cluster/member/remove': ClusterService.memberRemove,
  'cluster/member/add': ClusterService.memberAdd,
  'cluster/member/update': ClusterService.memberUpdate,
  'cluster/member/promote': ClusterService.memberPromote,
  'maintenance/downgrade': MaintenanceService.downgrade,
  'maintenance/status': MaintenanceService.status,
  'maintenance/alarm': MaintenanceService.alarm,
  'maintenance/defragment': MaintenanceService.defragment,
  'maintenance/snapshot': MaintenanceService.snapshot,
  'maintenance/hash': MaintenanceService.hash,
  'maintenance/hashkv': MaintenanceService.hashKv,
  'maintenance/transfer-leadership': MaintenanceService.moveLeader,
  'auth/status': AuthService.authStatus,
  'auth/enable': AuthService.authEnable,
  'auth/authenticate': AuthService.authenticate,
  'lock/lock': LockService.lock,
  'lock/unlock': LockService.unlock,
  'election/campaign': ElectionService.campaign,
  'election/proclaim': ElectionService.proclaim,
  'election/leader': ElectionService.leader,
  'election/observe': ElectionService.observe,
  'election/resign': ElectionService.resign,
  'auth/disable': AuthService.authDisable,
  'auth/user/add': AuthService.userAdd,
  'auth/user/get': AuthService.userGet,
  'auth/user/list': AuthService.userList,
  'auth/user/delete': AuthService.userDelete,
  'auth/user/changepw': AuthService.userChangePassword,
  'auth/user/grant': AuthService.userGrantRole,
  'auth/user/revoke': AuthService.userRevokeRole,
  'auth/role/add': AuthService.roleAdd,
  'auth/role/get': AuthService.roleGet,
  'auth/role/list': AuthService.roleList,
  'auth/role/delete': AuthService.roleDelete,
  'auth/role/grant': AuthService.roleGrantPermission,
  'auth/role/revoke': AuthService.roleRevokePermission,
};

export const httpPaths: readonly string[] = Object.keys(methods);

/** The gRPC path of the method that is served below /v3/; undefined: there is none. */
export function methodPath(rest: string): string | undefined {
  return Object.hasOwn(methods, rest) ? methods[rest]?.path : undefined;
}
