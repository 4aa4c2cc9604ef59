import t from 'tap';
import { enableUsers, planLab } from '../support/labs.js';

const lab = await planLab(t);
await lab.launch();
await enableUsers(lab.client());

const logIn = async () =>
  (await lab.json<{ token: string }>('s1', '/v1/login', { user: 'root', password: 'secret' }))
    .token;
const send = (id: string, method: string, path: string, token: string) =>
  lab.fetch(id, path, { method, headers: { authorization: `Bearer ${token}` } });

async function statuses(token: string): Promise<number[]> {
  const responses = await Promise.all(lab.ids.map((id) => send(id, 'GET', '/v1/keys/a', token)));
  return responses.map(({ status }) => status);
}

t.test('a token that was logged out is refused everywhere, also after a restart', async (t) => {
  const [token, other] = [await logIn(), await logIn()];
  t.same(await statuses(token), [404, 404, 404]);
  const watch = await send('s3', 'GET', '/v1/watch?prefix=a', token);
  t.equal((await send('s2', 'POST', '/v1/logout', token)).status, 200);
  t.same(await statuses(token), [401, 401, 401]);
  t.match(await watch.text(), /TOKEN_REVOKED/, 'its watch has ended');
  await lab.killAll();
  await lab.launch();
  t.same(await statuses(token), [401, 401, 401]);
  t.same(await statuses(other), [404, 404, 404], 'another token of the user is valid');
});

t.test('a logout needs a valid token', async (t) => {
  t.equal((await lab.fetch('s1', '/v1/logout', { method: 'POST' })).status, 401);
  t.equal((await send('s1', 'POST', '/v1/logout', `${await logIn()}x`)).status, 401);
});
