import { equalBytes } from '../../base/bytes.js';
import { commandLine } from '../../base/shell-command.js';
import type { EligibleStore, Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { isShort, isSurvivor, servingOf } from '../../model/view.js';
import { isSound } from './evidence.js';
import type { Facts } from './facts.js';
import { isOutlived } from './last-copy.js';

/**
 * C5: an operator's command gives up a serving or eligible store only if the minimum of copies remains, in members that are heard and
 * intact. The registry counts the members of the view; this knows how they are. Returns '' if the command may go ahead.
 * @param acceptsDamage the operator goes on with damaged members, though a store that is given up may be intact
 */
export function whyTooFewCopies(
  facts: Facts,
  next: View,
  { acceptsDamage }: { readonly acceptsDamage: boolean },
): string {
  const { view, state, serving } = facts;
  const dropped = [...serving, ...(view.eligible?.stores ?? [])].filter(
    (s) => !isSurvivor(next, s),
  );
  const [first] = dropped;
  if (first === undefined) return '';
  const mayBeIntact = ({ id, storeId }: EligibleStore): boolean => {
    const beat = state.heard.get(id)?.beat;
    return beat === undefined || (isSound(beat) && equalBytes(beat.storeId, storeId));
  };
  const kept = servingOf(next);
  const needed = Math.min(next.minCopies ?? 1, kept.length);
  const idsOf = (members: readonly Member[]): string => members.map(({ id }) => id).join(', ');
  const heard = isOutlived(facts, first) ? kept.filter(facts.hears) : [];
  if (heard.length < needed) {
    const silent = kept.filter((m) => !heard.includes(m));
    const who = heard.length === 0 ? 'no other serving member is' : 'too few serving members are';
    return `${who} heard: without ${first.id} the data may be gone; bring one of ${idsOf(silent)} back first`;
  }
  const intact = dropped.find(mayBeIntact);
  const damaged = heard.filter((m) => !mayBeIntact(m));
  if (acceptsDamage || intact === undefined || heard.length - damaged.length >= needed) return '';
  const remedy = isShort(view)
    ? `start it, or if it is lost for good, run \`${commandLine(['chain', 'min-copies'], ['1'])}\` first`
    : 'wait until they have been repaired';
  return `${intact.id} may have one of the last intact copies of the data, because the stores of ${idsOf(damaged)} are damaged: ${remedy}`;
}
