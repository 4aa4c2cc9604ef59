import { holdsPlace, isShort } from '../../model/view.js';
import { noSpaceOf } from './participants.js';
import type { Problem, Situation } from './problems.js';

/** What clients can do now. Each field says why such requests wait or fail; '' if they work. */
export interface AvailabilityReport {
  readonly writes: string;
  /** Also watches, and logins that are not local. */
  readonly strongReads: string;
  readonly localReads: string;
}

export function availabilityReport(
  situation: Situation,
  problems: readonly Problem[],
): AvailabilityReport {
  const said = (kind: Problem['kind']): string =>
    problems.find((problem) => problem.kind === kind)?.message ?? '';
  const runs = situation.participants.some(({ heard, isDown }) => heard !== undefined && !isDown);
  const ofAll = said('standby');
  const ofChain = ofAll || whyChainWaits(situation);
  return {
    writes: ofChain || said('commits-stalled') || noSpaceOf(situation.chain),
    strongReads: ofChain,
    localReads: ofAll || (runs ? '' : 'no node is heard'),
  };
}

/** Writes need every serving member, and so do the read leases behind strong reads (R4). */
function whyChainWaits({ chain: { view, stored }, participants }: Situation): string {
  if (stored !== undefined) return 'this server reaches no quorum';
  const members = participants.filter(({ member }) => holdsPlace(member));
  if (members.length === 0) return 'the chain has no serving member';
  const down = members.filter(({ isDown, substitute }) => isDown || substitute !== undefined);
  if (down.length > 0)
    return `the chain waits for ${down.map(({ member }) => member.id).join(' and ')}`;
  if (!isShort(view)) return '';
  return `the chain needs ${view?.minCopies} copies of the data, and has ${members.length}`;
}
