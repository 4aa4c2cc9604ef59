/* Which test files each of the three test commands runs (CONTRIBUTING.md). Names are relative to test/, without `.test.ts`. */
import { readdirSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';

export type Suite = 'quick' | 'default' | 'long';

const sources = fileURLToPath(new URL('../../test/', import.meta.url));

/** Files that need outside programs, former releases or minutes. New ones go into test/long. */
const long = [
  /^long\//,
  /^etcd\/clients\/(etcdctl|loads)$/,
  /^integration\/(beside-etcd|beside-etcd-api|import|jaeger|packaging)$/,
  /^integration\/(upgrade|upgrade-to-servers|mixed-versions)$/,
  /^integration\/(compare|coordinator-group|coordinators|failover|log-tools|operator|ranges)$/,
  /^integration\/(replicas|server-workers|tracing|workers)$/,
  /^(search\/search|sim\/(sim|new-seeds|failover|users|etcd-streams|recovery))$/,
  /^(integration\/(data|folders|refusals)|cmd\/program|release\/client-package)$/,
];

/** Files without a cluster that take more than a few seconds. */
const slow = [
  /^(sim|search|log-tools|bench|release|cmd|docs|history)\//,
  /^(package|tidy|monitoring|log\/(damage|dropped-blocks)|locks\/locks|raft\/random)$/,
  /^chain\/(expiry|many-watches|conversion|lease-walk|history|state-chunk)$/,
  /^wire\/(access|stream-adapters|link-watch|tls|grpc-server|handshake)$/,
  /^(retry\/cluster-verbs|proxy\/gateway-connections|telemetry\/waterfall)$/,
];

/** The sources decide, since dist/ keeps the files of tests that were deleted. */
export function allFiles(): readonly string[] {
  return readdirSync(sources, { recursive: true, encoding: 'utf8' })
    .filter((file) => file.endsWith('.test.ts'))
    .map((file) => file.slice(0, -'.test.ts'.length))
    .sort();
}

export function filesOf(suite: Suite): readonly string[] {
  return allFiles().filter((file) => {
    if (long.some((pattern) => pattern.test(file))) return suite === 'long';
    return suite === 'default' || (suite === 'quick' && !isSlow(file) && !startsCluster(file));
  });
}

export function isSlow(file: string): boolean {
  return slow.some((pattern) => pattern.test(file));
}

/** Groups files by folder. Files with a test directory or a teardown need a process of their own. */
export function batchesOf(files: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const batches = new Map<string, string[]>();
  for (const file of files) {
    if (/testdir\(|^t\.teardown/m.test(readFileSync(`${sources}${file}.test.ts`, 'utf8'))) continue;
    const folder = `${file.split('/')[0]}/*`;
    batches.set(folder, [...(batches.get(folder) ?? []), file]);
  }
  return batches;
}

/** Clusters of real processes run on the real clock. */
export function startsCluster(file: string): boolean {
  const text = readFileSync(`${sources}${file}.test.ts`, 'utf8');
  return /^(long|integration)\//.test(file) || /\b(Lab|Containers)\.start\(/.test(text);
}
