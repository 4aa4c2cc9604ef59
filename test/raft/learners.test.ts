import t from 'tap';
import { votersOf } from '../../src/raft/group.js';
import { learnerHeartbeatMs, learnerSilenceMs } from '../../src/raft/limits.js';
import { currentGroup } from '../../src/raft/state.js';
import { adding, electionMs, type Group, promoting } from '../../tools/lab/raft/group.js';
import { led } from '../../tools/lab/raft/scenarios.js';

/* S7 and S8 in Raft. */

/** m1 leads. The learners have its log, and nobody promotes them. */
function withLearners(voters: number, ...learners: readonly string[]): Group {
  const { group } = led(voters);
  for (const id of learners) {
    group.replicas.add(group.start(id).id);
    group.member('m1').change(0, adding(id));
    group.settle();
  }
  return group;
}

function promote(group: Group, id: string): string | undefined {
  const m1 = group.member('m1');
  m1.change(1, promoting(id));
  group.pass(electionMs + 10);
  return m1.resolved.get(1);
}

const voters = (group: Group): string =>
  votersOf(currentGroup(group.member('m1').state.durable).group).join(' ');

t.test('a group keeps its learners, also silent ones, until one is promoted', async (t) => {
  const group = withLearners(3, 'silent', 'x');
  group.member('silent').crash();
  group.pass(2 * learnerSilenceMs);
  t.same([voters(group), group.membersOf('m1').length], ['m1 m2 m3', 5]);
  t.same([promote(group, 'x'), voters(group)], ['did group', 'm1 m2 m3 x']);
  t.equal(promote(group, 'unknown'), 'MEMBER_NOT_FOUND');
});

t.test('a learner is promoted only if a majority of the next voters answers now', async (t) => {
  const cases = [
    [1, ['x'], 'LAST_MAJORITY'],
    [2, ['x'], 'did group'],
    [3, ['m3'], 'did group'],
    [3, ['m3', 'x'], 'LAST_MAJORITY'],
  ] as const;
  for (const [size, down, outcome] of cases) {
    const group = withLearners(size, 'x');
    for (const id of down) group.member(id).crash();
    t.equal(promote(group, 'x'), outcome, `${size} voters, and ${down.join(' and ')} down`);
  }
});

t.test('an idle learner gets one heartbeat a second, and a new entry at once', async (t) => {
  const group = withLearners(3, 'x');
  const x = group.member('x');
  const heardAt = new Set<number>();
  while (group.now < 3.5 * learnerHeartbeatMs) {
    group.pass(10);
    heardAt.add(x.state.heardLeaderAt);
  }
  t.same([...heardAt], [0, 1_000, 2_000, 3_000]);
  group.member('m1').propose(1, 'a');
  group.settle();
  t.match(x.applied.at(-1), /:a$/);
});

t.test('a learner forgets a leader that has been silent for three seconds', async (t) => {
  const group = withLearners(1, 'x');
  const { state } = group.member('x');
  group.member('m1').crash();
  group.pass(2_900);
  t.equal(state.leader, 'm1');
  group.pass(100);
  t.same([state.leader, state.role], [undefined, 'follower']);
});

t.test('a restarted member has caught up only at a commit of the present term', async (t) => {
  const { group } = led(3);
  const [m1, m2] = [group.member('m1'), group.member('m2')];
  m2.crash();
  m1.propose(1, 'a');
  group.settle();
  // After its restart m1 leads again, but at first it knows of no commit.
  m1.restart();
  m2.restart();
  m1.state.electionAt = group.now;
  group.member('m3').state.heardLeaderAt = Number.NEGATIVE_INFINITY;
  m1.tick();
  group.settle();
  t.same([m1.state.caughtUpAt, m2.state.caughtUpAt], [3, 3]);
  m1.propose(2, 'b');
  group.settle();
  t.equal(m2.state.caughtUpAt, 3, 'later entries do not move the mark');
});
