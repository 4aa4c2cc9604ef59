import t from 'tap';
import { KeychainError } from '../../../src/base/errors.js';
import { hashFault, hashOf, keyOf, saltOf, whyNoLogin } from '../../../src/model/auth/password.js';
import { readToken, tokenOf, whyExpired, whyVoid } from '../../../src/model/auth/token.js';
import { afterChange } from '../../../src/model/auth/users.js';
import { addUser, after, changed, usersAfter } from './support.js';

const salt = new Uint8Array(16).fill(7);

t.test('a password proves its user, and nothing that is stored does', async (t) => {
  const hash = await hashOf('secret', salt);
  t.equal(hashFault(hash), undefined);
  const users = usersAfter({
    $case: 'addUser',
    value: { name: 'ann', password: { text: '', hash } },
  });
  const key = await keyOf('secret', saltOf(users, 'ann'));
  t.equal(whyNoLogin(users, 'ann', key), undefined);
  const wrong = await keyOf('Secret', saltOf(users, 'ann'));
  t.equal(whyNoLogin(users, 'ann', wrong)?.reason, 'LOGIN_FAILED');
  t.equal(whyNoLogin(users, 'ann', hash.keyHash)?.reason, 'LOGIN_FAILED');
  t.equal(whyNoLogin(users, 'bob', key)?.reason, 'LOGIN_FAILED');
  const certified = after(users, addUser('certified'));
  t.equal(whyNoLogin(certified, 'certified', new Uint8Array(0))?.reason, 'LOGIN_FAILED');
});

t.test('an absent user has a salt that looks like others and stays the same', async (t) => {
  const users = afterChange(usersAfter(addUser('ann')), changed);
  t.same(saltOf(users, 'bob'), saltOf(users, 'bob'));
  t.notSame(saltOf(users, 'bob'), saltOf(users, 'carl'));
  const { salt: real, ...strength } = (await hashOf('x', salt)).salt ?? { salt };
  const { salt: made, ...same } = saltOf(users, 'bob');
  t.same(same, strength);
  t.equal(made.byteLength, real.byteLength);
});

t.test('a hash that would make logins slow, or weak, is refused', async (t) => {
  const { salt: strength, keyHash } = await hashOf('x', salt);
  if (strength === undefined) throw new Error('a hash has its salt');
  for (const wrong of [{ cost: 1 << 20 }, { cost: 1_000 }, { parallel: 0 }, { salt: keyHash }]) {
    t.equal(hashFault({ keyHash, salt: { ...strength, ...wrong } })?.reason, 'BAD_REQUEST');
  }
});

t.test('a token counts for its user until it expires', async (t) => {
  const users = afterChange(usersAfter(addUser('änn')), changed);
  const user = users.users.get('änn');
  if (user === undefined) throw new Error('the user was added');
  const token = tokenOf(users, user, 5_000);
  const ticket = readToken(users, token);
  if (ticket instanceof KeychainError) throw ticket;
  t.same(ticket, { user: 'änn', since: user.since, expiresAt: 5_000 });
  t.equal(whyExpired(ticket, 4_999), undefined);
  t.equal(whyExpired(ticket, 5_000)?.reason, 'TOKEN_EXPIRED');
  t.equal(whyVoid(users, ticket), undefined);
  const again = after(
    after(users, { $case: 'removeUser', value: { name: 'änn' } }),
    addUser('änn'),
  );
  t.equal(whyVoid(again, ticket)?.reason, 'TOKEN_REVOKED', 'another user of the same name');
  const other = after(users, { $case: 'setPassword', value: { name: 'änn', password: undefined } });
  t.equal(whyVoid(other, ticket)?.reason, 'TOKEN_REVOKED', 'another password');
});

t.test('a token that another key signed, or that was changed, is none', async (t) => {
  const users = afterChange(usersAfter(addUser('ann')), changed);
  const token = tokenOf(users, { name: 'ann', since: 2 }, 5_000);
  const reasonOf = (text: string, of = users): string => {
    const read = readToken(of, text);
    return read instanceof KeychainError ? read.reason : 'read';
  };
  t.equal(reasonOf(token), 'read');
  t.equal(reasonOf(token.replace('.5000.', '.9000.')), 'TOKEN_INVALID');
  t.equal(reasonOf(token.slice(0, -1)), 'TOKEN_INVALID');
  t.equal(reasonOf(''), 'TOKEN_INVALID');
  t.equal(reasonOf(token, { ...users, tokenKey: new Uint8Array(32) }), 'TOKEN_INVALID');
  const unsigned = { ...users, tokenKey: new Uint8Array(0) };
  t.equal(reasonOf(tokenOf(unsigned, { name: 'ann', since: 2 }, 9), unsigned), 'TOKEN_INVALID');
});
