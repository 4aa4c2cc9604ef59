import t from 'tap';
import { Access, type Permission } from '../../../src/gen/keychaindb/v1/auth.js';
import { whyRefused } from '../../../src/model/auth/claim.js';
import { keyAlone, type Needs } from '../../../src/model/auth/need.js';
import { afterChange, noUsers, type Users } from '../../../src/model/auth/users.js';
import { askedOf, needsOf } from '../../../src/model/operations/lookup.js';
import { bytes, changed } from './support.js';

const { READ, WRITE, READ_WRITE } = Access;

/** Ann has one role for each list of permissions. */
function annWith(...roles: readonly (readonly Permission[])[]): Users {
  const names = roles.map((_, i) => `role-${i}`);
  return afterChange(noUsers, {
    ...changed,
    enabled: true,
    users: [{ name: 'ann', password: undefined, since: 2, roles: names }],
    roles: roles.map((permissions, i) => ({ name: `role-${i}`, permissions })),
  });
}

function to(access: Access, from: string, end?: string): Permission {
  return { access, from: bytes(from), to: end === undefined ? undefined : bytes(end) };
}

const ticket = { user: 'ann', since: 2, expiresAt: 0 };
const noKeys = () => [];

function reasonFor(users: Users, needs: Needs): string {
  return whyRefused(users, { needs, ticket }, noKeys)?.reason ?? 'permitted';
}

function reads(users: Users, from: string, end?: string): boolean {
  const keys = { from: bytes(from), to: end === undefined ? undefined : bytes(end) };
  return reasonFor(users, [{ to: 'read', keys }]) === 'permitted';
}

t.test('a range is permitted only if the permissions cover all of it', async (t) => {
  const users = annWith([to(READ, 'a', 'c'), to(READ_WRITE, 'c', 'e')], [to(READ, 'g')]);
  t.ok(reads(users, 'a', 'e'), 'two permissions that touch');
  t.ok(reads(users, 'b', 'd'));
  t.notOk(reads(users, 'a', 'e\0'), 'one key too many at the end');
  t.notOk(reads(users, '`', 'b'), 'begins too early');
  t.notOk(reads(users, 'd', 'h'), 'a gap between two permissions');
  t.notOk(reads(users, 'a'), 'no end');
  t.ok(reads(users, 'g'), 'all keys to the last one');
  t.ok(reads(users, 'x', 'y'));
  t.ok(reads(users, 'f', 'f'), 'a range without keys');
});

t.test('permissions in any order, within each other, give the same rights', async (t) => {
  const all = [to(READ, 'a', 'z'), to(READ, 'b', 'c'), to(READ, 'm', 'zz'), to(READ, 'a', 'b')];
  for (const permissions of [all, all.toReversed()]) {
    const users = annWith(permissions);
    t.ok(reads(users, 'a', 'zz'));
    t.notOk(reads(users, 'a', 'zzz'));
  }
});

t.test('a right to read is none to write', async (t) => {
  const users = annWith([to(READ, 'r', 's'), to(WRITE, 'w', 'x')]);
  const reasons = ['r', 'w'].flatMap((key) => [
    reasonFor(users, [{ to: 'read', keys: keyAlone(bytes(key)) }]),
    reasonFor(users, [{ to: 'write', keys: keyAlone(bytes(key)) }]),
  ]);
  t.same(reasons, ['permitted', 'NOT_PERMITTED', 'NOT_PERMITTED', 'permitted']);
});

t.test('every right that a request needs is looked at', async (t) => {
  const users = annWith([to(READ_WRITE, 'a', 'b')]);
  const mine = { to: 'write', keys: keyAlone(bytes('a')) } as const;
  const other = { to: 'write', keys: keyAlone(bytes('b')) } as const;
  t.equal(reasonFor(users, [mine, mine]), 'permitted');
  t.equal(reasonFor(users, [mine, other]), 'NOT_PERMITTED');
  t.equal(reasonFor(users, [{ to: 'administer' }]), 'NOT_PERMITTED');
  const keysOf = (lease: string) => [keyAlone(bytes('a')), keyAlone(bytes(lease))];
  const claim = (lease: string) => ({ needs: [{ to: 'write', lease } as const], ticket });
  t.equal(whyRefused(users, claim('a'), keysOf), undefined);
  t.match(whyRefused(users, claim('b'), keysOf)?.message, /may not write every key of lease b/);
});

t.test('the refusal names the missing right', async (t) => {
  const users = annWith([]);
  const why = (needs: Needs) => whyRefused(users, { needs, ticket }, noKeys)?.message;
  const keys = { from: bytes('a'), to: bytes('c') };
  t.match(why([{ to: 'read', keys }]), /user ann may not read all keys from "a" to "c"/);
  t.match(why([{ to: 'write', keys: keyAlone(bytes('k')) }]), /user ann may not write "k":/);
  t.match(why([{ to: 'read', keys: { ...keys, to: undefined } }]), /all keys from "a" on/);
  t.match(why([{ to: 'administer' }]), /user ann has not the role root/);
});

t.test(
  'the role root may do everything, and nobody else is needed while auth is off',
  async (t) => {
    const root = { name: 'ann', password: undefined, since: 2, roles: ['root'] };
    const users = afterChange(annWith([]), { ...changed, enabled: true, users: [root] });
    t.equal(reasonFor(users, [{ to: 'administer' }]), 'permitted');
    t.ok(reads(users, ''));
    const off = afterChange(annWith([]), { ...changed, enabled: false });
    t.equal(whyRefused(off, { needs: [], ticket: undefined }, noKeys), undefined);
  },
);

t.test('without a login only a login, and the question for it, is answered', async (t) => {
  const users = annWith([]);
  const without = (needs: Needs) =>
    whyRefused(users, { needs, ticket: undefined }, noKeys)?.reason ?? 'permitted';
  t.equal(without([]), 'LOGIN_NEEDED');
  t.equal(without('no user'), 'permitted');
  t.equal(without('perhaps a user'), 'permitted');
});

t.test('a change of the rights counts at once', async (t) => {
  const before = annWith([to(READ, 'a', 'c')]);
  t.ok(reads(before, 'a', 'b'));
  const after = afterChange(before, { ...changed, enabled: true, removedRoles: ['role-0'] });
  t.notOk(reads(after, 'a', 'b'));
  t.ok(reads(before, 'a', 'b'), 'the users before are another object');
});

t.test('a transaction needs the rights of both branches', async (t) => {
  const users = annWith([to(READ_WRITE, 'a', 'b')]);
  const put = (key: string) => {
    const value = { key: bytes(key), value: bytes('1') };
    return { operation: { $case: 'put', value } } as const;
  };
  const reason = (success: string, failure: string): string => {
    const branches = { compare: [], success: [put(success)], failure: [put(failure)] };
    return reasonFor(users, needsOf(askedOf('txn', { ...branches, request: undefined })));
  };
  t.equal(reason('a', 'a'), 'permitted');
  t.equal(reason('b', 'a'), 'NOT_PERMITTED');
  t.equal(reason('a', 'b'), 'NOT_PERMITTED');
});
