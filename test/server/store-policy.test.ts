import t from 'tap';
import { noBytes, toHex } from '../../src/base/bytes.js';
import {
  MemberState,
  NodeStatus,
  NodeVitals,
  StoreHealth,
} from '../../src/gen/keychaindb/v1/coordinator.js';
import type { QuarantinedCopy } from '../../src/log/directory/set-aside.js';
import {
  copiesMax,
  type FaultyStore,
  originOf,
  type StoreInUse,
  storeStep,
  type Upkeep,
  upkeepStep,
} from '../../src/server/stores/policy.js';
import { resyncsWithoutRoom } from '../../tools/lab/sim/sick-members.js';
import { view } from '../support/views.js';

/* R38 as tables. Node a serves, and the store is that of node c. */

const mebibyte = 2 ** 20;
const waiting = view(5, 'a c')
  .members.slice(1)
  .map((c) => ({ ...c, state: MemberState.WAITING }));
const present = { ...view(5, 'a'), others: waiting };
const recovered = { ...present, lineage: 2, recoveredEpoch: 4 };
const origin = { clusterId: toHex(present.clusterId), lineage: 1 };
const disk = { totalBytes: 200 * mebibyte, freeBytes: 100 * mebibyte };

t.test('what becomes of a faulty store', async (t) => {
  const usual: FaultyStore = {
    fault: 'damaged',
    origin,
    view: present,
    isEmpty: false,
    isUsable: false,
    isReplacement: false,
    peer: 'healthy',
    knowsOthers: true,
    copies: 0,
    disk,
    dataBytes: mebibyte,
  };
  const unreadable = { fault: 'unreadable', origin: {}, view: undefined } as const;
  const large = { fault: 'outdated', dataBytes: 80 * mebibyte } as const;
  const rows: readonly (readonly [string, Partial<FaultyStore>, string])[] = [
    ['damaged', {}, 'quarantine damaged'],
    ['with a silent peer', { peer: 'unwell' }, 'quarantine damaged'],
    ['without a leader', { peer: 'unknown' }, 'quarantine damaged'],
    ['the last copy', { peer: 'none' }, 'halt lastCopy'],
    ['perhaps the last', { peer: 'unknown', knowsOthers: false }, 'halt lastCopy'],
    ['a damaged table', { isUsable: true }, 'quarantine damaged'],
    ['the same with a silent peer', { isUsable: true, peer: 'unwell' }, 'keep'],
    ['a part of a snapshot', { fault: 'redundant', peer: 'none' }, 'discard'],
    ['of a missing engine', unreadable, 'quarantine unreadable'],
    ['the same with a silent peer', { ...unreadable, peer: 'unwell' }, 'halt noSource'],
    ['the same without a leader', { ...unreadable, peer: 'unknown' }, 'halt noSource'],
    ['outvoted', { fault: 'diverged' }, 'quarantine diverged'],
    ['before a transfer', { fault: 'outdated' }, 'quarantine outdated'],
    ['without space for two', large, 'discard'],
    [
      'the same from before a lossy restore',
      { ...large, view: { ...present, epoch: 1_000_003 } },
      'quarantine recovered',
    ],
    ['the same of an earlier lineage', { ...large, view: recovered }, 'quarantine recovered'],
    ['damaged again', { isReplacement: true }, 'halt repeated'],
    [
      'a replacement meets a recovery',
      { fault: 'diverged', isReplacement: true, view: recovered },
      'quarantine recovered',
    ],
    ['empty', { fault: 'diverged', isEmpty: true, isReplacement: true }, 'discard'],
    ['in a crash loop', { copies: copiesMax }, 'halt tooManyCopies'],
  ];
  for (const [title, facts, step] of rows)
    t.equal(Object.values(storeStep({ ...usual, ...facts })).join(' '), step, title);
});

t.test('a store is of a new lineage only when its log has reached it', async (t) => {
  t.equal(originOf(present, { generation: 0, index: 0 }).lineage, 1);
  t.equal(originOf(recovered, { generation: 3, index: 9 }).lineage, 1);
  t.equal(originOf(recovered, { generation: 4, index: 9 }).lineage, 2);
});

type Row = readonly [title: string, facts: Partial<Upkeep>, step: string];

