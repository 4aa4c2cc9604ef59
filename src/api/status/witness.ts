import type { Witness } from '../../gen/keychaindb/v1/coordinator.js';
import { coordinatorProblem } from './coordinator-problems.js';
import { witnessVote } from './participants.js';
import {
  clientCommand,
  hasMajority,
  irreversible,
  type Problem,
  persistent,
  restart,
  type Situation,
  step,
} from './problems.js';

/* V1: the witness has no node, so all that is known about it comes from its coordinator. */

export function witnessProblems(situation: Situation): readonly Problem[] {
  const witness = situation.chain.view?.witness;
  if (witness === undefined) return [];
  const vote = witnessVote(situation);
  const problem = vote?.answered
    ? coordinatorProblem(vote, witness.id, situation)
    : downProblem(witness, situation);
  return problem === undefined ? [] : [problem];
}

function downProblem({ id }: Witness, situation: Situation): Problem {
  const removal = clientCommand(situation, ['member', 'remove'], [id]);
  const further = [
    step(`if its disk is lost, start ${id} with an empty --data-dir and its usual flags`),
    irreversible(`if you no longer need ${id}, remove it and stop its service`, removal),
  ];
  const steps = [restart(id), ...(hasMajority(situation) ? further : [])];
  return persistent('coordinator-silent', id, `witness ${id} is down`, steps);
}
