import t from 'tap';
import { recordOf } from '../../../src/model/auth/change.js';
import { loggedOut, logoutsMax } from '../../../src/model/auth/logouts.js';
import { idOf, whyVoid } from '../../../src/model/auth/token.js';
import { afterChange, type Users } from '../../../src/model/auth/users.js';
import { addUser, usersAfter } from './support.js';

const start = usersAfter(addUser('ann'));
const since = start.users.get('ann')?.since ?? 0;
const ticketOf = (expiresAt: number) => ({ user: 'ann', since, expiresAt });
const isValid = (users: Users, expiresAt: number) => !whyVoid(users, ticketOf(expiresAt));

function logOut(users: Users, expiresAt: number, wall = 0, prolonged = new Map<string, number>()) {
  const user = loggedOut(users, ticketOf(expiresAt), { wall, prolonged });
  return afterChange(users, recordOf(users, { users: [user] }, 0));
}

/** The tokens that expire at 1, 2, … are revoked. */
let full = start;
for (let expiresAt = 1; expiresAt <= logoutsMax; expiresAt += 1) full = logOut(full, expiresAt);

t.test('a logout revokes only its own token', async (t) => {
  const users = logOut(start, 100);
  t.same([isValid(users, 100), isValid(users, 101)], [false, true]);
});

t.test('a full list forgets the expired tokens, but no prolonged one', async (t) => {
  const users = logOut(full, 900, logoutsMax - 1, new Map([[idOf(ticketOf(2)), 500]]));
  t.same(users.users.get('ann')?.revoked, { expiresAt: [2, logoutsMax, 900] });
  t.ok(isValid(users, 901));
});

t.test('if none has expired, all tokens of the user end', async (t) => {
  const users = logOut(full, 900);
  t.same(
    [1, 900, 901].map((at) => isValid(users, at)),
    [false, false, false],
  );
  t.equal(users.users.get('ann')?.revoked, undefined);
});
