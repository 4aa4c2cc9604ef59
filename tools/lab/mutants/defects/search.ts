/* Defects that the search finds. */
import type { Mutant } from './mutant.js';

export const searched: readonly Mutant[] = [
  {
    name: 'a removed node goes on answering',
    rule: 'R2',
    hunt: 'search: a member is cut off and removed while a write is under way',
    edits: [
      {
        file: 'chain/protocol/reads/read-lease.ts',
        find: `    !state.removed &&
    state.active !== undefined &&`,
        put: '    state.active !== undefined &&',
      },
    ],
  },
  {
    name: 'promises are granted by the view that is active',
    rule: 'R2',
    hunt: 'search: a member is cut off and removed while a write is under way',
    edits: [
      {
        file: 'chain/protocol/reads/promise.ts',
        find: 'if (seen === undefined || state.removed || !servesIn(seen, from)) return;',
        put: 'if (seen === undefined || state.removed || !servesIn(state.active ?? seen, from)) return;',
      },
      {
        file: 'chain/protocol/reads/promise.ts',
        find: `  const member = memberOf(seen, from);
  if (member === undefined) return;
  if (readLeaseMs`,
        put: `  const member = memberOf(state.active ?? seen, from);
  if (member === undefined) return;
  if (readLeaseMs`,
      },
    ],
  },
  {
    name: 'a promise is owed only to members of the view that is left',
    rule: 'R3',
    hunt: 'search: a member was promoted, and another removed, before the head hears of either',
    edits: [
      {
        file: 'chain/protocol/reads/promise.ts',
        find: 'if (until <= last || servesIn(view, name) || state.stopped.has(key)) continue;',
        put: `if (until <= last || servesIn(view, name) || state.stopped.has(key)) continue;
    if (state.active === undefined || !servesIn(state.active, name)) continue;`,
      },
    ],
  },
  {
    name: 'promises are not waited out',
    rule: 'R3',
    hunt: 'search: a member is cut off and removed while a write is under way',
    edits: [
      {
        file: 'chain/protocol/links/activation.ts',
        find: 'if (owesAgainst(state, seen, now)) return;',
        put: 'void owesAgainst;',
      },
    ],
  },
  {
    name: "reads need the tail's promise alone",
    rule: 'R4',
    hunt: 'search: a member is cut off and removed while a write is under way',
    edits: [
      {
        file: 'chain/protocol/reads/read-lease.ts',
        find: '.filter((m) => !sameName(m, self) && countsIn(active, m) && countsIn(seen, m))',
        put: '.filter((m) => !sameName(m, self) && countsIn(active, m) && countsIn(seen, m) && m === active.members.at(-1))',
      },
    ],
  },
  {
    name: 'a JOINING member is not among those whose promise is needed',
    rule: 'R4, R9',
    hunt: 'search: a member joins a chain of one, which is removed',
    edits: [
      {
        file: 'chain/protocol/reads/read-lease.ts',
        find: '.filter((m) => !sameName(m, self) && countsIn(active, m) && countsIn(seen, m))',
        put: '.filter((m) => !sameName(m, self) && servesIn(active, m) && countsIn(seen, m))',
      },
    ],
  },
  {
    name: 'no wait after a start',
    rule: 'R5',
    hunt: 'search: members crash, restart and go on alone',
    edits: [
      {
        file: 'chain/protocol/links/activation.ts',
        find: 'if (servesIn(seen, state.self) && now < state.bootWaitUntil) return;',
        put: 'void servesIn;',
      },
    ],
  },
  {
    name: 'a divergent suffix is not cut',
    rule: 'R6',
    hunt: 'search: the chain is reordered while a write is under way',
    edits: [
      {
        file: 'chain/protocol/links/upstream.ts',
        find: 'if (!sameEntry(common, ledger.last)) {',
        put: 'if (!sameEntry(common, ledger.last) && ledger.last.index < 0) {',
      },
    ],
  },
  {
    name: 'links and what they said outlive their view',
    rule: 'R6, R7',
    hunt: 'search: the chain is reordered while a write is under way',
    edits: [
      {
        file: 'chain/protocol/views.ts',
        find: 'memberOf(view, follower)?.state === MemberState.SYNCING && isTail(view, tail);',
        put: 'memberOf(view, follower) !== undefined && memberOf(view, tail) !== undefined;',
      },
    ],
  },
  {
    name: 'a new tail has authority as soon as it is active',
    rule: 'R7',
    hunt: 'search: the chain is reordered while a write is under way',
    edits: [
      {
        file: 'chain/protocol/links/activation.ts',
        find: `  if (isHead(view, state.self)) {
    // The head's token is its activation (R7).
    if (isTail(view, state.self)) takeToken(turn);`,
        put: `  if (isTail(view, state.self)) takeToken(turn);
  commitWhatMay(turn, now);
  if (isHead(view, state.self)) {`,
      },
    ],
  },
  {
    name: 'a node feeds its successor before it is reconciled itself',
    rule: 'R7',
    hunt: 'search: the chain is reordered while a write is under way',
    edits: [
      {
        file: 'chain/protocol/links/downstream.ts',
        find: 'return isHead(active, state.self) || state.up?.reconciled === true;',
        put: 'return true;',
      },
    ],
  },
  {
    name: 'a staged write is forgotten when the view changes',
    rule: 'R7, CRAQ §2.5',
    hunt: 'search: a write is staged when the chain changes, and its request is repeated',
    edits: [
      {
        file: 'chain/protocol/links/activation.ts',
        find: "  turn.emit({ type: 'Activated', view, now });",
        put: `  turn.emit({ type: 'Activated', view, now });
  const { ledger } = state;
  if (ledger.last.index > ledger.watermark.index) {
    turn.emit({ type: 'SuffixCut', after: ledger.watermark });
  }`,
      },
    ],
  },
  {
    name: 'authority outlives the place at the tail',
    rule: 'R8',
    hunt: 'search: a member is promoted while a write is on its way to it',
    edits: [
      {
        file: 'chain/protocol/evolve.ts',
        find: 'state.authority = state.authority && isTail(view, state.self);',
        put: 'void isTail;',
      },
    ],
  },
  {
    name: 'commits do not wait for a JOINING member',
    rule: 'R9',
    hunt: 'search: a member is promoted while a write is on its way to it',
    edits: [
      {
        file: 'chain/protocol/writes/write.ts',
        find: 'if (joining !== undefined) {',
        put: 'if (joining !== undefined && limit.index < 0) {',
      },
    ],
  },
  {
    name: 'the tail commits what is not on its disk',
    rule: 'R11',
    hunt: 'search: members crash, restart and go on alone',
    edits: [
      {
        file: 'chain/protocol/writes/write.ts',
        find: 'return up.syncedThrough.index < ledger.synced.index ? up.syncedThrough : ledger.synced;',
        put: 'return up.syncedThrough.index < ledger.last.index ? up.syncedThrough : ledger.last;',
      },
    ],
  },
  {
    name: 'the tail commits what those before it have not synced',
    rule: 'R11',
    hunt: 'search: members crash, restart and go on alone',
    edits: [
      {
        file: 'chain/protocol/writes/write.ts',
        find: 'let limit = syncedThrough(state);',
        put: 'let limit = ledger.synced;',
      },
    ],
  },
  {
    name: 'a retry is answered from a staged record',
    rule: 'R12',
    hunt: 'search: a write is staged when the chain changes, and its request is repeated',
    edits: [
      {
        file: 'chain/protocol/writes/write.ts',
        find: 'waitFor(state, staged, evaluatedEarlier(write.asked), write.token);',
        put: `const early = { index: staged.index, revision: staged.index, generation: staged.generation, existed: false };
    turn.effect({ type: 'answerWrite', token: write.token, outcome: early, evaluated: evaluatedEarlier(write.asked) });`,
      },
    ],
  },
  {
    name: 'a staged request is not known at a new head',
    rule: 'R12',
    hunt: 'search: a write is staged when the chain changes, and its request is repeated',
    edits: [
      {
        file: 'chain/ledger/fold.ts',
        find: 'sessionOf(ledger, client).staged.set(request.seq, { generation, index });',
        put: 'sessionOf(ledger, client).staged.set(-1 - request.seq, { generation, index });',
      },
    ],
  },
  {
    name: 'a cut keeps the record of the request',
    rule: 'R12, invariant 8',
    hunt: 'search: the chain is reordered while a write is under way',
    edits: [
      {
        file: 'chain/ledger/fold.ts',
        find: `  session.staged.delete(envelope.request.seq);
  const empty`,
        put: '  const empty',
      },
    ],
  },
  {
    name: 'a dirty read answers the last committed version without asking',
    rule: 'R14, CRAQ §2.3',
    hunt: 'search: dirty reads while the chain changes',
    edits: [
      {
        file: 'chain/protocol/reads/read.ts',
        find: 'return key !== undefined && !mayLackRevision && stagedVersionsOf(ledger, key) === undefined;',
        put: 'return key !== undefined && !mayLackRevision;',
      },
    ],
  },
  {
    name: 'a dirty read joins the query in flight',
    rule: 'R14',
    hunt: 'search: a dirty read comes while a query is on its way',
    edits: [
      {
        file: 'chain/protocol/reads/read.ts',
        find: 'const { waiting, counters, self, nextNonce: firstNonce } = turn.state;',
        put: `const { waiting, counters, self } = turn.state;
  const firstNonce = 0;`,
      },
    ],
  },
  {
    name: 'neither the tail nor the reader looks at its read lease for a dirty read',
    rule: 'R14',
    hunt: 'search: reader and tail are removed together',
    edits: [
      {
        file: 'chain/protocol/reads/read.ts',
        find: '!sameName(tail, state.self) && hasReadLease(state, now) ?',
        put: '!sameName(tail, state.self) ?',
      },
      {
        file: 'chain/protocol/reads/read.ts',
        find: 'if (!state.authority || !hasReadLease(state, now)) return;',
        put: 'if (!state.authority) return;',
      },
      {
        file: 'chain/protocol/reads/read.ts',
        find: 'answer.epoch === query.epoch && hasReadLease(state, now))',
        put: 'answer.epoch === query.epoch)',
      },
    ],
  },
  {
    name: 'the head acknowledges what it has staged',
    rule: 'R15',
    hunt: 'search: a member is cut off and removed while a write is under way',
    edits: [
      {
        file: 'chain/protocol/writes/draft.ts',
        find: 'waitFor(this.#state, id, evaluated, write.token);',
        put: `const outcome = { index: id.index, revision: id.index, generation: id.generation, existed: false };
      turn.effect({ type: 'answerWrite', token: write.token, outcome, evaluated });`,
      },
    ],
  },
  {
    name: 'a staged result is released by the index alone',
    rule: 'R15',
    hunt: 'search: a commit notice is late, and a reorder cuts an entry whose result has left',
    edits: [
      {
        file: 'rpc/streams/staged-result.ts',
        find: "if (watermark.generation > staged.generation) return 'unknown';",
        put: "if (watermark.index >= staged.index) return 'committed';",
      },
    ],
  },
  {
    name: 'leases are read before the commit notice',
    rule: 'R15',
    hunt: 'search: a lease is renewed at a head that lacks a commit notice',
    edits: [
      {
        file: 'chain/protocol/expiry/leases.ts',
        find: 'through === undefined || watermark.index < Math.min(through, last.index)',
        put: 'through === undefined',
      },
    ],
  },
  {
    name: 'a range does not wait for the entries on their way',
    rule: 'R20',
    hunt: 'search: a range is read while a write is under way, and a member is removed',
    edits: [
      {
        file: 'chain/protocol/reads/replica-reads.ts',
        find: '(state.authority ? ledger.watermark : ledger.synced).index',
        put: 'ledger.watermark.index',
      },
    ],
  },
  {
    name: 'the tail commits what a member before it has not synced',
    rule: 'R11, R21',
    hunt: 'search: the newest revision and a range are read while disks are slow, and a member is removed',
    edits: [
      {
        file: 'chain/protocol/writes/write.ts',
        find: 'let limit = syncedThrough(state);',
        put: 'let limit = state.ledger.synced;',
      },
    ],
  },
  {
    name: 'a node names the revision of its own watermark as the newest one',
    rule: 'R21',
    hunt: 'search: the newest revision is asked for while a write is under way, and a member is removed',
    edits: [
      {
        file: 'chain/protocol/reads/read.ts',
        find: 'withRevision && ledger.revision > ledger.committedRevision;',
        put: 'withRevision && ledger.revision < ledger.committedRevision;',
      },
    ],
  },
  {
    name: 'a repeated transaction runs again',
    rule: 'R22, R12',
    hunt: 'search: a transaction is sent again while members go',
    edits: [
      {
        file: 'chain/protocol/writes/write.ts',
        find: 'if (session !== undefined && answerRepeated(turn, session, write)) return;',
        put: `const isKnown = session !== undefined && write.asked.$case !== 'txn';
  if (isKnown && answerRepeated(turn, session, write)) return;`,
      },
    ],
  },
  {
    name: 'a keepalive is answered before the checkpoint of its lease is cleared',
    rule: 'R26',
    hunt: 'search: a lease with a checkpoint is renewed while the head changes',
    edits: [
      {
        file: 'chain/protocol/expiry/leases.ts',
        find: 'if (lease.checkpointMs !== undefined) return false;',
        put: 'void lease;',
      },
    ],
  },
  {
    name: 'a replica gets staged entries',
    rule: 'R32',
    hunt: 'search: a spare is read while its source is cut off and removed',
    edits: [
      {
        file: 'chain/protocol/links/downstream.ts',
        find: '(down?.link === link ? ledger.last : ledger.watermark).index',
        put: '(down?.link === link || link > 0 ? ledger.last : ledger.watermark).index',
      },
    ],
  },
  {
    name: 'a spare serves as a member without JOINING',
    rule: 'R32, R9',
    hunt: 'search: a spare steps in for a member that has died',
    edits: [
      {
        file: 'coordinator/registry/registry.ts',
        find: 'to === MemberState.JOINING ?',
        put: 'to === MemberState.JOINING && !member.spare ?',
      },
    ],
  },
  {
    name: 'a read at a replica joins a query in flight',
    rule: 'R33',
    hunt: 'search: a spare is read while its feed and its answers are late',
    edits: [
      {
        file: 'chain/protocol/reads/replica-reads.ts',
        find: 'return replica.sent + 1;',
        put: 'return replica.sent + (awaitsAnswer(replica) ? 0 : 1);',
      },
    ],
  },
  {
    name: 'a replica waits by revision',
    rule: 'R33',
    hunt: 'search: a spare is read after an entry that raises no revision',
    edits: [
      {
        file: 'chain/protocol/reads/replica-reads.ts',
        find: "{ $case: 'replicaAnswer', value: { nonce, watermark } }",
        put: "{ $case: 'replicaAnswer', value: { nonce, watermark: { ...watermark, index: ledger.committedRevision } } }",
      },
      {
        file: 'chain/protocol/reads/replica-reads.ts',
        find: `watermark.index <= ledger.watermark.index &&
    holds(ledger.epochRanges, watermark);`,
        put: 'watermark.index <= ledger.committedRevision && holds !== undefined;',
      },
    ],
  },
  {
    name: 'a member answers a replica before its staged entries are committed',
    rule: 'R33',
    hunt: 'search: a spare asks a member that is not the tail, and the chain is reordered',
    edits: [
      {
        file: 'chain/protocol/reads/replica-reads.ts',
        find: 'if (watermark.index < Math.min(through, ledger.last.index)) return',
        put: 'if (through < 0) return',
      },
    ],
  },
  {
    name: 'a short view commits',
    rule: 'C2',
    hunt: 'search: a view gets short while a write is under way, and any eligible store goes on',
    edits: [
      { file: 'chain/protocol/writes/write.ts', find: 'if (isShort(active)) return;', put: '' },
    ],
  },
  {
    name: 'a short view serves strong reads',
    rule: 'C3',
    hunt: 'search: the member of a short view is cut off, and the others go on without it',
    edits: [
      {
        file: 'chain/protocol/reads/read-lease.ts',
        find: 'isShort(state.active) || isShort(state.seen)',
        put: 'state.removed',
      },
    ],
  },
  {
    name: 'a second short view forgets who is eligible',
    rule: 'C4',
    hunt: 'search: five servers pass through short views, and eligible stores join each other',
    edits: [
      {
        file: 'coordinator/registry/min-copies.ts',
        find: '...(before.eligible?.stores ?? []), ',
        put: '',
      },
    ],
  },
];
