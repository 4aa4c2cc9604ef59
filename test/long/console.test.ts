import t, { type Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import {
  type Scene as AnyScene,
  barriersIn,
  fits,
  inBrowser,
  sceneAt,
  tour,
} from '../support/console-scene.js';
import { storedByKubernetes } from '../support/kubernetes-objects.js';
import { startLab } from '../support/labs.js';

/* Everyday work in the console, on three servers. The files beside this one have the bad days. */

t.setTimeout(900_000);

interface Scene extends AnyScene {
  /** The first head of the chain. The page is that of another server. */
  readonly head: string;
}

async function sceneFor(t: Test): Promise<Scene> {
  const lab = await startLab(t, { servers: 3, hasArchive: true });
  const [head = '', other = ''] = (await lab.serving(lab.ids)).members.map(({ id }) => id);
  const scene = await sceneAt(t, lab, other);
  await scene.see('Healthy');
  return { ...scene, head };
}

async function losesHead(t: Test, { lab, page, head, see }: Scene): Promise<void> {
  await see('Losing all servers now would cost no write');
  await see('Restorable from revision');
  await fits(t, page, 'cluster');
  t.same(await barriersIn(page), []);
  await lab.kill(head);
  // If the head has led the coordinators, the page first calls it silent.
  const evicted = new RegExp(`${head}(, the head,)? was evicted from the chain`);
  await see(evicted);
  await see(/Writes went on after a pause of/);
  await see(new RegExp(`keychaindb member remove .*${head}`));
  await page.reload();
  await see(evicted);
  await see(/Writes went on after a pause of/);
  await fits(t, page, 'loss');
  t.same(await barriersIn(page), []);
  lab.start(head);
  await see(`${head} serves as the tail`);
  await see('Healthy');
  await page.getByRole('img', { name: new RegExp(`${head}, tail, revision \\d+$`) }).waitFor();
  t.equal(await page.locator('.charts canvas').count(), 3);
  // The server that was killed knows of its own eviction.
  const survivor = page.url();
  await page.goto(`http://${lab.named(head).http}`);
  await see(`${head}, the head, was evicted from the chain`);
  await page.getByRole('button', { name: 'older' }).click();
  await page.locator('.news').getByText('was elected leader').first().waitFor();
  await page.goto(survivor);
}

async function restoresKeys(t: Test, { page, client, see, click }: Scene): Promise<void> {
  const [binary, large] = [Buffer.from('app/\xff', 'latin1'), Buffer.alloc(3 << 19, 0xfe)];
  await client.put(binary, large);
  await client.put('app/a', '{"n":1.10}');
  const { revision } = await client.put('app/b', 'old');
  await client.txn({ success: [{ deleteRange: { prefix: 'app/' } }] });
  await client.put('app/c', 'new');
  await page.goto(new URL(`#/keys?prefix=app/&key=app/a&at=${revision}`, page.url()).href);
  await see('1.5 MiB');
  await click('Restore these keys');
  await see('3 to create, 0 to change, 1 to delete');
  await see('- new');
  t.match(await page.getByLabel('Local time').inputValue(), /^20.*T/);
  await page.locator('.version time').first().waitFor();
  await fits(t, page, 'past');
  t.same(await barriersIn(page), []);
  await client.put('app/b', 'later');
  await click('Restore 4 keys');
  await see('Restored 3 of 4 keys. 1 key changed since the preview');
  t.equal(String((await client.get('app/b'))?.value), 'later');
  t.equal(await client.get('app/c'), undefined);
  t.ok(large.equals((await client.get(binary))?.value ?? Buffer.of()));

  await click('Back to now');
  await page.getByRole('button', { name: 'Save', disabled: true }).waitFor();
  await see('"n": 1.10');
  const value = page.getByRole('textbox', { name: 'Value' });
  // Typing over coloured text makes Chromium try an inline style, which the page's policy refuses.
  for (const key of ['Control+A', 'Backspace']) await value.press(key);
  await page.keyboard.insertText('{ "n": 2.10 }');
  await click('Save');
  await see('Saved as');
  t.equal(String((await client.get('app/a'))?.value), '{"n":2.10}', 'JSON stays on one line');
}

async function findsLease(t: Test, { lab, page, head, see }: Scene): Promise<void> {
  await page.getByRole('link', { name: 'Leases' }).click();
  await page.getByRole('searchbox', { name: 'Search leases' }).fill('LEADER/');
  await page.getByRole('link', { name: 'web/leader/' }).nth(1).waitFor();
  t.equal(await page.locator('tbody tr').count(), 2);
  await page.getByRole('link', { name: 'Servers' }).click();
  await see(`http://${lab.named(head).grpc}`);
  t.same(await barriersIn(page), []);
}

async function meetsFasterClient(t: Test, { page, client, see }: Scene): Promise<void> {
  const { revision: first } = await client.put('settings/theme', 'dark');
  await page.getByRole('link', { name: 'Keys' }).click();
  await page.getByRole('link', { name: 'settings/' }).click();
  await page.getByRole('link', { name: 'theme' }).click();
  const value = page.getByRole('textbox', { name: 'Value' });
  await value.fill('light');
  await client.put('settings/theme', 'blue');
  await page.getByRole('button', { name: 'Save' }).click();
  await see('Another client was faster');
  t.equal(await page.getByRole('textbox', { name: 'Stored now' }).textContent(), 'blue');
  t.equal(await page.getByRole('textbox', { name: 'Value' }).textContent(), 'light');
  t.same(await barriersIn(page), []);
  await page.getByRole('button', { name: 'Store mine' }).click();
  await see(`Saved as revision ${first + 2}.`);
  t.match(await client.get('settings/theme'), { value: Buffer.from('light') });

  const slider = page.getByRole('slider', { name: 'Revision' });
  await slider.and(page.locator(`[max="${first + 2}"]`)).waitFor();
  await slider.press('ArrowLeft');
  await slider.press('ArrowLeft');
  await see(`Revision ${first}`);
  await page.getByRole('button', { name: 'Use this value again' }).waitFor();
  t.equal(await value.textContent(), 'dark');
  t.same(await barriersIn(page), []);
}

async function endsWithHistory(t: Test, { page, client, see }: Scene): Promise<void> {
  const { revision } = await client.put('settings/font', 'serif');
  await client.compact(revision);
  await client.put('settings/font', 'sans');
  await page.getByRole('button', { name: 'Back to now' }).click();
  const slider = page.getByRole('slider', { name: 'Revision' });
  await slider.and(page.locator(`[min="${revision}"][max="${revision + 1}"]`)).press('Home');
  await see(`Revision ${revision}`);
  await see(`History begins at revision ${revision}. A larger --log-bytes-max keeps more`);
  t.ok(await page.getByRole('button', { name: 'One revision back' }).isDisabled());
  await page.getByRole('button', { name: 'Back to now' }).click();
}

async function needsNoMouse(t: Test, { page, client, see }: Scene): Promise<void> {
  await page.keyboard.press('/');
  await page.keyboard.type('fon');
  await page.getByRole('link', { name: 'theme' }).waitFor({ state: 'detached' });
  await page.getByRole('link', { name: 'font', exact: true }).press('Enter');
  await page.getByRole('button', { name: /serif/ }).waitFor();
  const value = page.getByRole('textbox', { name: 'Value' });
  await value.fill('mono');
  await value.press('Control+Enter');
  await see('Saved as revision');
  t.match(await client.get('settings/font'), { value: Buffer.from('mono') });
}

async function fitsDarkPhone(t: Test, { page }: Scene): Promise<void> {
  await page.getByRole('button', { name: 'Use dark colours' }).click();
  await page.setViewportSize({ width: 400, height: 800 });
  const texts = {
    Chain: 'Coordinators',
    Keys: 'All keys',
    Changes: 'Undo…',
    Writes: 'Slow and',
    Locks: 'Locks, elections and barriers',
    Watches: 'Open watches',
  };
  for (const [name, text] of Object.entries(texts)) {
    await page.getByRole('link', { name, exact: true }).click();
    await page.getByText(text).first().waitFor();
    t.same(await barriersIn(page), [], name);
    t.equal(await page.evaluate('document.documentElement.scrollWidth'), 400, name);
  }
}

async function followsWrite(t: Test, { page, client, see }: Scene): Promise<void> {
  await page.getByRole('link', { name: 'Writes' }).click();
  await page.getByRole('textbox', { name: 'Key', exact: true }).fill('greeting');
  await page.getByRole('button', { name: 'Write and follow' }).click();
  for (const part of [/Revision \d+ took/, 'proxy', 'head', 'middle', 'tail']) await see(part);
  t.same(await barriersIn(page), []);
  const lock = await client.locks.acquire('jobs/report');
  await page.getByRole('link', { name: 'Locks' }).click();
  await see('Held by');
  await see('jobs/report');
  t.same(await barriersIn(page), []);
  await lock.release();
}

const exactJson = '{"id":1234567890123456789,"rate":1.10,"id":"a, b"}';

async function fill(client: KeychainClient): Promise<void> {
  for (let batch = 0; batch < 500; batch += 1) {
    const names = Array.from(
      { length: 100 },
      (_, at) => `/registry/kind-${batch % 7}/${batch}-${at}`,
    );
    await client.txn({ success: names.map((put) => ({ put, value: exactJson })) });
  }
  await Promise.all(
    Array.from({ length: 1_000 }, async (_, at) => {
      const { id: lease } = await client.leases.grant(3_600);
      await client.put(`services/web-${at}`, 'up', { lease });
    }),
  );
  await client.put('account', exactJson);
  await client.put('<img src=x>'.repeat(20), 'name: web\r\nports:\r\n  - 80\r\n');
  await client.put('binary', Buffer.alloc(1 << 20, 0xf0));
  await client.put('large', JSON.stringify(Array(18_000).fill(exactJson)).slice(0, 1 << 20));
  await client.locks.elect('web/leader', 'host-1', { ttlSeconds: 600 });
  const { id: lease } = await client.leases.grant(3_600);
  await client.put(`web/leader/${BigInt.asIntN(64, BigInt(lease)).toString(16)}`, 'host-2', {
    lease,
  });
  for (const _ of [1, 2]) await client.locks.acquire('web/pool', { holders: 2, ttlSeconds: 600 });
}

async function bearsRealData(t: Test, { page, client, see, click, open }: Scene): Promise<void> {
  t.setTimeout(400_000);
  await fill(client);
  const watching = new AbortController();
  t.teardown(() => watching.abort());
  for (const keys of [{ prefix: '/registry/kind-0/' }, { key: '<img src=x>'.repeat(20) }]) {
    void client
      .watch({ ...keys, signal: watching.signal })
      [Symbol.asyncIterator]()
      .next();
  }
  await open('keys?key=account');
  await click('Format JSON');
  await click('Save');
  await see('Saved as');
  const saved = Buffer.from((await client.get('account'))?.value ?? []).toString();
  t.equal(saved, '{\n  "id": 1234567890123456789,\n  "rate": 1.10,\n  "id": "a, b"\n}');
  await click('Diff of revision');
  await page.getByRole('textbox', { name: 'Differences' }).waitFor();
  await fits(t, page, 'diff');
  await open('writes');
  await page.getByRole('textbox', { name: 'Key', exact: true }).fill('account');
  await click('Write and follow');
  await see('Nothing was written yet');
  t.match(await client.get('account'), { value: Buffer.from(saved) });
  const views = {
    'keys?key=large': 'Mod revision',
    'keys?key=binary': 'A binary value of 1 MiB',
    [`keys?key=${'<img src=x>'.repeat(20)}`]: 'ports',
    locks: 'A semaphore for 2 holders. 0 clients wait',
    leases: /services\/web-\d+/,
    usage: 'services/',
    servers: /^\d+ MiB$/,
    watches: '/registry/kind-0/…',
  };
  for (const [index, [place, text]] of Object.entries(views).entries()) {
    await open(place);
    await see(text);
    if (place === 'locks') await see('host-1');
    await fits(t, page, `real-${index}`);
  }
  await open('keys?prefix=services/');
  await click('Delete prefix');
  await click('Delete 1,000 keys');
  await see('Deleted 1,000 keys');
  await open('leases');
  await page
    .getByRole('row', { name: / 0 keys$/ })
    .getByRole('link')
    .first()
    .click();
  await click('Revoke');
  await click('Revoke the lease');
  await page.getByText('Decimal id').waitFor({ state: 'detached' });
}

async function followsChanges(t: Test, { page, client, head, see, click }: Scene): Promise<void> {
  const rows = page.locator('.changes > li');
  await page.getByRole('link', { name: 'Changes' }).click();
  await page.getByLabel('Kind').selectOption('Evictions');
  await rows.getByText(`${head} was evicted from the chain (`).first().waitFor();
  await page.getByLabel('Prefix').fill('feed/');
  await page.getByLabel('Kind').selectOption('All');
  await see('No change since');
  await client.put('feed/db', storedByKubernetes('secrets', 0));
  await client.put('feed/db', storedByKubernetes('secrets', 1));
  await client.put('elsewhere', 'v');
  await client.put('feed/<b>', '<i>text</i>');
  await rows.first().getByText('<i>text</i>').waitFor();
  t.match(await rows.nth(1).textContent(), /127\.0\.0\.1feed\/dbSecret shop\/db/);
  await click('feed/db');
  await see('(hidden, changed)');
  t.equal(await page.getByText('other-password').count(), 0);
  t.same(await barriersIn(page), []);
  await page.getByLabel('Show the values of this Secret').check();
  await see('other-password');
  const { revision } = await client.txn({ success: [{ deleteRange: { prefix: 'feed/' } }] });
  await click('Resume');
  await click(`Undo revision ${revision}`);
  await see('+ kind: Secret');
  await click('Restore 2 keys');
  await see('Restored 2 of 2 keys');
  await page.goto(new URL('#/changes?prefix=feed/&by=10.0.0.1', page.url()).href);
  await see('No change since');
  await page.goto(
    new URL(`#/changes?prefix=feed/&by=127.0.0.1&until=${revision}`, page.url()).href,
  );
  await see('No other change since');
  await rows.nth(3).waitFor();
  t.equal(await rows.count(), 4);
  await page.getByRole('link', { name: 'Servers' }).click();
  await see('Store on disk');
}

t.test('the console in a browser', inBrowser(), async (t) => {
  const scene = await sceneFor(t);
  await t.test('shows how the chain loses its head', (t) => losesHead(t, scene));
  await t.test('overwrites no faster client, and shows the past', (t) =>
    meetsFasterClient(t, scene),
  );
  await t.test('slides back to the beginning of history, and names the flag', (t) =>
    endsWithHistory(t, scene),
  );
  await t.test('finds and saves a key by the keyboard', (t) => needsNoMouse(t, scene));
  await t.test('follows a write, and names the holder of a lock', (t) => followsWrite(t, scene));
  await t.test('fits a phone, in dark colours', (t) => fitsDarkPhone(t, scene));
  await t.test('changes and hides nothing in a store of real size', (t) => bearsRealData(t, scene));
  await t.test('restores the keys of a past state', (t) => restoresKeys(t, scene));
  await t.test('finds a lease by its key, and lists servers', (t) => findsLease(t, scene));
  await t.test('follows changes, hides Secrets, and leads to an undo', (t) =>
    followsChanges(t, scene),
  );
  await t.test('has no panel that fails in a healthy cluster', async (t) => {
    const { revision } = await scene.client.put('app/a', 'newer');
    const fields = { keys: 'key=account', undo: `prefix=app/&to=${revision - 1}` };
    for (const [view, text] of await tour(t, scene, 'healthy', fields))
      t.notMatch(text, /Stale since|stopped|asks again/, view);
  });
  t.same(scene.errors, []);
});
