import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { isFullMember, kindOf, nodesOf } from '../../model/view.js';
import { type Problem, persistent, type Situation, step } from './problems.js';

/**
 * Names the zones that the cluster can't lose. It judges the layout, as if all servers ran. Voters in one zone get no advice, even with
 * replicas elsewhere: their operator does not expect to survive its loss.
 */
export function zoneLossAdvice({ chain: { view } }: Situation): readonly Problem[] {
  if (view?.ofServers !== true) return [];
  const zones = new Set(votersIn(view).flatMap(({ zone }) => zone || []));
  const losses = [...zones].sort().flatMap((zone) => whyNeeded(view, zone) ?? []);
  if (zones.size < 2 || losses.length === 0) return [];
  const message = `writes would stop ${losses.join(', and ')}`;
  const text =
    'spread the servers over three zones, with fewer than half of them in each. Beside two zones of two servers, a witness in the third is enough';
  return [persistent('zone-critical', '', message, [step(text)])];
}

/** S7: the full members and the witness. */
function votersIn(view: View): readonly { readonly zone?: string | undefined }[] {
  const full = nodesOf(view).filter((member) => kindOf(member) === 'full');
  return view.witness === undefined ? full : [...full, view.witness];
}

function whyNeeded(view: View, zone: string): string | undefined {
  const voters = votersIn(view);
  const votes = voters.filter((voter) => voter.zone === zone).length;
  if (2 * votes >= voters.length)
    return `without zone ${zone}, which has ${votes} of the ${voters.length} votes`;
  // Under a length, a replica of any zone enters a short view (V4).
  const holders = nodesOf(view).filter(
    (m) => isFullMember(m) || (view.length > 0 && kindOf(m) === 'replica'),
  );
  const left = holders.filter((holder) => holder.zone !== zone).length;
  const minimum = view.minCopies ?? 1;
  if (left >= minimum) return undefined;
  return `without zone ${zone}, which leaves ${left} of the ${minimum} copies that a write needs`;
}
