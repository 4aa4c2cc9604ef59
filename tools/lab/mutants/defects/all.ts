import { archive } from './archive.js';
import { authors } from './authors.js';
import { chain } from './chain.js';
import { clusterFlag } from './cluster-flag.js';
import { commitNotices } from './commit-notices.js';
import { coordinator, sickMembers } from './coordinator.js';
import { evidence } from './evidence.js';
import { links } from './links.js';
import { load } from './load.js';
import { membership } from './membership.js';
import { minCopies } from './min-copies.js';
import { type Mutant, one } from './mutant.js';
import { ownCluster } from './own-cluster.js';
import { questions } from './questions.js';
import { raft } from './raft.js';
import { reads } from './reads.js';
import { recovery } from './recovery.js';
import { replicas } from './replicas.js';
import { serving, streams, users, wire } from './serving.js';
import { standby } from './standby.js';
import { log, store } from './storage.js';
import { zones } from './zones.js';

export const mutants: readonly Mutant[] = [
  ...raft,
  ...coordinator,
  ...chain,
  ...reads,
  ...commitNotices,
  ...minCopies,
  ...membership,
  ...zones,
  ...links,
  ...load,
  ...evidence,
  ...streams,
  ...wire,
  ...log,
  ...store,
  ...users,
  ...authors,
  ...standby,
  ...sickMembers,
  ...replicas,
  ...serving,
  ...questions,
  ...ownCluster,
  ...archive,
  ...recovery,
  ...clusterFlag,
];

/** Not a defect to find: turns all assertions off. */
export const assertionsOff: Mutant = one(
  'no assertions',
  '',
  'base/assert.ts',
  'if (!condition)',
  'if (false && !condition)',
);

/** Defects that another rule covers: removing only this one breaks nothing. `why` names the reason. */
export const redundant: readonly (Mutant & { readonly why: string })[] = [
  {
    ...one(
      'a change of the view is applied whatever the view is by then',
      'R9, mutant 6',
      'coordinator/registry/registry.ts',
      'if (expectedEpoch !== state.view.epoch) return',
      'if (expectedEpoch > state.view.epoch) return',
    ),
    why: 'a change names incarnations, and each change is refused where those are not in the state that it needs; the epoch guards it once more',
  },
  {
    ...one(
      'a report of an earlier epoch promotes',
      'R9',
      'coordinator/detector/detector.ts',
      'report?.epoch !== view.epoch ||',
      'report === undefined ||',
    ),
    why: 'from the report on the tail commits only what the JOINING member has, for as long as it is JOINING (R9): the report cannot go stale, and the change carries the epoch as well',
  },
  {
    ...one(
      'an incarnation that is gone returns',
      'invariant 11, B12',
      'coordinator/registry/registry.ts',
      'if (incarnation <= highestIncarnation(state, id)) {',
      'if (incarnation <= 0) {',
    ),
    why: 'coordinators propose only incarnations above those known; the registry refuses the others once more',
  },
  {
    ...one(
      'a new tail answers before it has committed what it holds',
      'R7',
      'chain/protocol/write.ts',
      "turn.emit({ type: 'TokenReceived', through: turn.state.ledger.last.index });",
      "turn.emit({ type: 'TokenReceived', through: turn.state.ledger.watermark.index });",
    ),
    why: 'what was committed before is synced at all members before the new tail, so that the first message of its predecessor covers it (R11)',
  },
  {
    name: 'what was read is taken to contain less than it may',
    rule: 'R18',
    edits: [
      {
        file: 'chain/store/state-scan.ts',
        find: 'const part = new Replay();',
        put: 'const early = committed.watermark(); const part = new Replay();',
      },
      {
        file: 'chain/store/state-scan.ts',
        find: 'through: committed.watermark()',
        put: 'through: early',
      },
    ],
    why: 'what is committed is stored just before a part is read (decision 15), and hardly ever anything more in the moment between: the store holds nothing newer than the watermark was',
  },
];
