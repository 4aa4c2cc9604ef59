import type { MethodDefinition } from '@grpc/grpc-js';
import { AuthService } from '../gen/etcdserverpb/auth.js';
import { KVService } from '../gen/etcdserverpb/kv.js';
import { LeaseService } from '../gen/etcdserverpb/lease.js';
import { MaintenanceService } from '../gen/etcdserverpb/maintenance.js';
import { authenticate, authStatus, disableAuth, enableAuth } from './auth.js';
import type { Call } from './call.js';
import { compact } from './compact.js';
import { deleteRange } from './delete-range.js';
import { joined, lengthOf, type Piece } from './encoded.js';
import { etcdError } from './errors.js';
import { grantLease, leaseTimeToLive, listLeases, revokeLease } from './lease.js';
import { alarm } from './maintenance.js';
import { put } from './put.js';
import { range } from './range.js';
import {
  addRole,
  deleteRole,
  getRole,
  grantPermission,
  listRoles,
  revokePermission,
} from './roles.js';
import { txn } from './txn.js';
import {
  addUser,
  changePassword,
  deleteUser,
  getUser,
  grantRole,
  listUsers,
  revokeRole,
} from './users.js';

/** Bytes of an answer that is put together in memory. */
export const answerBytesMax = 64 << 20;

/** A call with one request and one answer. */
export interface UnaryCall {
  readonly method: MethodDefinition<unknown, unknown>;
  /** Throws EtcdError and KeychainError. */
  run(call: Call, request: unknown): Promise<unknown>;
}

/** The compiler can't tell that the methods in a list belong to their own translations, so it looks at each one here. */
export function unary<Request, Response>(
  method: MethodDefinition<Request, Response>,
  run: (call: Call, request: Request) => Promise<Response> | Response,
): UnaryCall {
  return {
    method: method as MethodDefinition<unknown, unknown>,
    run: async (call, request) => run(call, request as Request),
  };
}

/** A call whose answer may come in pieces, for a transport that sends whole messages. */
function whole<Request, Response extends { readonly header: unknown }>(
  method: MethodDefinition<Request, Response>,
  run: (call: Call, request: Request) => Promise<Response | readonly Piece[]>,
): UnaryCall {
  return unary(method, async (call, request) => {
    const answer = await run(call, request);
    if ('header' in answer) return answer;
    if (lengthOf(answer) > answerBytesMax) throw etcdError('answerTooLarge');
    return method.responseDeserialize(await joined(answer));
  });
}

/** The calls that need nothing but our operations. cluster.ts and lock-calls.ts list the others. */
export const unaryCalls: readonly UnaryCall[] = [
  whole(KVService.range, range),
  unary(KVService.put, put),
  whole(KVService.deleteRange, deleteRange),
  whole(KVService.txn, txn),
  unary(KVService.compact, compact),
  unary(LeaseService.leaseGrant, grantLease),
  unary(LeaseService.leaseRevoke, revokeLease),
  unary(LeaseService.leaseTimeToLive, leaseTimeToLive),
  unary(LeaseService.leaseLeases, listLeases),
  unary(MaintenanceService.alarm, alarm),
  unary(AuthService.authStatus, authStatus),
  unary(AuthService.authenticate, authenticate),
  unary(AuthService.authEnable, enableAuth),
  unary(AuthService.authDisable, disableAuth),
  unary(AuthService.userAdd, addUser),
  unary(AuthService.userGet, getUser),
  unary(AuthService.userList, listUsers),
  unary(AuthService.userDelete, deleteUser),
  unary(AuthService.userChangePassword, changePassword),
  unary(AuthService.userGrantRole, grantRole),
  unary(AuthService.userRevokeRole, revokeRole),
  unary(AuthService.roleAdd, addRole),
  unary(AuthService.roleGet, getRole),
  unary(AuthService.roleList, listRoles),
  unary(AuthService.roleDelete, deleteRole),
  unary(AuthService.roleGrantPermission, grantPermission),
  unary(AuthService.roleRevokePermission, revokePermission),
];
