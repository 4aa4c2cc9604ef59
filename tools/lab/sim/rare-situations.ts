import { logBoundsDefault } from '../../../src/chain/protocol/limits.js';
import { type LayoutName, layouts } from '../base/layouts.js';
import { SeededRandom } from '../base/seeded-random.js';
import type { Met } from './coverage.js';
import type { Drill } from './drills.js';
import type { FaultKind } from './fault-plan.js';
import { foundingPlanOf, layoutPlanOf, type Plan, planOf } from './plan.js';

/** Departures from three servers under a light load. The faults begin in turn, one every `everyMs` on average. */
interface Recipe extends Partial<Plan> {
  readonly kinds?: readonly FaultKind[];
  readonly everyMs?: number;
}

const roles = { topology: 'separate roles' } as const;
const contention = { clients: 5, keys: 2, pauseMs: 15 };
const compared = { ...roles, compareMs: 400, faultsMs: 2_000 };
const shortLog = {
  compaction: { logEntriesMax: 4, compactionShare: 1, chunkBytes: 1 },
};
const spares = { nodes: 2, watchers: 3, spares: { count: 4, length: 2, zones: [] } };

const limited: Recipe = {
  hasQuotas: true,
  isMixed: false,
  kinds: ['operator reorders', 'isolate'],
};

function drilled(name: LayoutName, ...drills: readonly Drill[]): Recipe {
  return { layout: layouts[name], drills, faultsMs: 0 };
}

/** What makes a rare situation likely. Any busy cluster with crashes meets the others. */
const recipes: Partial<Record<Met, Recipe>> = {
  'dirty read': contention,
  'tail query refused': { ...contention, kinds: ['operator reorders'], everyMs: 200 },
  'two removed at once': { ...roles, nodes: 4, kinds: ['two die'] },
  'suffix cut': { ...contention, kinds: ['isolate', 'operator reorders'] },
  'leader change with a view in flight': {
    kinds: ['operator reorders', 'coordinator blinks', 'coordinators split'],
    everyMs: 200,
  },
  'damaged record': { kinds: ['record damaged'] },
  'damaged coordinator replaced': { kinds: ['coordinator damaged'] },
  'fault: batch lost': { kinds: ['member loses a batch'] },
  'lost batch found': { kinds: ['member loses a batch'] },
  'member damaged in a chain of two': { nodes: 2, kinds: ['record damaged'] },
  'fault: damage beside a failing disk': { kinds: ['damage beside a failing disk'] },
  'fault: damage on a failing disk': { kinds: ['damage on a failing disk'] },
  'damaged copy deleted for room': { kinds: ['member loses a batch'], compareMs: 400 },
  'write did not fit': { kinds: ['damage beside a failing disk', 'filling'] },
  'lost folder': { kinds: ['folder lost'] },
  'older folder': { kinds: ['chain dies, one folder older'] },
  'disk forgot': { kinds: ['machine reverted'] },
  'longer log reinstated': {
    ...roles,
    pauseMs: 30,
    keys: 2,
    minCopies: 2,
    isMixed: false,
    kinds: ['power cut, one disk forgets'],
    everyMs: 3_000,
  },
  'written beside a long copy': { hasLongCopy: true, faultsMs: 1_000 },
  'dial gone astray': { kinds: ['renumbered'], everyMs: 2_000 },
  'older folder refused': { ...roles, kinds: ['coordinator goes back', 'operator reorders'] },
  'program upgraded': { ...roles, isMixed: true, kinds: ['crash node'] },
  'record level raised': {
    ...roles,
    coordinators: 1,
    nodes: 2,
    isMixed: true,
    kinds: ['crash node', 'crash coordinator'],
  },
  'reinstated alone': { kinds: ['chain dies'] },
  'last of a chain served alone': { ...roles, kinds: ['two die'] },
  'disk error': { kinds: ['disk fails'] },
  'session expired': { sessionSilenceMs: 1_000, pauseMs: 400, clients: 6 },
  'refused by a quota': limited,
  'usage measured': limited,
  'traced write': { isTraced: true },
  'response waited for memory': { ...roles, ...contention, hasTinyBudget: true },
  drained: { kinds: ['operator drains'] },
  reordered: { kinds: ['operator reorders'] },
  'reordered while one joins': {
    ...roles,
    kinds: ['crash node', ...Array<FaultKind>(15).fill('operator reorders')],
    everyMs: 100,
  },
  'spare taken in': { kinds: ['operator keeps spares'] },
  'recover refused': { ...roles, kinds: ['operator recovers'], everyMs: 3_000 },
  'snapshot resumed': { ...shortLog, keys: 6, kinds: ['snapshot breaks', 'folder lost'] },
  'blob file collected': {
    // A quarter of the log's bound in garbage starts a collection.
    compaction: {
      ...shortLog.compaction,
      logEntriesMax: logBoundsDefault.logEntriesMax,
      logBytesMax: 1_000,
    },
    hasBlobs: true,
    kinds: ['crash node', 'folder lost'],
  },
  'snapshot broken off': { ...shortLog, keys: 6, kinds: ['snapshot breaks', 'folder lost'] },
  'states compared': compared,
  'states compared amid writes': { ...compared, ...contention },
  'difference found': compared,
  'altered object mended': compared,
  'store checked whole': compared,
  'store outvoted': compared,
  'record altered beside a failing disk': compared,
  'tie ended by an operator': { ...compared, nodes: 2 },
  'damaged record read, synced anew': {
    kinds: ['object rots'],
    keys: 6,
    pauseMs: 300,
    compareMs: 400,
  },
  'server stopped in order': { kinds: ['server stops'], hasUsers: true },
  'server replaced': { topology: "etcd's flags", kinds: ['server replaced'] },
  'server removed': { topology: "etcd's flags", kinds: ['server removed'] },
  'learner promoted': { topology: "etcd's flags", kinds: ['server removed'] },
  'fault: change interrupted': {
    topology: "etcd's flags",
    kinds: ['server removed', 'change interrupted'],
  },
  'former machine stayed out': { memberDrill: 'formerMachineBoots', faultsMs: 0 },
  'server renamed': { memberDrill: 'isRenamed', faultsMs: 0 },
  'lone voter outgrown': {
    memberDrill: 'bootsOldDisk',
    servers: { count: 3, founders: 1 },
    topology: 'learners',
    faultsMs: 0,
  },
  'quorum recovered': { ending: 'lost quorum' },
  'short view': { kinds: ['all stop'] },
  'eligible member reinstated': { kinds: ['all stop'], everyMs: 3_000, ending: 'a core heals' },
  'minority destroyed': { ending: 'a core heals' },
  'server committed alone': { minCopies: 1, kinds: ['operator drains'], everyMs: 400 },
  'strong read answered by a replica': spares,
  'watch at a replica': spares,
  'replica fed by a replica': spares,
  'replica fell behind': { ...spares, kinds: ['spare cut off'] },
  'snapshot to a spare': { ...spares, ...shortLog, kinds: ['spare damaged'] },
  'spare promoted': { ...roles, ...spares, kinds: ['member stays away'] },
  'spare makes room': { ...roles, ...spares, kinds: ['member stays away'] },
  'zone destroyed': drilled('2+witness-one-copy'),
  'spare joined before a member left': drilled('5-length-3', 'drain', 'sigterm'),
  'vote regained outside the chain': drilled('5-length-3', 'lostDisk'),
  'waited for the newest copy': drilled('2+witness-one-copy', 'lossesInTurn'),
  'sorted by zone': drilled('2+2+witness', 'sort'),
};

