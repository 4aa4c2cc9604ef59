import t from 'tap';
import {
  type Garbage,
  isSaveDueBefore,
  type JobFacts,
  needsFullPass,
  nextJob,
} from '../../src/chain/protocol/compaction/store-jobs.js';
import { startState } from '../../src/chain/protocol/start.js';
import type { NodeState } from '../../src/chain/protocol/state.js';
import { identityOf } from '../../tools/lab/chain/pure-node.js';
import { timing } from '../support/pure-cluster.js';

type Change = (facts: JobFacts) => JobFacts;

/** A current replica with 8 GB in 600,000 keys, a saved index, and nothing to free. */
function factsWith(changes: readonly Change[]): JobFacts {
  const state = startState(identityOf('b'), 1, timing, 0);
  state.replica.isCurrent = true;
  state.ledger.watermark = { generation: 1, index: 100 };
  const idle: JobFacts = {
    state,
    after: undefined,
    isFullPass: false,
    index: { bytes: 8e9, versions: 600_000, live: { bytes: 8e9, keys: 600_000 } },
    savedThrough: 50,
    unsaved: 0,
    unsavedBytes: 0,
    unsavedMin: 1_000,
    keptFrom: 1,
    lastAttempt: { historyFrom: 0, bytes: 0, index: 0 },
    garbage: { hasDropped: false, deletedBytes: 0, sweptBytes: 0 },
    blobBytes: 8e9,
    writtenBytesPerMs: 0,
  };
  return changes.reduce((facts, change) => change(facts), idle);
}

const set =
  (fields: Partial<JobFacts>): Change =>
  (facts) => ({ ...facts, ...fields });
const garbage =
  (fields: Partial<Garbage>): Change =>
  (facts) => ({ ...facts, garbage: { ...facts.garbage, ...fields } });
const node =
  (change: (state: NodeState) => unknown): Change =>
  (facts) => {
    change(facts.state);
    return facts;
  };
const index = (bytes: number, liveBytes: number, versions: number, keys: number): Change =>
  set({ index: { bytes, versions, live: { bytes: liveBytes, keys } } });

const longLog = node(({ ledger }) => (ledger.bytes = 1e9));
const attempted = set({ lastAttempt: { historyFrom: 1, bytes: 1e9, index: 100 } });
const dropped = garbage({ hasDropped: true });
const unsaved = set({ unsaved: 200_000 });
const swept = garbage({ sweptBytes: 1e9 });
const deleted = garbage({ deletedBytes: 4e9 });
const busy = set({ writtenBytesPerMs: 40_000 });
const fullPass = set({ isFullPass: true });
const tight = node(({ space }) => (space.diskRoomBytes = 0));
const heapFull = node(({ space }) => (space.reading = { ...space.reading, isHeapFull: true }));
const noFreeSpace = node(({ space }) => {
  space.reading = { dataBytes: 8e9, disk: { freeBytes: 1e9, totalBytes: 10e9 } };
});

/** The jobs of a pass in which no job changes the facts. */
function passOf(facts: JobFacts): string {
  const jobs: string[] = [];
  for (
    let job = nextJob(facts);
    job && jobs.length < 9;
    job = nextJob({ ...facts, after: job.type })
  )
    jobs.push(job.isAll ? `${job.type}(all)` : job.type);
  return jobs.join(' ');
}

