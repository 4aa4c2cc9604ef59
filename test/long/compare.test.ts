import t from 'tap';
import { type StatusReport, statusReport } from '../../src/api/status/report.js';
import { systemClock } from '../../src/base/clock.js';
import type { KeychainError } from '../../src/base/errors.js';
import { clusterVerbs } from '../../src/client/cluster-verbs.js';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { until } from '../../tools/lab/base/until.js';
import type { Lab } from '../../tools/lab/processes/cluster.js';
import { differencesFromReplay } from '../../tools/lab/processes/inspect.js';
import { Load } from '../../tools/lab/processes/load.js';
import { alter, type Change, change, flip } from '../support/changed-records.js';
import { startLab } from '../support/labs.js';
import { refusal } from '../support/refusal.js';

/* R18 with real processes and stores. */

const all = ['node-1', 'node-2'];

function started(compareInterval: string): Promise<Lab> {
  process.env['KEYCHAINDB_COMPARE_INTERVAL'] = compareInterval;
  process.env['KEYCHAINDB_COMPARE_SHARE'] = '0.5';
  return startLab(t, { nodes: 2, coordinators: 1 });
}

/** The status that one coordinator shows, whether or not the others answer. */
async function statusAt(lab: Lab, id: string): Promise<StatusReport> {
  const verbs = clusterVerbs({ addresses: [lab.named(id).grpc], clock: systemClock });
  try {
    const [chain, cluster] = [await verbs.chainStatus(5_000), await verbs.status(5_000)];
    return statusReport(chain, cluster);
  } finally {
    verbs.close();
  }
}

function statusUntil(lab: Lab, isSo: (report: StatusReport) => boolean): Promise<StatusReport> {
  const poll = async (): Promise<StatusReport> => {
    const report = await statusAt(lab, 'coordinator-1');
    if (isSo(report)) return report;
    throw new Error(JSON.stringify(report));
  };
  return until('the status is as wanted', poll, 90_000);
}

const often = ['--compare-interval', '500ms'];

/** Kills a node, changes what is stored under a key of its store, and starts it again with these flags. */
async function restartWith(
  lab: Lab,
  id: string,
  key: string,
  by: Change,
  ...flags: readonly string[]
): Promise<void> {
  await lab.kill(id);
  await lab.serving(all.filter((other) => other !== id));
  await change(lab.named(id).dataDir, key, by);
  lab.named(id).flags = flags;
  lab.start(id);
  lab.named(id).flags = [];
  await lab.serving(all);
}

/** The id of the store on which a node serves; empty if it doesn't serve. */
function storeIn({ members }: View, id: string): string {
  return Buffer.from(members.find((m) => m.id === id)?.storeId ?? []).toString('hex');
}

/** Waits until node-2 serves on another store than this one. */
async function servesAnother(lab: Lab, before: string): Promise<void> {
  await lab.until('another store serves', (view) => {
    return !['', before].includes(storeIn(view, 'node-2'));
  });
}

t.test('amid steady writes every pass finds equal states', async (t) => {
  const lab = await started('50ms');
  const load = new Load({
    clients: [lab.client({ timeoutMs: 20_000 })],
    readsPerSecond: 50,
    writesPerSecond: 100,
  });
  await load.prepare();
  const storesOf = (view: View): readonly string[] => all.map((id) => storeIn(view, id));
  const stores = storesOf(await lab.serving(all));
  load.start();
  const seen = new Set<string>();
  const wrong: unknown[] = [];
  await statusUntil(lab, ({ nodes, problems }) => {
    wrong.push(...problems.filter(({ kind }) => /differs|damaged/.test(kind)));
    for (const { id, comparedIndex } of nodes) seen.add(`${id} ${comparedIndex}`);
    return seen.size >= 20 && nodes.every(({ checkedAt }) => checkedAt !== null);
  });
  t.same((await load.stop()).staleReads, []);
  t.same(wrong, []);
  t.same(storesOf(await lab.serving(all, 90_000)), stores, 'nobody was synced anew');
});

