import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import t from 'tap';
import { until } from '../../tools/lab/base/until.js';
import { barriersIn, fits, inBrowser, panels, sceneAt, tour } from '../support/console-scene.js';
import { planLab, startLab } from '../support/labs.js';

/* What the console says about the chain and the archive, while servers die. */

t.setTimeout(1_800_000);

t.test(
  'a page whose own server was away shows the true pause of writes',
  inBrowser(),
  async (t) => {
    const lab = await startLab(t, { servers: 3, hasArchive: true });
    const [own = '', ...others] = (await lab.serving(lab.ids)).members
      .map(({ id }) => id)
      .reverse();
    const { page, see } = await sceneAt(t, lab, own);
    await see('Losing all servers now would cost no write');
    const endpoints = others.map((id) => lab.named(id).grpc);
    const writer = lab.client({ endpoints, timeoutMs: 30_000 });
    const killedAt = performance.now();
    let [writtenAt, longestMs] = [killedAt, 0];
    await lab.kill(own);
    while (writtenAt - killedAt < 30_000) {
      await writer.put('key', 'value');
      longestMs = Math.max(longestMs, performance.now() - writtenAt);
      writtenAt = performance.now();
    }
    await see('This server does not answer');
    await see('Its lag is unknown while the status is stale');
    t.equal(await panels(page, 'current').count(), 0, 'no panel of a dead server is current');
    t.match(await panels(page, 'stale').first().innerText(), /^Stale since \d\d:\d\d:\d\d/);
    await fits(t, page, 'own-server-dead');
    t.same(await barriersIn(page), []);

    lab.start(own);
    const pause = page.locator('.news').getByText(new RegExp(`after a pause of .*lost ${own}`));
    const [, amount, unit] = /of ([\d.]+) (m?s)/.exec(await pause.last().innerText()) ?? [];
    const shownMs = Number(amount) * (unit === 's' ? 1_000 : 1);
    t.comment(`the page says ${shownMs} ms, and the client has waited ${Math.round(longestMs)} ms`);
    t.ok(Math.abs(shownMs - longestMs) < 1_000, 'the page and the client agree');
    await see('Healthy');
    await fits(t, page, 'own-server-back');
  },
);

t.test('during and after a failover, every page settles', inBrowser(), async (t) => {
  const lab = await startLab(t, { servers: 3, hasArchive: true });
  const [head = '', middle = '', tail = ''] = (await lab.serving(lab.ids)).members.map(
    ({ id }) => id,
  );
  const scene = await sceneAt(t, lab, middle);
  const { page, client, open, see } = scene;
  const { revision } = await client.put('app/mode', 'fast');

  await t.test("a trace that lacks a server's spans says so", async (t) => {
    await open(`writes?trace=${revision}`);
    await see('acknowledges it');
    t.equal(await page.getByText('This trace is incomplete').count(), 0);
    await lab.kill(head);
    await page.reload();
    await see(`This trace is incomplete: ${head} did not answer`);
    const fields = { keys: 'prefix=app/&key=app/mode', writes: `trace=${revision}` };
    t.match((await tour(t, scene, 'failover', fields)).get('chain'), `server ${head} is down`);
  });

  await t.test('a dead tail promises nothing about the archive', async (t) => {
    await open('chain');
    await see('Losing all servers now would cost no write');
    await lab.kill(tail);
    await see('No server writes to it now, so its lag is unknown');
    t.equal((await lab.status(middle)).archive?.lagMs, null);
  });
});

t.test('a loss that leaves too few copies stops the writes', inBrowser(), async (t) => {
  const lab = await planLab(t);
  await lab.launch();
  const { page, client, see } = await sceneAt(t, lab, 's1');
  await lab.serving(lab.ids);
  await client.setMinCopies(3);
  await lab.kill('s3');
  await see('Writes have stopped: the chain needs 3 copies of the data, and has 2');
  await page
    .locator('.news')
    .getByText('Writes stopped: the chain lost s3, and had too few copies')
    .waitFor();
  t.equal(await page.getByText(/Writes went on.*s3/).count(), 0);
  await t.rejects(client.put('key', 'value', { timeoutMs: 1_000 }));
  await fits(t, page, 'too-few-copies');
  lab.start('s3');
  await page
    .locator('.news')
    .getByText(/Writes went on .* had too few copies/)
    .waitFor();
});

