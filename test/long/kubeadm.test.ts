/*
 * A stacked control plane with the certificates and manifests that the real kubeadm writes. No kubelet runs, so the test makes the calls of
 * `kubeadm join` and `kubeadm reset` itself, with kubeadm's certificate, deadline and retries (cmd/kubeadm/app/util/etcd/etcd.go).
 */
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import t from 'tap';
import { parse } from 'yaml';
import { CoordinatorService } from '../../src/gen/keychaindb/v1/coordinator.js';
import { RaftService } from '../../src/gen/keychaindb/v1/raft.js';
import { SocketNetwork } from '../../src/net/dial/network.js';
import { clientConnector } from '../../src/net/tls/secure-connector.js';
import { until } from '../../tools/lab/base/until.js';
import { Lab, type LabProcess, main } from '../../tools/lab/processes/cluster.js';
import { call } from '../../tools/lab/processes/members.js';
import { Network } from '../../tools/lab/processes/network.js';
import { ControlPlane } from '../../tools/lab/programs/control-plane.js';
import { needs, programPath } from '../support/programs.js';
import { refusal } from '../support/refusal.js';
import { testDir } from '../support/test-dir.js';

t.setTimeout(900_000);

interface Member {
  readonly ID: string;
  readonly name?: string;
  readonly peerURLs: readonly string[];
  readonly isLearner?: boolean;
}

const ids = ['node-a', 'node-b', 'node-c'] as const;
const [callMs, againMs] = [2_000, 500];
const phases = [
  'etcd-ca',
  'etcd-server',
  'etcd-peer',
  'etcd-healthcheck-client',
  'apiserver-etcd-client',
];

function filesOf(root: string, name: string) {
  const pki = join(root, 'etc/kubernetes/pki');
  return { ca: `${pki}/etcd/ca.crt`, cert: `${pki}/${name}.crt`, key: `${pki}/${name}.key` };
}

/** Runs kubeadm's phases below `root`. Returns etcd's flags from the manifest. */
function initNode(root: string, name: string, address: string): readonly string[] {
  const kubeadm = (...words: string[]) =>
    execFileSync(programPath('kubeadm'), words, { stdio: 'pipe', encoding: 'utf8' }).trim();
  const apiVersion = 'kubeadm.k8s.io/v1beta4';
  const node = { nodeRegistration: { name, criSocket: 'unix:///none' } };
  const config = [
    {
      apiVersion,
      kind: 'InitConfiguration',
      localAPIEndpoint: { advertiseAddress: address },
      ...node,
    },
    {
      apiVersion,
      kind: 'ClusterConfiguration',
      kubernetesVersion: kubeadm('version', '-o', 'short'),
    },
  ];
  writeFileSync(
    join(root, 'kubeadm.yaml'),
    config.map((each) => JSON.stringify(each)).join('\n---\n'),
  );
  for (const phase of [...phases.map((each) => ['certs', each]), ['etcd', 'local']])
    kubeadm('init', 'phase', ...phase, '--config=/kubeadm.yaml', `--rootfs=${root}`);
  const pod = parse(readFileSync(join(root, 'etc/kubernetes/manifests/etcd.yaml'), 'utf8'));
  const [, ...flags] = pod.spec.containers[0].command as string[];
  return flags.map((flag) => flag.replace('=/', `=${root}/`));
}

function processesOn(network: Network, rootOf: (id: string) => string): LabProcess[] {
  return ids.map((id): LabProcess => {
    const [root, host] = [rootOf(id), network.address(id)];
    mkdirSync(join(root, 'etc/kubernetes/pki/etcd'), { recursive: true });
    const ca = (of: string, kind: string): string =>
      join(rootOf(of), `etc/kubernetes/pki/etcd/ca.${kind}`);
    if (id !== ids[0]) for (const kind of ['crt', 'key']) cpSync(ca(ids[0], kind), ca(id, kind));
    const argv = network.inside(id, [
      process.execPath,
      main,
      'server',
      ...initNode(root, id, host),
    ]);
    const [grpc, peer, dataDir] = [`${host}:2379`, `${host}:2380`, join(root, 'var/lib/etcd')];
    return { role: 'server', id, grpc, http: grpc, peer, dataDir, argv, pid: 0 };
  });
}

