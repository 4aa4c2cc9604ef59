import { join } from 'node:path';
import t from 'tap';
import type { KeychainClient } from '../../src/client/client.js';
import { until } from '../../tools/lab/base/until.js';
import { restoredLab, runVerb } from '../../tools/lab/processes/restored.js';
import { startLab } from '../support/labs.js';
import { testDir } from '../support/test-dir.js';

/* A large deletion names only its range in the log. Every reader of the log still finds its keys. */

const dir = testDir(t);
const file = join(dir, 'backup');
const lab = await startLab(t, { servers: 1 });
const { id: server = '', grpc = '', dataDir = '' } = lab.processes[0] ?? {};
const client = lab.client({ timeoutMs: 60_000 });

const names = Array.from({ length: 9_000 }, (_, i) => `k/${String(i).padStart(4, '0')}`);
for (let at = 0; at < names.length; at += 125) {
  await client.txn({ success: names.slice(at, at + 125).map((put) => ({ put, value: put })) });
}
const { id: lease } = await client.leases.grant(600);
await client.put('k/0007', 'k/0007', { lease });
await client.put('other', 'stays', { lease });
await runVerb('snapshot', 'save', file, '--endpoints', grpc);
const { revision, results } = await client.txn({
  success: [{ deleteRange: { prefix: 'k/' } }, { put: 'k/5000', value: 'new' }],
});

async function stateAt(of: KeychainClient): Promise<readonly unknown[]> {
  const { entries } = await of.range();
  const keys = entries.map(({ key, version }) => `${Buffer.from(key)} v${version}`);
  return [...keys, (await of.leases.get(lease)).lease?.keyCount];
}
const state = ['k/5000 v1', 'other v1', 1];

t.test('all keys go in one revision, and leave their leases', async (t) => {
  t.equal(results[0]?.deleted, names.length);
  t.same(await stateAt(client), state);
  t.match(await client.range({ prefix: 'k/', count: true, revision: revision - 1 }), {
    count: 9_000,
  });
});

t.test('a watch gets each deleted key with its last value', async (t) => {
  for await (const { changes } of client.watch({ prefix: 'k/', revision, previous: true })) {
    if (changes.length === 0) continue;
    const deleted = changes.flatMap((each) =>
      each.deleted ? `${Buffer.from(each.previous?.value ?? [])}` : [],
    );
    t.equal(deleted.join(), names.filter((name) => name !== 'k/5000').join());
    t.equal(changes.length, names.length);
    break;
  }
});

t.test('the deletion outlasts a restart', async (t) => {
  await lab.kill(server);
  lab.start(server);
  await until('the server answers', () => client.get('other').then(Boolean, () => false));
  t.same(await stateAt(client), state);
});

t.test('the log tools and a restore replay it', async (t) => {
  await lab.kill(server, 'SIGTERM');
  await t.resolves(runVerb('log', 'verify', join(dataDir, 'node')));
  const { stdout } = await runVerb('log', 'history', join(dataDir, 'node'), 'k/0001');
  t.match(stdout.trim().split('\n').slice(1), [/ put /, / delete /]);
  const restored = await restoredLab(file, join(dir, 'restored'), 1, ['--continue-from', dataDir]);
  t.teardown(() => restored.stop());
  t.same(await stateAt(restored.client()), state);
});
