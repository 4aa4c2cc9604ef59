import t from 'tap';
import { Metrics } from '../../src/telemetry/metrics.js';
import { Traces } from '../../src/telemetry/traces.js';

/** Microseconds: the kernel divides the same time between user and system anew each time. */
const slack = 20_000;

t.test(
  'CPU time counts from the start of the process, whenever it is first asked for',
  async (t) => {
    const before = process.cpuUsage();
    const own = { service: 'keychaindb-node', instance: 'node-1' };
    const text = await Metrics.ofProcess(own, '1.0.0', new Traces(own)).text();
    const after = process.cpuUsage();
    const shown = (kind: string): number =>
      Number(new RegExp(`^process_cpu_${kind}seconds_total\\{.*\\} (.*)$`, 'm').exec(text)?.[1]) *
      1e6;
    for (const [kind, from, to] of [
      ['user_', before.user, after.user],
      ['system_', before.system, after.system],
      ['', before.user + before.system, after.user + after.system],
    ] as const) {
      const isBetween = shown(kind) >= from - slack && shown(kind) <= to + slack;
      t.ok(isBetween, `${shown(kind)} of ${from} to ${to}: process_cpu_${kind}seconds_total`);
    }
  },
);

t.test('the roles of one process share its metrics, each with its own labels', async (t) => {
  const own = { service: 'keychaindb-server', instance: 's1' };
  const metrics = Metrics.ofProcess(own, '1.0.0', new Traces(own));
  const node = metrics.ofRole({ service: 'keychaindb-node', instance: 'n1' });
  const proxy = metrics.ofRole({ service: 'keychaindb-proxy', instance: 's1' });
  node.gauge('keychaindb_view_epoch', 'An epoch.', () => 7);
  proxy.gauge('keychaindb_view_epoch', 'An epoch.', () => 8);
  const text = await metrics.text();
  t.match(text, 'keychaindb_view_epoch{role="node",id="n1"} 7');
  t.match(text, 'keychaindb_view_epoch{role="proxy",id="s1"} 8');
  t.equal(text.match(/^# TYPE keychaindb_view_epoch /gm)?.length, 1);
  t.equal(text.match(/^process_cpu_seconds_total/gm)?.length, 1);
});

t.test('a role that starts after the first scrape shows its metrics', async (t) => {
  const own = { service: 'keychaindb-server', instance: 's1' };
  const metrics = Metrics.ofProcess(own, '1.0.0', new Traces(own));
  t.notMatch(await metrics.text(), 'keychaindb_view_epoch');
  const node = metrics.ofRole({ service: 'keychaindb-node', instance: 's1' });
  node.gauge('keychaindb_view_epoch', 'An epoch.', () => 7);
  t.match(await metrics.text(), 'keychaindb_view_epoch{role="node",id="s1"} 7');
});
