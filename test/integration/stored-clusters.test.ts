/* Whole clusters of earlier releases open after a stop of all their processes (test/fixtures/README.md). */
import { cpSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import { recordLevelFloor } from '../../src/base/record-level.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { filesOf, tlsFlags } from '../../tools/lab/processes/command-lines.js';
import { clientFor, planLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

const timeoutMs = 60_000;
const written = Object.fromEntries(
  Array.from({ length: 19 }, (_, i) => [`key/${i + 1}`, `value ${81 + i}`]),
);

function unpack(lab: Lab, fixture: string): void {
  for (const { id, dataDir, role } of lab.processes)
    if (role !== 'proxy') cpSync(join('test/fixtures', fixture, id), dataDir, { recursive: true });
}

async function separateProcesses(t: Test, fixture: string): Promise<Lab> {
  const lab = await planLab(t, { count: 0 });
  const { grpc } = await lab.addRole('coordinator', 'coordinator-1', {});
  lab.named('coordinator-1').group = [`--initial-cluster=coordinator-1=${grpc}`];
  const group = [`--coordinators=${grpc}`];
  for (const id of ['node-1', 'node-2', 'node-3']) await lab.addRole('node', id, { group });
  await lab.addRole('proxy', 'proxy-1', { group });
  unpack(lab, fixture);
  return lab;
}

/** Starts all but the last node, and then that one. */
async function opensWhole(t: Test, lab: Lab, expected: Record<string, string>): Promise<void> {
  const nodes = lab.of('node').map(({ id }) => id);
  const late = nodes.at(-1) ?? '';
  for (const id of lab.ids) if (id !== late) lab.start(id);
  const view = await lab.serving(nodes.slice(0, -1));
  t.ok(view.records >= recordLevelFloor, 'the level has risen without the absent member');
  const client = lab.client({ timeoutMs });
  t.ok((await client.txn({ success: [{ put: 'new', value: 'yes' }] })).succeeded);
  lab.start(late);
  await lab.serving(nodes);
  for (const { id, dataDir } of lab.of('node')) {
    const { entries } = await client.range({ prefix: '', node: id });
    const found = entries.map(({ key, value }) => [`${Buffer.from(key)}`, `${Buffer.from(value)}`]);
    t.same(Object.fromEntries(found), { ...expected, new: 'yes' }, `the keys at ${id}`);
    t.notOk(existsSync(join(dataDir, 'set-aside')), `${id} has kept its store`);
  }
}

t.test('separate processes of 0.1.0', async (t) =>
  opensWhole(t, await separateProcesses(t, '0.1.0/cluster'), written),
);

t.test('separate processes that have crossed every record level', async (t) => {
  const releases = ['0.1.0', '0.2.0', '0.4.0', '0.5.0', '0.6.0'];
  const keys = Object.fromEntries(releases.map((release) => [`written by ${release}`, release]));
  await opensWhole(t, await separateProcesses(t, 'every-level'), { ...keys, last: 'x' });
});

t.test('servers of 0.3.0 with a CA alone demand certificates, and keep two copies', async (t) => {
  const lab = await planLab(t, {});
  await lab.certify();
  lab.tls = filesOf(lab, 'admin');
  for (const server of lab.processes) server.flags = tlsFlags(lab, server.id);
  unpack(lab, '0.3.0/cluster');
  await opensWhole(t, lab, written);
  // The newest level, and with it the minimum, comes only after the last server is heard.
  await t.resolves(lab.until('a write needs two copies', ({ minCopies }) => minCopies === 2));
  const stranger = clientFor(t, {
    endpoints: lab.addresses('proxy'),
    tls: { ca: lab.tls.ca },
    timeoutMs,
  });
  await t.rejects(stranger.get('key/1'), refusal('CERTIFICATE_NEEDED'));
});

t.test('servers of 0.5.0', async (t) => {
  const lab = await planLab(t, {});
  unpack(lab, '0.5.0/cluster');
  await opensWhole(t, lab, written);
});
