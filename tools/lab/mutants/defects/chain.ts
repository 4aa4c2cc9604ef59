import { type Mutant, one } from './mutant.js';

const comparison: readonly Mutant[] = [
  one(
    'states are compared at two entries',
    'R18',
    'chain/store/state-scan.ts',
    'hashChunk(this.#log, own.chunk, theirs.at, theirs.to)',
    'hashChunk(this.#log, own.chunk, own.chunk.range.through, theirs.to)',
  ),
  one(
    'what was read is not brought to the entry that is agreed on',
    'R18',
    'chain/store/state-scan.ts',
    'if (blocks.length > 0) replay.commit(at);',
    'ledger.watermark = at;',
  ),
  one(
    'a difference is not seen',
    'R18',
    'chain/protocol/compare.ts',
    'const isEqual = own.hash === theirs.hash;',
    "const isEqual = own.hash !== '';",
  ),
  one(
    'a store that is found damaged is emptied at once, be it the last one',
    'R18',
    'chain/protocol/compare.ts',
    "  turn.emit({ type: 'DamageFound', damage: { what, outlier: '' } });",
    `  turn.emit({ type: 'Removed' });
  turn.effect({ type: 'stop', wipe: true, why: what });`,
  ),
  one(
    'a damaged member that was taken out keeps its store',
    'R18',
    'chain/protocol/activation.ts',
    'const wipe = isStrange || isDamaged(state);',
    'const wipe = isStrange || (isDamaged(state) && state.removed && state.seen === undefined);',
  ),
];

