import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { get, type IncomingMessage } from 'node:http';
import t, { type Test } from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { runProgram } from '../support/commands.js';
import { fits, inBrowser, logIn, type Scene, sceneAt } from '../support/console-scene.js';
import { clientFor, enableUsers, startLab } from '../support/labs.js';
import { needs } from '../support/programs.js';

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

async function marksFullBytes(
  t: Test,
  { lab, page, client, open, see, click }: Scene,
): Promise<void> {
  await lab.json('server-1', '/v1/quotas', { prefix: 'queue/', maxBytes: 100 << 10 });
  let count = 0;
  const add = () => client.put(`queue/${count++}`, Buffer.alloc(7_000));
  while (count < 12) await add();
  await open('usage');
  await page.locator('.quota.near').first().waitFor();
  await until('the quota refuses', () =>
    add().then(
      () => false,
      () => true,
    ),
  );
  await see(/Quota is full: 9\d.* KiB of 100 KiB/);
  await open('usage?prefix=queue/');
  await page.getByRole('link', { name: '(other keys)' }).click();
  await click('New key');
  await page.getByRole('textbox', { name: 'Key', exact: true }).fill('queue/more');
  await page.getByRole('textbox', { name: 'Value' }).fill('x'.repeat(8_000));
  await page.keyboard.press('Control+Enter');
  t.match(await page.getByRole('alert').innerText(), /^queue\/ has /, 'the prefix keeps its case');
  page.once('dialog', (dialog) => dialog.accept());
  await click('Cancel');
}

async function listsFailedWrites(t: Test, { lab, page, client, open, see }: Scene): Promise<void> {
  await t.rejects(client.put('large/value', Buffer.alloc(1_700_000)));
  const value = Buffer.alloc(1_700_000, 'x');
  await runProgram(['etcdctl', `--endpoints=${lab.named('server-1').grpc}`, 'put', 'large/value'], {
    input: value,
  });
  await lab.fetch('server-1', '/v1/txn', {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: 'x'.repeat(20 << 20),
  });
  await open('writes');
  await see(`This list covers one server, ${lab.named('server-1').http}`);
  await see('TOO_LARGE');
  const rows = await page.locator('.noted').innerText();
  t.match(rows, /127\.0\.0\.1, below large\/\s+\w+_TOO_LARGE/);
  t.match(rows, /Unread.*\s+127\.0\.0\.1\s+.*etcdserver: request is too large/s);
  t.equal(rows.match(/Unread/g)?.length, 2, 'also over HTTP');
  t.match(rows, /127\.0\.0\.1, below queue\/\s+QUOTA_EXCEEDED/);
}

async function marksSlowWatchers(t: Test, { lab, page, client, open }: Scene): Promise<void> {
  const { http, grpc } = lab.named('server-1');
  const isMarked = async (prefix: string) =>
    (await page.getByRole('row').filter({ hasText: prefix }).locator('.stalled').count()) > 0;
  const behind = async () =>
    /^keychaindb_watches_behind\{.*role="proxy".*\} (\d+)/m.exec(
      await lab.metrics('server-1'),
    )?.[1];
  const [few, many] = ['slow/few', 'slow/'].map((prefix) =>
    client.watch({ prefix })[Symbol.asyncIterator](),
  );
  const request = get(`http://${http}/v1/watch?prefix=slow`, { agent: false });
  const [response]: IncomingMessage[] = await once(request, 'response');
  // At 2 MB/s the socket drains again and again.
  const reading = setInterval(() => response?.read(60_000), 30);
  const etcdctl = spawn('etcdctl', [`--endpoints=${grpc}`, 'watch', '--prefix', 'slo'], {
    stdio: 'ignore',
  });
  const end = (): void => {
    clearInterval(reading);
    request.on('error', () => undefined).destroy();
    response?.on('error', () => undefined);
    etcdctl.kill('SIGKILL');
  };
  t.teardown(end);
  await open('watches');
  await page.getByRole('link', { name: 'slo…' }).waitFor();
  etcdctl.kill('SIGSTOP');
  const prefixes = ['slow/few…', 'slow/…', 'slow…', 'slo…'];
  for (const at of [1, 2]) await client.put(`slow/few/${at}`, 'small');
  for (let at = 0; at < 500; at += 1) await client.put('slow/large', Buffer.alloc(100_000));
  for (const prefix of prefixes) await until(`${prefix} is marked`, () => isMarked(prefix), 10_000);
  await fits(t, page, 'slow-watchers');
  for (let round = 0; round < 3; round += 1) {
    await page.waitForResponse('**/v1/watches');
    for (const prefix of prefixes) t.ok(await isMarked(prefix), `${prefix} stays marked`);
    t.equal(await behind(), '4');
  }
  end();
  for (const _ of [1, 2]) await few?.next();
  for (let at = 0; at < 502; at += 1) await many?.next();
  await until('all have caught up', async () => (await behind()) === '0');
  for (const watch of [few, many]) await watch?.return?.();
}

async function showsBarriers(t: Test, { page, client, open, see }: Scene): Promise<void> {
  const end = new AbortController();
  const { signal } = end;
  await client.put('gate', '');
  const waits = [
    ...[1, 2].map(() => client.locks.meet('start', 5, { signal })),
    client.locks.untilAbsent('gate', { signal }),
  ];
  const [first, second] = await Promise.all([1, 2].map(() => client.locks.meet('pair', 2)));
  const left = first?.leave();
  await open('locks');
  await see('2 of 5 wait');
  await see('1 of 2 have passed');
  await see('1 client waits until the key is deleted');
  t.notMatch(await page.locator('main').innerText(), 'Held by');
  await fits(t, page, 'barriers');
  end.abort();
  await Promise.allSettled([...waits, left, second?.leave()]);
}

async function searchesLeases(t: Test, { page, client, open, see }: Scene): Promise<void> {
  await open('leases');
  await page.getByLabel('Search leases').fill('CORP\\ann');
  await see('No lease has such a key');
  const { id } = await client.leases.grant(600, { id: String(0xabcdef) });
  await client.put('hosts/CORP\\ann', '', { lease: id });
  await see('hosts/CORP');
  await page.getByLabel('Search leases').fill('ABCDEF');
  await t.resolves(see('0000000000abcdef'));
  await client.leases.revoke(id);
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
  await open('leases');
  await page.getByRole('alert').waitFor();
  await as('root').auth.grantRole('bob', 'root');
  await see('written by ann');
}

t.test('the clients of a cluster', inBrowser(), async (t) => {
  const scene = await sceneAt(t, await startLab(t, { servers: 1 }), 'server-1');
  await t.test('Usage has the largest prefix first', (t) => ranksFolders(t, scene));
  await t.test('Usage shows the quotas', (t) => showsQuotas(t, scene));
  await t.test('Usage marks a full quota of bytes', (t) => marksFullBytes(t, scene));
  await t.test('Writes names the clients that failed', needs('etcdctl'), (t) =>
    listsFailedWrites(t, scene),
  );
  await t.test('Watches marks each slow client', needs('etcdctl'), (t) =>
    marksSlowWatchers(t, scene),
  );
  await t.test('Locks shows barriers and gates', (t) => showsBarriers(t, scene));
  await t.test('a search of Leases follows the keys', (t) => searchesLeases(t, scene));
  await t.test('Watches blames only the stalled client', (t) => blamesStalledClient(t, scene));
  await t.test('Locks, Leases and Watches name clients, for root', (t) => namesClients(t, scene));
});
