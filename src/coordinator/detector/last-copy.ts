import type { Member } from '../../gen/keychaindb/v1/coordinator.js';
import type { Facts } from './facts.js';
import { mayServeAlone } from './limits.js';

/*
 * R10: when has another serving member outlived this one, so that it may lose its place?
 *
 * With a minimum of two copies or more, it is enough that another one is heard. If both are dead after all, the view gets short and the
 * evicted store stays eligible, or else a minimum of stores is left.
 *
 * The rest of this file is only for a minimum of 1 (decision 7). There the chain would wait for the one member that happened to be evicted
 * last, though each has all data. If all members die together, one of them was heard last, so the other must show that it lives on.
 */

/** @param since when the member was known to be gone; by default the other one must have been heard within T/2 */
export function isOutlived(
  facts: Facts,
  { id }: Pick<Member, 'id'>,
  since = facts.now - facts.timing.detectionMs / 2,
): boolean {
  const livesOn = (m: Member): boolean =>
    !mayServeAlone(facts.view) || (facts.state.heard.get(m.id)?.at ?? 0) > since;
  return facts.serving.some((m) => m.id !== id && facts.hears(m) && livesOn(m));
}

/** The kernel has refused the member's address. Has it accepted a later connection to another serving member? */
export function isOutlivedByProbe(facts: Facts, { id }: Member, goneSince: number): boolean {
  const isThere = (m: Member): boolean =>
    m.id !== id && facts.hears(m) && facts.state.probes.isThereSince(m, goneSince);
  return !mayServeAlone(facts.view) || facts.serving.some(isThere);
}

/** A member has restarted, and nobody has outlived it. Could the next heartbeat of another one still show that? */
export function awaitsHeartbeat({ view, timing, now }: Facts, restartedAt: number): boolean {
  return mayServeAlone(view) && now - restartedAt < 2 * timing.heartbeatMs;
}
