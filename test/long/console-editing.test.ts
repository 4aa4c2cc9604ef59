import type { Page } from 'playwright-core';
import t, { type Test } from 'tap';
import { fits, inBrowser, panels, type Scene, sceneAt } from '../support/console-scene.js';
import { startLab } from '../support/labs.js';

/* The editor loses and changes nothing that a user has typed, and the Keys page explains what it can't show. */

t.setTimeout(900_000);

function editorOf(page: Page) {
  return page.getByRole('textbox', { name: 'Value' });
}

/** Does something that must lead to a question, and answers it. */
async function answer(
  page: Page,
  reply: 'accept' | 'dismiss',
  act: () => Promise<unknown>,
): Promise<string> {
  const asked = page.waitForEvent('dialog').then(async (dialog) => {
    await dialog[reply]();
    return dialog.message();
  });
  return (await Promise.all([asked, act()]))[0];
}

async function asksBeforeLeaving(
  t: Test,
  { page, client, open, click, see, stored }: Scene,
): Promise<void> {
  await client.put('draft', 'first');
  await client.put('draft', 'old');
  await open('leases');
  await open('keys?key=draft');
  await editorOf(page).fill('typed');
  const ways = {
    'the back button': () => page.evaluate('history.back()'),
    'a link': () => page.getByRole('link', { name: 'Servers' }).click(),
    'the slider': () => click('One revision back'),
  };
  for (const [way, leave] of Object.entries(ways)) {
    t.match(await answer(page, 'dismiss', leave), 'not saved', way);
    await page.waitForURL(/#\/keys\?key=draft$/);
    t.equal(await editorOf(page).textContent(), 'typed', way);
  }
  await answer(page, 'dismiss', () => page.evaluate('location.reload()'));
  t.equal(await editorOf(page).textContent(), 'typed', 'a reload');
  await answer(page, 'accept', ways['a link']);
  await see('Store on disk');
  t.equal(await stored('draft'), 'old');
}

async function showsConflict(
  t: Test,
  { page, client, open, click, see, stored }: Scene,
): Promise<void> {
  await client.put('shared', 'base');
  await open('keys?key=shared');
  await editorOf(page).fill('mine');
  await client.put('shared', 'theirs');
  await see('Another client has changed this key');
  const diff = page.getByRole('textbox', { name: 'Differences' });
  t.match(await diff.textContent(), /theirs.*mine/, 'before the user saves');
  await click('Save');
  await see('Another client was faster');
  t.equal(await page.getByRole('textbox', { name: 'Stored now' }).textContent(), 'theirs');
  t.match(await diff.textContent(), /theirs.*mine/);
  await fits(t, page, 'conflict');
  t.match(await answer(page, 'dismiss', () => click('Keep theirs')), 'not saved');
  await client.put('shared', 'third');
  await page.getByRole('textbox', { name: 'Stored now' }).getByText('third').waitFor();
  await editorOf(page).fill('mine and third');
  await click('Store mine');
  await see('Saved as');
  t.equal(await stored('shared'), 'mine and third');
}

async function findsOwnSave(t: Test, { page, client, open, click, see }: Scene): Promise<void> {
  await client.put('unanswered', 'base');
  await open('keys?key=unanswered');
  await editorOf(page).fill('mine');
  await page.route('**/v1/txn', (route) => route.fetch().then(() => route.abort()), { times: 1 });
  await click('Save');
  await see('Saved as');
  t.notMatch(await page.locator('main').innerText(), /Another client|does not answer/);
}

async function followsSearch(t: Test, { page, client, open, click, see }: Scene): Promise<void> {
  await client.put('sp/users/CORP\\ann', '');
  await open('keys?prefix=sp/');
  await page.getByRole('searchbox').fill('CORP\\ann');
  await see('users/CORP');
  await click('Delete prefix');
  await click('Delete 1 key');
  await t.resolves(see('No key contains'));
}

async function comparesWithDeletion(
  t: Test,
  { page, client, open, click, see }: Scene,
): Promise<void> {
  await client.put('gone', 'a value that is long enough');
  await client.put('gone', '');
  const { revision } = await client.delete('gone');
  await open('keys?key=gone');
  await click(`Diff of revision ${revision}`);
  await see('The key was deleted');
  await page.getByLabel('Local time').fill('2001-01-01T10:00:01');
  await click('Go to time');
  t.match(await page.locator('.when').getByRole('alert').innerText(), /begins at [\d-]+ [\d:]+\.$/);
  await page.setViewportSize({ width: 390, height: 800 });
  t.ok(((await page.locator('.version .preview').last().boundingBox())?.width ?? 0) > 100);
  await fits(t, page, 'history');
  await open('writes');
  await page.getByLabel('Or an earlier write').fill('4,014');
  await page.keyboard.press('Enter');
  await page.waitForURL(/trace=4014$/);
  await open(`writes?trace=${revision}`);
  t.match(await page.locator('.facts').innerText(), /\d\d:\d\d:\d\d\s+Trace\s+[0-9a-f]{32}/);
}

async function keepsLayout(
  t: Test,
  { page, client, open, click, see, stored }: Scene,
): Promise<void> {
  await client.put('json', '{"a": 1,  "b": [1, 2]}');
  await open('keys?key=json');
  await editorOf(page).press('Control+End');
  for (const key of ['ArrowLeft', 'ArrowLeft', '5']) await page.keyboard.press(key);
  await click('Save');
  await see('Saved as');
  t.equal(await stored('json'), '{"a": 1,  "b": [1, 25]}');
}

async function keepsSpaces(t: Test, { page, client, open }: Scene): Promise<void> {
  await client.put('gap/a   b', 'c   d');
  await open('keys?prefix=gap/&key=gap/a   b');
  t.equal(await page.locator('.key h2').innerText(), 'gap/a   b');
  t.equal(await page.locator('.rows a').innerText(), 'a   b');
  t.equal(await page.locator('.version .preview').innerText(), 'c   d');
  await open('changes?prefix=gap/');
  t.match(await page.locator('.changed').innerText(), /^gap\/a {3}b\s+c {3}d$/);
}

async function takesBackslashes(t: Test, { page, open, click, see, stored }: Scene): Promise<void> {
  const typed = String.raw`dir\x41\\b`;
  for (const [hasEscapes, key] of [
    [false, typed],
    [true, String.raw`dirA\b`],
  ] as const) {
    await open('keys?new=1');
    await page.getByRole('textbox', { name: 'Key', exact: true }).fill(typed);
    await page.getByLabel('as a byte').setChecked(hasEscapes);
    await click('Create');
    await see('Mod revision');
    t.equal(await stored(key), '', key);
  }
}

async function leavesNoLease(
  t: Test,
  { page, client, open, click, see, stored }: Scene,
): Promise<void> {
  await client.put('taken', 'first');
  await open('keys?new=1');
  await page.getByRole('textbox', { name: 'Key', exact: true }).fill('taken');
  await page.getByLabel('TTL in seconds').fill('600');
  await click('Create');
  await see('exists already');
  t.same((await client.leases.list()).leases, []);
  await page.getByRole('textbox', { name: 'Key', exact: true }).fill('raced');
  await page.route(
    '**/v1/txn',
    async (route) => {
      await client.put('raced', 'faster');
      await route.continue();
    },
    { times: 1 },
  );
  await click('Create');
  await see('The key raced exists already');
  t.same((await client.leases.list()).leases, [], 'also if another client is faster');
  t.equal(await stored('raced'), 'faster');
  await answer(page, 'accept', () => click('Cancel'));
}

async function refusesBadRevision(t: Test, { page, open }: Scene): Promise<void> {
  await open('servers');
  const asked: string[] = [];
  page.on('request', (request) => asked.push(request.url()));
  await open('keys?at=abc');
  t.match(await page.getByRole('alert').innerText(), '“abc” is no revision');
  for (const _ of [1, 2, 3]) await page.waitForResponse('**/v1/status');
  t.same(
    asked.filter((url) => url.includes('/v1/keys')),
    [],
  );
}

async function opensOldVersion(t: Test, { page, client, open, see }: Scene): Promise<void> {
  const old = await client.put('aged', 'kept');
  const { revision } = await client.put('elsewhere', 'value');
  await client.put('aged', 'newest');
  await client.compact(revision);
  await open('keys?key=aged');
  await see(`The version of revision ${old.revision} opens there`);
  await page.getByRole('button', { name: /kept/ }).click();
  await page.getByRole('button', { name: 'Use this value again' }).waitFor();
  t.equal(await editorOf(page).textContent(), 'kept');
  await open(`keys?key=aged&at=${old.revision}`);
  await see(`Revision ${old.revision} is compacted: history begins at revision ${revision}`);
  t.equal(await page.getByRole('alert').count(), 1);
}

async function saysThatItSearches(t: Test, { page, client, open, see }: Scene): Promise<void> {
  await client.put('found/key', 'value');
  await client.put('later', 'value');
  // The stream stops after its first line, which says where the search begins.
  await page.evaluate(`{
    const real = fetch;
    const held = new Promise((resolve) => (globalThis.release = resolve));
    globalThis.fetch = async (path, init) => {
      const response = await real(path, init);
      if (!path.startsWith('/v1/watch?')) return response;
      const start = (stream) => stream.enqueue(new TextEncoder().encode('{"revision":"1","changes":[]}\\n'));
      const transform = (part, stream) => held.then(() => stream.enqueue(part));
      return new Response(response.body.pipeThrough(new TransformStream({ start, transform })));
    };
  }`);
  await open('changes?prefix=found/');
  await see('Searching the newest revisions');
  for (const _ of [1, 2]) await page.waitForResponse('**/v1/status');
  t.notMatch(await panels(page, 'loading').innerText(), 'matches');
  await page.evaluate('release()');
  await see('No other change since');
}

t.test('keys and their editor', inBrowser(), async (t) => {
  const scene = await sceneAt(t, await startLab(t, { servers: 1 }), 'server-1');
  await t.test('ask before a draft is lost', (t) => asksBeforeLeaving(t, scene));
  await t.test("show the other client's value, and a diff", (t) => showsConflict(t, scene));
  await t.test('know a save whose answer was lost', (t) => findsOwnSave(t, scene));
  await t.test('find a backslash, and follow a deletion', (t) => followsSearch(t, scene));
  await t.test('show a deletion, times and a trace as they are', (t) =>
    comparesWithDeletion(t, scene),
  );
  await t.test('leave the layout of JSON alone', (t) => keepsLayout(t, scene));
  await t.test('show runs of spaces', (t) => keepsSpaces(t, scene));
  await t.test('take a backslash as it is typed', (t) => takesBackslashes(t, scene));
  await t.test('leave no lease of a key that exists', (t) => leavesNoLease(t, scene));
  await t.test('answer a revision that is none with one message', (t) =>
    refusesBadRevision(t, scene),
  );
  await t.test('open a version that is older than history', (t) => opensOldVersion(t, scene));
  await t.test('report no result before the search ends', (t) => saysThatItSearches(t, scene));
});
