import { noBytes } from '../../base/bytes.js';
import {
  ChainStatusResponse,
  ClusterStatusResponse,
  CoordinatorStatus,
  type Member,
  MemberState,
  NodeStatus,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { everyoneIn } from '../../model/view.js';
import {
  clientCommand,
  irreversible,
  type Problem,
  persistent,
  type Situation,
  step,
} from './problems.js';

/* V5: the status when no coordinator knows the chain. One server tells what its node has stored, and nothing is known of the other nodes. */

export type OwnNode = Pick<
  NodeStatus,
  'id' | 'incarnation' | 'index' | 'watermark' | 'revision' | 'version'
>;

/** @param coordinators host:port */
export function storedStatus(
  view: View,
  own: OwnNode,
  coordinators: readonly string[],
): ChainStatusResponse {
  // A node that has started since is not registered, and has no place in the chain.
  const isFormer = (m: Member): boolean => m.id === own.id && m.incarnation !== own.incarnation;
  const present = everyoneIn(view).findLast(({ id }) => id === own.id);
  const restarted =
    present && isFormer(present)
      ? [{ ...present, incarnation: own.incarnation, state: MemberState.WAITING }]
      : [];
  const members = view.members.filter((m) => !isFormer(m));
  const others = [...view.others.filter((m) => !isFormer(m)), ...restarted];
  return {
    ...ChainStatusResponse.decode(noBytes),
    view: { ...view, members, others },
    nodes: [{ ...NodeStatus.decode(noBytes), ...own }],
    stored: { addresses: coordinators },
  };
}

/** The coordinators of a stored status. They are named after their servers. */
export function silentGroup({ view, stored }: ChainStatusResponse): ClusterStatusResponse {
  const servers = view === undefined ? [] : [...everyoneIn(view), view.witness];
  const coordinators = (stored?.addresses ?? []).map((address) => ({
    ...CoordinatorStatus.decode(noBytes),
    id: servers.find((server) => server?.address === address)?.id ?? address,
    address,
  }));
  return { ...ClusterStatusResponse.decode(noBytes), coordinators };
}

export function storedProblem(situation: Situation): Problem {
  const { chain, cluster } = situation;
  const { id = '', revision = 0 } = chain.nodes[0] ?? {};
  const silent = cluster.coordinators.flatMap(({ id, answered }) => (answered ? [] : id)).sort();
  const reach =
    silent.length === cluster.coordinators.length
      ? `reaches none of the servers that vote (${silent.join(', ')})`
      : `finds no leader${silent.length === 0 ? '' : `, gets no answer from ${silent.join(' and ')}`}`;
  const message = `${id} ${reach}, and shows the cluster as it has last seen it. Its copy has revision ${revision}`;
  const first =
    silent.length === 0
      ? 'wait for the election; if it does not end, check the network between the servers'
      : `start these servers, or repair the network between them and ${id}`;
  const recovery = irreversible(
    'if they are lost for good, go on with the servers that are left',
    clientCommand(situation, ['recover'], []),
  );
  return persistent('no-leader', '', message, [
    step(first),
    ...(silent.length === 0 ? [] : [recovery]),
  ]);
}