export const chain: readonly Mutant[] = [
  one(
    'a client whose session is about to end is let in again',
    'R12',
    'chain/protocol/write.ts',
    'if (ledger.expired.has(client) || ledger.expiring.has(client)) {',
    'if (ledger.expired.has(client)) {',
  ),
  one(
    'a link that worked once is trusted for ever',
    'R13',
    'chain/protocol/report.ts',
    'if (predecessor !== undefined && (up?.heard !== true || up.beats)) {',
    'if (predecessor !== undefined && up?.heard !== true) {',
  ),
  ...comparison,
  one(
    'a restart keeps its place',
    'R5, R11',
    'log/data-folder.ts',
    'const incarnation = Math.max(least, Math.floor(wallMs));',
    'const incarnation = Math.max(this.#identity.incarnation, 1, 0 * least, 0 * wallMs);',
  ),
  one(
    'a removed node goes on answering',
    'R2',
    'chain/protocol/read-lease.ts',
    `    !state.removed &&
    state.active !== undefined &&`,
    '    state.active !== undefined &&',
  ),
  {
    name: 'promises are granted by the view that is active',
    rule: 'R2, mutant 8: a livelock',
    edits: [
      {
        file: 'chain/protocol/promise.ts',
        find: 'if (seen === undefined || state.removed || !servesIn(seen, from)) return;',
        put: 'if (seen === undefined || state.removed || !servesIn(state.active ?? seen, from)) return;',
      },
      {
        file: 'chain/protocol/promise.ts',
        find: '  const member = memberOf(seen, from);\n  if (member === undefined) return;\n  if (readLeaseMs',
        put: '  const member = memberOf(state.active ?? seen, from);\n  if (member === undefined) return;\n  if (readLeaseMs',
      },
    ],
  },
  one(
    'a promise is owed only to members of the view that is left',
    'R3, mutant 9',
    'chain/protocol/promise.ts',
    'if (until <= last || servesIn(view, name) || state.stopped.has(key)) continue;',
    `if (until <= last || servesIn(view, name) || state.stopped.has(key)) continue;
    if (state.active === undefined || !servesIn(state.active, name)) continue;`,
  ),
  one(
    'a newer process on another store proves that the old one is gone',
    'R3, mutant 10',
    'chain/protocol/promise.ts',
    '(m) => m.id === name.id && m.incarnation > name.incarnation && equalBytes(m.storeId, old),',
    '(m) => m.id === name.id && m.incarnation > name.incarnation && equalBytes(old, old),',
  ),
  one(
    'a stop is confirmed by a node that has not seen its removal',
    'R3, mutant 10',
    'chain/protocol/core.ts',
    "    case 'promiseRequest':\n",
    `    case 'promiseRequest':
      if (state.active?.members.some((m) => m.id === state.self.id && m.state > 1) === true) {
        const seenEpoch = state.seen?.epoch ?? 0;
        const to = { ...from, address: everyoneIn(state.active).find((m) => m.id === from.id)?.address ?? '' };
        turn.effect({
          type: 'say',
          to,
          message: { header: headerTo(state, to), message: { $case: 'stopped', value: { seenEpoch } } },
        });
      }
`,
  ),
  one(
    'promises are not waited out',
    'R3',
    'chain/protocol/activation.ts',
    'if (owesAgainst(state, seen, now)) return;',
    'void owesAgainst;',
  ),
  one(
    'a read lease counts from the answer',
    'R4',
    'chain/protocol/promise.ts',
    'const until = nonce / 1000 + state.timing.readLeaseMs;',
    'const until = now + state.timing.readLeaseMs;',
  ),
  one(
    'a promise is not kept for as long as it is relied on',
    'R4, invariant 10',
    'chain/protocol/promise.ts',
    'const until = now + promiseMs(readLeaseMs, state.timing.drift);',
    'const until = now + promiseMs(readLeaseMs / 2, state.timing.drift);',
  ),
  one(
    "reads need the tail's promise alone",
    'R4',
    'chain/protocol/read-lease.ts',
    '.filter((m) => !sameName(m, self) && countsIn(active, m) && countsIn(seen, m))',
    '.filter((m) => !sameName(m, self) && countsIn(active, m) && countsIn(seen, m) && m === active.members.at(-1))',
  ),
  one(
    'a JOINING member is not among those whose promise is needed',
    'R4, R9, mutant 5',
    'chain/protocol/read-lease.ts',
    '.filter((m) => !sameName(m, self) && countsIn(active, m) && countsIn(seen, m))',
    '.filter((m) => !sameName(m, self) && servesIn(active, m) && countsIn(seen, m))',
  ),
  one(
    'the read lease is looked at with the time of the last tick',
    'R4, mutant 12',
    'chain/protocol/core.ts',
    'onReadsReceived(turn, input.reads, input.now);',
    'onReadsReceived(turn, input.reads, state.lastTick?.now ?? input.now);',
  ),
  one(
    'no wait after a start',
    'R5, mutant 7',
    'chain/protocol/activation.ts',
    'if (servesIn(seen, state.self) && now < state.bootWaitUntil) return;',
    'void servesIn;',
  ),
  one(
    'the follower resumes by revision alone',
    'R6, mutant 17',
    'chain/protocol/retention.ts',
    'const common = ends.find((end) => holds(ledger.epochRanges, end));',
    'const common = ends.find((end) => end.index <= ledger.last.index);',
  ),
  one(
    'a divergent suffix is not cut',
    'R6',
    'chain/protocol/upstream.ts',
    'if (!sameEntry(common, ledger.last)) {',
    'if (!sameEntry(common, ledger.last) && ledger.last.index < 0) {',
  ),
  one(
    'a watermark is applied before the log is reconciled',
    'R6, mutant 18',
    'chain/protocol/upstream.ts',
    '  if (!up.reconciled) {\n    const { snapshot } = message;',
    `  if (message.watermark !== undefined && message.watermark.index <= state.ledger.last.index) {
    commitThroughKnown(turn, idAt(state.ledger.epochRanges, message.watermark.index), now);
  }
  if (!up.reconciled) {
    const { snapshot } = message;`,
  ),
  one(
    'a snapshot is put over what was there',
    'R17, mutant 19',
    'chain/store/install.ts',
    'for (const range of stateRanges) {',
    'for (const range of stateRanges.slice(0, 0)) {',
  ),
  one(
    'a snapshot leaves out what requests have come to',
    'R12, R17',
    'chain/store/compaction.ts',
    'commitThrough(folded, block.end, changes);',
    'commitThrough(folded, block.end);',
  ),
  one(
    'a store does not say that it holds a part of a snapshot',
    'R10, R17, mutant 19',
    'chain/store/install.ts',
    'put(incompleteKey, EntryId.encode(entryOf(base)).finish())',
    'del(incompleteKey)',
  ),
  {
    name: 'a store that holds a part of a snapshot goes on after a restart',
    rule: 'R17, mutant 19',
    edits: [
      {
        file: 'chain/store/open-store.ts',
        find: 'if ((await engine.get(incompleteKey).catch(leaveDamage)) !== undefined) {',
        put: 'if ((await engine.get(incompleteKey).catch(leaveDamage)) === noBytes) {',
      },
      // `remember` looks for the part once more.
      {
        file: 'chain/store/node-store.ts',
        find: 'if ((await log.get(incompleteKey)) !== undefined) {',
        put: 'if (((await log.get(incompleteKey)) as unknown) === log) {',
      },
    ],
  },
  one(
    'the log is dropped through a base that was not stored',
    'R17',
    'chain/store/compaction.ts',
    'log.record(records, { sync: true });',
    'void records;',
  ),
  one(
    'a snapshot is whole before its last chunk',
    'R17',
    'chain/protocol/snapshot.ts',
    'if (chunk.sequence + 1 === install.chunks) {',
    'if (chunk.sequence + 1 === Math.max(1, install.chunks - 1)) {',
  ),
  one(
    'links and what they said outlive their view',
    'R6, R7: a watermark taken from a dead view',
    'chain/protocol/evolve.ts',
    `  if (state.up?.isSpare !== true) state.up = undefined;
  state.down = undefined;`,
    '',
  ),
  one(
    'a node feeds its successor before it is reconciled itself',
    'R7',
    'chain/protocol/downstream.ts',
    'return isHead(active, state.self) || state.up?.reconciled === true;',
    'return true;',
  ),
  one(
    'a new tail has authority as soon as it is active',
    'R7, mutant 3',
    'chain/protocol/activation.ts',
    `  if (isHead(view, state.self)) {
    // The head's token is its activation (R7).
    if (isTail(view, state.self)) takeToken(turn);`,
    `  if (isTail(view, state.self)) takeToken(turn);
  commitWhatMay(turn, now);
  if (isHead(view, state.self)) {`,
  ),
  one(
    'authority outlives the place at the tail',
    'R8',
    'chain/protocol/evolve.ts',
    'state.authority = state.authority && isTail(view, state.self);',
    'void isTail;',
  ),
  one(
    'commits do not wait for a JOINING member',
    'R9, mutant 4',
    'chain/protocol/write.ts',
    'if (joining !== undefined) {',
    'if (joining !== undefined && limit.index < 0) {',
  ),
  one(
    'promotion before catch-up',
    'R9',
    'chain/protocol/report.ts',
    'const complete = down.acked.index >= ledger.watermark.index;',
    'const complete = down.acked.index >= 0;',
  ),
  one(
    'the tail commits what is not on its disk',
    'R11, mutant 13',
    'chain/protocol/synced.ts',
    'return up.syncedThrough.index < ledger.synced.index ? up.syncedThrough : ledger.synced;',
    'return up.syncedThrough.index < ledger.last.index ? up.syncedThrough : ledger.last;',
  ),
  one(
    'the tail commits what those before it have not synced',
    'R11, mutant 13',
    'chain/protocol/write.ts',
    'let limit = syncedThrough(state);',
    'let limit = ledger.synced;',
  ),
  one(
    'the head acknowledges what it has staged',
    'R15: acknowledge before the tail',
    'chain/protocol/draft.ts',
    'waitFor(this.#state, id, evaluated, write.token);',
    `const outcome = { index: id.index, revision: id.index, generation: id.generation, existed: false };
      turn.effect({
        type: 'answerWrite',
        token: write.token,
        answer: { type: 'committed', outcome, evaluated, epoch: 1, watermark: 0 },
      });`,
  ),
  one(
    'a dirty read answers the staged version without asking',
    'R14, CRAQ §2.3',
    'chain/protocol/read.ts',
    `    parkDirty(turn, read);
    return;`,
    `    const newest = read.keys.map(({ key }, i) => {
      const staged = dirty.get(toMapKey(key))?.at(-1);
      return staged === undefined ? read.stored[i] : objectOf(staged);
    });
    answerFound(turn, read, newest, false);
    return;`,
  ),
  one(
    'a dirty read answers the last committed version without asking',
    'R14, CRAQ §2.3',
    'chain/protocol/read.ts',
    `    parkDirty(turn, read);
    return;`,
    `    answerFound(turn, read, read.stored, false);
    return;`,
  ),
  one(
    'a dirty read joins the query in flight',
    'R14, mutant 1',
    'chain/protocol/read.ts',
    '  else parked.push(waiting);',
    `  else if (turn.state.waiting.query !== undefined) {
    (turn.state.waiting.query.covers as ParkedRead[]).push(waiting);
  } else parked.push(waiting);`,
  ),
  {
    name: 'neither the tail nor the reader looks at its read lease for a dirty read',
    rule: 'R14: either is enough, given the token (trace a2)',
    edits: [
      {
        file: 'chain/protocol/read.ts',
        find: 'if (active === undefined || !hasReadLease(state, now)) return;',
        put: 'if (active === undefined || state.removed) return;',
      },
      {
        file: 'chain/protocol/read.ts',
        find: 'if (current && state.authority && hasReadLease(state, now)) {',
        put: 'if (current && state.authority) {',
      },
      {
        file: 'chain/protocol/read.ts',
        find: 'if (state.active?.epoch !== query.epoch || epoch !== query.epoch || !hasReadLease(state, now)) {',
        put: 'if (state.active?.epoch !== query.epoch || epoch !== query.epoch) {',
      },
      {
        file: 'chain/protocol/read.ts',
        find: `  if (!hasReadLease(state, now)) {
    parkForReadLease(turn, read);`,
        put: `  if (!hasReadLease(state, now) && read.floor === undefined && !read.keys.some(({ key }) => state.ledger.dirty.has(toMapKey(key)))) {
    parkForReadLease(turn, read);`,
      },
    ],
  },
  one(
    'a node names the revision of its own watermark as the newest one',
    'R21',
    'chain/protocol/read.ts',
    'return withRevision && revision > committedRevision;',
    'return withRevision && revision < committedRevision;',
  ),
  one(
    'a range does not wait for the entries on their way',
    'R20',
    'chain/protocol/replica-reads.ts',
    '(state.authority ? ledger.watermark : ledger.last).index',
    'ledger.watermark.index',
  ),
  one(
    'a range needs no read lease',
    'R20, R4',
    'chain/protocol/replica-reads.ts',
    'if (!hasReadLease(state, now)) return undefined;',
    '',
  ),
  one(
    'a local read shows staged data',
    'R20',
    'chain/protocol/read.ts',
    'answerFound(turn, read, read.stored, false);',
    `{
    const found = read.keys.map(({ key }, i) => {
      const staged = turn.state.ledger.dirty.get(toMapKey(key))?.at(-1);
      return staged === undefined ? read.stored[i] : objectOf(staged);
    });
    answerFound(turn, read, found, false);
  }`,
  ),
  one(
    'a node without a copy of the data answers local reads',
    'R17, R20',
    'chain/protocol/local-read.ts',
    'ledger.watermark.index > 0',
    'ledger.watermark.index >= 0',
  ),
  one(
    'a range shows objects that are newer than its state',
    'R20',
    'chain/store/key-index.ts',
    'while (rows.revision.of(row) > revision) row = rows.previous.of(row);',
    'while (rows.revision.of(row) > revision + 1) row = rows.previous.of(row);',
  ),
  {
    name: 'a state from before history begins is answered',
    rule: 'R20: compaction',
    edits: [
      {
        file: 'chain/protocol/states.ts',
        find: 'if (at < oldestReadable(state, isHeld)) {',
        put: 'if (at < 0) {',
      },
      {
        file: 'chain/requests/state-reads.ts',
        find: 'if (oldestReadable(state, read.isHeld) > revision) throw compacted(revision);',
        put: '',
      },
    ],
  },
  one(
    'a deletion leaves no version record',
    'R20',
    'chain/store/version-record.ts',
    'if (!write.isChange) continue;',
    'if (write.value === undefined) continue;',
  ),
  one(
    'a sweep deletes versions that history needs',
    'R20',
    'chain/store/compaction.ts',
    'versions.sweep(start.index)',
    'versions.sweep(this.#ledger.watermark.index)',
  ),
  one(
    'the log that a joining member needs is dropped',
    'R17, R9',
    'chain/protocol/retention.ts',
    'if (fed !== undefined) {',
    'if (fed !== undefined && state.removed) {',
  ),
  one(
    'the tail answers queries without authority and without a read lease',
    'R14, mutant 2',
    'chain/protocol/read.ts',
    'if (current && state.authority && hasReadLease(state, now)) {',
    'if (current) {',
  ),
  one(
    'a staged write is forgotten when the view changes',
    'R7, CRAQ §2.5',
    'chain/protocol/activation.ts',
    "  turn.emit({ type: 'Activated', view, now });",
    `  turn.emit({ type: 'Activated', view, now });
  const { ledger } = state;
  if (ledger.last.index > ledger.watermark.index) {
    turn.emit({ type: 'SuffixCut', after: ledger.watermark });
  }`,
  ),
  one(
    'a peer may show a view of another lineage',
    'R1',
    'chain/protocol/views.ts',
    'seen.lineage === view.lineage &&',
    'seen.lineage <= view.lineage &&',
  ),
  one(
    'an overdue query to the tail is given up',
    'R14',
    'chain/protocol/read.ts',
    'state.waiting.query = { ...query, covers, sentAt: now };\n  sendQuery(turn, tail, query.nonce);',
    'void covers;\n  dropQuery(turn);',
  ),
  one(
    'a request id may be used again for another operation',
    'R12',
    'chain/protocol/write.ts',
    'if (fingerprint !== 0 && fingerprint !== fingerprintOf(write.asked)) {',
    'if (fingerprint === 0 && fingerprint !== fingerprintOf(write.asked)) {',
  ),
  one(
    'a retry is answered from a staged record',
    'R12, mutant 15',
    'chain/protocol/write.ts',
    '    waitFor(state, staged, evaluatedEarlier(write.asked), write.token);\n    return true;',
    `    const early = { index: staged.index, revision: staged.index, generation: staged.generation, existed: false };
    turn.effect({
      type: 'answerWrite',
      token: write.token,
      answer: {
        type: 'committed',
        outcome: early,
        evaluated: evaluatedEarlier(write.asked),
        ...servedBy(state),
      },
    });
    return true;`,
  ),
  one(
    'a repeated transaction is answered from the state after it',
    'R22',
    'chain/requests/write-answers.ts',
    'return existed ? revision - 1 : revision;',
    'return existed ? revision : revision - 0;',
  ),
  one(
    'a repeated transaction runs again',
    'R22, R12',
    'chain/protocol/write.ts',
    'if (session !== undefined && answerRepeated(turn, session, write)) return;',
    "const isKnown = session !== undefined && write.asked.$case !== 'txn';\n  if (isKnown && answerRepeated(turn, session, write)) return;",
  ),
  one(
    'a repeated transaction is answered from the present',
    'R22',
    'chain/requests/write-answers.ts',
    'await this.#past(revision,',
    'await this.#past(revision + Number.MAX_SAFE_INTEGER / 2,',
  ),
  one(
    'a failed comparison leaves no outcome',
    'R22: a late copy of the request may still run',
    'chain/protocol/draft.ts',
    'request: write.request,\n      trace',
    "request: record.$case === 'txn' && !record.value.succeeded ? undefined : write.request,\n      trace",
  ),
  one(
    'a comparison looks at committed objects alone',
    'R22',
    'chain/protocol/draft.ts',
    'has: (name) => ledger.dirty.has(name),',
    'has: () => false,',
  ),
  one(
    'a range within a transaction misses the writes on their way',
    'R22',
    'chain/protocol/draft.ts',
    'keys: () => ledger.dirty.keys(),',
    'keys: () => new Map<string, never>().keys(),',
  ),
  one(
    'the deletion of an absent key raises the revision',
    'R19',
    'data/records.ts',
    'return changesData(record) ? revision + 1 : revision;',
    'return changesData(record) || writesOf(record).length > 0 ? revision + 1 : revision;',
  ),
  one(
    'a transaction does not see the writes before it in its block',
    'R22',
    'chain/protocol/draft.ts',
    'new ChangedState(staged, this.#written, this.#deleted);',
    'new ChangedState(staged, new Map(), this.#deleted);',
  ),
  one(
    'a cut keeps the record of the request',
    'R12, invariant 8, mutant 14',
    'chain/ledger/fold.ts',
    '  session.staged.delete(envelope.request.seq);\n  const empty',
    '  const empty',
  ),
  one(
    'what a new link says first of the syncs above stays where it came',
    'R11',
    'chain/protocol/upstream.ts',
    'const before = syncedThrough(state).index;\n  if (!up.reconciled) {',
    'const before = up.reconciled ? syncedThrough(state).index : Number.POSITIVE_INFINITY;\n  if (!up.reconciled) {',
  ),
  one(
    'a staged request is not known at a new head',
    'R12',
    'chain/ledger/fold.ts',
    'sessionOf(ledger, client).staged.set(request.seq, { generation, index });',
    'sessionOf(ledger, client).staged.set(-1 - request.seq, { generation, index });',
  ),
  one(
    'a request that was answered long ago runs again',
    'R12, mutant 16',
    'chain/protocol/write.ts',
    'if (seq < session.answeredBelow) {',
    'if (seq < 0) {',
  ),
  one(
    'outcomes do not outlive a restart',
    'R12: a request record is missing after a return',
    'chain/store/node-store.ts',
    'session.outcomes.set(seq, outcome);',
    '',
  ),
  one(
    'a head that is removed says that nothing was applied',
    'R15',
    'chain/protocol/write.ts',
    "  reason: 'OUTCOME_UNKNOWN',\n  message: 'the node left",
    "  reason: 'NOT_HEAD',\n  message: 'the node left",
  ),
  one(
    'a write whose link was lost counts as not applied',
    'R15, client and proxy',
    'retry/retry.ts',
    "} else if (outcome.type === 'answered' || outcome.type === 'unsent') {",
    "} else if (outcome.type !== 'timedOut') {",
  ),
  one(
    'a view that was seen is not on the disk',
    'R1',
    'chain/store/node-log.ts',
    'this.#log.record([...recordSeen(view), ...served], { sync: true });',
    'void [recordSeen, served];',
  ),
  {
    name: 'a watch hears of staged entries',
    rule: 'R24',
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
  one(
    'a node that is behind begins a watch at its own watermark',
    'R24',
    'chain/watches/watches.ts',
    'if (watch.next === 0) watch.next = ledger.committedRevision + 1;',
    'if (watch.next === 0 || watch.next > ledger.committedRevision) watch.next = ledger.committedRevision + 1;',
  ),
  one(
    'progress names revisions that a watch has not reached',
    'R24',
    'chain/watches/watches.ts',
    'if (next > revision + 1) continue;',
    'void next;',
  ),
  one(
    'a watch from before the beginning of history begins later, without a word',
    'R24',
    'chain/watches/watches.ts',
    'if (next === 0 || next >= first) return undefined;',
    'if (next > 0) watch.next = Math.max(next, first); if (first >= 0) return undefined;',
  ),
  one(
    'the reader of a watch begins after a staged entry',
    'R24',
    'chain/watches/watches.ts',
    'this.#feed(ledger.watermark, ledger.committedRevision);',
    'this.#feed(ledger.last, ledger.committedRevision);',
  ),
  one(
    'a node that was cut off keeps its watches',
    'R24',
    'chain/watches/watches.ts',
    'return now - this.#leasedAt > state.timing.readLeaseMs;',
    'return now - this.#leasedAt > Number.MAX_VALUE;',
  ),
  one(
    'a node that was cut off begins a watch from now on',
    'R24',
    'chain/watches/watches.ts',
    'if (!isPast && this.#replaying.has(watch.reader)) return;',
    'void isPast;',
  ),
  one(
    'a head that was removed renews leases',
    'R25',
    'chain/protocol/leases.ts',
    'return hasReadLease(state, now) && state.ledger',
    'return (hasReadLease(state, now) || now > 0) && state.ledger',
  ),
  one(
    'a lease is renewed while its end is staged',
    'R25',
    'chain/protocol/leases.ts',
    'if (staged.has(id)) return false;',
    'void staged;',
  ),
  one(
    'the head counts the time of a lease as if its clock were right',
    'R25',
    'chain/protocol/leases.ts',
    'return promiseMs(ttlSeconds * 1_000, timing.drift);',
    'return promiseMs(ttlSeconds * 1_000, 0 * timing.drift);',
  ),
  one(
    'the end of a lease forgets the keys that are staged',
    'R25',
    'chain/ledger/leases.ts',
    '...(attaching.get(id) ?? [])]);',
    '...(attaching.get(id)?.slice(0, 0) ?? [])]);',
  ),
  one(
    'the end of a lease takes keys that have left it',
    'R25',
    'chain/ledger/leases.ts',
    'if (newest?.lease !== id) return [];',
    'if (newest === undefined) return [];',
  ),
  one(
    'a new head counts the time of leases from its activation',
    'R26',
    'chain/protocol/leases.ts',
    'return hasReadLease(state, now) && state.ledger.watermark.generation === state.active?.epoch;',
    'return hasReadLease(state, now);',
  ),
  one(
    'a new head renews leases before its first commit',
    'R26',
    'chain/protocol/leases.ts',
    'if (!knowsLeases(state, now)) return false;',
    'if (!hasReadLease(state, now)) return false;',
  ),
  one(
    'a node that is the head again goes on with its old times of leases',
    'R26',
    'chain/protocol/evolve.ts',
    'leaseTimes.ends = new WeakMap();',
    'void leaseTimes;',
  ),
  one(
    'a new head waits for a write before it counts the time of leases',
    'R26',
    'chain/protocol/leases.ts',
    "appendOwn(turn, active, [{ $case: 'nothing', value: {} }], at);",
    'void at;',
  ),
  one(
    'a keepalive is answered before the checkpoint of its lease is cleared',
    'R26',
    'chain/protocol/leases.ts',
    'if (lease.checkpointMs !== undefined) return false;',
    'void lease;',
  ),
  one(
    'a new head gives a lease with a checkpoint its whole time',
    'R26',
    'chain/protocol/leases.ts',
    '(lease.checkpointMs ?? wholeMs)',
    'wholeMs',
  ),
  one(
    'the time of leases runs while the head can answer no keepalive',
    'R26',
    'chain/protocol/leases.ts',
    'return now - leaseTimes.stalledMs;',
    'return now - 0 * leaseTimes.stalledMs;',
  ),
  one(
    'checkpoints of leases outlast a loss of entries',
    'R27',
    'chain/ledger/leases.ts',
    'setCheckpoint(leases, id, undefined, changes);',
    'void id;',
  ),
  one(
    'the use of a token is not recorded',
    'R29',
    'chain/protocol/core.ts',
    'reportTokens(turn, input.uses);',
    'void reportTokens;',
  ),
  one(
    'a chain that lost entries gives their revisions again',
    'R27',
    'chain/protocol/activation.ts',
    'markLoss(turn, view);',
    'void markLoss;',
  ),
  one(
    'a resumed watch goes on across a leap',
    'R27',
    'chain/watches/watches.ts',
    'ledger.committedRevision - revision < entries;',
    'entries >= 0;',
  ),
  one(
    'a recovered node serves watches before its first entry is committed',
    'R27',
    'chain/watches/watches.ts',
    'if (isUpToDate(state, now) && !awaitsLossEntry(state)) this.#leasedAt = now;',
    'if (isUpToDate(state, now)) this.#leasedAt = now;',
  ),
];
