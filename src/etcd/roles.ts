import { equalBytes, noBytes } from '../base/bytes.js';
import { type Permission as Shown, Permission_Type as Type } from '../gen/authpb/auth.js';
import type {
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthRoleDeleteRequest,
  AuthRoleDeleteResponse,
  AuthRoleGetRequest,
  AuthRoleGetResponse,
  AuthRoleGrantPermissionRequest,
  AuthRoleGrantPermissionResponse,
  AuthRoleListResponse,
  AuthRoleRevokePermissionRequest,
  AuthRoleRevokePermissionResponse,
} from '../gen/etcdserverpb/auth.js';
import { Access, type Permission } from '../gen/keychaindb/v1/auth.js';
import { changeAuth, readAllAuth, readAuth } from './auth.js';
import type { Call } from './call.js';
import { etcdError } from './errors.js';
import { type AskedKeys, isEmptyRange, rangeOf } from './keys.js';

const accesses = new Map([
  [Type.READ, Access.READ],
  [Type.WRITE, Access.WRITE],
  [Type.READWRITE, Access.READ_WRITE],
] as const);

export async function addRole(
  call: Call,
  { name }: AuthRoleAddRequest,
): Promise<AuthRoleAddResponse> {
  if (name === '') throw etcdError('roleEmpty');
  return changeAuth(call, { $case: 'addRole', value: { name } });
}

export async function getRole(
  call: Call,
  { role }: AuthRoleGetRequest,
): Promise<AuthRoleGetResponse> {
  const { revision, roles } = await readAuth(call, { role });
  return { header: call.header(revision), perm: (roles[0]?.permissions ?? []).map(shown) };
}

export async function listRoles(call: Call): Promise<AuthRoleListResponse> {
  const { revision, roles } = await readAllAuth(call);
  return { header: call.header(revision), roles: roles.map(({ name }) => name) };
}

export function deleteRole(
  call: Call,
  { role: name }: AuthRoleDeleteRequest,
): Promise<AuthRoleDeleteResponse> {
  return changeAuth(call, { $case: 'removeRole', value: { name } });
}

export async function grantPermission(
  call: Call,
  { name: role, perm }: AuthRoleGrantPermissionRequest,
): Promise<AuthRoleGrantPermissionResponse> {
  if (perm === undefined) throw etcdError('permissionMissing');
  const permission = permissionOf(perm);
  return changeAuth(call, { $case: 'grantPermission', value: { role, permission } });
}

export function permissionOf(perm: Shown): Permission {
  return { access: accesses.get(perm.permType) ?? Access.UNSPECIFIED, ...keysOf(perm) };
}

export async function revokePermission(
  call: Call,
  { role, ...keys }: AuthRoleRevokePermissionRequest,
): Promise<AuthRoleRevokePermissionResponse> {
  return changeAuth(call, { $case: 'revokePermission', value: { role, ...keysOf(keys) } });
}

/** etcd refuses permissions without a key. */
function keysOf(asked: AskedKeys): Pick<Permission, 'from' | 'to'> {
  if (isEmptyRange(asked)) throw etcdError('authMisuse');
  const { from, to } = rangeOf(asked);
  return { from, to: to.byteLength === 0 ? undefined : to };
}

function shown({ access, from: key, to }: Permission): Shown {
  const [permType = Type.READ] = [...accesses].find(([, each]) => each === access) ?? [];
  if (to === undefined) return { permType, key, rangeEnd: Uint8Array.of(0) };
  const isOneKey = equalBytes(to, rangeOf({ key, rangeEnd: noBytes }).to);
  return { permType, key, rangeEnd: isOneKey ? noBytes : to };
}
