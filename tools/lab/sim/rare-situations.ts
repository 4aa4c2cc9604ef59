import type { Met } from './coverage.js';
import type { FaultKind } from './fault-plan.js';
import { mixedPlanOf } from './plan.js';

/** The faults that lead to a rare situation. Any small cluster may meet the others. */
const provokedBy: Partial<Record<Met, readonly FaultKind[]>> = {
  'two removed at once': ['two die'],
  'removed because it refused': ['crash node'],
  'damaged record': ['record damaged'],
  'damaged coordinator replaced': ['coordinator damaged'],
  'fault: batch lost': ['member loses a batch'],
  'lost batch found': ['member loses a batch'],
  'member damaged in a chain of two': ['damage beside a failing disk'],
  'fault: damage beside a failing disk': ['damage beside a failing disk'],
  'fault: damage on a failing disk': ['damage on a failing disk'],
  'damaged copy deleted for room': ['member loses a batch'],
  'write did not fit': ['damage beside a failing disk'],
  'lost folder': ['folder lost'],
  'older folder': ['chain dies, one folder older'],
  'older folder refused': ['coordinator goes back'],
  'program upgraded': ['crash node'],
  'spare taken in': ['operator keeps spares'],
  reordered: ['operator reorders'],
  'reordered while one joins': ['operator reorders', 'operator removes and adds'],
  'recover refused': ['operator recovers'],
  'snapshot broken off': ['snapshot breaks', 'crash node'],
  'damaged record read, synced anew': ['object rots'],
  'tail query refused': ['operator reorders'],
  'server stopped in order': ['server stops'],
  'server replaced': ['server replaced'],
};

/** The same for the situations that need spares. */
const ofSpares: Partial<Record<Met, readonly FaultKind[]>> = {
  'strong read answered by a replica': [],
  'watch at a replica': [],
  'replica fed by a replica': [],
  'replica fell behind': ['spare cut off'],
  'snapshot to a spare': ['spare damaged'],
  'spare promoted': ['member stays away'],
  'spare makes room': ['member stays away'],
};

/** Situations that need frequent comparisons, with the length of the chain for each. */
const ofAlterations: Partial<Record<Met, number>> = {
  'difference found': 3,
  'store outvoted': 3,
  'record altered beside a failing disk': 3,
  'tie ended by an operator': 2,
};

/** Situations that need many clients at few keys. */
const ofContention: ReadonlySet<Met> = new Set([
  'dirty read',
  'response waited for memory',
  'tail query refused',
  'transaction refused for an old member',
]);

/** Seeds of small clusters that are likely to meet a situation. Only their plans are looked at, which costs next to nothing. */
export function* promisingSeeds(situation: Met): Iterable<number> {
  const kinds = provokedBy[situation] ?? ofSpares[situation] ?? [];
  const length = situation.endsWith('chain of two') ? 2 : (ofAlterations[situation] ?? 3);
  const mayBeServers = situation.startsWith('server');
  for (let seed = 1; ; seed += 1) {
    const plan = mixedPlanOf(seed, 8_000);
    if ((plan.spares !== undefined) !== situation in ofSpares) continue;
    const { servers, nodes, coordinators, clients, keys, pauseMs, faults } = plan;
    if (
      situation in ofAlterations &&
      (plan.compareMs >= 60_000 || nodes !== ofAlterations[situation])
    )
      continue;
    const hasThree =
      servers === undefined
        ? nodes === length && coordinators === 3
        : mayBeServers && servers.count === 3;
    const isCheap =
      plan.leaseHolders + plan.watchers <= 1 && plan.compareMs > 100 && plan.ending === 'all heal';
    const hasLoad = ofContention.has(situation)
      ? clients >= 4 && keys <= 2 && pauseMs < 30
      : clients >= 2 && clients <= 3 && pauseMs > 40;
    const isProvoked = kinds.every(
      (kind) => faults.filter((fault) => fault.kind === kind).length >= 2,
    );
    if (hasThree && isCheap && hasLoad && isProvoked && plan.warmUpMs > 1_500) yield seed;
  }
}
