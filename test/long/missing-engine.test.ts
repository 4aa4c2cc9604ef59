/* Volumes of RocksDB move to machines that have only LevelDB, as from x64 to arm64. */
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { Lab } from '../../tools/lab/processes/cluster.js';
import { runVerb } from '../../tools/lab/processes/restored.js';

function loseRocks(lab: Lab, id: string): void {
  lab.named(id).env = { '@SALTO_IO/ROCKSDB_PREBUILD': lab.dir };
}

function storesOf(lab: Lab, id: string): unknown {
  return ['node', 'coordinator'].map((role) => {
    const store = join(lab.named(id).dataDir, role, 'store');
    return readdirSync(store).map((name) => [name, readFileSync(join(store, name), 'hex')]);
  });
}

for (const founding of ['--cluster', '--initial-cluster'] as const) {
  t.test(`servers with ${founding} refill one by one, and keep their former stores`, async (t) => {
    const lab = await Lab.found({ founding });
    t.teardown(() => lab.stop());
    const client = lab.client({ timeoutMs: 60_000 });
    const engines = {
      s1: 'LevelDB at s1; RocksDB at s2, s3',
      s2: 'LevelDB at s1, s2; RocksDB at s3',
      s3: 'LevelDB',
    };
    for (const [id, text] of Object.entries(engines)) {
      await client.put(`before-${id}`, 'v');
      await lab.kill(id, id === 's2' ? 'SIGKILL' : 'SIGTERM');
      loseRocks(lab, id);
      await lab.launch(id);
      const { nodes } = await lab.status(id, ({ healthy }) => healthy);
      const { quarantined = [] } = nodes.find((node) => node.id === id) ?? {};
      t.match(quarantined, [{ reason: 'unreadable', mayHoldLostWrites: true }]);
      t.match((await runVerb('log', 'dump', quarantined[0]?.dir ?? '')).stdout, `before-${id}`);
      const { stderr } = await runVerb('status', '--endpoints', lab.named(id).grpc);
      t.match(stderr, `Storage engine: ${text}.`);
    }
    t.equal((await client.range({ prefix: 'before-' })).entries.length, 3);
  });
}

for (const count of [1, 3]) {
  t.test(`${count} of ${count} servers move at once, change nothing, and move back`, async (t) => {
    const lab = await Lab.found({ count });
    t.teardown(() => lab.stop());
    const client = lab.client({ timeoutMs: 60_000 });
    await client.put('a', 'v');
    await lab.killAll();
    const refusals = lab.ids.map(async (id) => {
      const before = storesOf(lab, id);
      loseRocks(lab, id);
      t.same(await once(lab.start(id), 'exit'), [2, null]);
      t.match(lab.log(id), /made by RocksDB.*only while another member serves/);
      t.same(storesOf(lab, id), before);
      lab.named(id).env = {};
    });
    await Promise.all(refusals);
    await lab.launch();
    t.ok(await client.get('a'));
  });
}
