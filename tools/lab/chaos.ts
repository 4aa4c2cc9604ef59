/* Injects each fault into a new cluster of real processes, under a load: npm run chaos -- --help */
import { faultNamed } from './runner/faults.js';
import { commandOf, count, type Flags, list } from './runner/flags.js';
import type { ClusterPlan, Plan } from './runner/run/plan.js';
import { clusterOf } from './runner/runner.js';
import { refuse, runSelection } from './runner/selection.js';

const defaults = { fault: ['random'], verbose: true };
const flags = commandOf('chaos', 'Injects each fault into a new cluster, under a load.', defaults)
  .option('--at <places>', 'head, middle, tail; for a bad link also leader', list)
  .option('--nodes <n>', 'nodes, beside separate coordinators and proxies', count)
  .option('--netns', 'a network namespace for each process, for silent cuts (root, iproute2)')
  .option('--from <main.js>', 'another version, which each process runs until its restart')
  .parse()
  .opts<Flags & { at?: readonly string[]; nodes?: number; netns?: boolean; from?: string }>();

/** Servers if the fault or the load needs them. Otherwise the demo, with separate roles unless --servers is given. */
function clusterFor(name: string, needs: ClusterPlan): ClusterPlan {
  const fault = faultNamed(name);
  const { servers, nodes = fault.nodes ?? 3, netns, from } = flags;
  if (fault.needsRoles && (servers || needs.count)) refuse(`${name} runs on separate roles`);
  if (needs.count === undefined) {
    if (from && (netns || needs.hasNetwork)) refuse('--from runs without namespaces');
    const demo = servers ? { servers } : { coordinators: 3, nodes, proxies: fault.proxies ?? 2 };
    return { demo, from, ...(netns && { hasNetwork: true }) };
  }
  if (flags.nodes || netns || from) refuse(`${name} takes neither --nodes, --netns nor --from`);
  return {};
}

function plansOf(name: string): readonly Plan[] {
  const { loads: permitted, places } = faultNamed(name);
  const loads = flags.load ?? permitted?.slice(0, 1) ?? [];
  if (permitted && !loads.every((load) => permitted.includes(load)))
    refuse(`the loads of ${name} are: ${permitted.join(', ')}`);
  const hasPlaces = places !== undefined && !name.includes('@');
  const placed = hasPlaces ? (flags.at ?? places).map((place) => `${name}@${place}`) : [name];
  return placed.map((fault) => {
    const plan = { seed: flags.seed, faults: [fault], loads, cluster: {} };
    return { ...plan, cluster: clusterFor(fault, clusterOf(plan)) };
  });
}

await runSelection(flags, { plans: () => (flags.fault ?? []).flatMap(plansOf) });