const passes: readonly (readonly [name: string, changes: readonly Change[], jobs: string])[] = [
  ['an idle store has no job', [], ''],
  ['a long log before history gets a checkpoint', [longLog], 'checkpoint'],
  ['so do many dead versions', [index(8e9, 7e9, 600_000, 500_000)], 'checkpoint'],
  [
    'a log that history needs gets none',
    [longLog, node(({ ledger }) => (ledger.committedRevision = 90))],
    '',
  ],
  ['a checkpoint is not attempted twice', [longLog, attempted], ''],
  [
    'it is repeated when history begins later',
    [longLog, attempted, set({ keptFrom: 2 })],
    'checkpoint',
  ],
  [
    'it is repeated when the log has grown',
    [attempted, node(({ ledger }) => (ledger.bytes = 2e9))],
    'checkpoint',
  ],
  ['it is repeated after a snapshot', [longLog, set({ lastAttempt: undefined })], 'checkpoint'],
  ['dropped blocks are swept', [dropped], 'sweep'],
  ['an index is saved when a third of it is new', [unsaved], 'saveIndex'],
  ['an index with less news is not saved', [set({ unsaved: 199_999 })], ''],
  ['an index is saved for few large values', [set({ unsavedBytes: 600_000 << 10 })], 'saveIndex'],
  ['a large index waits for more bytes', [set({ unsavedBytes: (600_000 << 10) - 1 })], ''],
  ['a small index is not saved', [unsaved, set({ unsavedMin: 200_001 })], ''],
  ['an index is not saved before its sweep', [unsaved, dropped], 'sweep'],
  ['an index is not saved twice for one entry', [unsaved, set({ savedThrough: 100 })], ''],
  ['an index is not saved on a full disk', [unsaved, tight], ''],
  [
    'a node that catches up saves no index',
    [unsaved, node(({ replica }) => (replica.isCurrent = false))],
    '',
  ],
  ['blob files are collected when an eighth is garbage', [swept], 'collect'],
  ['less garbage stays', [garbage({ sweptBytes: 0.9e9 })], ''],
  ['a full disk gets all garbage back', [garbage({ sweptBytes: 1 }), tight], 'collect(all)'],
  ['a store without blob files collects nothing', [swept, tight, set({ blobBytes: 0 })], ''],
  ['an incomplete store collects nothing', [swept, node((state) => (state.incomplete = true))], ''],
  [
    'a few blob files are collected when a third of the store was swept',
    [garbage({ sweptBytes: 4e9 }), set({ blobBytes: 1 })],
    'collect',
  ],
  ['tables are rewritten when that frees a third', [deleted], 'rewrite'],
  ['they are not rewritten for less', [garbage({ deletedBytes: 3.9e9 })], ''],
  ['a rewrite waits while clients write much', [deleted, busy], ''],
  ['a rewrite needs free space', [deleted, noFreeSpace], ''],
  [
    'a pass takes each due job once, in order',
    [deleted, swept, unsaved, longLog],
    'checkpoint saveIndex collect rewrite',
  ],
  ['the sweep follows the checkpoint', [swept, dropped, longLog], 'checkpoint sweep collect'],
  [
    'a full pass frees however little, also under load',
    [fullPass, busy],
    'checkpoint(all) collect(all) rewrite(all)',
  ],
  [
    'a full pass, too, rewrites only with free space',
    [fullPass, noFreeSpace],
    'checkpoint(all) collect(all)',
  ],
];

for (const [name, changes, jobs] of passes)
  t.test(name, async (t) => t.equal(passOf(factsWith(changes)), jobs));

const oneDeadByte = index(8e9 + 1, 8e9, 600_001, 600_000);

for (const [name, changes, keptFrom, isNeeded] of [
  ['a full disk starts a full pass', [oneDeadByte, tight], 6, true],
  ['a full heap starts a full pass', [oneDeadByte, heapFull], 6, true],
  ['a node with enough space starts no full pass', [oneDeadByte], 6, false],
  ['a store without dead versions starts no full pass', [tight], 6, false],
  ['a second full pass waits until history begins later', [oneDeadByte, tight], 5, false],
  ['a full pass needs space for its rewrite', [oneDeadByte, tight, noFreeSpace], 6, false],
] as const) {
  t.test(name, async (t) => {
    t.equal(needsFullPass(factsWith(changes), { keptFrom, reclaimedFrom: 5 }), isNeeded);
  });
}

for (const [name, changes, entry, isDue] of [
  ['a checkpoint that passes the saved index saves it first', [], 51, true],
  ['a checkpoint at the saved index does not', [], 50, false],
  ['a store without a saved index has none to lose', [set({ savedThrough: undefined })], 51, false],
  [
    'an index of mostly past versions waits for its sweep',
    [index(8e9, 1e9, 600_000, 199_999)],
    51,
    false,
  ],
  ['few large values keep their index, too', [index(8e6, 8e6, 600, 600)], 51, true],
  ['few small values do not', [index(5e5, 5e5, 600, 600)], 51, false],
  ['a full disk gets its checkpoint without the index', [tight], 51, false],
] as const) {
  t.test(name, async (t) => t.equal(isSaveDueBefore(factsWith(changes), entry), isDue));
}
