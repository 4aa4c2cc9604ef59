import type { Member, RegistryCommand } from '../../gen/keychaindb/v1/coordinator.js';
import { everyoneIn, isAwaited, isReplica, isShort, mayEnter } from '../../model/view.js';
import { decide } from '../registry/registry.js';
import { isUnreadable } from './evidence.js';
import type { Facts } from './facts.js';
import { freeingMs } from './limits.js';
import { whyTooFewCopies } from './removal.js';
import { lacksRoom } from './stores.js';

/*
 * V3: members that work, and should leave nevertheless. C5 keeps them while the chain needs their copies. They don't count towards its
 * length, so a spare joins first, and they leave then.
 */

/** The serving members that are meant to stay. A damaged one that is the last needs a spare to resync from. */
export function stayingMembers(facts: Facts): readonly Member[] {
  const { view, serving, beatOf } = facts;
  // No spare could join while a link blocks the chain.
  const { member: flapping, isBlocking } = facts.links.suspect() ?? {};
  const unwanted = [slowMember(facts), fullMember(facts), isBlocking ? undefined : flapping];
  return serving.filter(
    (m) =>
      m.leaving !== true && mayEnter(view, m) && !isUnreadable(beatOf(m)) && !unwanted.includes(m),
  );
}

/** It is much slower than its peers (slowness.ts), and no other member is out for that reason. */
export function slowMember({ view, state, now, hears }: Facts): Member | undefined {
  const isOut = (m: Member): boolean =>
    !isAwaited(m) && !m.spare && hears(m) && state.slow.heldMs(m.id, now) > 0;
  const member = view.members.findLast((m) => isAwaited(m) && state.slow.isConvicted(m.id, now));
  return member === undefined || everyoneIn(view).some(isOut) ? undefined : member;
}

/** R31: it alone is short of space, and without it the head need not refuse writes. */
export function fullMember(facts: Facts): Member | undefined {
  const { view, state, now, hears } = facts;
  if (now - state.filledAt < freeingMs) return undefined;
  return view.members.findLast((m) => hears(m) && lacksRoom(facts, m));
}

/** Could a spare take the place of a member at once? */
export function hasStandIn(facts: Facts): boolean {
  const { view } = facts;
  const isReady = (m: Member): boolean =>
    isReplica(m) && mayEnter(view, m) && facts.hears(m) && facts.isCurrent(m);
  return view.length > 0 && !isShort(view) && view.others.some(isReady);
}

/** The drain that an operator has asked for, once it passes the checks that refused it then. */
export function dueDrain(facts: Facts): RegistryCommand | undefined {
  const { view, registry, serving } = facts;
  for (const { id } of serving.filter(({ leaving }) => leaving === true)) {
    const command = { $case: 'drainMember', value: { id, expectedEpoch: view.epoch } } as const;
    const next = decide(registry, { command }).events[0]?.view;
    if (next && whyTooFewCopies(facts, next, { acceptsDamage: false }) === '') return { command };
  }
  return undefined;
}