const copy = (more: Partial<QuarantinedCopy> = {}): Pick<Upkeep, 'copies'> => ({
  copies: [
    { ...origin, dir: 'set-aside', reason: 'damaged', why: '', at: 1, bytes: 1, index: 7, ...more },
  ],
});
const store = (more: Partial<StoreInUse> = {}): Pick<Upkeep, 'store'> => ({
  store: {
    origin,
    index: 0,
    hasServed: false,
    isSurvivor: false,
    isDisputed: false,
    isRefill: false,
    healthyMs: 0,
    strandedMs: 0,
    bytes: 80 * mebibyte,
    ...more,
  },
});
const peer = ({
  checkedAt = 1,
  damage = '',
  dataBytes = 10 * mebibyte,
} = {}): Pick<Upkeep, 'peers'> => ({
  peers: present.members.map(({ id, incarnation }) => ({
    ...NodeStatus.decode(noBytes),
    id,
    incarnation,
    damage,
    store: { ...StoreHealth.decode(noBytes), checkedAt },
    vitals: { ...NodeVitals.decode(noBytes), dataBytes },
  })),
});

function table(title: string, common: Partial<Upkeep>, rows: readonly Row[]): void {
  const usual = {
    id: 'c',
    view: present,
    disk,
    isLowOnSpace: false,
    ...copy(),
    ...store(),
    ...peer(),
  };
  t.test(title, async (t) => {
    for (const [name, facts, step] of rows)
      t.equal(upkeepStep({ ...usual, ...common, ...facts }).type, step, name);
  });
}

const unknown = copy({ clusterId: undefined, lineage: undefined });

table('which copies a healthy node deletes', store({ healthyMs: 15_000 }), [
  ['damaged', {}, 'deleteCopy'],
  ['healthy for a moment only', store({ healthyMs: 3_000, index: 9 }), 'keep'],
  ['from before a recovery', { view: recovered }, 'keep'],
  ['from after it', { view: recovered, ...copy({ lineage: 2 }) }, 'deleteCopy'],
  ['of another cluster', copy({ clusterId: 'ff' }), 'keep'],
  ['of unknown origin', unknown, 'deleteCopy'],
  ['the same after a recovery', { ...unknown, view: recovered }, 'keep'],
  ['the same after a restore', { ...unknown, view: { ...present, restoredFrom: 'x' } }, 'keep'],
  ['outvoted', copy({ reason: 'diverged' }), 'keep'],
  ['for an unknown reason', copy({ reason: 'unknown' }), 'keep'],
]);

table('the former store during a state transfer', copy({ reason: 'outdated' }), [
  ['under way', {}, 'keep'],
  ['complete', store({ index: 8 }), 'deleteCopy'],
  ['waiting for its turn', store({ strandedMs: 9_000 }), 'keep'],
  ['all sources are gone', { ...store({ strandedMs: 9_000 }), peers: [] }, 'restoreCopy'],
  ['only just', { peers: [] }, 'keep'],
  ['the disk fills', { isLowOnSpace: true, ...peer({ checkedAt: 0 }) }, 'deleteCopy'],
  ['the disk fills without a source', { isLowOnSpace: true, peers: [] }, 'keep'],
]);

table('a damaged copy on a full disk', { isLowOnSpace: true }, [
  ['waiting', {}, 'deleteCopy'],
  ['at a start', { store: undefined }, 'deleteCopy'],
  ['syncing', { view: view(5, 'a c~sync') }, 'deleteCopy'],
  ['beside a tied store', store({ isDisputed: true }), 'deleteCopy'],
  ['joining', { view: view(5, 'a c~join') }, 'keep'],
  [
    'drained',
    { view: { ...present, others: waiting.map((c) => ({ ...c, drained: true })) } },
    'keep',
  ],
  ['the peer has not checked itself', peer({ checkedAt: 0 }), 'keep'],
  ['the peer is damaged', peer({ damage: 'a table' }), 'keep'],
  ['after a recovery', { view: recovered }, 'keep'],
]);

table('an outdated store on a full disk', { isLowOnSpace: true, copies: [] }, [
  ['waiting', store({ hasServed: true }), 'discardOutdated'],
  ['with space', { isLowOnSpace: false }, 'keep'],
  ['the data of the chain would not fit', peer({ dataBytes: 80 * mebibyte }), 'keep'],
  ['eligible', store({ isSurvivor: true }), 'keep'],
  ['tied', store({ isDisputed: true }), 'keep'],
  ['for the second time', store({ isRefill: true }), 'keep'],
  ['of an earlier lineage', { view: recovered }, 'keep'],
  ['it gets the deletions', { ...store({ hasServed: true }), view: view(5, 'a c~sync') }, 'keep'],
]);

t.test('in a chain of two, a member whose damaged copy fills its disk heals', async (t) => {
  await t.resolves(resyncsWithoutRoom(1));
  await t.resolves(resyncsWithoutRoom(1, true), 'also if it has no room for its start');
});