t.test('what is wrong in a store is found, shown, and mended', async (t) => {
  const lab = await started('1440m');
  const client = lab.client({ timeoutMs: 20_000 });
  for (let i = 0; i < 100; i += 1) await client.put(`key-${i}`, `value-${i}`);
  const at2 = async (key: string): Promise<string> =>
    Buffer.from((await client.get(key, { node: 'node-2' }))?.value ?? []).toString();

  t.test('a head whose value contradicts its log is resynced, and the tail is not', async (t) => {
    const view = await lab.serving(all);
    await restartWith(lab, 'node-2', 'key-7', alter);
    await client.reorderChain(['node-2', 'node-1']);
    // No scrub is due at node-2: only the comparison of node-1 makes it check itself.
    await restartWith(lab, 'node-1', 'key-7', (_, stored) => stored, ...often);
    await servesAnother(lab, storeIn(view, 'node-2'));
    t.equal(storeIn(await lab.serving(all), 'node-1'), storeIn(view, 'node-1'));
    t.equal(await at2('key-7'), 'value-7');
    t.same(await differencesFromReplay(lab), []);
  });

  t.test('a record that a read finds damaged', async (t) => {
    const before = storeIn(await lab.serving(all), 'node-2');
    await restartWith(lab, 'node-2', 'key-9', flip);
    // The read is refused; a client that asks again gets its answer when the node has come back.
    t.match(await at2('key-9').catch((error: KeychainError) => error.reason), /value-9|CORRUPT/);
    await servesAnother(lab, before);
    t.not(storeIn(await lab.serving(all), 'node-2'), before, 'it is no copy of the old store');
    t.equal(await at2('key-9'), 'value-9');
    t.same(await differencesFromReplay(lab), []);
  });

  t.test('where it is the last that serves it stays, and says so', async (t) => {
    await lab.kill('node-1');
    await lab.serving(['node-2']);
    await lab.kill('node-2');
    await change(lab.named('node-2').dataDir, 'key-9', flip);
    lab.start('node-2');
    await lab.serving(['node-2']);
    const { problems } = await statusUntil(lab, (report) => {
      // Every read of this key is refused, however often it is repeated.
      void client.get('key-9', { timeoutMs: 2_000 }).catch(() => undefined);
      // This coordinator may apply the view in which node-2 serves a moment later than the one that was asked before.
      return report.problems.some(({ kind, passing }) => kind === 'store-damaged' && !passing);
    });
    await t.rejects(client.get('key-9', { timeoutMs: 2_000 }));
    const found = problems.find(({ kind }) => kind === 'store-damaged');
    t.match(found, { id: 'node-2', passing: false, message: /key-9/ });
    t.match(found?.command, /start node-1 again/);
    t.equal(await at2('key-8'), 'value-8', 'the rest is served on');
    // Once another node serves, node-2 is synced anew.
    const before = (await lab.serving(['node-2'])).members[0]?.incarnation ?? 0;
    lab.start('node-1');
    await lab.until('node-2 serves anew', ({ members }) => {
      const own = members.find(({ id }) => id === 'node-2');
      return members.length === 2 && own !== undefined && own.incarnation > before;
    });
    await lab.serving(all);
    t.equal(await at2('key-9'), 'value-9');
  });
});

t.test('a tie refuses one key, and lasts until an operator chooses', async (t) => {
  const lab = await started('500ms');
  const client = lab.client({ timeoutMs: 20_000 });
  const success = Array.from({ length: 100 }, (_, i) => ({ put: `key-${i}`, value: `value-${i}` }));
  await client.txn({ success });
  await client.compact((await client.put('last', 'v')).revision);
  // Without its log, no store can tell that the value is wrong.
  const defragment = `http://${lab.of('proxy')[0]?.http}/v3/maintenance/defragment`;
  t.equal((await fetch(defragment, { method: 'POST', body: '{}' })).status, 200);
  const view = await lab.serving(all);
  await restartWith(lab, 'node-2', 'key-7', alter);
  await client.reorderChain(['node-2', 'node-1']);
  const isTie = ({ kind }: { kind: string }): boolean => kind === 'state-tied';
  const { problems } = await statusUntil(lab, (report) => report.problems.some(isTie));
  t.match(problems.find(isTie), { message: /in key key-7,/, command: /chain choose node-1/ });
  const tied = refusal('COPIES_DIFFER');
  for (const node of all) await t.rejects(client.get('key-7', { node }), tied);
  await t.rejects(client.txn({ compare: [{ key: 'key-7', value: 'altered' }] }), tied);
  await t.rejects(client.auth.save(), tied, 'a backup');
  await client.put('key-70', 'new');
  t.ok(await client.get('key-70'), 'its neighbour is served');
  await client.chooseCopy('node-1');
  await servesAnother(lab, storeIn(view, 'node-2'));
  t.equal(storeIn(await lab.serving(all), 'node-1'), storeIn(view, 'node-1'));
  const found = await client.get('key-7', { node: 'node-2' });
  t.equal(Buffer.from(found?.value ?? []).toString(), 'value-7');
  await statusUntil(lab, (report) =>
    report.problems.every(({ kind }) => !kind.startsWith('state')),
  );
});
