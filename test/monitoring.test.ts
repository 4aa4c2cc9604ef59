import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import t from 'tap';
import { writeVerbs } from '../src/model/operations/lookup.js';
import { metricNames } from './support/metric-names.js';
import { needs, programPath } from './support/programs.js';

/* The files in monitoring/ name only metrics, and sections of the operations guide, that exist. */

const root = fileURLToPath(new URL('../..', import.meta.url));
const read = (file: string): string => readFileSync(join(root, file), 'utf8');
const alerts = read('monitoring/prometheus/alerts.yml');
const dashboard = read('monitoring/grafana/keychaindb.json');
const ruleTests = ['alerts_test.yml', 'clusters_test.yml'];
const known = metricNames();

function metricsIn(text: string): readonly string[] {
  const names = text.match(/\bkeychaindb_[a-z0-9_]+/g) ?? [];
  return [...new Set(names.map((name) => name.replace(/_(bucket|sum|count)$/, '')))];
}

t.test('alerts and dashboard speak of metrics that stand in the list of names', async (t) => {
  for (const name of [...metricsIn(alerts), ...metricsIn(dashboard)]) t.ok(known.has(name), name);
});

t.test('every alert is answered by a section of the manual', async (t) => {
  const sections = new Set(
    [...read('docs/alerts.md').matchAll(/^## (\w+)$/gm)].map(([, name]) => name),
  );
  const named = [...alerts.matchAll(/- alert: (\w+)/g)].map(([, name]) => name ?? '');
  t.ok(named.length >= 15);
  for (const name of named) {
    t.ok(sections.has(name), name);
    t.match(alerts, `runbook: docs/alerts.md#${name.toLowerCase()}\n`);
  }
  t.equal(sections.size, named.length);
});

t.test('every alert has a test for promtool', async (t) => {
  const tests = ruleTests.map((file) => read(`monitoring/prometheus/${file}`)).join();
  for (const [, name = ''] of alerts.matchAll(/- alert: (\w+)/g)) {
    t.ok(new RegExp(`alertname(: |=")${name}\\b`).test(tests), name);
  }
});

t.test('WritesSlow counts every kind of write', async (t) => {
  const [, verbs = ''] = /alert: WritesSlow\n.*?verb=~"([^"]*)"/s.exec(alerts) ?? [];
  t.same(verbs.split('|').sort(), [...writeVerbs].sort());
});

t.test('no alert and no panel mixes two clusters', async (t) => {
  for (const [grouping] of alerts.matchAll(/\b(sum|max|min|count|avg|group) ?(by )?\([^)]*\)/g)) {
    t.match(grouping, / by \(job, namespace, cluster\b/);
  }
  for (const [series] of dashboard.matchAll(
    /(?<="expr".*)\b(keychaindb|process|nodejs)_\w+[^,\n]*/g,
  )) {
    t.match(series, '{job=~\\"$job\\"');
  }
});

t.test('the dashboard is what Grafana takes', async (t) => {
  const { uid, panels } = JSON.parse(dashboard) as {
    readonly uid: string;
    readonly panels: readonly {
      readonly id: number;
      readonly type: string;
      readonly description?: string;
      readonly targets?: readonly { readonly expr: string }[];
    }[];
  };
  t.equal(uid, 'keychaindb');
  t.equal(new Set(panels.map(({ id }) => id)).size, panels.length);
  for (const { type, description, targets } of panels) {
    if (type === 'row') continue;
    t.ok((description ?? '').length > 0 && (targets ?? []).length > 0);
  }
});

t.test('promtool accepts the rules and their tests', needs('promtool'), async (t) => {
  const promtool = programPath('promtool');
  const cwd = join(root, 'monitoring/prometheus');
  for (const args of [
    ['check', 'rules', 'alerts.yml'],
    ['check', 'config', 'prometheus.yml'],
    ['test', 'rules', ...ruleTests],
  ]) {
    t.match(execFileSync(promtool, args, { cwd }).toString(), 'SUCCESS', args.join(' '));
  }
});
