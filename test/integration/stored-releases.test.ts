/* The data directory of a server, its backup and an archive, as each release wrote them (tools/lab/write-fixtures.ts). */
import { cpSync, existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t, { type Test } from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { listTimelines } from '../../src/copy/archive/locate.js';
import { openArchive } from '../../src/copy/archive/open.js';
import { restoreInto, runVerb } from '../../tools/lab/processes/restored.js';
import { deletedKey, indexedValues, laterValues } from '../../tools/lab/samples/large-values.js';
import { planLab } from '../support/labs.js';
import { restoreServer, serverIn, startServer } from '../support/lone-server.js';
import { previous } from '../support/release-builds.js';
import { testDir } from '../support/test-dir.js';

const root = fileURLToPath(new URL('../../../test/fixtures', import.meta.url));
const versions = readdirSync(root).filter((name) => existsSync(join(root, name, 'server-1')));
const reasonOf = (call: Promise<unknown>) => call.catch((error) => error.reason);
const textOf = (found?: { value: Uint8Array }) => found && Buffer.from(found.value).toString();

async function hasAllData(t: Test, connectAs: (user: string) => KeychainClient): Promise<void> {
  const [admin, app] = [connectAs('root'), connectAs('app')];
  for (let index = 0; index < 20; index += 1) {
    t.equal(textOf(await app.get(`key/${index}`)), index === 0 ? undefined : `value ${40 + index}`);
  }
  t.match(await app.get('key/1'), { version: 3, createRevision: 3, revision: 43 });
  t.equal(await reasonOf(app.put('key/1', '')), 'NOT_PERMITTED');
  t.equal(textOf(await admin.get(Buffer.of(0xff, 0))), 'long '.repeat(200));
  t.match(await admin.get('leased'), { lease: '7' });
  await admin.leases.revoke('7');
  t.equal(await admin.get('leased'), undefined, 'the lease has kept its key');
}

t.test('each release with servers has fixtures', async (t) =>
  t.same(versions, ['0.2.0', '0.3.0', '0.4.0', '0.5.0', '0.6.0', previous.release]),
);

for (const version of versions) {
  t.test(`a server of ${version} opens with its keys, history, lease and users`, async (t) => {
    const dataDir = join(testDir(t), 'data');
    cpSync(join(root, version, 'server-1'), dataDir, { recursive: true });
    const connectAs = startServer(t, await serverIn(dataDir));
    await hasAllData(t, connectAs);
    const app = connectAs('app');
    t.equal(textOf(await app.get('key/19', { revision: 55 })), 'value 39');
    t.equal(await reasonOf(app.get('key/19', { revision: 49 })), 'COMPACTED');
    t.notOk(existsSync(join(dataDir, 'node/set-aside')), 'the node has kept its store');
  });

  t.test(`a backup of ${version} restores its keys, lease and users`, async (t) => {
    const server = await restoreServer(join(root, version, 'backup'), join(testDir(t), 'data'));
    await hasAllData(t, startServer(t, server));
  });
}

// Blob files came with 0.5.0. test/fixtures/fixtures.test.ts checks that these stores have them.
for (const version of versions.filter((name) => name >= '0.5.0')) {
  t.test(`a server of ${version} with blob files and a saved index opens whole`, async (t) => {
    const dataDir = join(testDir(t), 'data');
    cpSync(join(root, version, 'server-with-blobs'), dataDir, { recursive: true });
    const server = await serverIn(dataDir);
    const client = startServer(t, server)();
    const valuesAt = async (options: { revision?: number }): Promise<Map<string, Buffer>> => {
      const { entries } = await client.range({ prefix: 'large/', ...options });
      return new Map(entries.map(({ key, value }) => [`${Buffer.from(key)}`, Buffer.from(value)]));
    };
    const newest = new Map([...indexedValues, ...laterValues]);
    newest.delete(deletedKey);
    t.same(await valuesAt({}), newest);
    t.same(await valuesAt({ revision: 2 }), indexedValues, 'the overwritten values, too');
    t.notOk(existsSync(join(dataDir, 'node/set-aside')), 'the node has kept its store');
  });
}

// Archives came with 0.4.0.
for (const version of versions.filter((name) => name >= '0.4.0')) {
  t.test(`both timelines of an encrypted archive of ${version} restore`, async (t) => {
    const [archive, archiveKeyFile] = [testDir(t), join(root, version, 'archive.key')];
    cpSync(join(root, version, 'archive'), archive, { recursive: true });
    const source = [archive, '--archive-key-file', archiveKeyFile];
    t.match(await runVerb('archive', 'verify', ...source), { stderr: /no damage/ });
    const restored: string[] = [];
    for (const { name } of await listTimelines(await openArchive({ archive, archiveKeyFile }))) {
      const lab = await planLab(t, { count: 1 });
      await restoreInto(lab, 's1', 'archive', 'restore', ...source, '--timeline', name);
      await lab.launch();
      const client = lab.client();
      const { entries } = await client.range({ prefix: '' });
      restored.push(entries.map((entry) => `${Buffer.from(entry.key)}=${textOf(entry)}`).join());
      t.match(await client.get('leased'), { lease: '7', revision: 3 });
      t.equal(await reasonOf(client.auth.addUser('app', 'secret')), 'USER_EXISTS');
    }
    t.same(restored, [
      'greeting=first timeline,leased=x',
      'gone=soon,greeting=second timeline,leased=x,restored=yes',
    ]);
  });
}
