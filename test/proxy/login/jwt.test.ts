import t from 'tap';
import { KeychainError } from '../../../src/base/errors.js';
import { readToken, tokenOf, userIn } from '../../../src/model/auth/token.js';
import { ClientTokens } from '../../../src/proxy/login/jwt.js';
import { asOf } from '../../../src/rpc/token-as-of.js';

const users = { tokenKey: Buffer.from('key') };
const ofNode = tokenOf(users, { name: 'ann', since: 2 }, 5_000);

function isValid(key: string | undefined, token: string | undefined, wall: number): boolean {
  const sent = new ClientTokens(key).forNode(token, { wall: () => wall });
  return !(readToken(users, sent ?? '') instanceof KeychainError);
}

t.test('a token counts only under its key, and only until the time that it names', async (t) => {
  const token = new ClientTokens('old').forClient(ofNode);
  t.equal(userIn(token), 'ann');
  t.ok(isValid('old', token, 4_999));
  t.notOk(isValid('old', token, 5_000));
  t.notOk(isValid('old', token.replace('.5000.', '.9000.'), 5_000));
  for (const key of ['new', undefined]) t.notOk(isValid(key, token, 0), `under the key ${key}`);
  for (const wall of [0, 5_000]) t.notOk(isValid('old', ofNode, wall), 'a token from before jwt');
  t.ok(isValid(undefined, ofNode, 9_000), 'without jwt the node decides');
});

t.test('a long call goes on with the token that it began with', async (t) => {
  const token = new ClientTokens('key').forClient(ofNode);
  t.ok(isValid('key', asOf(token, 4_999), 9_000));
  t.notOk(isValid('key', asOf(token, 5_000), 9_000));
  t.ok(isValid(undefined, asOf(ofNode, 0), 9_000));
});
