import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type { CoordinatorStatus, RemoveMemberRequest } from '../gen/keychaindb/v1/coordinator.js';
import type { CoordinatorGroup } from './group.js';
import type { Operator } from './operator.js';

interface Parts {
  readonly operator: Operator;
  readonly group: CoordinatorGroup;
  readonly clock: Clock;
}

/**
 * S4: removes a node, a witness, or a server with its vote. One command in the registry decides that, after quorum and copies are
 * checked. If this process ends before the group has followed, the leader finishes the removal. A repeated call waits for the same end.
 */
export async function removeServer(
  { operator, group, clock }: Parts,
  { id, expectedEpoch }: RemoveMemberRequest,
  timeoutMs: number,
): Promise<void> {
  const deadline = clock.monotonic() + timeoutMs;
  const leftMs = (): number => Math.max(1, deadline - clock.monotonic());
  await group.settleReads(timeoutMs);
  const before = operator.voteOf(id);
  if (before?.learner === false)
    checkMajority(id, before.id, (await group.status(false)).coordinators);
  await operator.removeMember({ id, expectedEpoch, coordinator: before?.id }, leftMs());
  // The server may have taken a vote meanwhile.
  const vote = before ?? operator.voteOf(id);
  if (vote === undefined) return;
  await group.remove(vote.id, leftMs()).catch((thrown: unknown) => {
    const message = `${id} is removed, but may still vote (${KeychainError.from(thrown).message}): ask again`;
    throw new KeychainError('OUTCOME_UNKNOWN', message);
  });
}

function checkMajority(
  id: string,
  leaving: string,
  coordinators: readonly CoordinatorStatus[],
): void {
  const voters = coordinators.filter((each) => each.id !== leaving && !each.learner);
  const down = voters.filter(({ answered }) => !answered).map((each) => each.id);
  if (2 * down.length < voters.length) return;
  const why =
    voters.length === 0
      ? 'it is the last coordinator. Add another server first'
      : `only ${voters.length - down.length} of the other ${voters.length} coordinators answer, which is no majority. Start or remove ${down.join(', ')} first`;
  throw new KeychainError('LAST_MAJORITY', `${id} was not removed: ${why}`);
}
