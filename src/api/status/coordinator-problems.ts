import { commandLine } from '../../base/shell-command.js';
import type { CoordinatorStatus } from '../../gen/keychaindb/v1/coordinator.js';
import { holdsPlace } from '../../model/view.js';
import { witnessVote } from './participants.js';

import {
  addition,
  clientCommand,
  hasMajority,
  hasServers,
  irreversible,
  type Problem,
  persistent,
  restart,
  type Situation,
  type Step,
  step,
  transient,
} from './problems.js';

/** A coordinator that lacks up to this many entries is healthy. */
const lagMax = 1_000;

/** The problems of the group, and of the coordinators that run outside a server. */
export function coordinatorProblems(situation: Situation): readonly Problem[] {
  const separate = situation.cluster.coordinators.filter(
    (coordinator) =>
      coordinator !== witnessVote(situation) &&
      !situation.participants.some((each) => each.coordinator === coordinator),
  );
  return [
    ...separate.flatMap((each) => coordinatorProblem(each, undefined, situation) ?? []),
    ...groupProblems(situation),
  ];
}

/** @param server the id of the server that the coordinator runs in; its node has no problem */
export function coordinatorProblem(
  { id: ownId, address, answered, learner, lag, copy }: CoordinatorStatus,
  server: string | undefined,
  situation: Situation,
): Problem | undefined {
  const id = server ?? ownId;
  const name = server === undefined ? `coordinator ${id}` : `the coordinator of server ${id}`;
  if (!answered && server !== undefined) {
    const text = `check that the other servers can reach ${address}, then restart ${id}`;
    const message = `server ${id} runs, but does not answer at ${address}`;
    return persistent('coordinator-silent', id, message, [step(text)]);
  }
  if (!answered) {
    const start = restart(id);
    const remove = irreversible(
      `if its disk is lost, remove ${id}, and add a coordinator with another id`,
      clientCommand(situation, ['cluster', 'remove'], [id]),
    );
    const steps = hasMajority(situation) ? [start, remove] : [start];
    return persistent('coordinator-silent', id, `${name} does not answer`, steps);
  }
  if (copy !== undefined) {
    const flag = server === undefined ? '--join' : 'a --cluster that lists it';
    const text = `stop the copy: two votes of one id can elect two leaders. Start it under another --id, with an empty --data-dir and ${flag}`;
    return persistent(
      'coordinator-copied',
      id,
      `a second process runs as ${name}, on a copy of its data directory (${copy})`,
      [step(text)],
    );
  }
  if (learner)
    return transient('coordinator-learning', id, `${name} catches up, and has no vote yet`);
  if (lag <= lagMax) return undefined;
  const text = `wait; if the number grows, check the disk and the log of ${id}`;
  return transient('coordinator-behind', id, `${name} lacks ${lag} entries`, text);
}

function groupProblems(situation: Situation): readonly Problem[] {
  const { leader, coordinators } = situation.cluster;
  const what = hasServers(situation) ? 'servers' : 'coordinators';
  const voters = coordinators.filter(({ learner }) => !learner);
  const running = voters.filter(({ answered }) => answered);
  const [survivor] = running;
  if (2 * running.length <= voters.length && survivor !== undefined) {
    const message = `no quorum: ${running.length} of ${voters.length} voting ${what} answer. No member can be evicted, so writes wait for any member that is down`;
    const start = step(`start the ${what} that are down, until ${(voters.length >> 1) + 1} run`);
    return [persistent('no-leader', '', message, [start, restoreStep(survivor, situation)])];
  }
  if (leader === '') {
    const text = `wait for the election; if it does not end, check the network between the ${what}`;
    return [
      persistent('no-leader', '', `the ${what} have no leader: the chain cannot change`, [
        step(text),
      ]),
    ];
  }
  if (coordinators.length > 2) return [];
  // Serving spares look like a cluster that tolerates a failure, but they have no vote.
  const looksSafe =
    hasServers(situation) &&
    situation.participants.some(({ member }) => member.spare && holdsPlace(member));
  if (coordinators.length !== 2 && !(coordinators.length === 1 && looksSafe)) return [];
  const message =
    coordinators.length === 2
      ? `two ${what} tolerate no failure; three tolerate one`
      : 'only one server has a vote: if it fails, no spare can take its place';
  const length = situation.chain.view?.length ?? 0;
  const add = addition('coordinator', situation);
  const isSpareNext = hasServers(situation) && length > 0 && length <= coordinators.length;
  const first = isSpareNext
    ? 'raise `chain length`, since a server that joins a full chain gets no vote; then '
    : '';
  return [persistent('coordinators-few', '', message, [{ ...add, text: first + add.text }])];
}

/** Founds a new group of coordinators at a survivor. */
function restoreStep({ id, address, term }: CoordinatorStatus, situation: Situation): Step {
  if (hasServers(situation)) {
    const text =
      'they may only be cut off by the network, and take writes there. If they are lost for good, go on with the servers that are left';
    return irreversible(text, clientCommand(situation, ['recover'], []));
  }
  const newId = `restored-${term}`;
  const restore = ['cluster', 'restore', '--from', 'OLD', '--data-dir', 'DIR'];
  const text =
    `if their disks are lost, stop all coordinators. At ${id}, whose --data-dir is DIR, move DIR to OLD and run this command. ` +
    `Then start ${id} with --id ${newId} --initial-cluster ${newId}=${address}, and add coordinators`;
  return irreversible(
    text,
    commandLine([...restore, '--id', newId, '--listen', address, '--lossy']),
  );
}
