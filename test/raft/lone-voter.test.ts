import t from 'tap';
import { adding, Group, promoting, removing } from '../../tools/lab/raft/group.js';
import { led, together } from '../../tools/lab/raft/scenarios.js';

/* S10 in Raft. */

/** m1 was the only voter when its directory was copied. Then m2 and m3 got votes, and m1 went back to the copy. */
function outgrown() {
  const { group } = led(1);
  const m1 = group.member('m1');
  for (const id of ['m2', 'm3', 'replica']) {
    group.replicas.add(group.start(id).id);
    m1.change(0, adding(id));
    group.settle();
  }
  const { copy } = m1;
  for (const id of ['m2', 'm3']) {
    m1.change(0, promoting(id));
    group.settle();
  }
  m1.goBack(copy);
  return { group, copy };
}

/** The copy leads a group of its own, since the specification allows only one history in a group. */
function leadingCopy(copy: ReturnType<typeof outgrown>['copy']) {
  const own = new Group(1);
  const m1 = own.member('m1');
  m1.goBack(copy);
  m1.restart();
  own.elect('m1');
  return { own, m1 };
}

t.test('a lone voter sends an entry only when its own disk has it', async (t) => {
  const { group } = led(1);
  const [m1, x] = [group.member('m1'), group.start('x')];
  group.replicas.add('x');
  m1.change(1, adding('x'));
  group.settle();
  m1.change(2, promoting('x'));
  for (let hop = 0; hop < 4; hop += 1) {
    x.sync();
    for (const message of group.messages.splice(0)) group.deliver(message);
  }
  const isLearner = (at: string) => group.membersOf(at).at(-1)?.learner;
  t.same([isLearner('m1'), isLearner('x')], [false, true]);
  group.settle();
  t.equal(m1.resolved.get(2), 'did group', 'the sync sends it, without a heartbeat');
});

t.test('a copy from before the group grew gives up at a vote request, or an append', async (t) => {
  for (const hasLeader of [false, true]) {
    const { group } = outgrown();
    const m1 = group.member('m1');
    if (hasLeader) group.elect('m2');
    m1.restart();
    if (hasLeader) group.pass(30);
    else group.elect('m2');
    t.ok(m1.hasForgotten);
    t.equal(group.leader?.id, 'm2');
  }
});

t.test('it also gives up at a message for the member that has replaced it', async (t) => {
  const { group } = outgrown();
  const [m1, m2] = [group.member('m1'), group.member('m2')];
  group.elect('m2');
  m2.change(1, removing('m1'));
  group.settle();
  m2.change(2, adding('successor'));
  m1.restart();
  for (const message of group.messages) if (message.to === 'successor') m1.receive(message);
  t.ok(m1.hasForgotten);
});

t.test('the vote request of a founder of another group proves nothing', async (t) => {
  const m1 = led(1).group.member('m1');
  const other = new Group(3);
  other.member('m2').state.electionAt = other.now;
  other.member('m2').tick();
  t.match(other.messages[0], { to: 'm1', message: { $case: 'voteRequest' } });
  for (const message of other.messages) m1.receive(message);
  t.same([m1.hasForgotten, m1.state.role], [false, 'leader']);
});

t.test('voters and learners ignore such a copy, whatever it has changed since', async (t) => {
  const { group, copy } = outgrown();
  const { own, m1 } = leadingCopy(copy);
  m1.change(1, adding('other'));
  own.settle();
  own.now += 1_000;
  m1.tick();
  t.same(new Set(own.messages.map(({ to }) => to)), new Set(['m2', 'm3', 'replica', 'other']));
  for (const message of own.messages) group.deliver(message);
  const terms = ['m2', 'm3', 'replica'].map((id) => group.member(id).state.durable.term);
  t.same([m1.state.durable.term, terms], [2, [1, 1, 1]]);
});

t.test('a group that has shrunk to one voter is no copy, and grows again', async (t) => {
  const { group } = led(2);
  const [m1, m2] = [group.member('m1'), group.member('m2')];
  m1.change(1, removing('m2'));
  for (let hop = 0; hop < 2; hop += 1) {
    m2.sync();
    for (const message of group.messages.splice(0)) group.deliver(message);
  }
  // m2 does not hear of its removal, and asks for votes.
  together(group, 'm1');
  group.settle();
  group.cut.clear();
  group.elect('m2');
  t.same([m1.hasForgotten, m2.isRemoved], [false, true]);
  group.start('m3');
  m1.change(2, adding('m3'));
  group.settle();
  t.match(group.membersOf('m3'), [{ id: 'm1' }, { id: 'm3', learner: false }]);
});

t.test(
  'voters and learners ignore the snapshot of a copy that has compacted its log',
  async (t) => {
    const { group, copy } = outgrown();
    const own = new Group(1, { snapshotEntries: 4 });
    const m1 = own.member('m1');
    m1.goBack(copy);
    m1.restart();
    own.elect('m1');
    for (let count = 0; count < 20; count += 1) {
      m1.propose(count, 'entry');
      own.settle();
    }
    const offered = new Set<string>();
    for (let round = 0; round < 8; round += 1) {
      own.now += 1_000;
      m1.tick();
      for (const message of own.messages.splice(0)) {
        if (message.message?.$case === 'snapshotRequest') offered.add(message.to);
        group.member(message.to).receive(message);
        group.member(message.to).sync();
      }
      for (const message of group.messages.splice(0)) m1.receive(message);
    }
    t.same(offered, new Set(['m2', 'm3', 'replica']));
    for (const id of offered) t.equal(group.member(id).state.durable.snapshot, undefined, id);
  },
);
