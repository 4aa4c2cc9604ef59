import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { runCommand } from '../support/commands.js';
import {
  barriersIn,
  fits,
  inBrowser,
  logIn,
  type Scene,
  sceneAt,
} from '../support/console-scene.js';
import { clientFor, enableUsers, startLab } from '../support/labs.js';

/* Undo in the console, beside `keychaindb undo`. */

t.setTimeout(900_000);

interface Users extends Scene {
  readonly root: KeychainClient;
  readonly ann: KeychainClient;
  readonly bob: KeychainClient;
}

function write(client: KeychainClient, value: string, ...keys: readonly string[]) {
  return client.txn({ success: keys.map((put) => ({ put, value })) });
}

async function valuesOf({ root }: Users, prefix: string): Promise<readonly string[]> {
  return (await root.range({ prefix })).entries.map(({ value }) => Buffer.from(value).toString());
}

/** The open preview lists the same steps as the command with these words. */
async function agrees(t: Test, { lab, page }: Users, ...words: readonly string[]): Promise<void> {
  const steps = await page.locator('.steps li').all();
  const shown = await Promise.all(
    steps.map(async (step) => (await step.locator('small, code').allInnerTexts()).join(' ')),
  );
  const login = [
    `--endpoints=${lab.named('server-1').grpc}`,
    '--user=root',
    `--password-file=${join(lab.dir, 'password')}`,
  ];
  const offered = (await page.locator('.question .command code').innerText()).split(' ').slice(4);
  for (const args of [words, offered]) {
    const { stdout, stderr } = await runCommand(['undo', ...login, ...args]);
    const printed = stdout
      .trim()
      .split('\n')
      .map((line) => line.replace(/ +/, ' '));
    t.same(shown.toSorted(), printed.toSorted(), `undo ${args.join(' ')}`, { stderr });
  }
}

async function undoesOneChange(t: Test, scene: Users): Promise<void> {
  const { ann, bob, open, click, see } = scene;
  await write(bob, 'old', 'users/1', 'users/10', 'users/2');
  const one = await write(bob, 'one', 'users/1');
  const two = await write(bob, 'two', 'users/1', 'users/2');
  await write(bob, 'later', 'users/10');
  await open('changes?prefix=users/');
  await click(`Undo revision ${two.revision}`);
  await click('Restore 2 keys');
  await see('Restored 2 of 2 keys');
  t.same(
    await valuesOf(scene, 'users/'),
    ['one', 'later', 'old'],
    'a key between those of a transaction stays',
  );
  await click(`Undo revision ${one.revision}`);
  await see('1 key stays because of a later change by others');
  await scene.page.getByLabel('Everybody').check();
  await see('It also takes back later changes of 1 key');
  await agrees(t, scene, 'users/1', `--to-revision=${one.revision - 1}`);
  await click('Restore 1 key');
  await see('Restored 1 of 1 key');
  t.same(await valuesOf(scene, 'users/'), ['old', 'later', 'old'], 'a key is no prefix');

  const many = Array.from({ length: 40 }, (_, at) => `wide/${at}0`);
  const wide = await write(bob, 'bad', ...many);
  await write(ann, 'between', 'wide/15');
  await open('changes?prefix=wide/');
  await click(`Undo revision ${wide.revision}`);
  await click('Restore 40 keys');
  await see('Restored 40 of 40 keys');
  t.same(await valuesOf(scene, 'wide/'), ['between'], 'also among many keys');
}

async function sparesLaterEdits(t: Test, scene: Users): Promise<void> {
  const { page, root, ann, bob, open, click, see } = scene;
  const keys = Array.from({ length: 30 }, (_, at) => `app/${10 + at}`);
  const { revision } = await write(root, 'good', ...keys);
  await write(bob, 'damaged', ...keys);
  await write(ann, 'edited', 'app/10', 'app/11');
  const selection = ['--prefix=app/', `--to-revision=${revision}`];
  await open(`keys?prefix=app/&at=${revision}`);
  await click('Restore these keys');
  await see('This takes back changes by bob at 127.0.0.1 (28). 2 keys stay');
  await see('written by ann at 127.0.0.1');
  await agrees(t, scene, ...selection, '--by=bob');
  await fits(t, page, 'undo-authors');
  t.same(await barriersIn(page), []);
  await page.getByLabel('Everybody').check();
  await see('0 to create, 30 to change');
  await agrees(t, scene, ...selection);
  await page.getByLabel('ann', { exact: true }).uncheck();
  await click('Restore 28 keys');
  await see('Restored 28 of 28 keys');
  t.same(await valuesOf(scene, 'app/'), ['edited', 'edited', ...Array(28).fill('good')]);
}

