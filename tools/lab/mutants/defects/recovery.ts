import { type Mutant, one } from './mutant.js';

const plan = (name: string, find: string, put: string): Mutant =>
  one(name, 'R36', 'server/recovery-plan.ts', find, put);
const stores = (name: string, find: string, put: string): Mutant =>
  one(name, 'R36', 'server/bootstrap/recovery-stores.ts', find, put);

export const recovery: readonly Mutant[] = [
  plan(
    'a recovery begins while a quorum answers',
    'if (quorum !== undefined) {',
    'if (quorum?.length === 0) {',
  ),
  plan('a server leaves its quorum for a recovery', 'if (hasQuorum(survey)) return undefined;', ''),
  plan(
    'a server follows the recovery of any cluster',
    'equalBytes(id, survey.clusterId)',
    'id.byteLength > 0',
  ),
  plan(
    'a recovery prefers a longer log to a serving copy',
    "copy.damage === '', wasServing, isLive,",
    "copy.damage === '', isLive,",
  ),
  plan(
    'a recovery gives up servers that nobody has confirmed',
    'confirmed.lost.includes(id)',
    "id !== ''",
  ),
  plan('a recovery uses lost revisions again', 'recoveredEpoch: epoch,', ''),
  plan(
    'a recovery admits clients without a certificate',
    '...withoutMinCopies(former),',
    '...withoutMinCopies(former), strictFlags: undefined,',
  ),
  one(
    'a learner takes a lost leader for a quorum',
    'R36',
    'server/roles/recovery.ts',
    'return mayLead(state) ||',
    'return mayLead(state) || state.leader !== "" ||',
  ),
  one(
    'a member without a vote never looks for a successor',
    'R36',
    'server/roles/recovery.ts',
    'node.isServing ? describe().hasReadLease : node.isReady',
    'node.isReady',
  ),
  stores(
    'a server votes before it asks for a recovery',
    'successorIn(survey) === undefined',
    'successorIn(survey)?.group === undefined',
  ),
  stores('a recovery deletes old data', "node, 'recovered'", "node, 'redundant'"),
  stores(
    'a crash leaves a recovery half done',
    'const clusterId = toHex(view.clusterId);',
    'await node.endSuccession();\n  const clusterId = toHex(view.clusterId);',
  ),
  one(
    'writes from after a recovery are given up',
    'R36',
    'server/recovery-plan.ts',
    'return isAhead &&',
    'return !isAhead &&',
  ),
  one(
    'replaced coordinators count as a quorum',
    'R36',
    'server/recovery-plan.ts',
    'removed.has(coordinator)',
    "removed.has('')",
  ),
  one(
    'a state transfer overwrites an intact store',
    'R38',
    'chain/protocol/snapshot.ts',
    'ledger.last.index > 0 || ',
    '',
  ),
  one(
    'a damaged copy is deleted in a later lineage',
    'R38',
    'server/stores/policy.ts',
    ' && isOfLineage(copy, view));',
    ' && view !== undefined);',
  ),
  one(
    'a server whose store still opens joins the stale side',
    'R36',
    'server/recovery-plan.ts',
    'return isStarting;',
    'return false;',
  ),
  one(
    'a server deletes its store after a lossy restore',
    'R38',
    'server/stores/policy.ts',
    'epochsAhead / 2',
    'epochsAhead * 2',
  ),
  one(
    'a server discards a second restore of its backup',
    'R39',
    'server/bootstrap/founding.ts',
    ' && isNewTo(view)',
    '',
  ),
  one(
    'a server is ready before it starts its coordinator',
    'R35',
    'server/roles/readiness.ts',
    ': awaitsVote$.value',
    ': false',
  ),
  one(
    'a server that was replaced votes after a restart of all',
    'B12',
    'raft/change.ts',
    'added?.index ?? 0',
    '0',
  ),
  one(
    'a store takes the lineage of its view',
    'R38',
    'server/stores/policy.ts',
    '? lineage : lineage - 1',
    '? lineage : lineage + 0',
  ),
  one(
    'an eligible store is emptied for space',
    'R38, C4',
    'server/stores/policy.ts',
    'store.isSurvivor || ',
    '',
  ),
  one(
    'every restored server begins a cluster',
    'R39',
    'server/bootstrap/founding.ts',
    'silent.length === 0',
    'silent.length >= 0',
  ),
  one(
    'a split cluster is called healthy',
    'R39',
    'api/status/life-problems.ts',
    'rivals.length === 0',
    'rivals.length >= 0',
  ),
  one(
    'an empty server forgets who has called it',
    'R35',
    'server/bootstrap/empty-server.ts',
    'stored?.notes.callers ?? []',
    '[]',
  ),
  one(
    'a rolled-back coordinator starts again with its store',
    'R35',
    'server/stores/vote-store.ts',
    'if (notes.isRolledBack)',
    'if (notes.isRolledBack === false)',
  ),
  one(
    'a replica is ready before its commits are stored',
    'R32',
    'server/roles/node.ts',
    'await handle?.syncCommits();',
    '',
  ),
];
