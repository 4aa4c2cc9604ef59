/* The group `console` of test/long has the other jobs, and the bad days. */
import t from 'tap';
import { inBrowser, sceneAt, tour } from '../support/console-scene.js';
import { startLab } from '../support/labs.js';

t.test('the console shows a cluster in Chromium, and saves a key', inBrowser(), async (t) => {
  const lab = await startLab(t, { servers: 1, hasArchive: true });
  const scene = await sceneAt(t, lab, lab.ids[0] ?? '');
  const { page, client, see, open, click, stored } = scene;
  await see('Healthy');
  const { revision } = await client.put('app/a', 'old');
  await open('keys?key=app/a');
  await page.locator('.cm-content', { hasText: 'old' }).first().fill('typed');
  const saved = page.waitForResponse((response) =>
    /^(PUT|POST)$/.test(response.request().method()),
  );
  await click('Save');
  await saved;
  t.equal(await stored('app/a'), 'typed');
  const fields = { keys: 'key=app/a', undo: `prefix=app/&to=${revision}` };
  for (const [view, text] of await tour(t, scene, 'healthy', fields))
    t.notMatch(text, /Stale since|stopped|asks again/, view);
  t.same(scene.errors, []);
});
