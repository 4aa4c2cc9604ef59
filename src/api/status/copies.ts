import { defaultCopies } from '../../coordinator/registry/min-copies.js';
import type { CoordinatorStatus, View } from '../../gen/keychaindb/v1/coordinator.js';
import { isReplica, isShort, mayEnter, servingOf } from '../../model/view.js';
import { type Participant, witnessVote } from './participants.js';
import {
  clientCommand,
  hasMajority,
  type Problem,
  persistent,
  type Situation,
  step,
} from './problems.js';

export interface CopiesReport {
  /** The members that get each write before it is acknowledged. */
  readonly count: number;
  /** With fewer copies the chain takes no write. */
  readonly minimum: number;
  /** Any one of these may be stopped now: enough intact copies and a quorum would be left. */
  readonly mayStop: readonly string[];
  /** How many more servers may fail, whichever they are, before the quorum or the minimum is lost. */
  readonly survives: number;
}

export function copiesReport(situation: Situation): CopiesReport {
  const { participants, chain, cluster } = situation;
  const minimum = chain.view?.minCopies ?? 1;
  const copies = participants.filter((each) => hasCopy(each, chain.view));
  const intact = copies.filter(
    ({ heard }) => heard?.damage === '' && !heard.store?.disputes.length,
  );
  const voters = cluster.coordinators.filter(({ learner }) => !learner);
  const keepsQuorum = (coordinator: CoordinatorStatus | undefined): boolean => {
    const votesLeft = voters.filter((voter) => voter.answered && voter !== coordinator).length;
    return hasMajority(situation) && 2 * votesLeft > voters.length;
  };
  const holders = [...intact, ...participants.filter((each) => mayStandIn(each, chain.view))];
  const mayStop = participants.filter(({ member: { id }, coordinator, isDown }) => {
    const copiesLeft = holders.filter(({ member }) => member.id !== id).length;
    return !isDown && copiesLeft >= minimum && keepsQuorum(coordinator);
  });
  const ids = new Set(mayStop.map(({ member }) => member.id));
  const [witness, vote] = [chain.view?.witness, witnessVote(situation)];
  if (witness && vote?.answered && keepsQuorum(vote)) ids.add(witness.id);
  const quorum = (voters.length >> 1) + 1;
  const spareVotes = voters.filter(({ answered }) => answered).length - quorum;
  const survives = hasMajority(situation)
    ? Math.max(0, Math.min(spareVotes, holders.length - minimum))
    : 0;
  return { count: copies.length, minimum, mayStop: [...ids].sort(), survives };
}

/** V3: it joins before a member stops. */
function mayStandIn({ member, heard, isDown }: Participant, view: View | undefined): boolean {
  const isCurrent = !isDown && heard?.replica?.current === true;
  return (
    view !== undefined &&
    member.surplus === true &&
    isReplica(member) &&
    mayEnter(view, member) &&
    isCurrent
  );
}

function hasCopy({ member, heard, isDown }: Participant, view: View | undefined): boolean {
  return servingOf(view).includes(member) && heard !== undefined && !isDown;
}

/** C2. Without any serving member, the problem is `last-serving`. */
export function copiesProblems(situation: Situation): readonly Problem[] {
  const { chain, participants } = situation;
  const { count, minimum } = copiesReport(situation);
  if (!isShort(chain.view)) return oneCopyProblems(situation);
  if (count === 0) return [];
  const message = `writes and strong reads wait: they need ${minimum} copies of the data, and the chain has ${count}`;
  const coming = participants.filter((each) => !hasCopy(each, chain.view) && !each.isDown);
  const lower = clientCommand(situation, ['chain', 'min-copies'], [String(count)]);
  const risk = step('or go on with fewer copies, and risk losing acknowledged writes', lower);
  const isComing = count + coming.length >= minimum;
  const first = step(
    isComing ? 'wait until a member has caught up' : 'start the members that are down',
  );
  const steps = hasMajority(situation) ? [first, risk] : [first];
  return [{ ...persistent('view-short', '', message, steps), passing: isComing }];
}

/** C1: an operator has set a minimum below the default. */
export function minimumAdvice(situation: Situation): readonly Problem[] {
  const { view } = situation.chain;
  const override = view?.minCopiesOverride;
  if (view === undefined || override === undefined || override >= defaultCopies(view)) return [];
  const message = `the minimum of copies is ${override}, not ${defaultCopies(view)}, so the loss of a minority of the servers can lose acknowledged writes`;
  const back = step(
    'restore the default',
    clientCommand(situation, ['chain', 'min-copies'], ['0']),
  );
  return [persistent('minimum-low', '', message, [back])];
}

/** V2: with a minimum of 1, a witness lets one server go on alone. */
function oneCopyProblems(situation: Situation): readonly Problem[] {
  const { view } = situation.chain;
  const [only, other] = servingOf(view);
  if (view?.witness === undefined || only === undefined || other !== undefined) return [];
  const message = `only ${only.id} gets the writes: they are lost if its disk dies before another server has caught up`;
  const steps = [step('bring another server into the chain')];
  return [persistent('one-copy', only.id, message, steps)];
}
