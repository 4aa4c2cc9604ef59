import { type Mutant, one } from './mutant.js';

const reads = 'chain/protocol/replica-reads.ts';

export const replicas: readonly Mutant[] = [
  one(
    'replica: a read joins a query in flight',
    'R33',
    reads,
    'return replica.sent + 1;',
    'return replica.sent + (awaitsAnswer(replica) ? 0 : 1);',
  ),
  one(
    'replica: staged entries are fed',
    'R32',
    'chain/protocol/downstream.ts',
    '(down?.link === link ? ledger.last : ledger.watermark).index',
    '(down?.link === link || link > 0 ? ledger.last : ledger.watermark).index',
  ),
  {
    name: 'replica: the wait is by revision',
    rule: 'R33',
    edits: [
      {
        file: reads,
        find: "{ $case: 'replicaAnswer', value: { nonce, watermark } }",
        put: "{ $case: 'replicaAnswer', value: { nonce, watermark: { ...watermark, index: ledger.committedRevision } } }",
      },
      {
        file: reads,
        find: `watermark.index <= ledger.watermark.index &&
    holds(ledger.epochRanges, watermark);`,
        put: 'watermark.index <= ledger.committedRevision && holds !== undefined;',
      },
    ],
  },
  one(
    'replica: an answer of another lineage counts',
    'R33, R1',
    'chain/protocol/core.ts',
    'if (!isForMe(state, header)) {',
    "if (!isForMe(state, message?.$case === 'replicaAnswer' ? { ...header, lineage: state.seen?.lineage ?? 0 } : header)) {",
  ),
  {
    name: 'replica: a spare counts as a survivor',
    rule: 'R32, R10',
    edits: [
      {
        file: 'coordinator/registry/registry.ts',
        find: '!mayReinstate(state.view, member)',
        put: '!member.spare && !mayReinstate(state.view, member)',
      },
      {
        file: 'coordinator/detector/facts.ts',
        find: 'mayReinstate(view, m) &&',
        put: '(m.spare || mayReinstate(view, m)) &&',
      },
    ],
  },
  one(
    'replica: a spare serves as a member without JOINING',
    'R32, R9',
    'coordinator/registry/registry.ts',
    'to === MemberState.JOINING ?',
    'to === MemberState.JOINING && !member.spare ?',
  ),
  one(
    'replica: a member answers before its staged entries are committed',
    'R33',
    reads,
    'if (watermark.index < Math.min(through, ledger.last.index)) return',
    'if (through < 0) return',
  ),
  one(
    'replica: a spare follows while its former incarnation is in the chain',
    'R32, R10',
    'model/view.ts',
    ' && !view.members.some(({ id }) => id === m.id)',
    '',
  ),
  one(
    'replica: a source feeds a spare that is ahead of it',
    'R32, R6',
    'chain/protocol/spares.ts',
    'return watermark.index <= ledger.watermark.index || isOtherHistory;',
    'return watermark.index >= 0 || isOtherHistory;',
  ),
  one(
    'replica: it stays current when it is cut off',
    'R33',
    reads,
    'if (replica.isCurrent && (replica.confirmedAt < oldest || isHung))',
    'if (replica.isCurrent && isHung)',
  ),
];
