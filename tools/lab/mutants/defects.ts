/** One place in the source, and the text that a defect puts there. */
export interface Edit {
  /** Below src/. */
  readonly file: string;
  /** Found exactly once. */
  readonly find: string;
  readonly put: string;
}

/** A single defect that the checkers must find. Never built into the product: tools/lab/mutants patches a copy. */
export interface Mutant {
  readonly name: string;
  /** The rule or invariant that it breaks, or the known bug that it repeats. */
  readonly rule: string;
  readonly edits: readonly Edit[];
}

const one = (name: string, rule: string, file: string, find: string, put: string): Mutant => ({
  name,
  rule,
  edits: [{ file, find, put }],
});

const raft: readonly Mutant[] = [
  one(
    'an append that comes late cuts the entries after it',
    'Raft §5.3',
    'raft/replication.ts',
    'if (block === undefined) return;',
    `if (block === undefined) {
    const end = blocks.at(-1)?.end.index ?? log.last.index;
    if (end > state.commit && end < log.last.index) turn.emit({ type: 'SuffixCut', after: end });
    return;
  }`,
  ),
  one(
    'an entry of an earlier term is committed by counting',
    'Raft §5.4.2, B2',
    'raft/replication.ts',
    'if (index > state.commit && state.durable.log.termAt(index) === state.durable.term) {',
    'if (index > state.commit) {',
  ),
  one(
    'a vote leaves before it is on the disk',
    'Raft figure 2, B3',
    'raft/election.ts',
    '{ term: granted ? term : durable.term, afterSync: true },',
    '{ term: granted ? term : durable.term, afterSync: false },',
  ),
  one(
    'any term is believed',
    'Raft §5.1: terms are a counter that must not run out',
    'raft/core.ts',
    'if (term > durable.term + termLeapMax) return;',
    'void termLeapMax;',
  ),
  one(
    'a stranger may say that a member was removed',
    'B12',
    'raft/core.ts',
    'if (!currentGroup(durable).group.members.some(({ id }) => id === from)) return;',
    'void currentGroup;',
  ),
  one(
    'term and vote are not synced',
    'Raft figure 2, B3',
    'raft/durable-record.ts',
    'log.record(recordVote(event.term, event.vote), { sync: true });',
    'void recordVote;',
  ),
  one(
    'a leader counts itself before its own sync',
    'B4',
    'raft/replication.ts',
    'id === state.id ? state.synced : (state.progress.get(id)?.match ?? 0);',
    'id === state.id ? state.durable.log.last.index : (state.progress.get(id)?.match ?? 0);',
  ),
  one(
    'a step-down in the same term forgets the vote',
    'B5',
    'raft/election.ts',
    "if (term > state.durable.term) turn.emit({ type: 'TermVoted', term, vote: '' });",
    "turn.emit({ type: 'TermVoted', term, vote: '' });",
  ),
  one(
    'a write of an entry that was cut vouches for the one in its place',
    'B8',
    'raft/turn.ts',
    'for (const storing of state.storing) storing.through = Math.min(storing.through, after);',
    'void after;',
  ),
  one(
    'a follower commits what its leader committed, whether it has it or not',
    'B11',
    'raft/replication.ts',
    'commitThrough(turn, Math.min(request.commit, match));',
    'commitThrough(turn, Math.min(request.commit, log.last.index));',
  ),
  one(
    'an append is answered before it is on the disk',
    'Raft figure 2, B13',
    'raft/replication.ts',
    `value: { ...response, round: request.round } },
      { afterSync: true },`,
    `value: { ...response, round: request.round } },
      { afterSync: false },`,
  ),
  one(
    'a vote for whoever asks, however old its log',
    'Raft §5.4.1',
    'raft/election.ts',
    'const granted = free && isUpToDate(last, durable.log.last);',
    'const granted = free && isUpToDate(last, last);',
  ),
  one(
    'two votes in a term',
    'Raft §5.2',
    'raft/election.ts',
    ": durable.vote === from || (durable.vote === '' && state.leader === undefined);",
    ': state.leader === undefined;',
  ),
  one(
    'an append is taken without a look at the entry before it',
    'Raft §5.3',
    'raft/replication.ts',
    'if (log.termAt(previous.index) !== previous.generation) {',
    'if (log.termAt(previous.index) === undefined) {',
  ),
  one(
    'one member less than a majority commits',
    'Raft §5.3',
    'raft/group.ts',
    'return indexes[Math.floor(indexes.length / 2)] ?? 0;',
    'return indexes[Math.max(0, Math.floor(indexes.length / 2) - 1)] ?? 0;',
  ),
  one(
    'one vote less than a majority elects',
    'Raft §5.2',
    'raft/group.ts',
    'return voters.filter(holds).length * 2 > voters.length;',
    'return voters.filter(holds).length * 2 >= voters.length;',
  ),
  one(
    'a group is changed before an entry of the own term is committed',
    'B1',
    'raft/change.ts',
    "return !knowsCommits(state) || isPending || isBusy ? 'CHANGE_PENDING' : undefined;",
    "return isPending || isBusy ? 'CHANGE_PENDING' : undefined;",
  ),
  one(
    'a group is changed while another change is not committed',
    'thesis §4.1, B1',
    'raft/change.ts',
    'const isPending = currentGroup(state.durable).index > state.commit;',
    'const isPending = false;',
  ),
  one(
    'a candidate counts its own vote before it is on the disk',
    'Raft figure 2, B3',
    'raft/election.ts',
    'state.votes = new Map(preVote ? [[state.id, true]] : []);',
    'state.votes = new Map([[state.id, true]]);',
  ),
  one(
    'a leader answers reads before its first commit',
    'B6',
    'raft/reads.ts',
    'if (!knowsCommits(state)) {',
    'if (state.removed) {',
  ),
  one(
    'a read joins the round that is under way',
    'thesis §6.4, B6',
    'raft/reads.ts',
    'state.reads.push({ reader, index: state.commit, round: state.round + 1 });',
    'state.reads.push({ reader, index: state.commit, round: state.round });',
  ),
  one(
    'numbers of questions to the leader begin anew at a restart',
    'B6',
    'raft/core.ts',
    'return 1 + Math.floor(chance * 2 ** 32) * 2 ** 20;',
    'return 1 + 0 * chance;',
  ),
  one(
    'who answers a message of an older term confirms its round',
    'thesis §6.4, B6',
    'raft/core.ts',
    'const value = { accepted: false, match: 0, conflict: undefined, round: 0 };',
    'const value = { accepted: false, match: 0, conflict: undefined, round: body.value.round };',
  ),
  one(
    'who says that it lacks what it had is asked again at once',
    'B11',
    'raft/replication.ts',
    'if (conflict.generation === 0 && conflict.index <= progress.match) return;',
    '',
  ),
  one(
    'a member without a vote, as far as it knows, gives none',
    'B7',
    'raft/election.ts',
    'const granted = free && isUpToDate(last, durable.log.last);',
    'const granted =\n    free && isVoter(currentGroup(durable).group, state.id) && isUpToDate(last, durable.log.last);',
  ),
  one(
    'a snapshot cuts the entries behind it, though they match',
    'B9',
    'raft/state.ts',
    'if (keepsLog(state, snapshot)) return;',
    '',
  ),
  one(
    'a log that parts from a snapshot stays',
    'B9',
    'raft/state.ts',
    'return log.termAt(at.index) === at.generation;',
    'return log.termAt(at.index) !== undefined;',
  ),
  one(
    'a snapshot puts a member back behind what it has committed',
    'B9',
    'raft/snapshot.ts',
    'if (index > state.commit) {',
    'if (index > 0) {',
  ),
  one(
    'the log loses its beginning before the snapshot is on the disk',
    'B10',
    'raft/durable-record.ts',
    'log.record([recordSnapshot(event.snapshot)], { sync: true });\n      log.drop(state.log.base);',
    'log.drop(state.log.base);',
  ),
  one(
    'a follower that has caught up is fed snapshots for ever',
    'B11',
    'raft/progress.ts',
    "progress.mode = 'replicate';\n  progress.probed = false;",
    'progress.probed = false;',
  ),
  one(
    'a member whose removal is not committed stands for no election',
    'thesis §4.2.2, B12',
    'raft/election.ts',
    'return isVoter(currentGroup(durable).group, id) || isVoter(groupAt(durable, commit), id);',
    'return isVoter(currentGroup(durable).group, id) && isVoter(groupAt(durable, commit), id);',
  ),
  one(
    'an id that was removed is taken in again',
    'B12',
    'raft/change.ts',
    ': group.removed.includes(id)',
    ": group.removed.includes('')",
  ),
  one(
    'a learner counts for commits',
    'thesis §4.2.1',
    'raft/group.ts',
    'return members.filter(({ learner }) => !learner).map(({ id }) => id);',
    'return members.map(({ id }) => id);',
  ),
  one(
    'who has an empty folder hears the others before they have said that it is new',
    'decision 16, B14',
    'raft/core.ts',
    'if (!turn.state.unsure) onMessage(turn, input.message, input.blocks);',
    'onMessage(turn, input.message, input.blocks);',
  ),
  one(
    'who was admitted with an empty data directory votes again in a term that was led',
    'decision 16, B14',
    'raft/core.ts',
    "if (term > 0) turn.emit({ type: 'TermVoted', term, vote: state.id });",
    '',
  ),
  one(
    'a voter commits before it is in the log that it takes part',
    'decision 16, B14',
    'raft/replication.ts',
    'if (!isMajority(group, (id) => matchOf(id) >= index && isSeen(then, id))) return;',
    '',
  ),
  one(
    'a majority that says nothing of a founder is any of the others',
    'decision 16, B14',
    'raft/admission.ts',
    'const meetsMajorities = telling.length > founders.length - majority;',
    'const meetsMajorities = telling.length > 0;',
  ),
  one(
    'somebody new gets a vote though a founder was never heard',
    'decision 16, B14',
    'raft/change.ts',
    'return members.some(({ learner, seen }) => !learner && !seen);',
    'return members.some(({ learner, seen }) => !learner && !seen && false);',
  ),
  one(
    'a founder is taken for a new one by a group that was changed',
    'decision 16, B14',
    'raft/admission.ts',
    'return voters.length > 0 && !isSame;',
    'return voters.length > 0 && !isSame && false;',
  ),
  one(
    'a member that answers after the commit learns of it with the next heartbeat',
    'a proposal is applied everywhere at once',
    'raft/replication.ts',
    'sendAppend(turn, from, !response.accepted || lacksCommit)',
    'sendAppend(turn, from, !response.accepted && !lacksCommit)',
  ),
  one(
    'a member goes on with an older copy of its folder',
    'decision 18, B15',
    'raft/older-copy.ts',
    'if (isThere) return false;',
    'if (isThere || index > 0) return false;',
  ),
  one(
    'who is told to take over does so without what it lacks',
    'thesis §3.10',
    'raft/transfer.ts',
    'if (state.commit < last || state.progress.get(transfer.to)?.match !== last) return;',
    '',
  ),
];