async function undoesAuthor(t: Test, scene: Users): Promise<void> {
  const { page, ann, bob, open, click, see } = scene;
  await write(bob, 'of bob', 'jobs/0');
  await write(ann, 'of ann', 'jobs/a', 'jobs/b');
  const { revision } = await write(bob, 'damaged', 'jobs/0', 'jobs/b');
  await write(bob, 'damaged', 'jobs/c');
  await open('changes?prefix=jobs/&by=bob');
  await click(`Undo revision ${revision}`);
  await page.getByRole('link', { name: 'Undo the changes of this author' }).click();
  await see(`Take back what bob did to jobs/ after revision ${revision - 1}`);
  await see('0 to create, 2 to change, 1 to delete');
  await agrees(t, scene, '--prefix=jobs/', '--by=bob', `--to-revision=${revision - 1}`);
  await click('Restore 3 keys');
  await see('Restored 3 of 3 keys');
  t.same(await valuesOf(scene, 'jobs/'), ['of bob', 'of ann', 'of ann']);
  await open('undo?prefix=jobs/&by=nobody');
  await see(/no change since revision \d+ is by nobody/);
}

async function namesKeysThatStay(t: Test, scene: Users): Promise<void> {
  const { page, root, ann, bob, open, click, see } = scene;
  const keys = [1, 2, 3, 4, 5].map((at) => `five/${at}`);
  const { revision } = await write(root, 'good', ...keys);
  await write(ann, 'edited', 'five/1');
  await write(bob, 'damaged', ...keys.slice(1));
  await open(`keys?prefix=five/&at=${revision}`);
  await click('Restore these keys');
  await see('4 keys that only others have changed are not restored');
  await page.getByLabel('Everybody').check();
  await click('Restore 5 keys');
  await see('Restored 5 of 5 keys');
  t.same(await valuesOf(scene, 'five/'), Array(5).fill('good'));
}

async function previewsAgain(t: Test, scene: Users): Promise<void> {
  const { page, root, open, click, see } = scene;
  const { revision } = await write(root, 'good', 'full/a', 'full/b');
  await root.txn({ success: [{ deleteRange: { prefix: 'full/' } }] });
  await root.quotas.set('full/', { maxKeys: 1 });
  await open('undo');
  await page.getByLabel('Prefix', { exact: true }).fill('full/');
  await page.getByLabel('Back to revision').fill(String(revision));
  await click('Preview');
  await click('Restore 2 keys');
  await see('its quota allows 1');
  t.notMatch(await page.locator('main').innerText(), 'To revert this');
  await root.quotas.set('full/', { maxKeys: 2 });
  await click('Preview');
  await click('Restore 2 keys');
  await see('Restored 2 of 2 keys');
  await click('Preview');
  await see('0 to create, 0 to change');
}

async function undoesNamespace(t: Test, scene: Users): Promise<void> {
  const { page, root, open, click, see } = scene;
  const object = (kind: string, more = {}) =>
    JSON.stringify({ kind, metadata: { uid: kind, ...more } });
  await root.put('/registry/namespaces/shop', object('Namespace'));
  await write(root, object('Pod'), '/registry/pods/shop/web', '/registry/pods/shop-old/web');
  await root.put('/registry/namespaces/shop', object('Namespace', { deletionTimestamp: 'now' }));
  await root.txn({ success: [{ deleteRange: { prefix: '/registry/' } }] });
  const lease = '/registry/leases/kube-system/kube-controller-manager';
  const spec = { holderIdentity: 'manager', leaseDurationSeconds: 4 };
  const leading = await root.put(lease, JSON.stringify({ kind: 'Lease', spec }));
  await open('undo');
  await page.getByLabel('Namespace').fill('shop');
  await click('Preview');
  await see('The deletion of shop began in revision');
  await see('controllers will pause for 4 s');
  await agrees(t, scene, '--namespace=shop');
  await fits(t, page, 'undo-namespace');
  await click('Restore 2 keys');
  await see('Waiting 4 s for the controller manager to exit');
  await see('Restored 2 of 2 keys. ');
  const [released = '', ...restored] = await valuesOf(scene, '/registry/');
  t.same(restored, [object('Namespace'), object('Pod')]);
  t.equal(JSON.parse(released).spec.holderIdentity, '');
  const taken = await root.get(lease, { revision: leading.revision + 1 });
  t.match(Buffer.from(taken?.value ?? []).toString(), '"holderIdentity":"keychaindb-undo_');
}

