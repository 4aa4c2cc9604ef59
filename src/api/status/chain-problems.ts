import { option } from '../../base/shell-command.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { holdsPlace, isFed, isFullMember, isReplica, mayEnter, nodesOf } from '../../model/view.js';
import type { Participant } from './participants.js';

import {
  addition,
  clientCommand,
  hasMajority,
  hasServers,
  irreversible,
  type Problem,
  persistent,
  processCommand,
  restart,
  type Situation,
  type Step,
  step,
} from './problems.js';

/** Members above which a chain without a length gets advice: each one adds a hop to every write. */
const longChain = 5;

/** @param known the problems of single members */
export function chainProblems(situation: Situation, known: readonly Problem[]): readonly Problem[] {
  const { members = [], length = 0 } = situation.chain.view ?? {};
  if (members.length === 0) {
    const steps = hasServers(situation) ? [step('wait')] : [addition('node', situation)];
    return [persistent('no-chain', '', 'the chain has no member', steps)];
  }
  const serving = members.filter(holdsPlace).length;
  const explained = situation.participants.filter(
    ({ member, isServer }) =>
      isServer && !holdsPlace(member) && known.some(({ id }) => id === member.id),
  );
  if (serving + explained.length >= length) return [];
  const message = `${serving} of ${length} ${hasServers(situation) ? 'servers' : 'nodes'} serve`;
  const shorten = clientCommand(situation, ['chain', 'length'], [String(serving)]);
  const steps = [addition('node', situation), step('or accept the shorter chain', shorten)];
  return [persistent('chain-short', '', message, steps)];
}

/** The chain waits for the store of one of the members that served last. */
export function lastServingProblem(
  { member, substitute }: Participant,
  situation: Situation,
): Problem {
  const { id } = member;
  const recovery = hasMajority(situation) ? recoveryStep(situation) : [];
  if (substitute === undefined) {
    const message = `${id} is down, and no other copy of the newest data serves`;
    return persistent('last-serving', id, message, [restart(id), ...recovery]);
  }
  const directory = substitute.index === 0 ? 'an empty --data-dir' : 'another --data-dir';
  const message = `${id} runs with ${directory}, and the chain waits for the store that ${id} had (is its disk mounted?)`;
  const mount = step(`stop ${id}, mount its disk, and start it again`);
  return persistent('last-serving', id, message, [mount, ...recovery]);
}

/** Goes on with the best copy that is left. */
function recoveryStep(situation: Situation): Step[] {
  const { participants } = situation;
  const lost = participants.flatMap(({ member }) => (holdsPlace(member) ? [member.id] : []));
  const waiting = participants.flatMap(({ heard, substitute }) => heard ?? substitute ?? []);
  const [best] = waiting.sort((a, b) => b.index - a.index);
  const condition = `if the data of ${lost.join(' and ')} is lost for good`;
  if (best === undefined) {
    return [step(`${condition}, restore a backup, or start any other member and run status again`)];
  }
  if (participants.some(({ member }) => member.id === best.id && isFed(member))) {
    return [step(`${condition}, restart ${best.id}, which has a copy, and run status again`)];
  }
  // C4: giving up writes is needless while one of these may return.
  const eligible = situation.chain.view?.eligible?.stores.map(({ id }) => id) ?? [];
  const down = participants.flatMap(({ member, isDown }) =>
    isDown && !holdsPlace(member) ? member.id : [],
  );
  const starts = down.map((id) =>
    eligible.includes(id)
      ? step(`or start ${id}, which has every acknowledged write`)
      : step(`${condition}, start ${id}, whose copy may be newer, and run status again`),
  );
  const result =
    best.index === 0
      ? 'restore a backup, or give up all data and continue with an empty store'
      : `continue with the copy of ${best.id}, and give up all writes after its revision ${best.revision}`;
  const words = ['chain', 'recover', ...option('--lose', lost.join())];
  const last = down.length > 0 ? `if the data of ${down.join(' and ')} is lost, too` : condition;
  return [
    ...starts,
    irreversible(`${last}, ${result}`, clientCommand(situation, words, [best.id])),
  ];
}

export function lengthAdvice(situation: Situation): readonly Problem[] {
  const { view } = situation.chain;
  if (view === undefined) return [];
  if (view.length > 0) return zoneAdvice(view, situation);
  const full = nodesOf(view).filter(isFullMember);
  if (full.length > longChain) {
    const message = `every write waits for ${full.length} members. With a length, the further ones become spares`;
    return [persistent('chain-long', '', message, [setLength(longChain, situation)])];
  }
  // V5: a length would let a replica of another region into the chain, unless the zones are named.
  const zones = [...new Set(full.map(({ zone }) => zone))];
  const replicas = nodesOf(view).filter((m) => isReplica(m) && mayEnter(view, m));
  const near = replicas.filter(({ zone }) => zones.includes(zone));
  const named = zones.filter((zone) => zone !== undefined);
  const isMixed = near.length < replicas.length;
  if (near.length === 0 || (isMixed && named.length < zones.length)) return [];
  const message = 'no chain length is set, so no spare steps in when a member fails';
  const keepOut = step(
    'keep the replicas of other zones out of the chain, and run status again',
    clientCommand(situation, ['chain', 'zones'], named),
  );
  const next = isMixed ? keepOut : setLength(full.length, situation);
  return [persistent('length-unset', '', message, [next])];
}

function setLength(length: number, situation: Situation): Step {
  return step('set a length', clientCommand(situation, ['chain', 'length'], [String(length)]));
}

/** The coordinators never displace a full member for its zone, so the operator has to. */
function zoneAdvice(view: View, situation: Situation): readonly Problem[] {
  const all = situation.participants.map(({ member }) => member);
  const serving = all.filter(holdsPlace);
  const free = all
    .filter((m) => isReplica(m) && !isFullMember(m) && mayEnter(view, m))
    .find((m) => m.zone && !serving.some((s) => s.zone === m.zone));
  const groups = serving.map(({ zone }) => serving.filter((m) => zone && m.zone === zone));
  const shared = groups.find((group) => group.length > 1) ?? [];
  const last = shared.findLast(({ spare }) => !spare);
  if (free?.zone === undefined || last === undefined) return [];
  const message = `${shared.map(({ id }) => id).join(' and ')} share zone ${last.zone}, and no member is in zone ${free.zone}, where spare ${free.id} is`;
  // A spare that steps in would not bring the vote that leaves with the member.
  const move = hasServers(situation)
    ? irreversible(
        `stop ${last.id}, and start it in that zone with an empty --data-dir`,
        processCommand('server', ...option('--zone', free.zone)),
      )
    : step(
        `remove ${last.id}, and a spare steps in`,
        clientCommand(situation, ['chain', 'remove'], [last.id]),
      );
  return [persistent('zone-shared', last.id, message, [move])];
}