const coordinator: readonly Mutant[] = [
  one(
    'living nodes of a starved machine are taken out after the usual silence',
    'R13: patience',
    'coordinator/detector/patience.ts',
    'return Math.min(patience * 2 ** lately, mostMs);',
    'return patience * 2 ** lately > mostMs ? detectionMs : detectionMs;',
  ),
  one(
    'a node of another cluster that was heard before the cluster began becomes a member',
    'a node has one cluster',
    'coordinator/detector/core.ts',
    'forgetStrangers(detector, view.clusterId);',
    'void forgetStrangers;',
  ),
  one(
    'a second process takes the name of a living node',
    'R13: a name has one process',
    'coordinator/detector/core.ts',
    "if (taken !== '') {",
    "if (taken === 'never') {",
  ),
  one(
    'an order is made on any view',
    'R16',
    'coordinator/registry/operator-changes.ts',
    `  if (serving.every((m, place) => m.id === ids[place])) return isSo;
  if (isStale(state, expectedEpoch)) return stale(state, expectedEpoch);`,
    '  if (serving.every((m, place) => m.id === ids[place])) return isSo;',
  ),
  {
    name: 'who is drained is taken in at once',
    rule: 'R16',
    edits: [
      {
        file: 'coordinator/registry/process-changes.ts',
        find: 'if (member.drained) return',
        put: 'if (member.incarnation < 0) return',
      },
      {
        file: 'coordinator/detector/detector.ts',
        find: '!member.drained &&',
        put: '',
      },
    ],
  },
  one(
    'an older copy of a store goes on alone',
    'R10, decision 20',
    'coordinator/detector/detector.ts',
    "olderCopy(this.#registry, this.#state, m) === '',",
    'olderCopy !== undefined,',
  ),
  one(
    'records are written that a coordinator would misread',
    'decision 19',
    'coordinator/detector/record-level.ts',
    'if (level.prepared === group) {',
    'if (group.length > 0) {',
  ),
  one(
    'a chain is recovered without members that nobody has named',
    'R10',
    'coordinator/registry/operator-changes.ts',
    'if (lost.some((each) => !lostIds.includes(each))) {',
    'if (lost.length === 0) {',
  ),
  {
    name: 'silent members are removed with nobody heard',
    rule: 'R10, mutant 20',
    edits: [
      {
        file: 'coordinator/detector/detector.ts',
        find: 'if (!this.#isServedSince(id, this.#now - this.#timing.detectionMs / 2)) return undefined;',
        put: 'void this.#isServedSince;',
      },
      {
        file: 'coordinator/detector/detector.ts',
        find: `    if (!this.#isServed) return undefined;
    let longest`,
        put: '    let longest',
      },
    ],
  },
  one(
    'a stream that has ended is evidence',
    'R13, decision 13',
    'coordinator/detector/probes.ts',
    'this.#of(process).hasEnded = true;',
    'Object.assign(this.#of(process), { hasEnded: true, refusedAt: 0 });',
  ),
  one(
    'a probe that nobody answers is evidence',
    'R13, decision 13',
    'coordinator/detector/probes.ts',
    "const isRefused = answer === 'refused' && probed.hasEnded;",
    "const isRefused = answer !== 'accepted' && probed.hasEnded;",
  ),
  one(
    'who is refused goes though nobody has outlived it',
    'R10, decision 13',
    'coordinator/detector/detector.ts',
    '(m) => m.id !== member.id && this.#hears(m) && probes.isThereSince(m, goneSince),',
    '(m) => m.id !== member.id && this.#hears(m),',
  ),
  one(
    'a process that returns loses its claim though nobody is heard',
    'R10',
    'coordinator/registry/process-changes.ts',
    'const isLeft = keepsPlace || isOnlyServing(members, id);',
    'const isLeft = isOnlyServing(members, id);',
  ),
  {
    name: 'a store that was never complete goes on alone',
    rule: 'R10, mutant 10',
    edits: [
      {
        file: 'coordinator/registry/process-changes.ts',
        find: 'if (serving.length > 0 && !serving.some((m) => equalBytes(m.storeId, member.storeId))) {',
        put: 'if (serving.length > 0 && !serving.some((m) => m.id === member.id || equalBytes(m.storeId, member.storeId))) {',
      },
      {
        file: 'coordinator/detector/detector.ts',
        find: '            this.#serving.some((s) => equalBytes(s.storeId, m.storeId)) &&',
        put: '            this.#serving.some((s) => s.id === m.id || equalBytes(s.storeId, m.storeId)) &&',
      },
    ],
  },
];