const busy: Recipe = {
  clients: 4,
  pauseMs: 20,
  watchers: 3,
  leaseHolders: 2,
  kinds: ['crash node', 'pause'],
  everyMs: 1_500,
};

/** A small run that is likely to meet the situation, whatever the seed. For 'layout survived' it is a whole seed with a layout. */
export function provokingPlan(situation: Met, seed: number): Plan {
  const light = { clients: 2, pauseMs: 60, watchers: 0, leaseHolders: 0, compareMs: 60_000 };
  if (situation === 'founding survived') return { ...foundingPlanOf(seed, 4_000), ...light };
  if (situation === 'layout survived') return layoutPlanOf(seed, 8_000);
  const { kinds = [], everyMs = 1_000, ...recipe } = recipes[situation] ?? busy;
  const { topology = '--cluster', nodes = 3, faultsMs = 6_000 } = recipe;
  const random = new SeededRandom(seed);
  const faults = Array.from({ length: faultsMs / everyMs }).flatMap((_, index) => {
    const kind = kinds[index % kinds.length];
    const at = (index + random.float()) * everyMs;
    return kind === undefined ? [] : { index, at, kind, seed: random.uint32() };
  });
  return {
    ...planOf(seed, faultsMs),
    ...light,
    topology,
    nodes,
    coordinators: 3,
    proxies: 1,
    ...(topology !== 'separate roles' && { servers: { count: nodes } }),
    warmUpMs: topology === '--cluster' ? 6_000 : 3_000,
    faults,
    ending: 'all heal',
    ...recipe,
  };
}
