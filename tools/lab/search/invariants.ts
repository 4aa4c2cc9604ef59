import { hasReadLease } from '../../../src/chain/protocol/reads/read-lease.js';
import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { isEligible, isShort, isSurvivor, memberOf, servingOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import { checkNode } from '../chain/invariants.js';
import { entriesOf } from './ghost.js';
import type { World } from './world.js';

/** Ticks within which a chain must serve again: promises are waited out one after the other. */
const ticksToRestore = 12;
/** Ticks for which it must go on to serve: all promises have been renewed by then. */
const ticksServed = 3;

/** The invariants of docs/protocol.md that need no history. */
export function checkWorld({ processes, ghost, membership, now }: World): void {
  const { view } = membership;
  const { committed } = ghost;
  const size = committed.length;
  let authorities = 0;
  let survivors = 0;
  for (const [id, node] of processes) {
    const { state, alive } = node;
    checkNode(state);
    ghost.checkReleased(node);
    const entries = entriesOf(node);
    const hasAll = committed.every((entry, index) => entries[index] === entry);
    if (isSurvivor(view, state.self)) survivors += 1;
    if (memberOf(view, state.self)?.state === MemberState.SERVING || isEligible(view, state.self)) {
      check(
        state.ledger.synced.index >= size && hasAll,
        'invariant 2',
        'serving and eligible members have synced all that is committed',
        { id, entries, committed, epoch: view.epoch },
      );
    }
    if (!alive || !hasReadLease(state, now)) continue;
    const epoch = state.active?.epoch;
    check(hasAll, 'invariant 3', 'a serving node with promises has all that is committed', {
      id,
      entries,
      committed,
      epoch,
    });
    if (!state.authority) continue;
    authorities += 1;
    const { watermark } = state.ledger;
    check(watermark.index === size, 'invariant 4', 'authority knows all commits', {
      id,
      watermark,
      size,
      epoch,
    });
  }
  check(authorities <= 1, 'invariant 5', 'one authority', { authorities });
  // So every majority has a store that the chain can go on from.
  const { minCopies = 1 } = view;
  check(survivors >= minCopies, 'C4', 'the minimum of stores can go on', { survivors, minCopies });
}

/**
 * Liveness: the faults end, removed nodes stay cut off, and the chain must serve. Throws if it doesn't. A view that
 * names dead members is not checked: the coordinators would change it.
 */
export function mustRestore(world: World): void {
  const { membership, held } = world;
  const { members } = membership.view;
  if (members.length === 0 || members.some((m) => !world.isHeard(m))) return;
  for (const channel of held) {
    const isOut = !members.some((m) => channel === `view ${m.id}`);
    if (!channel.startsWith('view') || !isOut) held.delete(channel);
  }
  let fault: Fault | undefined;
  for (let ticks = 0, served = 0; ticks < ticksToRestore && served < ticksServed; ticks += 1) {
    world.tick();
    world.settle();
    checkWorld(world);
    fault = faultOf(world);
    served = fault === undefined ? served + 1 : 0;
  }
  check(fault === undefined, 'liveness', fault?.must ?? '', fault?.facts);
}

/** A condition that a serving chain must meet and this one does not. */
interface Fault {
  readonly must: string;
  readonly facts: Readonly<Record<string, unknown>>;
}

function faultOf({ membership, processes, ghost, now, report }: World): Fault | undefined {
  const { view } = membership;
  const serving = servingOf(view);
  for (const { id } of serving) {
    const state = processes.get(id)?.state;
    if (state?.active?.epoch !== view.epoch) {
      const given = [...(state?.given.keys() ?? [])];
      const facts = { id, active: state?.active?.epoch, epoch: view.epoch, given };
      return { must: 'a member activates the view', facts };
    }
    if (!isShort(view) && !hasReadLease(state, now))
      return { must: 'a member has its leases', facts: { id } };
  }
  if (isShort(view)) {
    const isStuck = view.members.length > serving.length && report === undefined;
    return isStuck ? { must: 'a short view takes a member in', facts: {} } : undefined;
  }
  const tail = serving.at(-1)?.id ?? '';
  if (processes.get(tail)?.state.authority !== true) {
    return { must: 'the tail takes authority', facts: { tail } };
  }
  const waiting = [...ghost.reads.values()].filter(({ node }) =>
    serving.some(({ id }) => id === node),
  );
  return waiting.length > 0 ? { must: 'no read waits for ever', facts: { waiting } } : undefined;
}
