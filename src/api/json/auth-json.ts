import { toBase64 } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import type { Permission } from '../../gen/keychaindb/v1/auth.js';
import type { GetAuthResponse } from '../../gen/keychaindb/v1/kv.js';
import type { UsersChange } from '../../model/auth/change.js';
import { accesses, keyAlone, type Range } from '../../model/auth/need.js';
import { checkedRangeOf } from '../../model/operations/key-range.js';
import { badRequest, type KeyJson, keyField } from './fields.js';
import { servedJson } from './json.js';
import type { AuthChangeJson, KeysJson } from './schemas.js';
import { namedKeysField } from './txn-json.js';

/** The schema lets the body have exactly one field: `{"addUser":{"name":"ann","password":"…"}}`. */
export function authChangeOf(body: AuthChangeJson): UsersChange {
  if (body.addUser) return { $case: 'addUser', value: withPassword(body.addUser) };
  if (body.removeUser) return { $case: 'removeUser', value: body.removeUser };
  if (body.setPassword) return { $case: 'setPassword', value: withPassword(body.setPassword) };
  if (body.grantRole) return { $case: 'grantRole', value: body.grantRole };
  if (body.revokeRole) return { $case: 'revokeRole', value: body.revokeRole };
  if (body.addRole) return { $case: 'addRole', value: body.addRole };
  if (body.removeRole) return { $case: 'removeRole', value: body.removeRole };
  if (body.grantPermission) {
    const { role, access, ...keys } = body.grantPermission;
    const permission = { access: accesses[access], ...rangeIn(keys) };
    return { $case: 'grantPermission', value: { role, permission } };
  }
  if (body.revokePermission) {
    const { role, ...keys } = body.revokePermission;
    return { $case: 'revokePermission', value: { role, ...rangeIn(keys) } };
  }
  if (body.enable) return { $case: 'enable', value: { tokenKey: new Uint8Array(0) } };
  if (body.rotate) return { $case: 'rotate', value: { tokenKey: new Uint8Array(0) } };
  if (body.disable) return { $case: 'disable', value: {} };
  throw new KeychainError('INTERNAL', `the change ${Object.keys(body)} has no reader`);
}

function withPassword({ name, password: text }: { name: string; password?: string }) {
  return { name, password: text === undefined ? undefined : { text, hash: undefined } };
}

/** A key, or a range as in transactions. */
function rangeIn(fields: KeyJson & KeysJson): Range {
  const isKey = 'key' in fields || 'keyBase64' in fields;
  const end = Object.keys(fields).find((name) => /^(prefix|from|to)/.test(name));
  if (isKey && end !== undefined) throw badRequest(end, 'it stands beside key: send one of them');
  return isKey ? keyAlone(keyField(fields)) : checkedRangeOf(namedKeysField(fields, 'permission'));
}

export function authJson(response: GetAuthResponse): string {
  const { enabled, authRevision, caller, isRoot, users, roles, revision, served } = response;
  const all = roles.map(({ name, permissions }) => {
    return { name, permissions: permissions.map(permissionFields) };
  });
  const shown = { enabled, authRevision: String(authRevision), caller, isRoot, users, roles: all };
  const text = JSON.stringify({ ...shown, revision: String(revision) });
  return `${text.slice(0, -1)},"served":${servedJson(served)}}`;
}

function permissionFields({ access, from, to }: Permission) {
  const [name] = Object.entries(accesses).find(([, each]) => each === access) ?? [''];
  return { access: name, from: toBase64(from), to: to === undefined ? null : toBase64(to) };
}
