import { type Standby, StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import { holdsPlace } from '../../model/view.js';
import { clientCommand, type Problem, persistent, type Situation, step } from './problems.js';

/** `move follow` reports every five seconds. */
const reportAgeMsMax = 30_000;

export function standbyProblems(situation: Situation): readonly Problem[] {
  const vitals = situation.participants.find(
    ({ member, heard }) => holdsPlace(member) && heard?.vitals,
  )?.heard?.vitals;
  const { standby, standbyLagAgeMs: ageMs = 0 } = vitals ?? {};
  if (standby === undefined || standby.mode === StandbyMode.ACTIVE) return [];
  const move = (...words: string[]): string =>
    `${clientCommand(situation, ['move', ...words], [])} --etcd …`;
  if (standby.mode === StandbyMode.FENCED) {
    const message = 'this cluster refuses clients: a switch has begun, and has not finished';
    const steps = [
      step('run the same `move switch` again'),
      step('or call it off', move('switch', '--to', 'keychaindb')),
    ];
    return [persistent('standby', '', message, steps)];
  }
  const next =
    standby.lag === undefined || ageMs > reportAgeMsMax
      ? step('copy the changes of etcd', move('follow'))
      : step('let it take the writes', move('switch', '--to', 'keychaindb'));
  const message = `this cluster is a standby of etcd, and refuses clients: ${lagText(standby, ageMs)}`;
  return [persistent('standby', '', message, [next])];
}

function lagText({ lag }: Standby, ageMs: number): string {
  if (lag === undefined) return 'no follower has reported its lag';
  return `it was ${lag.revisions} revisions behind, ${Math.round(ageMs / 1_000)} s ago`;
}