function kubeadmAt(lab: Lab, tls: ReturnType<typeof filesOf>) {
  const once = (at: string, path: string, body: object) =>
    call<{ members: Member[]; member: Member }>(lab.named(at), path, body, callMs, { tls });
  const retried = (at: string, path: string, body: object) =>
    until(path, () => once(at, path, body), 120_000, againMs);
  const names = async (at: string) =>
    (await retried(at, 'cluster/member/list', { linearizable: true })).members.map((m) => m.name);
  const joinNode = async (id: string, at: string): Promise<void> => {
    const peerURLs = [`https://${lab.peer(id)}`];
    // The answer to an earlier try may have been late.
    const add = async () => {
      const { members } = await once(at, 'cluster/member/list', { linearizable: true });
      const member = members.find((each) => each.peerURLs[0] === peerURLs[0]);
      if (member !== undefined) return { members, member };
      return once(at, 'cluster/member/add', { peerURLs, isLearner: true });
    };
    const { members, member } = await until('the addition', add, 120_000, againMs);
    const list = members.map(({ name, peerURLs }) => `${name || id}=${peerURLs[0]}`);
    lab.named(id).group = [`--initial-cluster=${list}`, '--initial-cluster-state=existing'];
    lab.start(id);
    await retried(at, 'cluster/member/promote', { ID: member.ID });
    await retried(id, 'maintenance/status', {});
  };
  const resetNode = async (id: string): Promise<void> => {
    const { members } = await retried(id, 'cluster/member/list', {});
    const { ID } = members.find(({ name }) => name === id) ?? {};
    const at = ids.find((other) => other !== id && lab.isRunning(other)) ?? id;
    const isGone = (error: Error): boolean => error.message.includes('member not found');
    await until('the removal', () => once(at, 'cluster/member/remove', { ID }).catch(isGone));
    await lab.kill(id);
    rmSync(lab.named(id).dataDir, { recursive: true });
  };

  return { names, joinNode, resetNode };
}

const skip = needs('kubeadm', 'kube-apiserver').skip || (await Network.obstacle()) || false;

t.test('kubeadm grows a control plane to three nodes, and shrinks it', { skip }, async (t) => {
  const dir = testDir(t);
  const network = await Network.open(ids);
  const rootOf = (id: string): string => join(dir, `${id}-root`);
  const processes = processesOn(network, rootOf);
  const lab = Lab.around(processes, dir);
  const ofApiServer = filesOf(rootOf(ids[0]), 'apiserver-etcd-client');
  const urls = processes.map(({ grpc }) => `https://${grpc}`);
  const plane = await ControlPlane.create({ dir: join(dir, 'plane'), urls, tls: ofApiServer });
  t.teardown(async () => {
    await plane.stop();
    await lab.stop();
    await network.close();
  });

  const tls = filesOf(rootOf(ids[0]), 'etcd/healthcheck-client');
  const { names, joinNode, resetNode } = kubeadmAt(lab, tls);

  const [a, b, c] = ids;
  const changed = Promise.withResolvers<void>();
  t.teardown(() => changed.resolve());
  lab.start(a);
  await plane.startApiServer(180_000);
  const writes = plane.writeDuring('meanwhile', () => changed.promise, 2);
  await joinNode(b, a);
  await joinNode(c, b);
  t.same(await names(c), ids);

  const asApiServer = new SocketNetwork(undefined, clientConnector(ofApiServer));
  const asKubeadm = new SocketNetwork(undefined, clientConnector(tls));
  for (const client of [asApiServer, asKubeadm]) {
    const options = { timeoutMs: 5_000 };
    const refused = refusal('ROLE_NEEDED');
    await t.rejects(client.call(lab.peer(a), RaftService.meet, {}, options), refused);
    await t.rejects(
      client.call(lab.peer(a), CoordinatorService.snapshotCluster, {}, options),
      refused,
    );
    client.close();
  }
  const asClient = call(lab.named(a), 'cluster/member/remove', { ID: '1' }, callMs, {
    tls: ofApiServer,
  });
  await t.rejects(asClient, /member not found/, 'as in etcd, every client may change the members');

  // `kubeadm upgrade` writes a manifest that lists only the node itself.
  await lab.kill(b);
  lab.named(b).group = [];
  lab.start(b);
  await resetNode(c);
  await joinNode(c, a);
  await resetNode(a);
  await resetNode(b);
  t.same(await names(c), [c]);

  changed.resolve();
  const { acknowledged } = await writes;
  await plane.startApiServer(180_000);
  const stored = new Set(
    (await plane.list('/api/v1/namespaces/default/configmaps')).map((each) => each.metadata.name),
  );
  t.ok(acknowledged.length > 20, `${acknowledged.length} writes were acknowledged`);
  t.same(
    acknowledged.filter((name) => !stored.has(name)),
    [],
  );
});
