import {
  type Member,
  MemberState,
  type NodeStatus,
  type Slowness,
} from '../../gen/keychaindb/v1/coordinator.js';
import {
  awaitsPromotion,
  holdsPlace,
  isFed,
  isFullMember,
  isReplica,
  olderProgram,
} from '../../model/view.js';
import { lastServingProblem } from './chain-problems.js';
import { coordinatorProblem } from './coordinator-problems.js';
import { linkProblem } from './link-problems.js';
import type { Participant } from './participants.js';
import {
  clientCommand,
  hasMajority,
  irreversible,
  type Problem,
  persistent,
  restart,
  type Situation,
  step,
  transient,
} from './problems.js';
import { lowDisk } from './space-problems.js';
import { damageProblem } from './store-problems.js';

/** Milliseconds for which a healthy serving node may miss from the newest view, or wait for its disk. */
const idleMsMax = 500;
const stuckMsMax = 2_000;

export function memberProblems(participant: Participant, situation: Situation): readonly Problem[] {
  const { member, heard, coordinator } = participant;
  const ofNode = nodeProblem(participant, situation);
  const ofCoordinator = coordinator && coordinatorProblem(coordinator, member.id, situation);
  // A server that nobody reaches also waits to join, and would wait for ever.
  const isCause = ofNode?.passing && ofNode.kind !== 'link-bad' && ofCoordinator?.passing === false;
  const first = isCause ? ofCoordinator : (ofNode ?? ofCoordinator);
  const damage = heard?.damage ? damageProblem(participant, heard, situation) : undefined;
  return [first, damage].filter((problem) => problem !== undefined);
}

function nodeProblem(participant: Participant, situation: Situation): Problem | undefined {
  const { member, heard, coordinator, isDown } = participant;
  const { id, state, drained, note } = member;
  if (state === MemberState.LASTSRV) return lastServingProblem(participant, situation);
  const link = drained ? undefined : linkProblem(participant, situation);
  if (link?.kind === 'link-bad') return link;
  // A node with a hung disk can't store its eviction, and so counts as offline although its server runs.
  const slow = situation.chain.nodes.find((node) => node.id === id)?.slow;
  const runs = !isDown || coordinator?.answered === true;
  if (slow !== undefined && runs && !drained) return slowProblem(participant, slow, situation);
  // A drained node was taken out on purpose. But the vote of a stopped server is missed.
  if (isDown && (!drained || coordinator !== undefined)) return downProblem(participant, situation);
  const low = holdsPlace(member) || drained ? undefined : lowDisk(heard);
  if (low !== undefined) {
    // Deletions and compactions do not reach a member that is not fed.
    const steps = [step(`make room on the disk of ${id}, or enlarge it`)];
    const state = heard?.replica?.current
      ? 'it stops following before the disk is full'
      : 'it does not serve';
    return persistent('disk-low', id, `${low}; ${state}`, steps);
  }
  if (drained) return undefined;
  if (member.learner && note !== '') return learnerProblem(member, situation);
  if (isReplica(member)) return replicaProblem(participant, situation);
  if (link !== undefined && (!isFed(member) || heard?.replica?.current)) return link;
  if (state === MemberState.WAITING) {
    const message = note === '' ? `${id} waits for its turn to join` : `${id} waits: ${note}`;
    return note.startsWith(olderProgram)
      ? persistent('node-waiting', id, message, [step(`upgrade ${id}`)])
      : transient('node-waiting', id, message);
  }
  if (isFed(member)) return transient('node-joining', id, `${id} catches up: ${progressOf(heard)}`);
  if (heard !== undefined) return servingProblem(heard, situation);
  return transient(
    'node-silent',
    id,
    `${id} serves, and the coordinator that answers has not heard it yet`,
  );
}

/** A learner that no `MemberPromote` holds back is promoted within a moment. */
function learnerProblem({ id }: Member, { chain }: Situation): Problem {
  const message = `${id} is a learner, which has no vote and no place in the chain`;
  if (!awaitsPromotion(chain.view, id)) return transient('node-waiting', id, message);
  return transient(
    'node-waiting',
    id,
    message,
    'promote it with `etcdctl member promote`, or remove it',
  );
}

