import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { servingIds } from '../../tools/lab/processes/cluster.js';
import { filesOf } from '../../tools/lab/processes/command-lines.js';
import { ControlPlane } from '../../tools/lab/programs/control-plane.js';
import { startSecureServers, urlsOf } from '../../tools/lab/programs/secure-servers.js';
import { runProgram } from '../support/commands.js';
import { needs, programPath } from '../support/programs.js';

/* Without a quota for each resource, a flood of ConfigMaps fills this store, and then no namespace can be deleted. */

const programs = needs('kube-apiserver', 'kube-controller-manager', 'kube-scheduler', 'kubectl');
const configMaps = '/api/v1/namespaces/flood/configmaps';
const leases = '/apis/coordination.k8s.io/v1/namespaces/default/leases';
const maxBytes = 8 << 20;
const large = 'x'.repeat(800_000);
const refused =
  /database space exceeded: \/registry\/configmaps\/flood\/ has [\d,]+ bytes, .* allows 8,388,608/;

/** Creates ConfigMaps, more than the store could hold. Resolves with the number that were accepted, and the errors. */
async function flood(
  plane: ControlPlane,
  round: string,
): Promise<{ accepted: number; errors: string[] }> {
  const errors: string[] = [];
  const count = 60;
  for (let at = 0; at < count; at += 1) {
    const configMap = { metadata: { name: `${round}-${at}` }, data: { large } };
    await plane.call(configMaps, 'POST', configMap).catch((error) => errors.push(`${error}`));
  }
  return { accepted: count - errors.length, errors };
}

/** Rejects if a Lease cannot be created and renewed, or another namespace gets no large Secret or ConfigMap. */
async function writeOthers(plane: ControlPlane, name: string): Promise<void> {
  await plane.call(leases, 'POST', { metadata: { name } });
  await plane.call(`${leases}/${name}`, 'PATCH', { spec: { holderIdentity: name } });
  const secret = { metadata: { name }, stringData: { large } };
  await plane.call('/api/v1/namespaces/default/secrets', 'POST', secret);
  const configMap = { metadata: { name }, data: { large } };
  await plane.call('/api/v1/namespaces/default/configmaps', 'POST', configMap);
}

t.test('a flood of one resource in one namespace stops nothing else', programs, async (t) => {
  const lab = await startSecureServers({ args: ['--quota-bytes', '40MB'] });
  const dir = join(lab.dir, 'kubernetes');
  const plane = await ControlPlane.create({
    dir,
    urls: urlsOf(lab),
    tls: filesOf(lab, 'app'),
    pathOf: programPath,
  });
  t.teardown(() => plane.stop().then(() => lab.stop()));
  const client = lab.client({ timeoutMs: 60_000 });
  await client.quotas.set('/registry/', { each: true, maxBytes, maxKeys: 500_000 });
  await client.quotas.set('/registry/configmaps/', { each: true, maxBytes });
  await client.quotas.set('/registry/configmaps', { maxBytes: 3 * maxBytes });
  await plane.startApiServer();
  const controllers = plane.startControllers();
  await plane.call('/api/v1/namespaces', 'POST', { metadata: { name: 'flood' } });

  const first = await flood(plane, 'first');
  t.equal(first.accepted, 10);
  t.same(
    first.errors.filter((error) => !refused.test(error)),
    [],
  );
  await t.resolves(writeOthers(plane, 'beside-the-flood'));
  const file = join(dir, 'large');
  writeFileSync(file, large);
  const kubectl = [
    programPath('kubectl'),
    `--kubeconfig=${plane.kubeconfig}`,
    `--cache-dir=${dir}`,
  ];
  const { stderr } = await runProgram([
    ...kubectl,
    'create',
    '--namespace=flood',
    'configmap',
    'one-more',
    `--from-file=${file}`,
  ]);
  t.match(stderr, refused, stderr.trim());

  const [head = ''] = servingIds(await client.members());
  await lab.kill(head);
  const [next = ''] = servingIds(await lab.serving(lab.ids.filter((id) => id !== head)));
  const second = await flood(plane, 'second');
  t.equal(second.accepted, 0, 'the next head refuses the flood, too');
  t.match(second.errors.at(-1), refused);
  await t.resolves(writeOthers(plane, 'after-the-failover'));
  const report = await lab.status(next, ({ problems }) =>
    problems.some(({ kind }) => kind === 'quota-near'),
  );
  t.match(
    report.problems.find(({ kind }) => kind === 'quota-near'),
    { message: '/registry/configmaps/flood/' },
  );
  t.equal(report.noSpace, '');

  await plane.call('/api/v1/namespaces/flood', 'DELETE');
  await plane.until('the end of the namespace', async () =>
    (await plane.list('/api/v1/namespaces')).every(({ metadata }) => metadata.name !== 'flood'),
  );
  t.match(await client.usage('/registry/configmaps/flood/'), { total: { keys: 0 } });
  t.ok(
    controllers.every(({ isRunning }) => isRunning),
    'the controllers have kept their leases',
  );
});
