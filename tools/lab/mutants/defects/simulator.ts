/* Defects that the simulator finds. */
import type { Mutant } from './mutant.js';

export const simulated: readonly Mutant[] = [
  {
    name: 'silent members are removed with nobody heard',
    rule: 'R10, R13',
    hunt: 'simulate: keepsPlaces',
    edits: [
      {
        file: 'coordinator/detector/evictions.ts',
        find: "if (!isOutlived(facts, member) && cause !== 'unready') continue;",
        put: '',
      },
    ],
  },
  {
    name: 'who is refused goes though nobody has outlived it',
    rule: 'R10, R13',
    hunt: 'simulate: keepsPlaces',
    edits: [
      {
        file: 'coordinator/detector/last-copy.ts',
        find: ' && facts.state.probes.isThereSince(m, goneSince)',
        put: '',
      },
    ],
  },
  {
    name: 'a snapshot leaves out what requests have come to',
    rule: 'R12, R17',
    hunt: 'provoke: snapshot resumed',
    edits: [
      {
        file: 'chain/store/base-builder.ts',
        find: 'commitThrough(this.#ledger, block.end, this.#changes);',
        put: 'commitThrough(this.#ledger, block.end);',
      },
    ],
  },
  {
    name: 'a drain makes the view short',
    rule: 'R16, C5',
    hunt: 'provoke: drained',
    edits: [
      {
        file: 'coordinator/registry/decision.ts',
        find: 'length >= minCopies ||',
        put: 'length >= 1 ||',
      },
    ],
  },
  {
    name: 'a snapshot is whole before its last chunk',
    rule: 'R17',
    hunt: 'provoke: snapshot broken off',
    edits: [
      {
        file: 'chain/protocol/compaction/snapshot.ts',
        find: 'if (chunk.last) turn',
        put: 'if (chunk.sequence + 1 === Math.max(1, install.chunks - 1)) turn',
      },
    ],
  },
  {
    name: 'states are compared at two entries',
    rule: 'R18',
    hunt: 'provoke: states compared amid writes',
    edits: [
      {
        file: 'chain/store/state-scan.ts',
        find: 'hashChunk(this.#log, own.chunk, theirs.at, theirs.to)',
        put: 'hashChunk(this.#log, own.chunk, own.chunk.range.through, theirs.to)',
      },
    ],
  },
  {
    name: 'the deletion of an absent key raises the revision',
    rule: 'R19',
    hunt: 'provoke: dirty read',
    edits: [
      {
        file: 'model/operations/records.ts',
        find: 'return changesData(record) ? revision + 1 : revision;',
        put: 'return changesData(record) || writesOf(record).length > 0 ? revision + 1 : revision;',
      },
    ],
  },
  {
    name: 'a list that ends at its limit promises more keys',
    rule: 'R20',
    hunt: 'provoke: dirty read',
    edits: [
      {
        file: 'api/etcd/range.ts',
        find: 'const more = limit > 0 && withinBounds > limit;',
        put: 'const more = limit > 0 && withinBounds >= limit;',
      },
    ],
  },
  {
    name: 'a range shows objects that are newer than its state',
    rule: 'R20',
    hunt: 'provoke: dirty read',
    edits: [
      {
        file: 'chain/store/key-index.ts',
        find: 'if (version.revision <= revision) return',
        put: 'if (version.revision <= revision + 1) return',
      },
    ],
  },
  {
    name: 'a sweep deletes versions that history needs',
    rule: 'R20',
    hunt: 'provoke: history compacted',
    edits: [
      {
        file: 'chain/store/compaction.ts',
        find: 'versions.sweep(start.index)',
        put: 'versions.sweep(this.#throttle.ledger.watermark.index)',
      },
    ],
  },
  {
    name: 'a put of etcd names the revision before it',
    rule: 'R21',
    hunt: 'provoke: written through etcd',
    edits: [
      {
        file: 'api/etcd/writes.ts',
        find: 'return { header: call.header(revision), prevKv: undefined };',
        put: 'return { header: call.header(revision - 1), prevKv: undefined };',
      },
    ],
  },
  {
    name: 'gets that share a wait are answered before it',
    rule: 'R21',
    hunt: 'provoke: dirty read',
    edits: [
      {
        file: 'proxy/runtime.ts',
        find: 'return this.#waits.add(asked, edge);',
        put: 'return Promise.resolve(this.#readNear(asked, edge, 0, 1) as OperationResult);',
      },
    ],
  },
  {
    name: 'a linearizable range is read like a serializable one',
    rule: 'R21',
    hunt: 'provoke: dirty read',
    edits: [
      {
        file: 'api/etcd/range.ts',
        find: 'if (!request.serializable) return answer(call, request, {});',
        put: 'if (!request.serializable) return answer(call, request, { local: true });',
      },
    ],
  },
  {
    name: 'a transaction of etcd always says that it has succeeded',
    rule: 'R22',
    hunt: 'provoke: server stopped in order',
    edits: [
      {
        file: 'api/etcd/txn.ts',
        find: '{ header: headerOf(call, revision, how), succeeded, responses };',
        put: '{ header: headerOf(call, revision, how), succeeded: true, responses };',
      },
    ],
  },
  {
    name: 'a transaction of etcd loses its comparisons',
    rule: 'R22',
    hunt: 'provoke: server stopped in order',
    edits: [
      {
        file: 'api/etcd/txn.ts',
        find: 'compare: request.compare.map(conditionOf),',
        put: 'compare: [],',
      },
    ],
  },
  {
    name: 'a comparison looks at committed objects alone',
    rule: 'R22',
    hunt: 'provoke: dirty read',
    edits: [
      {
        file: 'chain/protocol/writes/draft.ts',
        find: 'has: (name) => ledger.dirty.has(name),',
        put: 'has: () => false,',
      },
    ],
  },
  {
    name: 'a compaction ends a watch that waits for room on its stream',
    rule: 'R24',
    hunt: 'simulate: watchForLong',
    edits: [
      {
        file: 'chain/watches/watches.ts',
        find: '(watch.hasBegun || watch.isResumed)',
        put: 'watch.isResumed',
      },
    ],
  },
  {
    name: 'a watch hears of staged entries',
    rule: 'R24',
    hunt: 'provoke: lease expired',
    edits: [
      {
        file: 'chain/watches/feed.ts',
        find: 'return this.#after.index < Math.min(watermark.index, synced.index);',
        put: 'return this.#after.index < Math.max(watermark.index, synced.index);',
      },
      {
        file: 'chain/watches/feed.ts',
        find: "assert(block.end.index <= watermark.index, 'watches hear of committed entries only');",
        put: 'void watermark;',
      },
    ],
  },
  {
    name: 'a recovery uses lost revisions again',
    rule: 'R27, R36',
    hunt: 'provoke: quorum recovered',
    edits: [{ file: 'server/recovery-plan.ts', find: 'recoveredEpoch: epoch,', put: '' }],
  },
  {
    name: 'a call of etcd loses its token',
    rule: 'R28',
    hunt: 'provoke: server stopped in order',
    edits: [
      {
        file: 'api/etcd/call.ts',
        find: 'new EtcdCall(context, origin.token,',
        put: 'new EtcdCall(context, undefined,',
      },
    ],
  },
  {
    name: 'a watch that goes on at another node needs a fresh token',
    rule: 'R29',
    hunt: 'simulate: watchForLong',
    edits: [
      {
        file: 'chain/watches/watches.ts',
        find: 'this.#options.tickets.keep(token);',
        put: 'void token;',
      },
      { file: 'chain/watches/watches.ts', find: 'needs, isResumed);', put: 'needs, false);' },
    ],
  },
  {
    name: 'progress of a stream overtakes the events of a watch that began after the request',
    rule: 'R30',
    hunt: 'simulate: watchUnderFaults',
    edits: [
      {
        file: 'api/etcd/stream-progress.ts',
        find: 'highest = Math.min(highest, position);',
        put: 'highest = Math.min(highest, Math.max(position, round.newest));',
      },
    ],
  },
  {
    name: 'deletions are refused on a full disk',
    rule: 'R31',
    hunt: 'simulate: fillsAndEmpties',
    edits: [
      { file: 'chain/protocol/writes/space.ts', find: 'if (!grows) return undefined;', put: '' },
    ],
  },
  {
    name: 'a head measures a prefix without its staged writes',
    rule: 'Q3',
    hunt: 'provoke: refused by a quota',
    edits: [
      {
        file: 'chain/protocol/writes/quota-check.ts',
        find: 'this.#state.ledger.dirty.keys(), ',
        put: '',
      },
    ],
  },
  {
    name: 'a head refuses by its charges, without measuring again',
    rule: 'Q3',
    hunt: 'provoke: refused by a quota',
    edits: [
      {
        file: 'chain/protocol/writes/quota-check.ts',
        find: 'if (charged?.round !== credits.round)',
        put: 'if (charged === undefined)',
      },
    ],
  },
  {
    name: 'new keys get the margin of existing ones',
    rule: 'Q4',
    hunt: 'provoke: refused by a quota',
    edits: [
      {
        file: 'chain/protocol/writes/quota-limits.ts',
        find: 'addsKeys ? maxBytes : Math.floor',
        put: 'Math.floor',
      },
    ],
  },
  {
    name: 'the space alarm never ends',
    rule: 'R31',
    hunt: 'simulate: fillsAndEmpties',
    edits: [
      {
        file: 'chain/protocol/writes/space.ts',
        find: 'now - before.since < alarmMsMin',
        put: 'now >= before.since',
      },
    ],
  },
  {
    name: 'staged blocks are shipped',
    rule: 'R37',
    hunt: 'provoke: restored from the archived log',
    edits: [
      {
        file: 'copy/archive/shipper.ts',
        find: 'if (block.end.index > this.#committed) break;',
        put: '',
      },
    ],
  },
  {
    name: 'half of the members are enough copies',
    rule: 'C1',
    hunt: 'provoke: short view',
    edits: [
      {
        file: 'coordinator/registry/min-copies.ts',
        find: 'Math.floor(members / 2) + 1',
        put: 'Math.floor(members / 2)',
      },
    ],
  },
  {
    name: 'a witness counts as a copy',
    rule: 'V1, V2',
    hunt: 'provoke: sorted by zone',
    edits: [
      {
        file: 'coordinator/registry/min-copies.ts',
        find: 'Math.max(2, Math.ceil(members / 2))',
        put: 'Math.ceil(members / 2) + 1',
      },
    ],
  },
  {
    name: 'a leaving member gets no stand-in',
    rule: 'V3',
    hunt: 'provoke: spare joined before a member left',
    edits: [{ file: 'coordinator/detector/leavers.ts', find: 'm.leaving !== true && ', put: '' }],
  },
  {
    name: 'the envelope lacks the author',
    rule: 'A1',
    hunt: 'provoke: dirty read',
    edits: [
      {
        file: 'chain/protocol/writes/draft.ts',
        find: 'author: write.author,',
        put: 'author: undefined,',
      },
    ],
  },
  {
    name: 'the second in the queue gets the lock, too',
    rule: 'one holder of a lock',
    hunt: 'provoke: lock held',
    edits: [
      {
        file: 'model/locks/place.ts',
        find: 'if (nearest.length < holders) return;',
        put: 'if (nearest.length <= holders) return;',
      },
    ],
  },
  {
    name: 'term and vote are not synced',
    rule: 'Raft figure 2, B3',
    hunt: 'provoke: short view',
    edits: [
      {
        file: 'raft/durable-record.ts',
        find: 'records.write(recordVote(event.term, event.vote), { sync: true });',
        put: 'void recordVote;',
      },
    ],
  },
];
