import t from 'tap';
import { KeychainError } from '../../../src/base/errors.js';
import { Access } from '../../../src/gen/keychaindb/v1/auth.js';
import { decideChange, grantsMax, usersBytesMax } from '../../../src/model/auth/change.js';
import { fromState, toState, type Users } from '../../../src/model/auth/users.js';
import {
  addRole,
  addUser,
  after,
  bytes,
  type Change,
  enable,
  grantRole,
  usersAfter,
} from './support.js';

function reason(users: Users, change: Change): string {
  const decided = decideChange(users, change);
  return decided instanceof KeychainError ? decided.reason : 'applied';
}

t.test('users can be needed only if the user root has the role root', async (t) => {
  const root = usersAfter(addUser('root'));
  t.equal(reason(usersAfter(), enable), 'ROOT_NEEDED');
  t.equal(reason(root, enable), 'ROOT_NEEDED');
  const on = after(after(root, grantRole('root', 'root')), enable);
  t.ok(on.enabled);
  for (const change of [
    { $case: 'removeUser', value: { name: 'root' } },
    { $case: 'revokeRole', value: { user: 'root', role: 'root' } },
    { $case: 'removeRole', value: { name: 'root' } },
  ] as const) {
    t.equal(reason(on, change), 'ROOT_NEEDED', change.$case);
  }
  const off = after(on, { $case: 'disable', value: {} });
  t.equal(reason(off, { $case: 'removeUser', value: { name: 'root' } }), 'applied');
});

t.test('a change names things that exist, and adds things that do not', async (t) => {
  const users = usersAfter(addUser('ann'), addRole('reader'));
  t.equal(reason(users, addUser('ann')), 'USER_EXISTS');
  t.equal(reason(users, addRole('reader')), 'ROLE_EXISTS');
  t.equal(reason(users, grantRole('bob', 'reader')), 'USER_NOT_FOUND');
  t.equal(reason(users, grantRole('ann', 'no')), 'ROLE_NOT_FOUND');
  const revoke = { $case: 'revokeRole', value: { user: 'ann', role: 'reader' } } as const;
  t.equal(reason(users, revoke), 'ROLE_NOT_FOUND');
  t.equal(reason(after(users, grantRole('ann', 'reader')), revoke), 'applied');
  t.equal(reason(users, { $case: 'removeUser', value: { name: 'bob' } }), 'USER_NOT_FOUND');
});

t.test('a role that was removed does not return to its users with its name', async (t) => {
  const users = usersAfter(
    addUser('ann'),
    addRole('reader'),
    grantRole('ann', 'reader'),
    { $case: 'removeRole', value: { name: 'reader' } },
    addRole('reader'),
  );
  t.same(users.users.get('ann')?.roles, []);
});

t.test('a permission is replaced and revoked by exactly its keys', async (t) => {
  const grant = (access: Access, to: string): Change => {
    const permission = { access, from: bytes('a'), to: bytes(to) };
    return { $case: 'grantPermission', value: { role: 'reader', permission } };
  };
  const users = usersAfter(
    addRole('reader'),
    grant(Access.READ, 'c'),
    grant(Access.WRITE, 'd'),
    grant(Access.READ_WRITE, 'c'),
  );
  const accesses = ({ roles }: Users) => roles.get('reader')?.permissions.map((p) => p.access);
  t.same(accesses(users), [Access.WRITE, Access.READ_WRITE]);
  const revoke = (to: string): Change => {
    return {
      $case: 'revokePermission',
      value: { role: 'reader', from: bytes('a'), to: bytes(to) },
    };
  };
  t.equal(reason(users, revoke('b')), 'PERMISSION_NOT_FOUND');
  t.same(accesses(after(users, revoke('d'))), [Access.READ_WRITE]);
});

t.test('users and roles have room for what a store keeps in one record', async (t) => {
  const name = (i: number): string => `${i}`.padStart(256, 'x');
  const named = Array.from({ length: usersBytesMax / 256 }, (_, i) => name(i));
  const users = new Map(
    named.map((name) => [name, { name, password: undefined, since: 2, roles: [] }]),
  );
  const full = { ...usersAfter(), users };
  t.equal(reason(full, addUser('one more')), 'REQUEST_TOO_LARGE');
  t.equal(reason(full, { $case: 'removeUser', value: { name: name(1) } }), 'applied');
});

t.test('the stored users are the same ones, in an order of their own', async (t) => {
  const one = usersAfter(addUser('ann'), addUser('bob'), addRole('a'));
  t.same(fromState(toState(one)), one);
  const other = { ...one, users: new Map([...one.users].reverse()) };
  t.same(toState(other), toState(one));
});

t.test('a role has a limit of permissions, and a user one of roles', async (t) => {
  const names = Array.from({ length: grantsMax }, (_, at) => `${at}`);
  const permissionOf = (from: string) => ({
    access: Access.READ,
    from: bytes(from),
    to: undefined,
  });
  const grant = (from: string): Change => ({
    $case: 'grantPermission',
    value: { role: 'full', permission: permissionOf(from) },
  });
  const full = fromState({
    ...toState(usersAfter()),
    users: [{ name: 'ann', password: undefined, since: 1, roles: names }],
    roles: [{ name: 'full', permissions: names.map(permissionOf) }],
  });
  t.match(decideChange(full, grant('new')), { message: /2000 permissions and the limit is 2000/ });
  t.equal(reason(full, grant('7')), 'applied', 'a permission is replaced');
  t.match(decideChange(full, grantRole('ann', 'full')), { message: /ann has 2000 roles/ });
});

t.test("a new password remembers the salt of etcd's, once every node can store it", async (t) => {
  const hashOf = (bcrypt?: string) => ({
    keyHash: bytes(''),
    salt: { salt: bytes(''), cost: 0, blockSize: 0, parallel: 0, bcrypt },
  });
  const change = ($case: 'addUser' | 'setPassword', bcrypt?: string): Change => ({
    $case,
    value: { name: 'ann', password: { text: '', hash: hashOf(bcrypt) } },
  });
  const fromEtcd = usersAfter(change('addUser', '$2a$10$salt'));
  const twice = after(after(fromEtcd, change('setPassword')), change('setPassword'));
  t.equal(twice.users.get('ann')?.replacedBcrypt, '$2a$10$salt');
});
