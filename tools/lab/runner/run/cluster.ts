/* Starts the cluster of a run. */

import { execFileSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { prepareLevelStore } from '../../../../src/log/engine/level-files.js';
import { withMemoryCap } from '../../../bench/cgroups.js';
import { addReplicas } from '../../../bench/cluster.js';
import { type Layout, layouts, type Site, serversOf } from '../../base/layouts.js';
import { Lab, type NewServer } from '../../processes/cluster.js';
import { NameServer } from '../../processes/name-server.js';
import { idsOf, namespacedLab } from '../../processes/namespaced.js';
import { Network } from '../../processes/network.js';
import type { ClusterPlan } from './plan.js';

export interface Cluster {
  readonly lab: Lab;
  readonly network: Network | undefined;
  readonly names?: NameServer | undefined;
}

/** Registers work for the end of the run. The newest runs first. */
export type Defer = (cleanup: () => unknown) => void;

/** Resolves when the cluster serves. */
export async function startCluster(plan: ClusterPlan, dir: string, defer: Defer): Promise<Cluster> {
  const { demo, from, count = 3, replicas = 0 } = plan;
  const layout: Layout | undefined = plan.layout && layouts[plan.layout];
  const sites = layout ? serversOf(layout) : [];
  const numbered = Array.from({ length: count }, (_, at) => `s${at + 1}`);
  const ids = demo ? idsOf(demo) : layout ? sites.map(({ id }) => id) : numbered;
  const network = plan.hasNetwork ? await Network.open(ids) : undefined;
  defer(() => network?.close());
  if (demo !== undefined) {
    const lab = network
      ? namespacedLab(network, demo, dir)
      : await Lab.start({ ...demo, dataDir: dir, ...(from && { from }) });
    defer(() => lab.stop());
    if (network) for (const id of ids) lab.start(id);
    await lab.serving(lab.of('node').map(({ id }) => id));
    return { lab, network };
  }
  const isOurs = plan.product !== 'etcd';
  for (const id of ids) await prepareDisk(plan, join(dir, id), defer);
  const names = plan.hasNames && network ? await NameServer.start(network, ids, dir) : undefined;
  defer(() => names?.close());
  const lab = await Lab.plan({
    ...plan,
    ids,
    dir,
    flags: isOurs ? [...(plan.flags ?? []), ...(network ? ['--insecure'] : [])] : [],
    // A run starts dozens of processes. docs/deploy.md advises the two arenas.
    env: { NODE_COMPILE_CACHE: join(tmpdir(), 'node-compile-cache'), MALLOC_ARENA_MAX: '2' },
    placeOf: (id) => byName(placeOf(id, plan, network), names),
  });
  // With names a server listens at every address. The run dials the one that never changes.
  for (const id of names && network ? ids : [])
    lab.add({ ...lab.named(id), peer: `${network?.address(id)}:7100` }, [id]);
  for (const site of sites) lab.named(site.id).flags = flagsOf(site);
  const founders = ids.filter((id) => !sites.some((s) => s.id === id && s.kind === 'replica'));
  lab.list(founders, names && ((id) => `${id}.test:7100`));
  defer(() => lab.stop());
  await lab.launch();
  if (layout?.setsMinimum) await lab.client().setMinCopies(layout.minCopies);
  if (layout?.length !== undefined) {
    await lab.client().setChainLength(layout.length);
    await lab.until('the chain has its length', ({ members }) => members.length === layout.length);
  }
  // etcd has no read replicas.
  if (isOurs) await addReplicas(lab, replicas);
  return { lab, network, names };
}

function flagsOf({ zone, kind }: Site): readonly string[] {
  return [`--zone=${zone}`, ...{ member: [], replica: ['--spare'], witness: ['--witness'] }[kind]];
}

/** Clients keep their address. The other servers come to whichever address the name has. */
function byName(place: NewServer, names: NameServer | undefined): NewServer {
  if (names === undefined) return place;
  return { ...place, peer: '0.0.0.0:7100', wrapper: [...(place.wrapper ?? []), ...names.wrapper] };
}

function placeOf(id: string, { memoryMiB }: ClusterPlan, network?: Network): NewServer {
  // The cap comes first: `ip netns exec` mounts a /sys without the cgroups.
  const cap = memoryMiB === undefined ? [] : withMemoryCap(memoryMiB * 2 ** 20);
  if (network === undefined) return { wrapper: cap };
  const host = network.address(id);
  return {
    grpc: `${host}:7400`,
    peer: `${host}:7100`,
    wrapper: [...cap, ...network.inside(id, [])],
  };
}

async function prepareDisk(plan: ClusterPlan, dataDir: string, defer: Defer): Promise<void> {
  if (plan.diskMiB !== undefined) {
    mkdirSync(dataDir);
    execFileSync('mount', [
      '-t',
      'tmpfs',
      '-o',
      `size=${plan.diskMiB}m,mode=700`,
      'tmpfs',
      dataDir,
    ]);
    defer(() => execFileSync('umount', [dataDir]));
  }
  // Only the node: a server takes a coordinator's directory for a sign that it has run before.
  if (plan.isLevelDb && plan.product !== 'etcd')
    await prepareLevelStore(join(dataDir, 'node', 'store'));
}
