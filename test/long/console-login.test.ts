import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import {
  barriersIn,
  fits,
  inBrowser,
  logIn,
  type Scene,
  sceneAt,
  tour,
} from '../support/console-scene.js';
import { clientFor, enableUsers, planLab, startLab } from '../support/labs.js';

/* Tokens and certificates in the console. */

t.setTimeout(900_000);

async function losesLogin(t: Test, { page, click, see }: Scene): Promise<void> {
  await page.route('**/v1/login', (route) => route.abort('timedout'), { times: 1 });
  for (const field of ['User', 'Password'])
    await page.getByLabel(field, { exact: true }).fill('root');
  await click('Log in');
  await t.resolves(see('You are not logged in: try again'));
}

t.test('with users', inBrowser(), async (t) => {
  const lab = await planLab(t, { count: 1, flags: ['--auth-token-ttl=5s'] });
  await lab.launch();
  const scene = await sceneAt(t, lab, 's1');
  const { page, client, open, click, see } = scene;
  await client.put('app/mode', 'fast');
  await enableUsers(client);
  const root = clientFor(t, {
    endpoints: lab.addresses('proxy'),
    user: 'root',
    password: 'secret',
  });
  const fields = { keys: 'prefix=app/&key=app/mode', writes: 'trace=2', leases: 'lease=1' };

  await t.test('a page has one login form', async (t) => {
    await open('writes?trace=2');
    await page.getByText('Log in to see this').nth(1).waitFor();
    t.equal(await page.locator('form.login').count(), 1);
    t.same(await barriersIn(page), []);
  });

  await t.test('a login without an answer says to try again', (t) => losesLogin(t, scene));

  await t.test('a logout revokes the token', async (t) => {
    await open('keys');
    await logIn(scene, 'root', 'secret');
    await page.getByRole('link', { name: 'app/' }).waitFor();
    const { token } = JSON.parse(await page.evaluate(`sessionStorage.getItem('keychaindb-user')`));
    const read = () =>
      lab.fetch('s1', '/v1/keys/app/mode', { headers: { authorization: `Bearer ${token}` } });
    t.equal((await read()).status, 200);
    await Promise.all([page.waitForResponse('**/v1/logout'), click('Log out')]);
    t.match(await (await read()).text(), 'TOKEN_REVOKED');
    await page.getByLabel('Password').waitFor();
    t.equal(await page.getByRole('link', { name: 'app/' }).count(), 0);
  });

  /** An open page uses its token, so it is cut off until a lease that outlasts the token has ended. */
  const expire = async (): Promise<void> => {
    await page.context().setOffline(true);
    const { revision } = await root.put('timer', '', { lease: (await root.leases.grant(15)).id });
    for await (const _ of root.watch({ key: 'timer', revision: revision + 1 })) break;
    await page.context().setOffline(false);
    await page
      .locator('form.login')
      .getByText(/expired/)
      .waitFor();
  };

  await t.test('a draft outlasts the expiry of the token', async (t) => {
    await open(`keys?${fields.keys}`);
    await logIn(scene, 'root', 'secret');
    await page.getByRole('textbox', { name: 'Value' }).fill('typed');
    await expire();
    await see('Log in to see what has changed');
    await fits(t, page, 'expired-draft');
    await logIn(scene, 'root', 'secret');
    await click('Save');
    await see('Saved as');
    t.equal(String((await root.get('app/mode'))?.value), 'typed');
  });

  await t.test('every page of data asks for a login after the expiry', async (t) => {
    await expire();
    for (const [view, text] of await tour(t, scene, 'expired', fields))
      t.equal(/Log in.*expired/s.test(text), view !== 'chain' && view !== 'servers', view);
  });

  await t.test('a view goes on after a new password', async () => {
    await logIn(scene, 'root', 'secret');
    await see('No client watches');
    await root.auth.setPassword('root', 'another');
    await logIn(scene, 'root', 'another');
    await page.locator('[data-state="current"]').waitFor();
  });
});

t.test("behind TLS with a client's certificate", inBrowser(), async (t) => {
  const lab = await startLab(t, { servers: 1, args: ['--secure'] });
  const file = (name: string): string => join(lab.dir, 'certs', name);
  lab.tls = { ca: file('ca.crt'), cert: file('admin.crt'), key: file('admin.key') };
  const client = lab.client();
  await client.auth.revokePermission('reader', { prefix: '' });
  await client.auth.grantPermission('reader', 'read', { prefix: 'app/' });
  for (const key of ['app/a', 'secret/b']) await client.put(key, 'one\r\ntwo\r\n');
  for (const name of ['app/leader', 'secret/leader'])
    await client.locks.elect(name, `host of ${name}`, { ttlSeconds: 600 });
  const origin = `https://${lab.named('server-1').grpc}`;
  const sceneOf = (name: string) =>
    sceneAt(t, lab, 'server-1', {
      ignoreHTTPSErrors: true,
      clientCertificates: [{ origin, certPath: file(`${name}.crt`), keyPath: file(`${name}.key`) }],
    });
  const fields = { keys: 'prefix=app/&key=app/a' };

  const texts = await tour(t, await sceneOf('reader'), 'tls-reader', fields);
  for (const [view, text] of texts) t.notMatch(text, /secret|Log in/, view);
  t.match(Object.fromEntries(texts), {
    keys: 'Mod revision',
    usage: '2 keys',
    locks: 'host of app/leader',
    changes: 'app/a',
    watches: /operator|root/,
  });

  const admin = await sceneOf('admin');
  const { page, open, click, see } = admin;
  t.match((await tour(t, admin, 'tls-admin', fields)).get('changes'), /admin.*secret\/b/s);
  await open('keys?key=app/a');
  const save = async (): Promise<Buffer> => {
    await click('Save');
    await see('Saved as');
    return Buffer.from((await client.get('app/a'))?.value ?? []);
  };
  await page.getByRole('textbox', { name: 'Value' }).press('Enter');
  t.equal(String(await save()), '\r\none\r\ntwo\r\n', 'line endings are kept');
  const buffer = Buffer.from([0, 255, 13, 10]);
  await page.getByLabel('Upload').setInputFiles({ name: 'a', mimeType: 'text/plain', buffer });
  t.same(await save(), buffer);
  const [download] = await Promise.all([page.waitForEvent('download'), click('Download')]);
  t.same(readFileSync(await download.path()), buffer);
});
