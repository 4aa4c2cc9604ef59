import { KeychainError } from '../../base/errors.js';
import { commandLine } from '../../base/shell-command.js';
import type { CoordinatorStatus } from '../../gen/keychaindb/v1/coordinator.js';
import type { ClusterVerbs } from './cluster-verbs.js';

type Coordinators = Pick<ClusterVerbs, 'members' | 'status' | 'removeMember' | 'removeFromCluster'>;

/**
 * Removes the node and the coordinator of a server for good. They share an address, but not always a name: after `--replace` the
 * coordinator of s2 is s2-2. The view lists a witness in place of a node.
 *
 * The coordinators check each of the two steps themselves. The node goes first, because a server exits when its coordinator is removed.
 * The majority is also checked before the first step, so that a refusal changes nothing.
 * @param timeoutMs for each request
 */
export async function removeServer(
  cluster: Coordinators,
  id: string,
  timeoutMs: number,
): Promise<void> {
  const view = await cluster.members(timeoutMs);
  const { coordinators } = await cluster.status(timeoutMs);
  const nodes = [...view.others, ...view.members, ...(view.witness ? [view.witness] : [])];
  const address = [...nodes, ...coordinators].find((role) => role.id === id)?.address;
  if (address === undefined) {
    const ids = [...new Set(nodes.map((node) => node.id))].sort().join(', ');
    throw new KeychainError('MEMBER_NOT_FOUND', `${id} is not a server of this cluster: ${ids}`);
  }
  const node = roleOf(id, address, nodes, coordinators);
  const coordinator = roleOf(id, address, coordinators, nodes);
  if (coordinator?.learner === false) checkMajority(id, coordinator, coordinators);
  if (node !== undefined) await cluster.removeMember({ id: node.id, expectedEpoch: 0 }, timeoutMs);
  if (coordinator === undefined) return;
  try {
    await cluster.removeFromCluster(coordinator.id, timeoutMs);
  } catch (thrown) {
    if (node === undefined) throw thrown;
    const rest = commandLine(['member', 'remove'], [coordinator.id]);
    const message = `${id} has left the chain, but may still vote (${KeychainError.from(thrown).message}). To finish: ${rest}`;
    throw new KeychainError('OUTCOME_UNKNOWN', message);
  }
}

interface Role {
  readonly id: string;
  readonly address: string;
}

/** The role of the server `id`. Another server may have moved to the address of one that is down: then the names decide. */
function roleOf<Wanted extends Role>(
  id: string,
  address: string,
  wanted: readonly Wanted[],
  partners: readonly Role[],
): Wanted | undefined {
  const fit = (a: string, b: string): boolean =>
    a === b || a === b.replace(/-\d+$/, '') || b === a.replace(/-\d+$/, '');
  const here = wanted.filter((role) => role.address === address);
  const neighbours = partners.filter((role) => role.address === address);
  return (
    here.find((role) => role.id === id) ??
    here.find((role) => fit(role.id, id)) ??
    here.find((role) => !neighbours.some((other) => fit(other.id, role.id)))
  );
}

function checkMajority(
  id: string,
  leaving: CoordinatorStatus,
  coordinators: readonly CoordinatorStatus[],
): void {
  const voters = coordinators.filter((each) => each !== leaving && !each.learner);
  const down = voters.filter(({ answered }) => !answered).map((each) => each.id);
  if (2 * down.length < voters.length) return;
  const why =
    voters.length === 0
      ? 'it is the last coordinator. Add another server first'
      : `only ${voters.length - down.length} of the other ${voters.length} coordinators answer, which is no majority. Start or remove ${down.join(', ')} first`;
  throw new KeychainError('LAST_MAJORITY', `${id} was not removed: ${why}`);
}
