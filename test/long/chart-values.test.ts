/* What the chart renders for the values that test/long/chart can't run, and which values it refuses. */
import { execFileSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { chmodSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { parseAllDocuments } from 'yaml';
import { manifest, packaging } from '../../tools/release/chart-files.js';
import { needs, programPath } from '../support/programs.js';
import { testDir } from '../support/test-dir.js';

const helm = needs('helm');

/** Returns a function that lists the objects of a kind. */
function render(values: string, ...flags: readonly string[]) {
  const words = [
    'template',
    'db',
    join(packaging, 'helm'),
    '--namespace=shop',
    '--set',
    values,
    ...flags,
  ];
  const text = execFileSync(programPath('helm'), words, { encoding: 'utf8', stdio: 'pipe' });
  const objects = parseAllDocuments(text).map((document) => document.toJS());
  return (kind: string) => objects.filter((object) => object.kind === kind);
}

t.test('the manifest is as `node dist/tools/release/chart.js` writes it', helm, async (t) => {
  t.equal(
    readFileSync(join(packaging, 'kubernetes/keychaindb.yaml'), 'utf8'),
    manifest(programPath('helm')),
  );
});

t.test('wrong values are refused, by their names', helm, async (t) => {
  const refusals: Readonly<Record<string, RegExp>> = {
    'replicas=5': /replicas.* not allowed/,
    'members=0': /members.*(minimum|greater)/,
    'members=8': /members is 8, but at most 7 servers vote/,
    'chainLength=4': /chainLength is 4, but may be at most members, which is 3/,
    'chainLength=-1': /chainLength.*(minimum|greater)/,
    'podZones.keychaindb-0=a': /keychaindb-0, which is no pod.*db-keychaindb-0/,
    'podZones.db-keychaindb-0=a b': /podZones.* not match/,
    'archive.restore=2026-12-28T10:00:00': /restore.* not match/,
    'archive.restore=2026-12-28T10Z': /restore.* not match/,
    'archive.keep=7dd': /keep.* not match/,
    'archive.keep=0d': /keep.* not match/,
    'archive.url=s3://id:secret@bucket,archive.plain=true': /url.* not match/,
    'archive.url=s3://bucket,archive.plain=true,archive.restore=none': /restore.* not match/,
    'archive.restore=latest': /needs archive.url/,
    'archive.url=s3://bucket': /needs either archive.keySecret or archive.plain/,
    'tls.clients={keychaindb-server}': /could act as a server/,
    'tls.existingSecret=own,tls.certManager.enabled=true': /set only one/,
    'tls.existingSecret=own,monitoring.serviceMonitor=true': /set monitoring.clientSecret/,
    'auth.certificateOptional=true': /needs auth.enabled/,
    'auth.enabled=true,auth.users.ann.roles={app}': /ann has the role app, which auth.roles lacks/,
  };
  for (const [values, message] of Object.entries(refusals))
    t.throws(() => render(values), message, values);
});

t.test('cert-manager makes the secrets that Helm would', helm, async (t) => {
  const secrets = render('monitoring.serviceMonitor=true,tls.renderOnce=true')('Secret').map(
    ({ metadata }) => metadata.name,
  );
  const all = render('monitoring.serviceMonitor=true,tls.certManager.enabled=true');
  const certificates = all('Certificate').map(({ spec }) => spec);
  t.same(all('Secret'), []);
  t.same(
    certificates.map(({ secretName }) => secretName),
    secrets,
  );
  t.same(
    new Set(certificates.map(({ issuerRef }) => issuerRef.name)),
    new Set(all('Issuer').map(({ metadata }) => metadata.name)),
  );
  t.match(certificates.at(-1), {
    commonName: 'keychaindb-server',
    usages: ['digital signature', 'client auth', 'server auth'],
  });
  t.ok(certificates.at(-1).dnsNames.includes('db-keychaindb.shop.svc'));
  t.ok(secrets.includes(all('ServiceMonitor')[0].spec.endpoints[0].tlsConfig.keySecret.name));
});

t.test('releases that share an issuer need server names of their own', helm, async (t) => {
  const shared = 'tls.certManager.enabled=true,tls.certManager.issuerRef.name=internal';
  const nameWith = (...flags: string[]) =>
    render(shared, ...flags)('Certificate').at(-1).spec.commonName;
  t.throws(() => nameWith(), /Set tls.commonName=db-keychaindb.shop/);
  t.equal(nameWith('--set=tls.commonName=shop'), 'shop');
  t.equal(nameWith('--set=tls.certManager.exclusiveIssuer=true'), 'keychaindb-server');
  t.equal(nameWith('--is-upgrade'), 'keychaindb-server', 'an upgrade locks no server out');
});

t.test('pods take labels and volumes, and OpenShift chooses their user', helm, async (t) => {
  const all = render(
    'podLabels.team=db,extraVolumes[0].name=ca,extraVolumeMounts[0].name=ca,podSecurityContext.fsGroup=7',
    '--api-versions=security.openshift.io/v1',
  );
  const { metadata, spec } = all('StatefulSet')[0].spec.template;
  t.equal(metadata.labels.team, 'db');
  t.same(
    [spec.volumes[0], spec.containers[0].volumeMounts.at(-1)],
    [{ name: 'ca' }, { name: 'ca' }],
  );
  t.same([spec.securityContext.runAsUser, spec.securityContext.fsGroup], [undefined, 7]);
});

t.test('a length changes no pod, and a zone only those of its set', helm, async (t) => {
  const sets = (values: string) => render(`readReplicas=1,${values}`)('StatefulSet');
  const [members, replicas] = sets('chainLength=0');
  t.same(sets('chainLength=2'), [members, replicas]);
  const zoned = sets('podZones.db-keychaindb-replica-0=west');
  t.same(zoned[0], members);
  t.match(zoned[1].spec.template.spec.containers[0].command[2], 'replica-0) ZONE=west');
});

t.test('the job before a change lifts the length only if the layout changes', helm, async (t) => {
  const bin = testDir(t, { keychaindb: '#!/bin/sh\necho "$1 $2"\n[ "$1" != "$FAILING" ]\n' });
  chmodSync(join(bin, 'keychaindb'), 0o755);
  const commandsOf = (values: string, present: string, failing = '') => {
    const all = render(`tls.existingSecret=own,${values}`);
    const [{ command, args }] = all('Job').at(-1).spec.template.spec.containers;
    const env = { PATH: bin, CHAIN_LAYOUT: present, FAILING: failing };
    const output = execFileSync('/bin/sh', [...command.slice(1), ...args], { env });
    return String(output).match(/^\w+/gm)?.join();
  };
  const layout = render('members=5,chainLength=3')('ConfigMap')[0].data.CHAIN_LAYOUT;
  t.equal(commandsOf('members=5', ''), 'member', 'a length that was set by hand stays');
  t.equal(commandsOf('members=5,chainLength=3', layout), 'member');
  t.equal(commandsOf('members=3,chainLength=3', layout), 'chain,wait,member');
  t.equal(commandsOf('members=5', layout), 'chain,wait,member');
  t.equal(commandsOf('members=5', layout, 'chain'), 'chain,member', 'a sync may be the repair');
});

t.test("an own volume at /tmp replaces the chart's", helm, async (t) => {
  const [set] = render('extraVolumeMounts[0].name=own,extraVolumeMounts[0].mountPath=/tmp')(
    'StatefulSet',
  );
  t.notMatch(JSON.stringify(set), 'keychaindb-tmp');
});

t.test('a rendering without a cluster is repeatable, and holds no key', helm, async (t) => {
  const [first, second] = [render('members=1'), render('members=1')];
  t.same(first('Secret'), []);
  for (const kind of ['StatefulSet', 'Role', 'Job', 'CronJob']) t.same(first(kind), second(kind));
  t.match(
    first('Job').map(({ spec }) => spec.template.spec.containers[0].args.join(' ')),
    [/^cert-secrets .*-client-app:app .*,127.0.0.1$/, /trim db-keychaindb=1 .*--if-running/],
  );
  t.same(render('tls.existingSecret=own')('Role'), []);
});

t.test('Argo CD runs the job in a wave before it prunes', helm, async (t) => {
  const all = render('image=db:1');
  const images = (kind: string) =>
    all(kind).map(({ spec }) => spec.template.spec.containers[0].image);
  t.same([images('StatefulSet'), images('Job')], [['db:1'], ['db:1', 'db:1']]);
  for (const kind of ['ServiceAccount', 'Role', 'RoleBinding', 'Job'])
    t.equal(all(kind)[0].metadata.annotations['argocd.argoproj.io/sync-wave'], '-1', kind);
});

t.test('an address among the extra hosts is certified as an address', helm, async (t) => {
  const secret = render('tls.renderOnce=true,tls.extraHosts={db.example,192.0.2.7,2001:db8::7}')(
    'Secret',
  ).at(-1);
  const certificate = new X509Certificate(Buffer.from(secret.data['tls.crt'], 'base64'));
  t.ok(certificate.checkHost('db.example'));
  for (const address of ['127.0.0.1', '192.0.2.7', '2001:db8::7'])
    t.ok(certificate.checkIP(address), address);
});

t.test('a bucket gets its credentials, and a large revision keeps its digits', helm, async (t) => {
  const all = render(
    'archive.url=s3://b/p,archive.plain=true,archive.credentialsSecret=s3',
    '--set-json=archive.restore=1073741900',
  );
  const [{ args, envFrom }] = all('StatefulSet')[0].spec.template.spec.containers;
  t.match(args.join(' '), /--archive=s3:\/\/b\/p .*--archive-restore=1073741900$/);
  t.same(envFrom.at(-1), { secretRef: { name: 's3' } });
});

t.test(
  'the alerts of a release fire for that release alone',
  needs('helm', 'promtool'),
  async (t) => {
    const all = render(
      'monitoring.serviceMonitor=true,monitoring.alerts=true,monitoring.dashboard=true',
    );
    const [{ replacement: job }] = all('ServiceMonitor')[0].spec.endpoints[0].relabelings;
    const own = `job="${job}",namespace="shop"`;
    const targets = [
      own,
      `job="${job}",namespace="other"`,
      'job="keychaindb/other",namespace="shop"',
    ];
    const test = {
      interval: '1m',
      input_series: targets.map((labels) => ({ series: `up{${labels}}`, values: '0x5' })),
      promql_expr_test: [
        {
          expr: 'count by (alertname, job, namespace) (ALERTS{alertstate="firing"})',
          eval_time: '5m',
          exp_samples: ['NoLeader', 'NoServingNode', 'ProcessDown'].map((name) => ({
            labels: `{alertname="${name}",${own}}`,
            value: 1,
          })),
        },
      ],
    };
    const cwd = testDir(t, {
      'rules.yml': JSON.stringify(all('PrometheusRule')[0].spec),
      'test.yml': JSON.stringify({ rule_files: ['rules.yml'], tests: [test] }),
    });
    t.match(
      execFileSync(programPath('promtool'), ['test', 'rules', 'test.yml'], {
        cwd,
        encoding: 'utf8',
      }),
      'SUCCESS',
    );
    const dashboard = all('ConfigMap').find(({ metadata }) => metadata.labels.grafana_dashboard);
    t.equal(JSON.parse(dashboard.data['keychaindb.json']).uid, 'keychaindb');
  },
);
