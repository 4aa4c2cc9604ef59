import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import type {
  CoordinatorStatus,
  HelloRequest,
  HelloResponse,
  RemoveMemberRequest,
} from '../gen/keychaindb/v1/coordinator.js';
import type { Handshake } from '../rpc/handshake.js';
import type { Prober } from '../rpc/streams/probe.js';
import { stillRuns } from './detector/hello.js';
import type { CoordinatorGroup } from './group.js';
import type { Operator } from './operator.js';

/* The requests that change a whole server. Each is one command in the registry, and the leader then changes the Raft group (S7). */

export interface ServerChangeParts {
  readonly operator: Operator;
  readonly group: CoordinatorGroup;
  readonly prober: Prober;
  readonly clock: Clock;
  readonly handshake: Pick<Handshake, 'keys' | 'peers'>;
}

/** Milliseconds that a new server may take to accept a connection. */
const probeMs = 1_000;

/** S6. */
export async function answerHello(
  { operator, group, prober, handshake }: ServerChangeParts,
  hello: HelloRequest,
  timeoutMs: number,
): Promise<HelloResponse> {
  await group.settleReads(timeoutMs);
  const placed = handshake.keys?.isClosed ? handshake.peers.placed : undefined;
  const verdict = operator.judgeHello(hello, placed);
  if (verdict.type !== 'admit') return { isRetired: verdict.type === 'retired' };
  const { command, replaced, needsProbe } = verdict;
  if (needsProbe && (await prober.probe(hello.address, probeMs)) !== 'accepted') {
    const message = `no coordinator can connect to it at ${hello.address} yet. A new name may take a minute to resolve; if this lasts, correct --advertise or its entry in --cluster, or open the firewall`;
    throw new KeychainError('NOT_SERVING', message, { unreached: hello.address });
  }
  // A witness sends no heartbeats, and a node none while it opens its store.
  if (replaced !== undefined && (await group.answers(replaced)))
    throw stillRuns(hello.name, replaced.address);
  await operator.admitServer(command, timeoutMs);
  return { isRetired: false };
}

/** S4: removes a node, a witness or a server, and returns when its vote is gone. A repeated call waits for the same end. */
export async function removeServer(
  { operator, group, clock }: ServerChangeParts,
  { id, expectedEpoch }: RemoveMemberRequest,
  timeoutMs: number,
): Promise<void> {
  const deadline = clock.monotonic() + timeoutMs;
  const leftMs = (): number => Math.max(1, deadline - clock.monotonic());
  await group.settleReads(timeoutMs);
  const vote = operator.voteOf(id);
  if (vote?.learner === false) checkMajority(id, vote.id, (await group.status(false)).coordinators);
  await operator.removeMember({ id, expectedEpoch, coordinator: vote?.id }, leftMs());
  if (!(await operator.losesVote(id, leftMs())))
    throw new KeychainError('OUTCOME_UNKNOWN', `${id} is removed, but may still vote: ask again`);
}

function checkMajority(
  id: string,
  leaving: string,
  coordinators: readonly CoordinatorStatus[],
): void {
  const voters = coordinators.filter(
    (each) => (each.memberId ?? each.id) !== leaving && !each.learner,
  );
  const down = voters.filter(({ answered }) => !answered).map((each) => each.id);
  if (2 * down.length < voters.length) return;
  const why =
    voters.length === 0
      ? 'it is the last coordinator. Add another server first'
      : `only ${voters.length - down.length} of the other ${voters.length} coordinators answer, which is no majority. Start or remove ${down.join(', ')} first`;
  throw new KeychainError('LAST_MAJORITY', `${id} was not removed: ${why}`);
}
