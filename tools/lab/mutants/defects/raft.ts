/* Defects that random walks of a Raft group find. */
import type { Mutant } from './mutant.js';

export const walked: readonly Mutant[] = [
  {
    name: 'a leader counts itself before its own sync',
    rule: 'Raft, B4',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/replication.ts',
        find: 'id === state.id ? state.synced : (state.progress.get(id)?.match ?? 0);',
        put: 'id === state.id ? state.durable.log.last.index : (state.progress.get(id)?.match ?? 0);',
      },
    ],
  },
  {
    name: 'a write of an entry that was cut vouches for the one in its place',
    rule: 'Raft, B8',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/turn.ts',
        find: 'for (const storing of state.storing) storing.through = Math.min(storing.through, after);',
        put: 'void after;',
      },
    ],
  },
  {
    name: 'a vote for whoever asks, however old its log',
    rule: 'Raft §5.4.1',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/election.ts',
        find: 'const isAhead = !isUpToDate(last, durable.log.last);',
        put: 'const isAhead = !isUpToDate(last, last);',
      },
    ],
  },
  {
    name: 'two votes in a term',
    rule: 'Raft §5.2',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/election.ts',
        find: ": durable.vote === from || (durable.vote === '' && state.leader === undefined);",
        put: ': state.leader === undefined;',
      },
    ],
  },
  {
    name: 'an append is taken without a look at the entry before it',
    rule: 'Raft §5.3',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/replication.ts',
        find: 'if (log.termAt(previous.index) !== previous.generation) {',
        put: 'if (log.termAt(previous.index) === undefined) {',
      },
    ],
  },
  {
    name: 'one member less than a majority commits',
    rule: 'Raft §5.3',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/group.ts',
        find: 'return indexes[Math.floor(indexes.length / 2)] ?? 0;',
        put: 'return indexes[Math.max(0, Math.floor(indexes.length / 2) - 1)] ?? 0;',
      },
    ],
  },
  {
    name: 'one vote less than a majority elects',
    rule: 'Raft §5.2',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/group.ts',
        find: 'return voters.filter(holds).length * 2 > voters.length;',
        put: 'return voters.filter(holds).length * 2 >= voters.length;',
      },
    ],
  },
  {
    name: 'a leader answers reads before its first commit',
    rule: 'Raft, B6',
    hunt: 'walks',
    edits: [
      { file: 'raft/reads.ts', find: 'if (!knowsCommits(state)) {', put: 'if (state.removed) {' },
    ],
  },
  {
    name: 'a learner counts for commits',
    rule: 'Raft, thesis §4.2.1',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/group.ts',
        find: 'return members.filter(({ learner }) => !learner).map(({ id }) => id);',
        put: 'return members.map(({ id }) => id);',
      },
    ],
  },
  {
    name: 'an append is answered before it is on the disk',
    rule: 'Raft figure 2, B13',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/replication.ts',
        find: `value: { ...response, round: request.round } },
      { afterSync: true },`,
        put: `value: { ...response, round: request.round } },
      { afterSync: false },`,
      },
    ],
  },
  {
    name: 'a step-down in the same term forgets the vote',
    rule: 'Raft, B5',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/election.ts',
        find: "if (term > state.durable.term) turn.emit({ type: 'TermVoted', term, vote: '' });",
        put: "turn.emit({ type: 'TermVoted', term, vote: '' });",
      },
    ],
  },
  {
    name: 'a candidate counts its own vote before it is on the disk',
    rule: 'Raft figure 2, B3',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/election.ts',
        find: 'state.votes = new Map(preVote ? [[state.id, true]] : []);',
        put: 'state.votes = new Map([[state.id, true]]);',
      },
    ],
  },
  {
    name: 'a lone voter sends a promotion before its own sync',
    rule: 'Raft, S10',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/replication.ts',
        find: 'const last = syncsFirst(state) ? state.synced : log.last.index;',
        put: 'const last = log.last.index;',
      },
    ],
  },
  {
    name: 'an append that comes late cuts the entries after it',
    rule: 'Raft §5.3',
    hunt: 'walks',
    edits: [
      {
        file: 'raft/replication.ts',
        find: 'if (block === undefined) return;',
        put: `if (block === undefined) {
    const end = blocks.at(-1)?.end.index ?? log.last.index;
    if (end > state.commit && end < log.last.index) turn.emit({ type: 'SuffixCut', after: end });
    return;
  }`,
      },
    ],
  },
];
