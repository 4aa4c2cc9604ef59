/* One Prometheus with the shipped rules scrapes two clusters. One gets a fault for each critical alert, while the other stays healthy. */
import { randomBytes } from 'node:crypto';
import { mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import t, { type Test } from 'tap';
import { parse } from 'yaml';
import type { KeychainClient } from '../../src/client/client.js';
import { blobOptionsDefault } from '../../src/log/engine/blob-engine.js';
import { Lab, servingIds } from '../../tools/lab/processes/cluster.js';
import { Program } from '../../tools/lab/programs/program.js';
import { Prometheus } from '../../tools/lab/programs/prometheus.js';
import { alter, change, flip } from '../support/changed-records.js';
import { needs, programPath } from '../support/programs.js';

const healthySeconds = 600;
const alertMs = 300_000;
/** A starved machine stalls all processes. That is no fault of either cluster. */
const patient = [
  '--detection-ms=10000',
  '--read-lease-ms=5000',
  '--election-ms=3000',
  '--slow-member-ms=5000',
];
const scrubbing = ['--compare-interval=1s', '--compare-share=0.5'];

const read = (file: string): string =>
  readFileSync(new URL(`../../../monitoring/${file}`, import.meta.url), 'utf8');
const transaction = {
  compare: [{ key: 'key', value: 'other' }],
  failure: [{ put: 'key', value: 'v' }],
};

interface Fault {
  readonly alerts: readonly string[];
  readonly flags?: (lab: Lab) => readonly string[];
  /** Gets a new cluster of two servers. */
  cause(t: Test, lab: Lab, client: KeychainClient): Promise<void>;
}

const faults: Readonly<Record<string, Fault>> = {
  'transactions wait for slow disks, and the folder of the archive is gone': {
    alerts: ['WritesSlow', 'ArchiveBehind'],
    flags: archiveFlags,
    async cause(t, lab, client) {
      renameSync(join(lab.dir, 'archive'), join(lab.dir, 'unmounted'));
      writeFileSync(join(lab.dir, 'archive'), '');
      for (const id of lab.ids) delaySyncs(t, lab, id, '1100ms');
      repeat(t, () => client.txn(transaction));
    },
  },
  'the quota is reached': {
    alerts: ['NoSpace'],
    flags: () => ['--quota-bytes=1MiB'],
    async cause(t, _, client) {
      repeat(t, () => client.put('key', randomBytes(100_000)));
    },
  },
  'the tail dies, and the quorum with it': {
    alerts: ['NoLeader', 'ReadLeaseInvalid', 'CommitsStuck', 'RequestsFail'],
    async cause(t, lab, client) {
      await lab.kill(servingIds(await client.members()).at(-1) ?? '');
      repeat(t, () => client.put('key', 'v', { timeoutMs: 3_000 }));
    },
  },
  'RocksDB cannot finish a table': {
    alerts: ['StorageStopped'],
    async cause(t, lab, client) {
      for (const { id, dataDir } of lab.of('node')) {
        const tables = Array.from(
          { length: 100 },
          (_, i) => `${dataDir}/store/${`${i}`.padStart(6, '0')}.sst`,
        );
        delaySyncs(t, lab, id, '300s', tables);
      }
      // Larger values go to blob files, and would not fill RocksDB's write buffers.
      const value = randomBytes(blobOptionsDefault.valueBytesMin / 2);
      for (const prefix of 'abcdef') {
        const success = Array.from({ length: 128 }, (_, i) => ({ put: `${prefix}/${i}`, value }));
        repeat(t, () => client.txn({ success }));
      }
    },
  },
  'one copy has another value, and no log tells which is right': {
    alerts: ['CopiesTied'],
    flags: () => scrubbing,
    async cause(_, lab, client) {
      await client.put('key', 'v');
      await client.compact((await client.put('last', 'v')).revision);
      for (const id of lab.ids)
        await lab.fetch(id, '/v3/maintenance/defragment', { method: 'POST', body: '{}' });
      await lab.killAll();
      await change(lab.of('node')[0]?.dataDir ?? '', 'key', alter);
      for (const id of lab.ids) lab.start(id);
    },
  },
  'a record that nobody reads is damaged, and the peer repairs it': {
    alerts: ['DataCorrupt'],
    flags: () => scrubbing,
    async cause(_, lab, client) {
      await client.put('key', 'v');
      await client.put('last', 'v');
      await Promise.all(lab.ids.map((id) => lab.kill(id, 'SIGINT')));
      await change(lab.of('node')[0]?.dataDir ?? '', 'key', flip);
      for (const id of lab.ids) lab.start(id);
    },
  },
  'all servers are dead': { alerts: ['NoServingNode'], cause: (_, lab) => lab.killAll() },
  // The last fault: the others need a cluster of two.
  'a write needs the copy of a third server, which dies': {
    alerts: ['ViewShort'],
    async cause(_, lab, client) {
      await lab.addServer('third');
      await lab.launch('third');
      await lab.status('third', ({ healthy, copies }) => healthy && copies.count === 3);
      await client.setMinCopies(3);
      await lab.kill('third');
    },
  },
};

function archiveFlags({ dir }: Lab): readonly string[] {
  mkdirSync(join(dir, 'archive'));
  return [`--archive=${dir}/archive`, '--archive-plain'];
}

async function launch(lab: Lab, flags: readonly string[] = []): Promise<KeychainClient> {
  for (const server of lab.processes) server.flags = flags;
  await lab.launch();
  return lab.client({ timeoutMs: 30_000 });
}

/** A load until the end of the test. The alerts judge its failures. */
function repeat(t: Test, request: () => Promise<unknown>): void {
  let isOver = false;
  t.teardown(() => {
    isOver = true;
  });
  void (async () => {
    while (!isOver) await Promise.allSettled([request(), setTimeout(200)]);
  })();
}

/** @param files by default all */
function delaySyncs(
  t: Test,
  lab: Lab,
  id: string,
  delay: string,
  files: readonly string[] = [],
): void {
  const flags = [
    '-f',
    '-o/dev/null',
    '-etrace=fsync,fdatasync',
    `-einject=fsync,fdatasync:delay_enter=${delay}`,
    `-p${lab.named(id).pid}`,
  ];
  const strace = new Program(
    [programPath('strace'), ...flags, ...files.map((file) => `-P${file}`)],
    join(lab.dir, 'strace.log'),
  );
  t.teardown(() => strace.stop());
}

/** Three members and a replica with an archive, under every kind of request. */
async function startHealthy(t: Test): Promise<Lab> {
  const lab = await Lab.plan({ isSecure: true, flags: [...patient, '--slow=2s'] });
  t.teardown(() => lab.stop());
  const client = await launch(lab, archiveFlags(lab));
  await lab.addServer('replica', { flags: ['--spare'] });
  await lab.launch('replica');
  repeat(t, async () => {
    const { id: lease } = await client.leases.grant(10);
    await client.put(`leased/${lease}`, randomBytes(1_000), { lease });
    await client.leases.keepAlive(lease);
    await client.txn(transaction);
    await client.get('key');
    await client.range({ prefix: 'leased/' });
    await client.delete('key');
  });
  repeat(t, async () => {
    for await (const _ of client.watch({ prefix: 'leased/' }));
  });
  return lab;
}

async function provoke(
  t: Test,
  { alerts, flags, cause }: Fault,
  lab: Lab,
  prometheus: Prometheus,
): Promise<void> {
  const selector = `cluster="faulty",alertname=~"${alerts.join('|')}"`;
  for (const id of lab.ids) await lab.wipe(id);
  const client = await launch(lab, flags?.(lab));
  t.teardown(() => client.close());
  await prometheus.program.until(
    'silence before the fault',
    async () => (await prometheus.now(`ALERTS{${selector}}`)).length === 0,
    alertMs,
  );
  await cause(t, lab, client);
  const missing = new Set(alerts);
  const haveFired = async (): Promise<boolean> => {
    for (const { alertname = '' } of await prometheus.now(
      `ALERTS{${selector},alertstate="firing"}`,
    )) {
      if (missing.delete(alertname)) t.pass(`${alertname} fires`);
    }
    if (missing.size === 0) return true;
    throw new Error([...missing, ...lab.ids.map((id) => lab.log(id).slice(-1_000))].join('\n'));
  };
  await prometheus.program.until('the alerts', haveFired, alertMs);
}

async function checkDashboard(t: Test, prometheus: Prometheus): Promise<void> {
  const { panels } = JSON.parse(read('grafana/keychaindb.json')) as {
    panels: { title: string; targets?: { expr: string }[] }[];
  };
  for (const { title, targets = [] } of panels) {
    for (const { expr } of targets) {
      const of = (cluster: string) =>
        prometheus.ever(
          expr.replaceAll('$cluster', cluster).replaceAll(/\$(job|namespace|id)/g, '.*'),
        );
      const [healthy, faulty] = [await of('healthy'), await of('faulty')];
      t.ok(
        healthy.length + faulty.length > 0 && healthy.every(({ cluster }) => cluster !== 'faulty'),
        title,
        { expr },
      );
    }
  }
}

t.test('every critical alert has a fault', async (t) => {
  const rules: { alert: string; labels: { severity: string } }[] = parse(
    read('prometheus/alerts.yml'),
  ).groups[0].rules;
  const provoked = Object.values(faults).flatMap(({ alerts }) => alerts);
  t.same(
    rules.filter(
      ({ alert, labels }) => labels.severity === 'critical' && !provoked.includes(alert),
    ),
    [],
  );
});

t.test('two clusters in one Prometheus', needs('prometheus', 'strace'), async (t) => {
  const healthy = await startHealthy(t);
  // Each fault gets a new cluster. With --cluster each would first wait for the long detection time.
  const faulty = await Lab.plan({
    founding: '--initial-cluster',
    count: 2,
    isSecure: true,
    flags: patient,
  });
  t.teardown(() => faulty.stop());
  const prometheus = await Prometheus.start(programPath('prometheus'), faulty.dir, {
    healthy,
    faulty,
  });
  t.teardown(() => prometheus.program.stop());
  for (const [name, fault] of Object.entries(faults))
    await t.test(name, (t) => provoke(t, fault, faulty, prometheus));

  await t.test('ten minutes of healthy load fire nothing', async (t) => {
    const loaded = `keychaindb_revision{cluster="healthy"} - keychaindb_revision offset ${healthySeconds}s > ${healthySeconds}`;
    await prometheus.program.until(
      'ten minutes with a write a second',
      async () => (await prometheus.now(loaded)).length > 0,
      1_000 * healthySeconds,
    );
    t.same(await prometheus.ever('ALERTS{cluster!="faulty",alertstate="firing"}'), []);
    t.notMatch(prometheus.program.log, /Evaluating rule failed/);
  });
  await t.test('every query of the dashboard has data', (t) => checkDashboard(t, prometheus));
});
