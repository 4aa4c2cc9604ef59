import t, { type Test } from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { until } from '../../tools/lab/base/until.js';
import { runCommand } from '../support/commands.js';
import {
  barriersIn,
  inBrowser,
  logIn,
  panels,
  type Scene,
  sceneAt,
  tour,
} from '../support/console-scene.js';
import { clientFor, enableUsers, planLab } from '../support/labs.js';

/* The console of a server whose two peers are down. */

t.setTimeout(1_800_000);

const fields = { keys: 'prefix=app/&key=app/mode', changes: 'prefix=app/', undo: 'to=2' };

/** @param revision one that the server has stored */
async function restartsAlone(t: Test, scene: Scene, revision: number): Promise<void> {
  const { lab, open, see } = scene;
  await lab.kill('s1');
  lab.start('s1');
  await open('chain');
  await see('s1 finds no leader, gets no answer from s2 and s3');
  await see('Start these servers');
  const texts = await tour(t, scene, 'alone', fields);
  t.match(texts.get('servers'), /s1\twaiting.*s2\tdown.*s3\tdown/s);
  const endpoints = `--endpoints=${lab.named('s1').grpc}`;
  const { code, stdout } = await runCommand(['status', endpoints, '--timeout=2s', '-o', 'json']);
  const { nodes, problems }: StatusReport = JSON.parse(stdout);
  t.equal(code, 6);
  t.ok(Number(nodes.find(({ id }) => id === 's1')?.revision) >= revision);
  t.match(problems, [{ kind: 'no-leader', command: /start these servers.*keychaindb recover/ }]);
}

t.test('without a quorum', inBrowser(), async (t) => {
  const lab = await planLab(t);
  await lab.launch();
  await lab.serving(lab.ids);
  const scene = await sceneAt(t, lab, 's1');
  const { page, client, open, see, click } = scene;
  await client.put('app/mode', 'fast');
  await client.put('app/up', 'yes', { lease: (await client.leases.grant(3_600)).id });
  const { revision } = await client.put('other', 'last');
  await enableUsers(client);
  const root = clientFor(t, {
    endpoints: [lab.named('s1').grpc],
    user: 'root',
    password: 'secret',
  });
  await root.get('other');
  await open('leases');
  await logIn(scene, 'root', 'secret');
  await see('app/up');
  for (const id of ['s2', 's3']) await lab.kill(id);

  await t.test('rows that stay are marked as stale', async (t) => {
    t.match(await panels(page, 'stale').innerText(), /^Stale since \d\d:\d\d:\d\d.*app\/up/s);
    t.same(await barriersIn(page), []);
  });

  await t.test('every page says what still works, and none waits for ever', async (t) => {
    const texts = await tour(t, scene, 'no-quorum', fields);
    for (const [view, text] of texts) t.match(text, /Writes have stopped.*Local reads work/s, view);
    t.match(texts.get('chain'), /no quorum.*Start the servers that are down/s);
    t.match(texts.get('keys'), /Stale since.*own copy.*Mod revision/s);
    t.match(texts.get('changes'), /Stale since|a watch needs a quorum/);
    t.notMatch(texts.get('changes'), 'No change since');
  });

  await t.test('requests that have failed are listed', async (t) => {
    await open('writes');
    await t.rejects(root.put('app/mode', 'slow', { timeoutMs: 1_000 }));
    await t.rejects(root.get('app/mode', { timeoutMs: 1_000 }));
    for (const verb of ['Put', 'Get']) {
      const row = page.locator('.noted li').filter({ has: page.getByText(verb, { exact: true }) });
      t.match(
        await row.first().innerText(),
        /DEADLINE|NOT_SERVING|OUTCOME_UNKNOWN|LEASE_EXPIRED/,
        verb,
      );
    }
  });

  await t.test('a logout that the cluster cannot confirm says so, and a login works', async (t) => {
    await open(`keys?${fields.keys}`);
    await click('Log out');
    await see('the token may be valid until it expires');
    await logIn(scene, 'root', 'secret');
    await page.locator('.version').getByText('127.0.0.1').waitFor();
    t.same(await barriersIn(page), []);
  });

  await t.test('a server that has restarted alone shows what it knows', (t) =>
    restartsAlone(t, scene, revision),
  );

  await t.test('all becomes current when the servers return', async (t) => {
    await open(`keys?${fields.keys}`);
    await panels(page, 'stale').first().waitFor();
    for (const id of ['s2', 's3']) lab.start(id);
    await see('Healthy');
    await until('no panel is stale', async () => (await panels(page, 'stale').count()) === 0);
    t.equal(await page.getByText('have stopped').count(), 0);
  });
});

t.test('a worker of a server that has restarted alone answers the status', async (t) => {
  t.setTimeout(300_000);
  const lab = await planLab(t);
  lab.named('s1').flags = ['--workers=2'];
  await lab.launch();
  await lab.serving(lab.ids);
  for (const id of ['s2', 's3']) await lab.kill(id);
  await lab.kill('s1', 'SIGTERM');
  lab.start('s1');
  t.match((await lab.status('s1')).problems, [{ message: /^s1 finds no leader/ }]);
});