async function restoresDots(t: Test, scene: Users): Promise<void> {
  const { page, root, open, click, see } = scene;
  const { revision } = await write(root, 'dot', '.', '..', '.gone');
  await root.txn({ success: [{ deleteRange: { prefix: '.' } }] });
  await open(`keys?prefix=.&key=..&at=${revision}`);
  await page.locator('.version').getByText('deleted').waitFor();
  await click('Restore these keys');
  await see('3 to create');
  await root.put('.gone', 'again');
  await root.delete('.gone');
  await click('Restore 3 keys');
  await see('Restored 2 of 3 keys. 1 key changed since the preview');
  t.same(await valuesOf(scene, '.'), ['dot', 'dot'], 'a deletion after the preview stays');
}

async function hidesAuthors(t: Test, scene: Users): Promise<void> {
  const { page, ann, bob, open, click, see } = scene;
  const { revision } = await write(ann, 'good', 'team/a');
  await write(bob, 'bad', 'team/a', 'secret');
  await click('Log out');
  await logIn(scene, 'cat', 'secret');
  await open(`undo?to=${revision}`);
  await see("This takes back everybody's changes");
  t.notMatch(await page.locator('main').innerText(), /bob|secret/);
  await click('Restore 1 key');
  await see('Restored 1 of 1 key');
  t.same(
    [...(await valuesOf(scene, 'team/')), ...(await valuesOf(scene, 'secret'))],
    ['good', 'bad'],
  );
  await open(`undo?prefix=team/&by=cat&to=${revision}`);
  await see('choosing by author needs the role root');
  await open('keys');
  await see('team/');
  await scene.root.auth.grantPermission('cat', 'read', { prefix: 'five/' });
  await see('five/');
}

t.test('undo', inBrowser(), async (t) => {
  const lab = await startLab(t, { servers: 1 });
  const scene = await sceneAt(t, lab, 'server-1');
  const { auth } = scene.client;
  for (const [name, prefix] of Object.entries({ ann: '', bob: '', cat: 'team/' })) {
    await auth.addUser(name, 'secret');
    await auth.addRole(name);
    await auth.grantPermission(name, 'readwrite', { prefix });
    await auth.grantRole(name, name);
  }
  await enableUsers(scene.client);
  await writeFile(join(lab.dir, 'password'), 'secret');
  const as = (user: string) =>
    clientFor(t, {
      endpoints: lab.addresses('proxy'),
      user,
      password: 'secret',
      timeoutMs: 30_000,
    });
  const users = { ...scene, root: as('root'), ann: as('ann'), bob: as('bob') };
  await scene.open('keys');
  await logIn(scene, 'root', 'secret');
  await t.test('takes back exactly the keys of a change', (t) => undoesOneChange(t, users));
  await t.test('names the authors, and spares later edits', (t) => sparesLaterEdits(t, users));
  await t.test('takes back the changes of an author', (t) => undoesAuthor(t, users));
  await t.test('names the keys that it leaves damaged', (t) => namesKeysThatStay(t, users));
  await t.test('previews the same order again', (t) => previewsAgain(t, users));
  await t.test('brings a namespace back', (t) => undoesNamespace(t, users));
  await t.test('restores the keys . and ..', (t) => restoresDots(t, users));
  await t.test('shows a user without root no author and no foreign key', (t) =>
    hidesAuthors(t, users),
  );
});
