import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { fits, inBrowser, logIn, type Scene, sceneAt } from '../support/console-scene.js';
import { clientFor, enableUsers, startLab } from '../support/labs.js';

/* Who uses the cluster, and how much of it: Usage, Watches, Locks and Leases. */

t.setTimeout(900_000);

async function ranksFolders(t: Test, { page, client, open, see }: Scene): Promise<void> {
  for (let at = 0; at < 150; at += 1) await client.put(`tenants/${at}/data`, Buffer.alloc(6_000));
  await client.put('logs/all', Buffer.alloc(100_000));
  await open('usage');
  await see('151 keys');
  const rows = page.locator('.usage').first().locator('tbody tr');
  t.match(await rows.allInnerTexts(), [/^tenants\/\t150\t88\d KiB/, /^logs\/\t1\t97\.\d KiB/]);
}

async function showsQuotas(t: Test, { lab, page, open, see }: Scene): Promise<void> {
  await lab.json('server-1', '/v1/quotas', { prefix: 'tenants/', each: true, maxKeys: 1 });
  await lab.json('server-1', '/v1/quotas', { prefix: 'logs/', maxBytes: 1 << 20 });
  await open('usage');
  await see('each folder of tenants/');
  const quotas = await page
    .getByRole('region', { name: 'Quotas' })
    .locator('tbody tr')
    .allInnerTexts();
  t.match(quotas, [/^logs\/.*Quota: 97\.\d KiB of 1 MiB/s, /Quota is full: 1 of 1 key/]);
  await page.getByRole('row', { name: /^logs\/ Quota: .* 1 97/ }).waitFor();
  await fits(t, page, 'quotas');
}

async function blamesStalledClient(
  t: Test,
  { lab, page, client, open, see }: Scene,
): Promise<void> {
  const watch = async (): Promise<IncomingMessage> => {
    const request = get(`http://${lab.named('server-1').http}/v1/watch?prefix=feed/`, {
      agent: false,
    });
    t.teardown(() => request.on('error', () => undefined).destroy());
    const [response] = await once(request, 'response');
    return response.on('error', () => undefined);
  };
  const [healthy, stalled] = [(await watch()).resume(), (await watch()).pause()];
  const nameOf = ({ socket }: IncomingMessage): string => `127.0.0.1:${socket.localPort}`;
  await open('watches');
  await see(nameOf(healthy));
  await until('a client is blamed', async () => {
    await client.put('feed/key', Buffer.alloc(200_000));
    return (await page.locator('.stalled').count()) > 0;
  });
  const blamed = await page.locator('.stalled').allInnerTexts();
  t.same(
    blamed.map((text) => text.replace(/ has not caught up for \d+ s$/, '')),
    [nameOf(stalled)],
  );
  await fits(t, page, 'stalled-watch');
  stalled.resume();
  await page.locator('.stalled').waitFor({ state: 'detached' });
}

async function namesClients(t: Test, scene: Scene): Promise<void> {
  const { lab, page, client, open, click, see } = scene;
  await client.auth.addRole('jobs');
  await client.auth.grantPermission('jobs', 'readwrite', { prefix: 'jobs/' });
  for (const name of ['ann', 'bob']) {
    await client.auth.addUser(name, 'secret');
    await client.auth.grantRole(name, 'jobs');
  }
  await enableUsers(client);
  const as = (user: string) =>
    clientFor(t, { endpoints: lab.addresses('proxy'), user, password: 'secret' });
  await as('ann').locks.acquire('jobs/report', { ttlSeconds: 600 });
  void as('bob')
    .locks.acquire('jobs/report', { ttlSeconds: 600 })
    .catch(() => undefined);
  await open('locks');
  await logIn(scene, 'root', 'secret');
  await see('Held by ann at 127.0.0.1');
  await see('1 client waits: bob at 127.0.0.1');
  await fits(t, page, 'lock-clients');
  await open('leases');
  await see('written by ann at 127.0.0.1');
  await open('watches');
  await see(/bob at 127\.0\.0\.1:\d+/);
  await click('Log out');
  await logIn(scene, 'bob', 'secret');
  await open('locks');
  await see('Held by an unknown client');
  await open('usage');
  await see('2 keys');
  t.notMatch(await page.locator('main').innerText(), /tenants|Quotas/);
}

t.test('the clients of a cluster', inBrowser(), async (t) => {
  const scene = await sceneAt(t, await startLab(t, { servers: 1 }), 'server-1');
  await t.test('Usage has the largest prefix first', (t) => ranksFolders(t, scene));
  await t.test('Usage shows the quotas', (t) => showsQuotas(t, scene));
  await t.test('Watches blames only the stalled client', (t) => blamesStalledClient(t, scene));
  await t.test('Locks, Leases and Watches name clients, for root', (t) => namesClients(t, scene));
});
