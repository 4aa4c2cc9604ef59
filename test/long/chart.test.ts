/* The procedures of docs/kubernetes.md, with real helm and kubectl, under a writing client. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import t, { type Test } from 'tap';
import type { StatusReport } from '../../src/api/status/report.js';
import { version } from '../../src/base/version.js';
import type { Pod } from '../../tools/lab/kubelet/objects.js';
import { previous, previousBuild, root } from '../support/release-builds.js';
import {
  follow,
  type Kubernetes,
  Namespace,
  type Places,
  run,
  type Steps,
  skip,
  startKubernetes,
} from './chart-cluster.js';

const manifest = 'packaging/kubernetes/keychaindb.yaml';
const manifestSteps = (
  readFileSync(join(root, manifest), 'utf8').match(/(?<=^# {3}).*/gm) ?? []
).join('\n');
const endpoint = 'keychaindb.store.svc:7400';
const archive = '--set archive.existingClaim=archive,archive.keySecret=archive';
/** With five members and a length of 3, one of the last two gets a place in the chain for the sake of its zone. */
const zones =
  '--set podZones.keychaindb-0=east,podZones.keychaindb-1=east,podZones.keychaindb-4=west';
const users = `--set-json 'auth=${JSON.stringify({
  enabled: true,
  users: { app: { roles: ['app'] }, ann: { roles: ['root'], passwordSecret: 'ann' } },
  roles: { app: [{ access: 'both', prefix: 'app/' }] },
})}'`;

/** An HTTP request from the writer's pod. @param flags of curl */
async function request(
  shop: Namespace,
  url: string,
  flags = '--cert /certs/tls.crt --key /certs/tls.key',
): Promise<string> {
  return shop.shell(
    `kubectl exec writer -- curl -sS --cacert /certs/ca.crt ${flags} https://${url}`,
  );
}

/** Of the servers that have started since the pod with this number. A busy machine makes requests slow, and delays heartbeats. */
function warningsIn({ started }: Namespace, since = 0): readonly string[] {
  const lines = started.slice(since).flatMap(({ log }) => log.split('\n'));
  return lines.filter((line) => /"level":"(warn|error)"/.test(line) && !ofLoad.test(line));
}

const ofLoad = /was slow|a write failed|IncarnationEnded|without having left the chain/;

async function install(t: Test, { kubelet }: Kubernetes, { store, shop }: Places): Promise<void> {
  await kubelet.addNode('n1', 'a');
  await kubelet.addNode('n2', 'b');
  await store.shell('helm install keychaindb packaging/helm --set image=first');
  await store.until('the third member stays pending', async () =>
    /2 node\(s\) didn't match pod anti-affinity/.test(JSON.stringify(await store.list('pods'))),
  );
  t.same((await store.list<Pod>('pods')).map(({ spec }) => spec.nodeName).sort(), [
    'n1',
    'n2',
    undefined,
  ]);
  await kubelet.addNode('n3', 'c');
  t.same((await store.settled(3)).nodes.map(({ zone }) => zone).sort(), ['a', 'b', 'c']);
  for (const name of ['n4', 'n5']) await kubelet.addNode(name);

  await shop.copyCertificate(store);
  await shop.startWriter('writer', endpoint);
  t.match(await request(shop, `${endpoint}/metrics`, '--include'), /CERTIFICATE_NEEDED/);
  t.same(warningsIn(store), []);
  await store.shell("kubectl wait pdb/keychaindb --for 'jsonpath={.status.disruptionsAllowed}=1'");
}

/** @param issue makes certificates for 800 days */
async function renew(
  t: Test,
  { store, shop }: Places,
  domain: string,
  issue: () => Promise<unknown>,
): Promise<void> {
  const before = store.started.length;
  await issue();
  for (const i of [0, 1, 2]) {
    await store.until('the new certificate', async () => {
      const shown = await request(
        shop,
        `keychaindb-${i}.keychaindb-servers${domain}:7400/livez`,
        '--verbose',
      );
      return Date.parse(/expire date: (.*)/.exec(shown)?.[1] ?? '') > Date.now() + 799 * 86_400_000;
    });
  }
  t.equal(store.started.length, before);
}

