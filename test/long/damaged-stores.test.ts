import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import {
  existsSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { run } from '../../tools/bench/programs.js';
import { SeededRandom } from '../../tools/lab/base/seeded-random.js';
import { until } from '../../tools/lab/base/until.js';
import {
  Lab,
  type LabProcess,
  main,
  type ServersOptions,
} from '../../tools/lab/processes/cluster.js';
import { call, membersOf } from '../../tools/lab/processes/members.js';
import { Model } from '../../tools/lab/runner/faults/model.js';

/* Real servers with damaged files. `node dist/tools/lab/damage.js` tries random damage. */

const nothingAmiss = { wrong: [], refused: [] };

/** The data of s1 is in a table. @param largeValues of 30 KB each, which is too little for a blob file */
async function filled(t: Test, options: ServersOptions, largeValues = 0) {
  const cluster = await Lab.found(options);
  t.teardown(() => cluster.stop());
  const [model, s1] = [new Model(), cluster.named('s1')];
  await model.change(s1, new SeededRandom(1), 40);
  for (let count = 0; count < largeValues; count += 1) {
    const value = randomBytes(30_000).toString('base64');
    await call(s1, 'kv/put', { key: btoa(`large/${count}`), value });
  }
  await cluster.kill(s1.id);
  await cluster.launch(s1.id);
  await cluster.kill(s1.id);
  return { cluster, model, s1 };
}

function filesOf({ dataDir }: LabProcess, role: string, part: string): readonly string[] {
  const store = join(dataDir, role, 'store');
  return readdirSync(store).flatMap((name) => (name.includes(part) ? join(store, name) : []));
}

/** Cuts half. The last edit alone may be that of a compaction whose inputs still exist, and a store opens whole without it. */
function cutManifest(server: LabProcess, role: string): void {
  for (const file of filesOf(server, role, 'MANIFEST'))
    truncateSync(file, statSync(file).size >> 1);
}

/** A kill during a compaction of RocksDB leaves the data in two tables, and either may be the one that counts. */
function flipInTable(server: LabProcess, at = 2_000): void {
  const holdsData = (file: string): boolean => statSync(file).size > Math.max(at, 50_000);
  const tables = filesOf(server, 'node', '.sst').filter(holdsData);
  assert.notEqual(tables.length, 0);
  for (const file of tables) {
    const bytes = readFileSync(file);
    bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
    writeFileSync(file, bytes);
  }
}

for (const [members, memberId, founding] of [
  [2, /^s1$/, '--cluster'],
  [3, /^s1-\d+$/, '--cluster'],
  [2, /^s1$/, '--initial-cluster'],
  [3, /^s1-\d+$/, '--initial-cluster'],
] as const) {
  t.test(
    `one of ${members} servers with ${founding} and two damaged stores heals in one start`,
    async (t) => {
      const { cluster, model, s1 } = await filled(t, { count: members, founding });
      cutManifest(s1, 'coordinator');
      if (members === 2) cutManifest(s1, 'node');
      else flipInTable(s1);
      const copies = ['node', 'coordinator'].map((role) => join(s1.dataDir, role, 'set-aside'));
      // The copy may be deleted before the server has its vote again, and so before it is ready.
      await Promise.all([
        cluster.launch(s1.id),
        until('the store of the node is quarantined', () => existsSync(copies[0] ?? '')),
      ]);
      t.same(await model.compare(s1), nothingAmiss);
      await until('the copies are deleted', async () => !copies.some((copy) => existsSync(copy)));
      await until('the cluster is whole', async () => {
        const { coordinators } = await cluster.status(s1.id);
        return coordinators.filter((each) => each.answered && !each.learner).length === members;
      });
      t.match(
        (await cluster.status(s1.id)).coordinators.find((it) => it.address === cluster.peer(s1.id)),
        { id: /^s1$/, memberId },
      );
      await cluster.kill(s1.id);
      await cluster.launch(s1.id);
      t.same(await model.compare(s1), nothingAmiss);
    },
  );
}

t.test('a server whose compaction meets damage heals without a restart', async (t) => {
  // A compaction reads through RocksDB's cache of 1 MiB, which may hold a block as it was before the damage.
  const { cluster, model, s1 } = await filled(t, { count: 2 }, 100);
  await cluster.launch(s1.id);
  for (let at = 50_000; at < 3_000_000; at += 300_000) flipInTable(s1, at);
  const log = (): string => readFileSync(`${s1.dataDir}.log`, 'utf8');
  await call(s1, 'maintenance/defragment', {}).catch(() => undefined);
  await until('the store is set aside', async () =>
    log().includes('until its replacement is whole'),
  );
  t.match(log(), /damaged: .*checksum/);
  await until('it serves again', async () => (await membersOf(cluster)).length === 2);
  await cluster.ready(s1.id);
  t.same(await model.compare(s1), nothingAmiss);
  t.same(cluster.exited, []);
});

t.test('a sole server with a damaged table serves the newest state, and no past one', async (t) => {
  const { cluster, model, s1 } = await filled(t, { count: 1 });
  flipInTable(s1);
  await cluster.launch(s1.id);
  const { wrong, refused } = await model.compare(s1);
  t.same(wrong, []);
  t.match(refused[0], /^the keys at revision.*corrupt/);
  t.ok(refused.every((what) => what.startsWith('the keys at revision')));
  await call(s1, 'kv/put', { key: btoa('new') });
  await until('status names the damage', async () =>
    (await cluster.status(s1.id)).problems.some(({ kind }) => kind === 'store-damaged'),
  );
});

t.test('a sole server says how to go on after damage, and changes nothing', async (t) => {
  const { cluster, model, s1 } = await filled(t, { count: 1 });
  const [node, coordinator] = [join(s1.dataDir, 'node'), join(s1.dataDir, 'coordinator')];
  cutManifest(s1, 'coordinator');
  await t.rejects(cluster.launch(s1.id), /MANIFEST-\d+ is cut.*no key is lost.*cluster restore/);
  renameSync(coordinator, `${s1.dataDir}-damaged`);
  const place = ['--data-dir', coordinator, '--id', 's1', '--listen', cluster.peer(s1.id)];
  await run([process.execPath, main, 'cluster', 'restore', '--from', node, ...place, '--lossy']);
  await cluster.launch(s1.id);
  t.same(await model.compare(s1), nothingAmiss);
  await cluster.kill(s1.id);
  cutManifest(s1, 'node');
  const files = readdirSync(node, { recursive: true });
  await t.rejects(cluster.launch(s1.id), /MANIFEST-\d+ is cut.*last that served.*snapshot restore/);
  t.same(readdirSync(node, { recursive: true }), files);
});
