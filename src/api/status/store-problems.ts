import { type DisputeStatus, Standing } from '../../gen/keychaindb/v1/coordinator.js';
import { isServing, type Participant } from './participants.js';
import {
  clientCommand,
  irreversible,
  lasting,
  type Problem,
  passing,
  type Situation,
  type Step,
  step,
} from './problems.js';

/* Copies of the data that differ (R18). All nodes report the same dispute, so all disputes together are one problem. */

/** Parts that a message names. */
const partsMax = 5;

interface Reported extends DisputeStatus {
  readonly by: Participant;
}

export function disputeProblems(situation: Situation): readonly Problem[] {
  const all = situation.participants.flatMap((by) => {
    const { store, damage } = by.heard ?? {};
    return damage === '' ? (store?.disputes.map((dispute) => ({ ...dispute, by })) ?? []) : [];
  });
  const upheld = all.filter(({ standing }) => standing === Standing.UPHELD);
  const tied = all.filter(({ standing, part, by }) => {
    const isDecided = upheld.some((it) => it.part === part || it.rivals.includes(by.member.id));
    return standing === Standing.TIED && !isDecided;
  });
  if (tied[0] !== undefined) return [tieProblem(tied[0], tied, situation)];
  const first = upheld[0] ?? all[0];
  if (first === undefined) return [];
  const rivals = first.rivals.join(' and ');
  const text =
    upheld.length > 0
      ? `wait: ${rivals} is resynced, as soon as it runs`
      : 'wait: the nodes check their stores, and one that fails or is outvoted is resynced';
  const id = upheld.length > 0 ? (first.rivals[0] ?? '') : first.by.member.id;
  return [passing('state-differs', id, differenceOf(first, all), text)];
}

function differenceOf({ by, rivals }: Reported, all: readonly Reported[]): string {
  const parts = [...new Set(all.flatMap((each) => (each.by === by ? each.part : [])))];
  const more = parts.length > partsMax ? ` and ${parts.length - partsMax} more parts` : '';
  const where = parts.slice(0, partsMax).join(', ') + more;
  return `the data of ${by.member.id} differs from that of ${rivals.join(' and ')} in ${where}`;
}

function tieProblem(first: Reported, tied: readonly Reported[], situation: Situation): Problem {
  const ids = new Set(tied.flatMap(({ by, rivals }) => [by.member.id, ...rivals]));
  const steps = situation.participants.flatMap((each) =>
    ids.has(each.member.id) || (each.isDown && !each.member.drained)
      ? stepFor(each, situation)
      : [],
  );
  const message = `${differenceOf(first, tied)}, and no check or majority says which is right. Requests that depend on it are refused. \`keychaindb get KEY --local --node ID\` shows what a node has`;
  const harmlessFirst = steps.sort((a, b) => Number(a.irreversible) - Number(b.irreversible));
  return lasting('state-tied', '', message, harmlessFirst);
}

/** Only a serving member of this release can be chosen. */
function stepFor({ member, heard, isDown }: Participant, situation: Situation): Step {
  const { id } = member;
  if (isDown) return step(`start ${id} again: its copy may decide, or be chosen`);
  if (heard?.store === undefined) return step(`to keep the data of ${id}, upgrade it first`);
  if (!isServing(member)) {
    const how = member.spare ? 'raise `chain length`' : 'wait';
    return step(`to keep the data of ${id}, ${how} until it serves`);
  }
  const command = clientCommand(situation, ['chain', 'choose'], [id]);
  return irreversible(`keep the data of ${id}, and resync the nodes that differ`, command);
}
