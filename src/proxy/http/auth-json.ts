import { keyAlone, type Range } from '../../auth/need.js';
import { toBase64 } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { keyRangeOf } from '../../data/key-range.js';
import { Access, type AuthChange, type Permission } from '../../gen/keychaindb/v1/auth.js';
import type { GetAuthResponse } from '../../gen/keychaindb/v1/kv.js';
import { isObject, type JsonObject, keyField, textField } from './http-fields.js';
import { servedJson } from './json.js';
import { namedKeysField } from './txn-json.js';

type Change = NonNullable<AuthChange['change']>;

const accesses: Readonly<Record<string, Access>> = {
  read: Access.READ,
  write: Access.WRITE,
  both: Access.READ_WRITE,
};

/** The changes that a request may name, by their names. */
const changes: Readonly<Record<string, (fields: JsonObject) => Change>> = {
  addUser: (fields) => ({ $case: 'addUser', value: named(fields) }),
  removeUser: (fields) => ({ $case: 'removeUser', value: { name: textField(fields, 'name') } }),
  setPassword: (fields) => ({ $case: 'setPassword', value: named(fields) }),
  grantRole: (fields) => ({ $case: 'grantRole', value: ofUser(fields) }),
  revokeRole: (fields) => ({ $case: 'revokeRole', value: ofUser(fields) }),
  addRole: (fields) => ({ $case: 'addRole', value: { name: textField(fields, 'name') } }),
  removeRole: (fields) => ({ $case: 'removeRole', value: { name: textField(fields, 'name') } }),
  grantPermission: (fields) => {
    const access = accesses[textField(fields, 'access')] ?? Access.UNSPECIFIED;
    const permission = { access, ...rangeIn(fields) };
    return { $case: 'grantPermission', value: { role: textField(fields, 'role'), permission } };
  },
  revokePermission: (fields) => {
    const role = textField(fields, 'role');
    return { $case: 'revokePermission', value: { role, ...rangeIn(fields) } };
  },
  enable: () => ({ $case: 'enable', value: { tokenKey: new Uint8Array(0) } }),
  disable: () => ({ $case: 'disable', value: {} }),
};

/** `{"addUser":{"name":"ann","password":"…"}}` */
export function authChangeOf(body: JsonObject): Change {
  const [[name, fields] = ['', undefined], ...others] = Object.entries(body);
  const read = Object.hasOwn(changes, name) ? changes[name] : undefined;
  if (read !== undefined && isObject(fields) && others.length === 0) return read(fields);
  const message = `a change is one of ${Object.keys(changes).join(', ')}, with an object`;
  throw new KeychainError('BAD_REQUEST', message, { field: name });
}

function named(fields: JsonObject) {
  const name = textField(fields, 'name');
  if (fields['password'] === undefined) return { name, password: undefined };
  return { name, password: { text: textField(fields, 'password'), hash: undefined } };
}

function ofUser(fields: JsonObject) {
  return { user: textField(fields, 'user'), role: textField(fields, 'role') };
}

/** A key, or a range as in transactions. */
function rangeIn(fields: JsonObject): Range {
  const isKey = 'key' in fields || 'keyBase64' in fields;
  return isKey ? keyAlone(keyField(fields)) : keyRangeOf(namedKeysField(fields, 'permission'));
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
