import { AuthService } from '../gen/etcdserverpb/auth.js';
import { KVService } from '../gen/etcdserverpb/kv.js';
import { LeaseService } from '../gen/etcdserverpb/lease.js';
import type { Definition } from '../rpc/method.js';
import { authenticate, authStatus, disableAuth, enableAuth } from './auth.js';
import type { Call } from './call.js';
import { compact } from './compact.js';
import { deleteRange } from './delete-range.js';
import type { Piece } from './encoded.js';
import { grantLease, leaseTimeToLive, listLeases, revokeLease } from './lease.js';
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

/** The translation of a call with one request and one response. */
export interface UnaryCall {
  readonly method: Definition;
  /** Throws EtcdError and KeychainError. */
  run(call: Call, request: unknown): Promise<object> | object;
}

/** @param run may answer with the pieces of an encoded response */
export function unary<Request, Response extends object>(
  method: Definition<Request, Response>,
  run: (call: Call, request: Request) => Promise<Response | readonly Piece[]> | Response,
): UnaryCall {
  return { method: method as Definition, run };
}

/** The calls that need nothing but our operations. cluster.ts and lock-calls.ts list the others. */
export const unaryCalls: readonly UnaryCall[] = [
  unary(KVService.range, range),
  unary(KVService.put, put),
  unary(KVService.deleteRange, deleteRange),
  unary(KVService.txn, txn),
  unary(KVService.compact, compact),
  unary(LeaseService.leaseGrant, grantLease),
  unary(LeaseService.leaseRevoke, revokeLease),
  unary(LeaseService.leaseTimeToLive, leaseTimeToLive),
  unary(LeaseService.leaseLeases, listLeases),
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