const comparison: readonly Mutant[] = [
  one(
    'states are compared at two entries',
    'R18',
    'chain/store/state-scan.ts',
    'own.chunk.hashAt(this.#log, theirs.at, theirs.to)',
    'own.chunk.hashAt(this.#log, own.chunk.range.through, theirs.to)',
  ),
  one(
    'what was read is not brought to the entry that is agreed on',
    'R18',
    'chain/store/state-chunk.ts',
    'if (blocks.length > 0) commitThrough(ledger, at, store);',
    'if (blocks.length > 0) void [commitThrough, at, store];',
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

const chain: readonly Mutant[] = [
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
    'this.#then(dial, () => this.#empty(dial));',
    'void this.#empty;',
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
    "{ type: 'put', key: incompleteKey, value: EntryId.encode(entryOf(base)).finish() },",
    '',
  ),
  {
    name: 'a store that holds a part of a snapshot goes on after a restart',
    rule: 'R17, mutant 19',
    edits: [
      {
        file: 'chain/store/open-store.ts',
        find: 'return stored !== undefined;',
        put: 'return stored !== undefined && false;',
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
    `  state.up = undefined;
  state.down = undefined;
  state.upHeardAt = now;`,
    '  state.upHeardAt = now;',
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
    'chain/protocol/states.ts',
    '(state.authority ? ledger.watermark : ledger.last).index',
    'ledger.watermark.index',
  ),
  one(
    'a range needs no read lease',
    'R20, R4',
    'chain/protocol/states.ts',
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
    'while (rows.revision(row) > revision) row = rows.previous(row);',
    'while (rows.revision(row) > revision + 1) row = rows.previous(row);',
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
    'if (changesKey(write))',
    'if (changesKey(write) && write.value !== undefined)',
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
    'if (joining !== undefined) {',
    'if (joining !== undefined && state.removed) {',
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
    'chain/store/seen-views.ts',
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
    'if (hasReadLease(state, now) && !awaitsLossEntry(state)) this.#leasedAt = now;',
    'if (hasReadLease(state, now)) this.#leasedAt = now;',
  ),
];

/** The simulator must catch the defects of this list by itself, with clients like etcd's (sim/etcd-streams.ts). */
export const streams: readonly Mutant[] = [
  {
    name: 'a watch that goes on at another node needs a fresh token',
    rule: 'R29',
    edits: [
      { file: 'chain/watches/watches.ts', find: 'this.#tickets.keep(token);', put: 'void token;' },
      { file: 'chain/watches/watches.ts', find: 'needs, isResumed);', put: 'needs, false);' },
    ],
  },
  one(
    'a token expires although it is in use',
    'R29',
    'auth/tickets.ts',
    'Math.max(ticket.expiresAt, tokens.get(id) ?? 0, noted?.expiresAt ?? 0);',
    'ticket.expiresAt;',
  ),
  one(
    'a compaction ends a watch that its proxy resumes',
    'R24',
    'chain/watches/watches.ts',
    '(watch.hasBegun || watch.isResumed)',
    'watch.hasBegun',
  ),
  one(
    'a compaction ends a watch that waits for room on its stream',
    'R24',
    'chain/watches/watches.ts',
    '(watch.hasBegun || watch.isResumed)',
    'watch.isResumed',
  ),
  one(
    'a short replay waits for the next mark of its node',
    'R24',
    'etcd/watcher.ts',
    'if (!this.#past.isEmpty) this.#awaitPresent();',
    'void this.#awaitPresent;',
  ),
  one(
    'quiet watches hear of progress every ten minutes',
    'R24',
    'etcd/watch-stream.ts',
    'progressNotifyMsDefault = 5_000;',
    'progressNotifyMsDefault = 600_000;',
  ),
  one(
    'progress of a stream overtakes the events of a watch that began after the request',
    'R30',
    'etcd/stream-progress.ts',
    'highest = Math.min(highest, position);',
    'highest = Math.min(highest, Math.max(position, round.newest));',
  ),
  one(
    'progress of a stream names a revision below an event that was sent',
    'R30',
    'etcd/stream-progress.ts',
    'Math.max(round.newest, this.#sent)',
    'Math.max(round.newest, 0 * this.#sent)',
  ),
];

const wire: readonly Mutant[] = [
  one(
    'a quiet watch waits behind the busy ones of its stream',
    'R24',
    'etcd/watch-sender.ts',
    'if (wanted <= reserveBytes /',
    'if (wanted <= 0 * reserveBytes /',
  ),
  one(
    'a message that ends within a revision counts the revision as whole',
    'R24',
    'wire/watch-parts.ts',
    'parts.push({ changes: part, revision: change.revision - 1 });',
    'parts.push({ changes: part, revision: change.revision });',
  ),
  one(
    'a watch goes on after a revision of which it has a part',
    'R24',
    'retry/watches.ts',
    'const next = part.revision + 1;',
    'const next = Math.max(part.revision, part.changes.at(-1)?.revision ?? 0) + 1;',
  ),
];

const log: readonly Mutant[] = [
  one(
    'sync is switched off',
    'log',
    'log/durable-log.ts',
    'await this.#engine.write(ops, { sync: batch.sync });',
    'await this.#engine.write(ops, { sync: false });',
  ),
  one(
    'a hole in the log is not noticed at open',
    'log',
    'log/open-log.ts',
    'if (sameEntry(previous, last) && end.index === blockIndexOf(key)) return undefined;',
    'if (end.index === blockIndexOf(key)) return undefined;',
  ),
  one(
    'a checksum is not looked at',
    'log',
    'log/record.ts',
    'if (asBuffer(sealed).readUInt32BE(size) === checksumOf(key, value)) return value;',
    'if (asBuffer(sealed).byteLength > 0 && checksumOf(key, value) >= 0) return value;',
  ),
  one(
    'a cut leaves its blocks on the disk',
    'R6',
    'log/durable-log.ts',
    "for await (const [key] of this.#engine.scan(range)) dels.push({ type: 'del', key });",
    "for await (const [key] of this.#engine.scan({ ...range, limit: 0 })) dels.push({ type: 'del', key });",
  ),
  one(
    'the cache moves the place of a value, and not its bytes',
    'R14',
    'chain/store/value-cache.ts',
    'if (to !== from) segment',
    'if (to > from) segment',
  ),
  one(
    'a write is decided on a loaded value that a commit has replaced',
    'R22',
    'chain/store/stored-state.ts',
    'loaded?.index === store.index.rows.entry(row)',
    'loaded !== undefined',
  ),
  one(
    'a cut leaves its versions on the disk',
    'R6',
    'log/durable-log.ts',
    'const versions = batch.isReset ? []',
    'const versions = batch.sync ? []',
  ),
  one(
    'a commit is not atomic: the watermark is written without the outcomes',
    'R12',
    'chain/store/commit-changes.ts',
    '[...this.take(), mark, tally]',
    '[...this.take().slice(1), mark, tally]',
  ),
];

const store: readonly Mutant[] = [
  one(
    'store: a value is handed out as a slice of the cache',
    'R14',
    'chain/store/version-store.ts',
    'Buffer.from(record.subarray(end - rows.valueBytes(row), end))',
    'record.subarray(end - rows.valueBytes(row), end)',
  ),
  one(
    'store: a late load is cached for the next user of its row',
    'R14',
    'chain/store/version-store.ts',
    'rows.entry(row) === entry && rows.bytes(row) === record.length',
    'rows.bytes(row) === record.length',
  ),
  one(
    'store: a running list does not hold its state',
    'R20',
    'chain/store/compaction.ts',
    'return Math.min(state.ledger.historyFrom, held);',
    'return state.ledger.historyFrom;',
  ),
  {
    name: 'store: the versions of a key are deleted newest first',
    rule: 'R17',
    edits: [
      {
        file: 'chain/store/key-index.ts',
        find: 'while (rows.previous(row) !== noRow) row = rows.previous(row);',
        put: '',
      },
      {
        file: 'chain/store/key-index.ts',
        find: 'const next = rows.next(row);',
        put: 'const next = rows.previous(row);',
      },
    ],
  },
  one(
    'store: the deletion of a range is swept before its keys',
    'R17',
    'chain/store/version-store.ts',
    'isDone &&\n',
    '',
  ),
  one(
    'store: a version without its record reads as empty',
    'R18',
    'chain/store/version-store.ts',
    "if (record === undefined) throw damaged(name, entry, 'is missing');",
    'if (record === undefined) return Uint8Array.of();',
  ),
  one(
    'store: a sweep goes on after the bound of the next leaf',
    'R17',
    'chain/store/key-index.ts',
    'const bound: string | undefined = this.#bounds[place];',
    'const bound: string | undefined = this.#bounds[place + 1];',
  ),
  one(
    'store: a count trusts a leaf that has changed since',
    'R20',
    'chain/store/key-index.ts',
    'place < last && countedAt <= revision',
    'place < last',
  ),
  one(
    'store: versions of one entry share their record',
    'R12',
    'chain/store/version-record.ts',
    'versionKey(index, key, value === undefined)',
    'versionKey(index, key.subarray(0, 1), value === undefined)',
  ),
  one(
    'store: the id of a lease has 32 bits',
    'R25',
    'chain/store/key-index.ts',
    'Number(lease >> 32n)',
    '0',
  ),
  one(
    'store: a leaf forgets that its keys were deleted',
    'R22',
    'chain/store/key-index.ts',
    'leaf.deletion = deletion;',
    '',
  ),
  one(
    'store: a key in a staged deletion of a range is clean',
    'R14, R22',
    'chain/ledger/ledger.ts',
    'if (deletions.length === 0) return written;',
    'if (deletions.length === 0 || written === undefined) return written;',
  ),
  one(
    'store: the head decides without the staged deletions of ranges',
    'R22',
    'chain/protocol/draft.ts',
    'this.#staged, ledger.deletions)',
    'this.#staged, [])',
  ),
  one(
    'store: a cut leaves the deletion of a range staged',
    'R6',
    'chain/ledger/fold.ts',
    '({ index }) => index <= after.index',
    '({ index }) => index > 0',
  ),
  one(
    'store: a key of a deleted range stays with its lease',
    'R25',
    'chain/ledger/fold.ts',
    'detachRange(ledger.leases, deletion, changes);',
    '',
  ),
];

const users: readonly Mutant[] = [
  one(
    'a range is permitted where its beginning is',
    'a range must be covered completely',
    'auth/rights.ts',
    'return found.to === undefined || (to !== undefined && !isBefore(found.to, to));',
    'return found.to === undefined || isBefore(from, found.to);',
  ),
  one(
    'ranges with a gap between them count as one',
    'a range must be covered completely',
    'auth/rights.ts',
    'if (last === undefined || (last.to !== undefined && isBefore(last.to, range.from))) {',
    'if (last === undefined) {',
  ),
  one(
    'a token outlives the password that it was made for',
    'R28, decision 50',
    'auth/token.ts',
    'if (users.get(user)?.since === since) return undefined;',
    'if (users.has(user) && since > 0) return undefined;',
  ),
  one(
    'a role that was removed returns to its users with its name',
    'R28',
    'auth/users.ts',
    'if (!user.roles.some(isGone)) continue;',
    'if (change.revision > 0) continue;',
  ),
  one(
    'anybody can sign a token',
    'decision 50',
    'auth/token.ts',
    'const isSigned = given.byteLength === expected.byteLength && timingSafeEqual(given, expected);',
    'const isSigned = given.byteLength === expected.byteLength || timingSafeEqual(given, expected);',
  ),
  one(
    'the branch of a transaction that does not run needs no right',
    'R28',
    'data/txn-needs.ts',
    `    ...success.flatMap(needsOfOperation),
    ...failure.flatMap(needsOfOperation),`,
    '    ...success.flatMap(needsOfOperation),',
  ),
  one(
    'a write is decided by the rights that its sender had when it came',
    'R28',
    'chain/protocol/write.ts',
    'const refusal = whyNotPermitted(state, write.claim);',
    'const refusal = draft.size > 0 ? undefined : whyNotPermitted(state, write.claim);',
  ),
  one(
    'a head refuses users although it may lack the newest ones',
    'R28',
    'chain/protocol/write.ts',
    'else refuse(turn, write.token, hasReadLease(state, now) ? refusal : uncertain);',
    'else refuse(turn, write.token, refusal);',
  ),
  one(
    'a watch goes on after its right was taken away',
    'R28',
    'chain/watches/watches.ts',
    'if (this.#users === users) return;',
    'if (this.#users !== undefined) return;',
  ),
  one(
    'any caller can say which user a certificate names',
    'decision 51',
    'chain/runtime.ts',
    '(isOfProxy ? undefined : whyNotCertified(operation)));',
    '(isOfProxy || operation.id >= 0 ? undefined : whyNotCertified(operation)));',
  ),
  one(
    'one member that complains takes the others out',
    'R13',
    'coordinator/detector/detector.ts',
    'const guilty = isServing && !complaints.isConfirmed(of, by) ? by : of;',
    'const guilty = isServing && by === of ? by : of;',
  ),
];

const sickMembers: readonly Mutant[] = [
  one(
    'slowness: a member is judged by a fixed limit',
    'R13',
    'coordinator/detector/slowness.ts',
    'slowFactor * othersMs',
    '0',
  ),
  one(
    'slowness: one witness convicts',
    'R13',
    'coordinator/detector/slowness.ts',
    'Math.min(...reported)',
    'Math.max(...reported)',
  ),
  one(
    'slowness: a busy member is blamed',
    'R13',
    'coordinator/detector/slowness.ts',
    'busy ? tickGapMs : 0',
    '0',
  ),
  one(
    'slowness: idle disks count as fast',
    'R13',
    'coordinator/detector/slowness.ts',
    'return peers.every(({ vitals }) => vitals.syncIsRecent);',
    'return peers.length > 0;',
  ),
  one(
    'slowness: a good second takes nothing away',
    'R13',
    'coordinator/detector/slowness.ts',
    'standing.score - 1',
    'standing.score',
  ),
  one(
    'slowness: a relapse costs no more',
    'R13',
    'coordinator/detector/slowness.ts',
    'standing.relapses + 1',
    '0',
  ),
  one(
    'slowness: one member may be left',
    'R13',
    'coordinator/detector/detector.ts',
    'this.#hears(m)).length >= servingMin',
    'this.#hears(m)).length >= 1',
  ),
  one(
    'slowness: a member on probation joins',
    'R13',
    'coordinator/detector/detector.ts',
    'if (this.#isOnProbation(fed)) return undefined;',
    '',
  ),
  one(
    'slowness: probation outlasts a short chain',
    'R13',
    'coordinator/detector/detector.ts',
    'this.#serving.length >= servingMin && this.#state.slow',
    'this.#state.slow',
  ),
  one(
    'slowness: several members are out',
    'R13',
    'coordinator/detector/detector.ts',
    '[...members, ...others].some(isOut)',
    'others.length < 0',
  ),
  one(
    'slowness: pauses earn patience',
    'R13',
    'coordinator/detector/patience.ts',
    'if (beat.vitals?.pauses && areOthersOnTime) return;',
    '',
  ),
  one(
    'space: a member leaves although the others are nearly as full',
    'R31',
    'coordinator/detector/stores.ts',
    'shareOf(m.id) >= 1 / 3',
    'shareOf(m.id) > 0',
  ),
  one(
    'space: the head knows only its own disk',
    'R31',
    'chain/protocol/core.ts',
    'noteRoom(state, from.id, message.message.value.diskRoomBytes);',
    '',
  ),
  one(
    'space: staged writes are not charged',
    'R31',
    'chain/protocol/space.ts',
    'ledger.bytes - ledger.stagedBytes + room / 2',
    'ledger.bytes + room / 2',
  ),
  one(
    'space: no room is kept for compactions',
    'R31',
    'chain/protocol/space.ts',
    'Math.min(dataBytes, compactionBytesMax)',
    '0',
  ),
  one(
    'space: deletions are refused',
    'R31',
    'chain/protocol/space.ts',
    'if (!grows) return undefined;',
    '',
  ),
  one(
    'space: the alarm never ends',
    'R31',
    'chain/protocol/space.ts',
    'now - before.since < alarmMsMin',
    'now >= before.since',
  ),
];

/** The way from a client to the chain: guard, etcd's API, locks, proxy, and the assembly of a server. */
const serving: readonly Mutant[] = [
  one(
    'a put of etcd names the revision before it',
    'R21',
    'etcd/put.ts',
    'return { header: call.header(revision), prevKv: undefined };',
    'return { header: call.header(revision - 1), prevKv: undefined };',
  ),
  one(
    'a transaction of etcd always says that it has succeeded',
    'R22',
    'etcd/txn.ts',
    '{ header: call.header(revision), succeeded, responses };',
    '{ header: call.header(revision), succeeded: true, responses };',
  ),
  one(
    'a transaction of etcd loses its comparisons',
    'R22',
    'etcd/txn.ts',
    'compare: request.compare.map(conditionOf),',
    'compare: [],',
  ),
  one(
    'a linearizable range is read like a serializable one',
    'R21',
    'etcd/range.ts',
    'if (!request.serializable) return answer(call, request, {});',
    'if (!request.serializable) return answer(call, request, { local: true });',
  ),
  one(
    'a list that ends at its limit promises more keys',
    'etcd’s API',
    'etcd/range.ts',
    'const more = limit > 0 && count > limit;',
    'const more = limit > 0 && count >= limit;',
  ),
  one(
    'a call of etcd loses its token',
    'R28',
    'etcd/methods.ts',
    '    token: call.token,',
    '    token: undefined,',
  ),
  one(
    'the second in the queue gets the lock, too',
    'one holder',
    'locks/place.ts',
    'if (older.length < holders) return;',
    'if (older.length <= holders) return;',
  ),
  one(
    'a contender without a place gets the lock',
    'one holder',
    'locks/place.ts',
    'if (own?.createRevision !== place.revision) throw noSuchLease();',
    'void own;',
  ),
  one(
    'a former leader still proclaims',
    'one leader',
    'locks/place.ts',
    'store.txn({ compare: [isThere(place)], success })',
    'store.txn({ compare: [], success })',
  ),
  one(
    'a proxy takes the views of another cluster',
    'one cluster',
    'proxy/runtime.ts',
    'if (own === undefined || isSameCluster(view, own)) return true;',
    'if (own === undefined || view.epoch >= 0) return true;',
  ),
  one(
    'a proxy passes invalid operations on',
    'limits',
    'proxy/runtime.ts',
    'const invalid = validateOperation(asked, this.#options.limits);',
    "const invalid = [new KeychainError('INTERNAL', '')].at(1);",
  ),
  one(
    'a proxy forgets that the cluster needs users',
    'R28',
    'proxy/runtime.ts',
    'this.needsUsers = needsUsersBy(result) ?? this.needsUsers;',
    'void needsUsersBy;',
  ),
  one(
    'a coordinator votes again with an empty directory',
    'Raft figure 2',
    'server/admission.ts',
    'if (answers.some((answer) => hasVoted(answer, own))) {',
    "if (answers.some((answer) => hasVoted(answer, own)) && id === '') {",
  ),
  one(
    'a copy of a coordinator starts beside it',
    'one vote',
    'server/admission.ts',
    "if (registered === '' || registered === address) return;",
    "if (registered === '' || registered !== address) return;",
  ),
  one(
    'a replacement keeps the coordinator that was lost',
    '--replace',
    'server/place.ts',
    'if (options.replace !== undefined) await giveUp(options.replace, options, verbs);',
    'void giveUp;',
  ),
  one(
    'a server stops its node before the last calls of clients',
    'SIGTERM',
    'server/server.ts',
    'this.#proxy?.watches.close();',
    'this.#proxy?.watches.close();\nnode?.stop(false);',
  ),
  one(
    'the guard asks nobody about the calls of operators',
    'R28',
    'rpc/guard.ts',
    'if (rule?.isForOperators !== true) return method.run(call, request);',
    'if (rule?.isPublic !== true || rule.isForOperators !== true) return method.run(call, request);',
  ),
  one(
    'a range keeps its part of the budget for nobody',
    'bounded memory',
    'rpc/response-budget.ts',
    'if (!this.isIdle || !this.#fits(bytes)) return this.#loadAgain(call, read, bytes);',
    'void this.#loadAgain;',
  ),
];

export const mutants: readonly Mutant[] = [
  ...raft,
  ...coordinator,
  ...chain,
  ...streams,
  ...wire,
  ...log,
  ...store,
  ...users,
  ...sickMembers,
  ...serving,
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
      'coordinator/registry/process-changes.ts',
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
      'if (report?.epoch !== view.epoch) return undefined;',
      'if (report === undefined) return undefined;',
    ),
    why: 'from the report on the tail commits only what the JOINING member has, for as long as it is JOINING (R9): the report cannot go stale, and the change carries the epoch as well',
  },
  {
    ...one(
      'an incarnation that is gone returns',
      'invariant 11, B12',
      'coordinator/registry/process-changes.ts',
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
        file: 'chain/store/state-chunk.ts',
        find: 'const stored = await log.get(watermarkKey);',
        put: 'const early = committed.watermark(); const stored = await log.get(watermarkKey);',
      },
      {
        file: 'chain/store/state-chunk.ts',
        find: 'through: committed.watermark(),',
        put: 'through: early,',
      },
    ],
    why: 'what is committed is stored just before a part is read (decision 15), and hardly ever anything more in the moment between: the store holds nothing newer than the watermark was',
  },
];