t.test('coordinators that have missed a time do not guess', inBrowser(), async (t) => {
  const lab = await planLab(t);
  await lab.launch();
  await lab.serving(lab.ids);
  const { page, see } = await sceneAt(t, lab, 's1');
  const writer = lab.client({ endpoints: [lab.named('s2').grpc], timeoutMs: 30_000 });
  const restart = async (id: string): Promise<void> => {
    await lab.kill(id, 'SIGTERM');
    await lab.launch(id);
  };
  await see('Healthy');

  await t.test('a stall is no pause, also after the others have restarted', async (t) => {
    lab.signal('s1', 'SIGSTOP');
    const stoppedAt = performance.now();
    const hung = see('No answer').then(() => performance.now() - stoppedAt);
    while (performance.now() - stoppedAt < 20_000) await writer.put('key', 'value');
    t.ok((await hung) < 7_000, 'the page notices that its server hangs');
    lab.signal('s1', 'SIGCONT');
    for (const id of ['s2', 's3']) {
      await lab.serving(lab.ids);
      await restart(id);
    }
    await lab.serving(lab.ids);
    await page.reload();
    await page.locator('.news li').first().waitFor();
    await page.getByRole('button', { name: /^Show \d+ older/ }).click();
    t.notMatch(await page.locator('.news').innerText(), /pause of (at least )?\d\d\.\d s/);
    t.equal(await page.locator('.veil').count(), 1);
  });

  await t.test('the lanes of dead servers are red, as far back as anybody knows', async (t) => {
    for (const id of ['s2', 's3', 's1']) await lab.kill(id);
    lab.start('s1');
    await see('s1 finds no leader');
    await t.rejects(lab.clientOf('s1').put('key', 'value', { timeoutMs: 8_000 }));
    for (const id of ['s2', 's3']) lab.start(id);
    await see('Healthy');
    const pause = page.locator('.writes rect').filter({ hasText: /at least.*s2 and s3/ });
    await pause.waitFor();
    for (const id of ['s2', 's3'])
      t.ok(
        await page
          .locator('.time-line .silent')
          .filter({ hasText: `${id}: silent` })
          .count(),
        id,
      );
    await fits(t, page, 'after-outage');
  });

  await t.test('a server that is down has no uptime, and lists link to the others', async (t) => {
    await page.getByRole('link', { name: 'Watches' }).click();
    const link = page.locator('.watches').getByRole('link', { name: 's2' });
    t.equal(await link.getAttribute('href'), `http://${lab.named('s2').http}/#/watches`);
    await lab.kill('s3');
    await page.getByRole('link', { name: 'Servers' }).click();
    const row = page.getByRole('row', { name: /^s3 down/ });
    await t.resolves(until('no uptime', async () => !/\t\d+ s\t/.test(await row.innerText())));
  });
});

t.test('an archive that was emptied is not restorable', inBrowser(), async (t) => {
  const lab = await startLab(t, { servers: 1, hasArchive: true });
  const { page, client, see } = await sceneAt(t, lab, 'server-1');
  await client.put('key', 'value');
  await see('Restorable from revision');
  const folder = join(lab.dir, 'archive');
  await until('the folder is empty', async () => {
    for (const name of await readdir(folder)) await rm(join(folder, name), { recursive: true });
    return true;
  });
  await see('No state is known to be restorable');
  await see('Nothing is known to be restorable');
  t.equal(await page.getByText('Restorable from revision').count(), 0);
  await fits(t, page, 'archive-emptied');
});

t.test('Chain and Servers show kinds, zones and the witness', inBrowser(), async (t) => {
  const lab = await planLab(t, { ids: ['s1', 's2', 'w'] });
  lab.named('s1').flags = ['--zone=east'];
  lab.named('s2').flags = ['--zone=west'];
  lab.named('w').flags = ['--zone=north', '--witness'];
  await lab.launch();
  await lab.addServer('r', { flags: ['--spare', '--zone=west'] });
  await lab.launch('r');
  const { page, client, open, see } = await sceneAt(t, lab, 's1');
  await client.setChainZones(['east', 'west']);
  await see('The chain stays in east, west');
  await see('witness in zone north');
  await page.locator('.replicas').getByText('zone west').waitFor();
  t.match(await page.locator('.node', { hasText: 's1' }).textContent(), 'Full memberzone east');
  await fits(t, page, 'zones-chain');
  await open('servers');
  await see('Witness');
  const rows = await page.locator('tbody tr').allInnerTexts();
  t.match(rows, [
    /^r\t.*Replica.*west/,
    /^s1\t.*Full member.*east/,
    /^s2\t/,
    /^w\t.*Witness.*north/,
  ]);
  await fits(t, page, 'zones-servers');
});

t.test('every page works with workers and a replica, by keyboard', inBrowser(), async (t) => {
  const lab = await planLab(t, { count: 1 });
  lab.named('s1').flags = ['--workers=2'];
  await lab.launch();
  await lab.addServer('r', { flags: ['--spare'] });
  await lab.launch('r');
  const scene = await sceneAt(t, lab, 's1');
  const { page, client, open, see, stored } = scene;
  await see('1 server and 1 replica serve');
  await client.put('app/mode', 'fast');
  const texts = await tour(t, scene, 'workers', { keys: 'prefix=app/&key=app/mode' });
  t.match(texts.get('watches'), /one of its workers\. See also r\./);
  /** Presses Tab until the element with this name has the focus, and then Enter. */
  const choose = async (name: string): Promise<void> => {
    await until(`${name} has the focus`, async () => {
      await page.keyboard.press('Tab');
      return (await page.evaluate('document.activeElement.textContent')) === name;
    });
    await page.keyboard.press('Enter');
  };
  await open('chain');
  for (const view of texts.keys()) {
    const title = view.charAt(0).toUpperCase() + view.slice(1);
    await choose(title);
    await page.getByRole('heading', { level: 1, name: title }).waitFor({ state: 'attached' });
    await until(`${view} settles`, async () => (await panels(page, 'loading').count()) === 0);
    t.same(await barriersIn(page), [], view);
  }
  for (const name of ['Keys', 'app/', 'mode', 'Delete', 'Delete the key']) await choose(name);
  await see('Deleted at');
  t.equal(await stored('app/mode'), undefined);
});
