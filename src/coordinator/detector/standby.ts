import type { Member, View } from '../../gen/keychaindb/v1/coordinator.js';
import { targetCopies } from '../registry/min-copies.js';

/* R32: which spares stand in the chain. Other members always do. */

/** How many members spares fill the chain up to; 0: they wait. A length below the minimum of copies would stop all writes (C5). */
export function lengthOf(view: View): number {
  const { length, minCopies = 1 } = view;
  return length === 0 ? 0 : Math.max(length, minCopies, targetCopies(view));
}

/** V4: for people, why a spare has no place. */
export function outsideZones({ zones }: View): string {
  return `a spare, and the chain stays in ${zones?.names.join(', ')} (\`keychaindb chain zones\`)`;
}

/**
 * The spares that the chain wants now, the best one first. A current one serves within a second, so it goes before one in a better zone;
 * the two change places later.
 * @param length of the chain; 0: spares wait
 * @param wasSlow such a spare is not taken for the sake of its zone
 */
export function wantedSpares(
  serving: readonly Member[],
  length: number,
  ready: readonly Member[],
  { isCurrent, wasSlow }: Readonly<Record<'isCurrent' | 'wasSlow', (spare: Member) => boolean>>,
): readonly Member[] {
  const addsZone = (spare: Member): boolean =>
    spare.zone !== undefined && serving.every((m) => m.zone !== spare.zone) && !wasSlow(spare);
  const rank = (spare: Member): number =>
    4 * Number(isCurrent(spare)) + 2 * Number(!wasSlow(spare)) + Number(addsZone(spare));
  if (serving.length < length) return ready.toSorted((a, b) => rank(b) - rank(a));
  const mayChange = serving.length === length && crowdedSpare(serving) !== undefined;
  return mayChange ? ready.filter((spare) => isCurrent(spare) && addsZone(spare)) : [];
}

/** The serving spare that makes room, if the chain is longer than it should be. */
export function surplusSpare(serving: readonly Member[], length: number): Member | undefined {
  if (length === 0 || serving.length <= length) return undefined;
  return crowdedSpare(serving) ?? serving.findLast(({ spare }) => spare);
}

/** A serving spare that adds no zone. */
function crowdedSpare(serving: readonly Member[]): Member | undefined {
  return serving.findLast(
    (m) => m.spare && (m.zone === undefined || serving.some((o) => o !== m && o.zone === m.zone)),
  );
}
