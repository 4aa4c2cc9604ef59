/* The groups of long tests. Each file of test/long is in one group; test/suites.test.ts checks that. */

export interface Group {
  /** CI runs the group first after a change of a path that begins like one of these, or of one of its files. */
  readonly paths: readonly string[];
  /** Relative to test/long, without `.test.ts`. */
  readonly files: readonly string[];
}

export const groups: Readonly<Record<string, Group>> = {
  archive: {
    paths: ['src/copy/archive', 'src/copy/backup', 'src/copy/undo', 'tools/lab/archive'],
    files: ['archive', 'archive-disk', 'archive-lives', 'archive-s3', 'archive-kubernetes'],
  },
  operating: {
    paths: ['src/server', 'src/api/status', 'src/cmd', 'tools/lab/processes'],
    files: [
      'operating',
      'operating-membership',
      'operating-network',
      'operating-recovery',
      'cluster-flag',
      'witness',
      'member-trim',
      'bootstrap',
      'advice',
      'faq',
      'operator',
      'program',
      'refusals',
    ],
  },
  replication: {
    paths: [
      'src/chain',
      'src/coordinator',
      'src/raft',
      'src/log/loop',
      'src/rpc/streams',
      'tools/lab/runner',
    ],
    files: [
      'days',
      'coordinators',
      'coordinator-group',
      'replicas',
      'sick-members',
      'syncs',
      'work',
    ],
  },
  lab: { paths: ['tools/lab/runner'], files: ['lost-write'] },
  storage: {
    paths: [
      'src/log/',
      'src/chain/store',
      'src/server/stores',
      'tools/log',
      'tools/lab/runner/faults',
    ],
    files: [
      'blob-files',
      'compare',
      'damaged-stores',
      'folders',
      'full-disks',
      'full-heap',
      'hung-disk',
      'log-tools',
      'memory-limit',
      'missing-engine',
    ],
  },
  upgrade: {
    paths: ['proto', 'src/gen', 'src/base', 'src/cmd/demo', 'test/fixtures'],
    files: ['upgrade', 'upgrade-at-rest', 'upgrade-to-servers', 'large-upgrade', 'demo-reopened'],
  },
  clients: {
    paths: [
      'src/client',
      'src/api',
      'src/model/operations',
      'src/proxy',
      'src/rpc/retry',
      'src/model/locks',
      'src/chain/watches',
      'tools/lab/clients',
      'tools/lab/fuzz',
      'src/client/testing',
      'examples/service',
      'examples/app',
    ],
    files: [
      'fuzz',
      'example-service',
      'client-loads',
      'client-package',
      'grpc-stubs',
      'test-runners',
      'data',
      'large-values',
      'ranges',
      'watches',
      'many-watches',
      'stalled-watches',
      'many-streams',
    ],
  },
  etcd: {
    paths: [
      'src/api/etcd',
      'src/copy/import',
      'src/model/auth',
      'src/proxy/login',
      'src/cmd/flags',
      'tools/lab/etcd-api',
      'tools/bench',
    ],
    files: [
      'beside-etcd-api',
      'comparison',
      'etcdctl',
      'etcdctl-cluster',
      'etcdctl-members',
      'flags-beside-etcd',
      'import',
      'patroni',
    ],
  },
  move: {
    paths: [
      'src/copy/move',
      'src/copy/import',
      'src/copy/write-guarded',
      'src/base/sequences',
      'src/model/operations/standby',
      'tools/lab/move',
      'docs/moving-from-etcd.md',
    ],
    files: ['move', 'move-at-random', 'copy-bad-days', 'move-kubernetes', 'move-patroni'],
  },
  network: {
    paths: ['src/net', 'src/rpc', 'src/cmd/worker', 'docs/deploy.md'],
    files: [
      'balancers',
      'nginx',
      'http2-frames',
      'streams-of-one-connection',
      'workers',
      'server-workers',
    ],
  },
  kubernetes: {
    paths: [
      'src/api/etcd',
      'packaging/helm',
      'packaging/kubernetes',
      'tools/lab/kubelet',
      'tools/lab/programs',
      'test/long/chart-cluster.ts',
      'src/cmd/host/kubernetes-secrets.ts',
      'src/cmd/verbs/cert-secrets.ts',
      'src/cmd/verbs/trim-verb.ts',
    ],
    files: ['chart-values', 'kubernetes', 'chart', 'chart-bad-days', 'chart-sequences'],
  },
  monitoring: {
    paths: ['src/telemetry', 'src/console', 'src/api/status', 'monitoring'],
    files: ['alerts', 'console', 'tracing', 'jaeger'],
  },
  manual: {
    paths: ['docs', 'src/cmd', 'src/api/status', 'packaging/systemd'],
    files: ['manual', 'regions'],
  },
  packaging: {
    paths: [
      'packaging',
      'package.json',
      'package-lock.json',
      'tools/release',
      'README.md',
      'docs/install.md',
    ],
    files: ['install', 'packaging', 'release', 'image'],
  },
};
