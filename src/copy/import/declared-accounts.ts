import * as Type from 'typebox';
import { KeychainError } from '../../base/errors.js';
import { checked } from '../../base/json-input.js';
import type { AuthClient } from '../../client/keychain-client.js';
import { permissionOf } from '../../client/methods.js';
import type { Permission } from '../../gen/keychaindb/v1/auth.js';
import { Access } from '../../gen/keychaindb/v1/auth.js';
import { loginKeyOf } from '../../model/auth/bcrypt.js';
import { everyKey } from '../../model/auth/need.js';
import { saltOf, whyNoLogin } from '../../model/auth/password.js';
import { fromState, noUsers, rootName, type Users } from '../../model/auth/users.js';
import { namesOf, overlaps } from '../../model/operations/key-range.js';
import { merged, setRole, setUser } from './accounts.js';
import type { Accounts } from './source.js';

/* `keychaindb auth apply`: users and roles from a file. A second run changes nothing, so a failed one can be repeated. */

const closed = { additionalProperties: false };
const text = Type.Optional(Type.String());
const access = Type.Union([
  Type.Literal('read'),
  Type.Literal('write'),
  Type.Literal('both'),
  Type.Literal('readwrite'),
]);
const permission = Type.Object({ access, key: text, prefix: text, from: text, to: text }, closed);
const user = Type.Object({ roles: Type.Array(Type.String()), passwordFile: text }, closed);
const declaration = Type.Object(
  {
    users: Type.Record(Type.String(), user),
    roles: Type.Optional(Type.Record(Type.String(), Type.Array(permission))),
  },
  closed,
);

/** Checks the content of a file, and reads its passwords. Rejects with BAD_REQUEST. */
export async function declaredAccounts(
  content: unknown,
  readPassword: (file: string) => Promise<string>,
): Promise<Accounts> {
  const { users, roles = {} } = checked(declaration, content);
  if (users[rootName]?.roles.includes(rootName) !== true) {
    throw new KeychainError(
      'BAD_REQUEST',
      'users: add the user root with the role root, or nobody could change users',
    );
  }
  const declared = Object.entries(users).map(async ([name, { roles: granted, passwordFile }]) => {
    const unknown = granted.find((role) => role !== rootName && !Object.hasOwn(roles, role));
    if (unknown !== undefined) {
      throw new KeychainError('BAD_REQUEST', `users.${name}: add the role ${unknown} to "roles"`);
    }
    const password = passwordFile === undefined ? undefined : await readPassword(passwordFile);
    return { name, roles: [...new Set(granted)], password };
  });
  return {
    isEnabled: true,
    users: await Promise.all(declared),
    roles: Object.entries(roles).map(([name, all]) => ({
      name,
      permissions: all.map((each) => declaredPermission(name, each)),
    })),
  };
}

/** A forgotten line must not open all keys. */
function declaredPermission(
  role: string,
  { access, ...keys }: Type.Static<typeof permission>,
): Permission {
  const ways = [keys.key, keys.prefix, keys.from ?? keys.to].filter((way) => way !== undefined);
  const isHalf = (keys.from === undefined) !== (keys.to === undefined);
  if (ways.length === 1 && !isHalf) return permissionOf(access, keys);
  const message = `roles.${role}: a permission needs one of key, prefix, or from and to; the prefix "" covers all keys, and to: "" is an open end`;
  throw new KeychainError('BAD_REQUEST', message);
}

/**
 * Gives the declared users and roles exactly the declared rights. A user without a declared password keeps the present one.
 * `prune` also removes all other users and roles. `hasCertificate`: the caller has one, so root may log in without a password.
 */