function progressOf(heard: NodeStatus | undefined): string {
  const share = heard?.vitals?.transferShare;
  return share === undefined
    ? `${heard?.lag ?? 'some'} entries are missing`
    : `it has copied ${Math.floor(100 * share)} % of the data`;
}

function replicaProblem({ member, heard }: Participant, situation: Situation): Problem | undefined {
  const { id } = member;
  const hasSource = situation.participants.some((p) => holdsPlace(p.member) && p.heard);
  if (!hasSource || heard?.replica?.current) return undefined;
  const source = heard?.replica?.source;
  const how = source ? `${source} feeds it, and ${progressOf(heard)}` : 'nobody feeds it';
  const text = `wait; if this lasts, check the disk of ${id} and its network to the members`;
  return transient('replica-behind', id, `replica ${id} is not current: ${how}`, text);
}

const slowCauses: Readonly<Record<string, { readonly what: string; readonly check: string }>> = {
  disk: { what: 'needs # for a sync', check: 'disk' },
  process: {
    what: 'waits # for the processor',
    check: 'processor limit and the load on the machine',
  },
  network: { what: 'has slow links, and needs # for an answer', check: 'network link' },
  pauses: { what: 'stands still again and again, last for #', check: 'memory and the host' },
};

function slowProblem({ member }: Participant, slow: Slowness, situation: Situation): Problem {
  const { id, address } = member;
  const { cause, delayMs, othersMs, probationSeconds } = slow;
  const { what = 'is late by #', check = 'machine' } = slowCauses[cause] ?? {};
  const measured = `${id} ${what.replace('#', `${delayMs} ms`)}; the others need at most ${othersMs} ms`;
  const repair = step(`check the ${check} of ${id}`);
  if (holdsPlace(member)) return persistent('node-slow', id, measured, [repair]);
  const message = `${measured}. It ${isFullMember(member) ? 'is out of' : 'may not enter'} the chain until it has been well for ${probationSeconds} s more`;
  const add = clientCommand(
    situation,
    ['chain', 'add', ...(isFullMember(member) ? [] : ['--spare'])],
    [id, address],
  );
  return persistent('node-slow', id, message, [repair, step('or admit it at once', add)]);
}

function downProblem(participant: Participant, situation: Situation): Problem {
  const { member, isServer, coordinator } = participant;
  const { id } = member;
  const spare = !isFullMember(member);
  const removal = clientCommand(situation, [isServer ? 'member' : 'chain', 'remove'], [id]);
  const steps = [restart(id)];
  // A spare has no vote that could be lost with its disk.
  if (hasMajority(situation) && isServer && (!spare || coordinator !== undefined)) {
    steps.push(
      irreversible(`if its disk is lost, start ${id} with an empty --data-dir and its usual flags`),
      irreversible(`if you no longer need ${id}, remove it and stop its service`, removal),
    );
  } else if (hasMajority(situation)) {
    steps.push(
      step(`if its disk is lost, start ${id} with an empty --data-dir`),
      step(`if you no longer need ${id}, remove it`, removal),
    );
  }
  const what = isServer ? 'server' : 'node';
  return persistent(
    'node-silent',
    id,
    `${member.learner ? 'learner' : spare ? 'spare' : what} ${id} is down`,
    steps,
  );
}

function servingProblem(heard: NodeStatus, { participants }: Situation): Problem | undefined {
  const { id, stuckMs, idleMs, activeEpoch } = heard;
  if (stuckMs > stuckMsMax) {
    const message = `for ${Math.floor(stuckMs / 1_000)} s ${id} has synced nothing, or cannot read what its successor needs`;
    return persistent('disk-stuck', id, message, [
      step(
        `check the disk and the log of ${id}, then restart it; it is evicted if another copy is healthy`,
      ),
    ]);
  }
  const down = participants.flatMap(({ member, isDown }) => (isDown ? [member.id] : []));
  const silent = heard.silentPeers.filter((peer) => !down.includes(peer));
  if (silent.length > 0) {
    const text = 'check the network between them; one of them will be evicted';
    return transient('peers-apart', id, `${id} does not hear ${silent.join(', ')}`, text);
  }
  if (idleMs <= idleMsMax) return undefined;
  const message = `${id} is still in epoch ${activeEpoch}: read leases that it granted have not expired`;
  return transient('node-idle', id, message, 'wait: writes continue when they have');
}
