import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Lab, type ServersOptions } from '../lab/processes/cluster.js';
import { atCleanup, etcdProgram, etcdVersion } from './programs.js';
import type { Pair } from './report.js';
import type { Settings } from './settings.js';

export interface ClusterOptions extends ServersOptions {
  /** Another built checkout, whose servers run in place of ours. */
  readonly checkout?: string;
}

/** The side that this build is compared with. */
export interface Baseline {
  /** For the header of a column. */
  readonly name: string;
  /** With its version or place. */
  readonly title: string;
  readonly options: ClusterOptions;
}

/** etcd, or the checkout of `--beside`. */
export function baselineOf({ beside: checkout }: Pick<Settings, 'beside'>): Baseline {
  if (checkout !== undefined)
    return { name: 'other build', title: checkout, options: { checkout } };
  return { name: 'etcd', title: `etcd ${etcdVersion()}`, options: { product: 'etcd' } };
}

/** A cluster of this build, and one of the other side. */
export function startPair(other: ClusterOptions, both: ClusterOptions = {}): Promise<Pair<Lab>> {
  return Promise.all([startCluster(both), startCluster({ ...both, ...other })]);
}

/** A cluster that the next cleanup stops. Its etcd has the version of the benchmarks. */
export async function startCluster({ checkout, ...options }: ClusterOptions = {}): Promise<Lab> {
  const ours = checkout && join(checkout, 'dist/src/cmd/main.js');
  const lab = await Lab.plan({
    ...(checkout && lacksClusterFlag(checkout) && { founding: '--initial-cluster' }),
    ...options,
    // As docs/deploy.md says, and as the image and the unit of systemd do.
    env: { MALLOC_ARENA_MAX: '2', ...options.env },
    program: options.product === 'etcd' ? etcdProgram() : ours,
  });
  atCleanup(() => lab.stop());
  await lab.launch();
  return lab;
}

/** --cluster came with 0.4.0. */
function lacksClusterFlag(checkout: string): boolean {
  return /^0\.[1-3]\./.test(
    JSON.parse(readFileSync(join(checkout, 'package.json'), 'utf8')).version,
  );
}

/** Adds the read replicas r1, r2 … and resolves when they are ready. */
export async function addReplicas(lab: Lab, count: number): Promise<void> {
  const ids = Array.from({ length: count }, (_, i) => `r${i + 1}`);
  for (const id of ids) await lab.addServer(id, { flags: ['--spare'] });
  await Promise.all(ids.map((id) => lab.launch(id)));
}