const secondDay: Steps = {
  async 'a rolling restart logs no warning'(t, { store }) {
    const before = store.started.length;
    await store.shell('kubectl rollout restart statefulset keychaindb');
    await store.settled(3);
    t.equal(store.started.length, before + 3);
    t.same(warningsIn(store, before), []);
  },

  async 'a volume and its pod are deleted'(t, { store }) {
    await store.shell('kubectl delete pvc/data-keychaindb-0 pod/keychaindb-0');
    const { coordinators } = await store.settled(3);
    t.match(coordinators.find(({ id }) => id === 'keychaindb-0')?.memberId, /^keychaindb-0-\d+$/);
  },

  'an upgrade renews the certificates without a restart': (t, places) =>
    renew(t, places, '.store.svc', () => places.store.upgrade('--set tls.days=800')),

  async 'an upgrade changes the image, and adds users, zones and the archive'(t, { store, shop }) {
    await store.create('secrets', 'ann', { stringData: { password: 'secret' } });
    await store.create('secrets', 'archive', { stringData: { key: '5a3c'.repeat(16) } });
    await store.create('persistentvolumeclaims', 'archive', {
      spec: { accessModes: ['ReadWriteMany'], resources: { requests: { storage: '1Gi' } } },
    });
    await store.upgrade(`--set image=second ${users} ${archive} ${zones}`);
    const { nodes } = await store.settled(3);
    t.same(Object.fromEntries(nodes.map(({ id, zone }) => [id, zone])), {
      'keychaindb-0': 'east',
      'keychaindb-1': 'east',
      'keychaindb-2':
        store.pod('keychaindb-2').pod.metadata.labels?.['topology.kubernetes.io/zone'] ?? '',
    });
    t.equal(store.pod('keychaindb-0').pod.spec.containers[0].image, 'second');
    t.match(await request(shop, `${endpoint}/v1/keys/other`), /NOT_PERMITTED/);
    t.match(await store.keychaindb('user ls'), /ann +yes +root/);
  },

  async 'members, replicas and a length are added without a restart'(t, { store, shop }) {
    const before = store.started.length;
    await store.upgrade('--set members=5,chainLength=3,readReplicas=1');
    await store.settled(5, 1, 3);
    const servers = store.started
      .slice(before)
      .filter(({ command }) => command.words.includes('server'));
    t.equal(servers.length, 3);
    await store.until('a chain of three, with a new member', async () => {
      const chain = (await store.keychaindb('chain members')).match(/^\S+(?=.* SERVING )/gm) ?? [];
      return chain.length === 3 && chain.some((id) => /^keychaindb-[34]$/.test(id));
    });
    await store.until('a read at the service of the replicas', async () =>
      /"dg=="/.test(
        await request(shop, `keychaindb-replica.store.svc:7400/v1/keys/${shop.acknowledged[0]}`),
      ),
    );
  },

  async 'an upgrade removes them again, and the notes name their volumes'(_, { store }) {
    await follow(store, await store.upgrade('--set members=3,chainLength=0,readReplicas=0'));
    await store.settled(3);
  },

  async 'all volumes are lost, and the release is installed from the archive'(t, { store, shop }) {
    await shop.shell('kubectl delete pod writer');
    await store.until('the archive has every write', async () => {
      const report: StatusReport = JSON.parse(await store.keychaindb('status -o json'));
      return report.nodes.every(({ revision }) => revision === report.archive?.revision);
    });
    await store.shell(
      'helm uninstall keychaindb; kubectl delete pvc -l app.kubernetes.io/name=keychaindb',
    );
    t.equal((await store.list('persistentvolumeclaims')).length, 1);
    await store.shell(
      `helm install keychaindb packaging/helm ${users} ${archive} --set archive.restore=latest,chainLength=2`,
    );
    await store.settled(3, 0, 2);
    await shop.startWriter('next-writer', endpoint);
  },

  async 'a later loss of the first volume restores nothing, and kubectl scale adds a member'(
    _,
    { store },
  ) {
    await store.keychaindb('chain length 0');
    await store.settled(3);
    await store.shell('kubectl delete pvc/data-keychaindb-0 pod/keychaindb-0');
    await store.shell('kubectl scale statefulset keychaindb --replicas 4');
    await store.settled(4);
  },
};

const fromManifest: Steps = {
  async 'a cluster of the manifest of the previous release is upgraded'(_, { store }) {
    await store.shell(manifestSteps.replace(manifest, join(previousBuild(), manifest)));
    await store.shell(
      'kubectl create secret generic app --from-file=certs/ca.crt,tls.crt=certs/app.crt,tls.key=certs/app.key',
    );
    await store.shell('kubectl rollout status statefulset');
    await store.startWriter('writer', 'keychaindb.default.svc:7400');
    await store.shell(`kubectl apply -f ${manifest}`);
    await store.settled(3);
  },

  'an own secret is renewed without a restart': (t, places) =>
    renew(t, places, '', () =>
      places.store.shell(
        `kubectl delete secret keychaindb-certs\n${manifestSteps.replaceAll('keychaindb certs', '$& --days 800')}`,
      ),
    ),

  async 'Helm takes it over without a restart'(t, { store }) {
    const before = store.started.length;
    await store.shell(
      'helm install keychaindb packaging/helm -f packaging/kubernetes/values.yaml --take-ownership --server-side=false',
    );
    await store.settled(3);
    t.equal(store.started.length, before);
  },

  async 'an upgrade shrinks it below the former quorum'(_, { store }) {
    await store.upgrade('--set members=1,chainLength=1');
    await store.settled(1, 0, 1);
  },

  async 'the members return on the volumes that were kept, and vote although the chain was full'(
    _,
    { store },
  ) {
    await store.upgrade('--set members=3,chainLength=2');
    await store.settled(3, 0, 2);
  },
};

t.test('the chart', { skip }, async (t) => {
  const images = {
    first: root,
    second: root,
    [`keychaindb:${version()}`]: root,
    [`keychaindb:${previous.release}`]: previousBuild(),
  };
  const cluster = await startKubernetes(t, images);
  const places = {
    store: await Namespace.create(cluster, 'store'),
    shop: await Namespace.create(cluster, 'shop'),
  };
  await t.test('the image alone gives a secure cluster, on three nodes', (t) =>
    install(t, cluster, places),
  );
  if (!t.passing()) return;
  const old = await Namespace.create(cluster, 'default');
  t.jobs = 2;
  await Promise.all([
    t.test('the second day', { buffered: true }, (t) => run(t, secondDay, places)),
    t.test('a cluster of the manifest', { buffered: true }, (t) =>
      run(t, fromManifest, { store: old, shop: old }),
    ),
  ]);
});
