import t from 'tap';
import {
  comparePaceDefault,
  passesOfCopy,
} from '../../src/chain/protocol/divergence/comparison.js';
import { heartbeatOf } from '../../src/chain/protocol/links/report.js';
import { Standing, type View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { PureCluster, timing } from '../support/pure-cluster.js';
import { view } from '../support/views.js';

/* R18: which of two differing stores is given up. A pure node has one part, so a dispute covers its whole state. */

const intervalMs = 200;
/** Longer than a tie takes to be called one. */
const pollsMs = 6 * timing.detectionMs;

/** A chain with one write, in which these nodes have another state and a comparison has found that. */
function differing(shown: View, ...odd: readonly string[]): PureCluster {
  const c = new PureCluster();
  c.pace = { ...comparePaceDefault, compareInterval: intervalMs };
  const spares = shown.others.filter(({ spare }) => spare).map(({ id }) => id);
  for (const id of spares) c.start(id);
  c.serve(shown);
  c.show(shown, ...spares);
  c.put(shown.members[0]?.id ?? '', 'k', 'v');
  for (const id of odd) c.node(id).altered = 'another';
  c.pass(2 * intervalMs);
  return c;
}

/** These nodes pass the self-checks that they want, by default all; then the polls go on for a while. */
function check(c: PureCluster, ids: Iterable<string> = c.nodes.keys()): void {
  for (const id of ids) {
    const check = c.node(id).state.findings.checksWanted;
    c.give(id, { type: 'StoreChecked', check, wall: c.wall, now: c.now });
  }
  c.pass(pollsMs);
}

const beatOf = (c: PureCluster, id: string) =>
  heartbeatOf(c.node(id).state, false, new Uint8Array(16), c.now, 0);

/** The nodes with evidence against their stores. */
const accused = (c: PureCluster): readonly string[] =>
  [...c.nodes.keys()].filter((id) => beatOf(c, id).damage !== '');

const standingsAt = (c: PureCluster, id: string): readonly Standing[] | undefined =>
  beatOf(c, id).store?.disputes.map(({ standing }) => standing);

function choose(c: PureCluster, id: string): void {
  c.give(id, { type: 'CopyChosen', now: c.now });
  c.pass(pollsMs);
}

for (const [odd, good] of [
  ['a', 'b'],
  ['b', 'a'],
] as const) {
  t.test(`of {a b}, ${odd} fails its check: it alone is emptied, once it is out`, async (t) => {
    const c = differing(view(1, 'a b'), odd);
    t.same(accused(c), [], 'a difference is no evidence');
    t.equal(c.readOf(c.get(good, 'k')), 'NOT_SERVING');
    c.give(odd, { type: 'DamageFound', what: 'it contradicts its log', now: c.now });
    c.run();
    t.same(accused(c), [odd]);
    t.equal(c.readOf(c.get(good, 'k')), 'v');
    t.equal(c.node(odd).stopped, undefined);
    c.show(view(2, good, `${odd}~offline`), odd);
    t.match(c.node(odd).stopped, { wipe: true });
  });

  t.test(`a tie of {a b} lasts until an operator chooses ${good}`, async (t) => {
    const c = differing(view(1, 'a b'), odd);
    check(c);
    t.same(accused(c), []);
    for (const id of [odd, good]) t.equal(c.readOf(c.get(id, 'k')), 'COPIES_DIFFER');
    choose(c, good);
    t.same(accused(c), [odd]);
    t.equal(c.readOf(c.get(good, 'k')), 'v');
  });
}

for (const odd of ['a', 'b', 'c']) {
  t.test(`of {a b c}, ${odd} is outvoted, but only by stores that have passed`, async (t) => {
    const c = differing(view(1, 'a b c'), odd);
    const [first = '', second = ''] = ['a', 'b', 'c'].filter((id) => id !== odd);
    check(c, [odd, first]);
    t.same(accused(c), []);
    check(c, [second]);
    t.same(accused(c), [odd]);
    t.equal(beatOf(c, odd).outlier, odd);
    t.same(standingsAt(c, first), [], 'the dispute is over');
  });
}

t.test('two against two is a tie, and one choice ends it', async (t) => {
  const c = differing(view(1, 'a b c d'), 'a', 'b');
  check(c);
  t.same(accused(c), []);
  t.same(standingsAt(c, 'd'), [Standing.TIED]);
  choose(c, 'c');
  t.same(accused(c), ['a', 'b']);
});

t.test('a member that is left alone, or restarts, does not serve its side of a tie', async (t) => {
  const c = differing(view(1, 'a b'), 'a');
  check(c);
  c.crash('b');
  c.show(view(2, 'a', 'b'), 'a');
  c.pass(pollsMs);
  t.equal(c.readOf(c.get('a', 'k')), 'COPIES_DIFFER');
  c.restart('a');
  c.show(view(3, 'a2', 'b'), 'a');
  c.pass(pollsMs);
  t.equal(c.readOf(c.get('a', 'k')), 'NOT_SERVING');
  check(c, ['a']);
  t.equal(c.readOf(c.get('a', 'k')), 'COPIES_DIFFER');
  c.show(view(4, 'a2'), 'a');
  t.equal(c.readOf(c.get('a', 'k')), 'v', 'until the other one is removed');
});

t.test('a tied member that is evicted keeps its store', async (t) => {
  const c = differing(view(1, 'a b'), 'a');
  check(c);
  c.show(view(2, 'a', 'b~offline'), 'b');
  t.match(c.node('b').stopped, { wipe: false });
});

t.test('a node that joins during a tie refuses too, and does not decide it', async (t) => {
  const c = differing(view(1, 'a b'), 'b');
  check(c);
  c.start('c').altered = 'another';
  for (const [at, state] of ['~sync', '~join', ''].entries()) {
    c.serve(view(2 + at, `a b c${state}`));
  }
  t.equal(c.readOf(c.get('c', 'k')), 'NOT_SERVING');
  check(c);
  t.same(accused(c), []);
  choose(c, 'a');
  t.same(accused(c), ['b', 'c']);
});

t.test('a recent copy has no vote', async (t) => {
  const c = differing(view(1, 'a b c', 'away'));
  const { state } = c.node('c');
  state.comparison = { ...state.comparison, passesUntilVote: passesOfCopy };
  c.pass(pollsMs);
  for (const id of ['b', 'c']) c.node(id).altered = 'another';
  c.pass(2 * intervalMs);
  check(c);
  t.same(accused(c), []);
  t.same(standingsAt(c, 'b'), [Standing.TIED]);
});

t.test('one store does not outvote a recent copy', async (t) => {
  const c = differing(view(1, 'a b', 'away'));
  const { state } = c.node('b');
  state.comparison = { ...state.comparison, passesUntilVote: passesOfCopy };
  c.node('a').altered = 'another';
  c.pass(2 * intervalMs);
  check(c);
  t.same(accused(c), []);
  t.same(standingsAt(c, 'a'), [Standing.TIED]);
});

t.test('a state transfer does not overwrite one side of a tie', async (t) => {
  const c = differing(view(1, 'a b'), 'a');
  check(c);
  c.crash('b');
  c.show(view(2, 'a', 'b'), 'a');
  c.pass(pollsMs);
  const { state } = c.node('a');
  const { findings } = state;
  state.findings = { ...findings, disputes: [] };
  c.put('a', 'other', 'v');
  state.findings = findings;
  c.base('a');
  c.restart('b').state.servedEpoch = 1;
  c.show(view(3, 'a b2~sync'), 'a', 'b');
  t.match(c.node('b').stopped, { wipe: true, why: /would overwrite/ }, 'it is set aside first');
});

t.test('a store that a transfer from a damaged one replaces is not merely outdated', async (t) => {
  for (const isDamaged of [false, true]) {
    const c = differing(view(1, 'a b'));
    c.crash('b');
    c.show(view(2, 'a', 'b'), 'a');
    c.pass(pollsMs);
    c.put('a', 'other', 'v');
    c.base('a');
    if (isDamaged) c.give('a', { type: 'DamageFound', what: 'record a/1/k', now: c.now });
    c.restart('b').state.servedEpoch = 1;
    c.show(view(3, 'a b2~sync'), 'a', 'b');
    t.equal(c.node('b').stopped?.wipe, true);
    t.match(c.node('b').stopped?.why, isDamaged ? /would overwrite/ : /log begins after/);
  }
});

t.test('a dispute ends when the view lacks the rival', async (t) => {
  const c = differing(view(1, 'a b'), 'b');
  check(c);
  c.show(view(2, 'a'), 'a', 'b');
  c.pass(pollsMs);
  t.same(standingsAt(c, 'a'), []);
});

t.test('a dispute ends when the part becomes equal', async (t) => {
  const c = differing(view(1, 'a b', 's~spare'), 'a');
  check(c);
  c.node('a').altered = '';
  c.pass(2 * pollsMs);
  for (const id of ['a', 'b', 's']) t.same(standingsAt(c, id), [], id);
  t.same(accused(c), [], 'the replica is not outvoted for the former difference');
});

t.test('a replica is outvoted by two members, and tied with one', async (t) => {
  const c = differing(view(1, 'a b', 's~spare'), 's');
  check(c);
  t.match(c.node('s').stopped, { wipe: true });
  const alone = differing(view(1, 'a', 's~spare'), 's');
  check(alone);
  t.equal(alone.node('s').stopped, undefined);
  t.same(standingsAt(alone, 'a'), [Standing.TIED]);
});

t.test('after a restart a self-check clears the damage of an earlier incarnation', async (t) => {
  const c = differing(view(1, 'a'));
  c.give('a', { type: 'DamageFound', what: 'record o/k', now: c.now });
  c.restart('a');
  t.match(beatOf(c, 'a'), { damage: '', store: { suspicion: 'record o/k' } });
  check(c);
  t.equal(beatOf(c, 'a').store?.suspicion, '');
});
