import t from 'tap';
import { deferredRoundsMax } from '../../src/raft/limits.js';
import { electionMs, Group, type Member } from '../../tools/lab/raft/group.js';
import { carry, together } from '../../tools/lab/raft/scenarios.js';

/* Decision 18: a majority with a restarted voter gives way to a voter with a newer log. */

/** m1 and m2 have stored an entry that m3 lacks. Then m2 has restarted without it. */
function withForgetfulVoter(): { readonly group: Group; readonly m3: Member } {
  const group = new Group(3);
  group.elect('m1');
  const [m1, m2, m3] = [group.member('m1'), group.member('m2'), group.member('m3')];
  const { copy } = m2;
  together(group, 'm1', 'm2');
  m1.propose(1, 'E');
  group.settle();
  m2.crash();
  m2.goBack(copy);
  m2.restart();
  m1.crash();
  m1.restart();
  group.cut.clear();
  return { group, m3 };
}

/** Begins a round of pre-votes, in which these members answer. */
function ask(group: Group, candidate: Member, ...voters: readonly string[]): void {
  group.messages = [];
  for (const { state } of group.members) state.heardLeaderAt = Number.NEGATIVE_INFINITY;
  group.now += 2 * electionMs;
  candidate.state.electionAt = group.now;
  candidate.tick();
  for (const id of voters) {
    carry(group, candidate.id, id);
    group.member(id).sync();
    carry(group, id, candidate.id);
  }
}

t.test('a majority with a restarted voter waits one round for the others', async (t) => {
  const { group, m3 } = withForgetfulVoter();
  ask(group, m3, 'm2');
  t.equal(m3.state.role, 'pre-candidate', 'although m3 itself has not restarted');
  ask(group, m3, 'm2');
  t.equal(m3.state.role, 'candidate');
});

t.test('it gives way to a newer log, but not for ever', async (t) => {
  const { group, m3 } = withForgetfulVoter();
  for (let round = 0; round < deferredRoundsMax; round += 1) ask(group, m3, 'm1', 'm2');
  t.equal(m3.state.role, 'pre-candidate');
  ask(group, m3, 'm1', 'm2');
  t.equal(m3.state.role, 'candidate', 'm1 may be unable to win');
});

t.test('a majority in which nobody has restarted does not wait', async (t) => {
  const group = new Group(3);
  group.elect('m1');
  ask(group, group.member('m3'), 'm2');
  t.equal(group.member('m3').state.role, 'candidate');
});