export async function applyAccounts(
  wanted: Accounts,
  target: AuthClient,
  { prune, hasCertificate }: { readonly prune: boolean; readonly hasCertificate: boolean },
): Promise<void> {
  const { saved } = await target.save();
  const here = saved === undefined ? noUsers : fromState(saved);
  const { caller, users } = await target.status();
  const hasPassword =
    wanted.users.some(({ name, password }) => name === rootName && password !== undefined) ||
    users.some(({ name, hasPassword }) => name === rootName && hasPassword);
  if (wanted.isEnabled && !here.enabled && !hasPassword && !hasCertificate) {
    const message = `${rootName} could never log in, so nothing was changed: give it a passwordFile, or run this with a certificate (--cert)`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const own = wanted.users.find(({ name }) => name === caller);
  if (here.enabled && (own === undefined ? prune : !own.roles.includes(rootName))) {
    const message = `${caller} would lose the role root halfway, so nothing was changed: run this as root`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  for (const name of prune ? undeclared(here.users, wanted.users) : [])
    await target.removeUser(name);
  await setRights(wanted, target, here);
  for (const name of prune ? undeclared(here.roles, wanted.roles) : [])
    await target.removeRole(name);
  // A new password ends the logins of its user, so the caller's comes last.
  for (const { name, password } of wanted.users.toSorted(
    (a, b) => Number(a === own) - Number(b === own),
  )) {
    if (password !== undefined && (await hasOtherPassword(here, name, password)))
      await target.setPassword(name, password);
  }
  if (wanted.isEnabled && !here.enabled) await target.enable();
}

/**
 * A right may move from one role to another, and the cluster takes one change at a time. So the rights go in three steps: revoke what
 * carries no right that stays, grant all that is new, and revoke the rest. The first step keeps a user who changes roles from gaining
 * what the old role gets, or what the new one loses.
 */
async function setRights(wanted: Accounts, target: AuthClient, here: Users): Promise<void> {
  const roles = new Map([...here.roles].map(([name, role]) => [name, role.permissions]));
  const users = new Map([...here.users].map(([name, user]) => [name, user.roles]));
  const kept = bridgingRights(wanted, here);
  const widened: Rights = {
    roles: wanted.roles.map((role, at) => ({
      ...role,
      permissions: [...role.permissions, ...(kept.roles[at]?.permissions ?? [])],
    })),
    users: wanted.users.map((user, at) => ({
      ...user,
      roles: [...new Set([...user.roles, ...(kept.users[at]?.roles ?? [])])],
    })),
  };
  for (const step of [kept, widened, wanted]) {
    for (const role of step.roles) {
      await setRole(target, role, roles.get(role.name));
      roles.set(role.name, merged(role.permissions));
    }
    for (const user of step.users) {
      await setUser(target, user, users.get(user.name));
      users.set(user.name, user.roles);
    }
  }
}

type Rights = Pick<Accounts, 'users' | 'roles'>;

/** The declared users and roles, with those of their present rights that overlap a right which the same user will have. */
function bridgingRights(wanted: Accounts, here: Users): Rights {
  const all = [{ access: Access.READ_WRITE, ...everyKey }];
  const roles = new Map(wanted.roles.map(({ name, permissions }) => [name, permissions]));
  const users = new Map(wanted.users.map((user) => [user.name, user.roles]));
  const now = (role: string): readonly Permission[] =>
    role === rootName ? all : (here.roles.get(role)?.permissions ?? []);
  const later = (role: string): readonly Permission[] =>
    role === rootName ? all : (roles.get(role) ?? now(role));
  const overlapsAny = ({ from, to }: Permission, others: readonly Permission[]): boolean =>
    others.some((other) =>
      overlaps(namesOf({ from, to }), namesOf({ from: other.from, to: other.to })),
    );
  return {
    roles: wanted.roles.map(({ name }) => {
      const holders = [...here.users.values()].filter((user) => user.roles.includes(name));
      const staying = [
        ...new Set([name, ...holders.flatMap((user) => users.get(user.name) ?? user.roles)]),
      ].flatMap(later);
      const present = here.roles.get(name)?.permissions ?? [];
      return { name, permissions: present.filter((each) => overlapsAny(each, staying)) };
    }),
    users: wanted.users.map((user) => {
      const staying = user.roles.flatMap(later);
      const bridges = (role: string): boolean =>
        user.roles.includes(role) || now(role).some((each) => overlapsAny(each, staying));
      return { ...user, roles: here.users.get(user.name)?.roles.filter(bridges) ?? [] };
    }),
  };
}

function undeclared(
  present: ReadonlyMap<string, unknown>,
  declared: readonly { readonly name: string }[],
): readonly string[] {
  const kept = new Set([rootName, ...declared.map(({ name }) => name)]);
  return [...present.keys()].filter((name) => !kept.has(name));
}

async function hasOtherPassword(here: Users, name: string, password: string): Promise<boolean> {
  if (!here.users.has(name)) return false;
  return whyNoLogin(here, name, await loginKeyOf(password, saltOf(here, name))) !== undefined;
}
