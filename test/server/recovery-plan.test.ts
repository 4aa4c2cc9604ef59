import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { Member, MemberState, View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { SurvivingCopy, Survivor } from '../../src/gen/keychaindb/v1/recovery.js';
import { nodesOf } from '../../src/model/view.js';
import {
  checkConfirmed,
  foundSuccessor,
  planRecovery,
  successorIn,
} from '../../src/server/recovery-plan.js';

const clusterId = Buffer.from('old');
const successorId = Buffer.alloc(16, 'new');
const ids = ['a', 'b', 'c', 'd', 'e'];
const group = {
  members: ids.map((id) => ({ id, address: `${id}:1`, learner: false, seen: true })),
  removed: [],
};

function viewOf(epoch: number, serving: string): View {
  const all = ids.map((id) => ({
    ...Member.decode(noBytes),
    id,
    address: `${id}:1`,
    storeId: Buffer.from(id),
    state: serving.includes(id) ? MemberState.SERVING : MemberState.OFFLINE,
  }));
  const members = all.filter(({ id }) => serving.includes(id));
  return {
    ...View.decode(noBytes),
    clusterId,
    epoch,
    members,
    others: all.filter((m) => !members.includes(m)),
  };
}

function survivor(id: string, index: number, more: Partial<SurvivingCopy> = {}): Survivor {
  const copy = {
    ...SurvivingCopy.decode(noBytes),
    storeId: Buffer.from(id),
    last: { generation: 1, index },
    ...more,
  };
  return {
    ...Survivor.decode(noBytes),
    id,
    address: `${id}:1`,
    clusterId,
    view: viewOf(1, 'abcde'),
    coordinator: id,
    group,
    copy,
  };
}

const planOf = (...answers: Survivor[]) => planRecovery({ clusterId, answers }, 'a');
const [a, b, c] = [survivor('a', 9), survivor('b', 5), survivor('c', 5)];

t.test('the best copy is kept', async (t) => {
  t.match(planOf(b, a), { kept: 'a', wasServing: true, rejoining: ['b'], lost: ['c', 'd', 'e'] });
  t.equal(planOf(a, { ...b, view: viewOf(2, 'bc') }).kept, 'b', 'an evicted head has a longer log');
  t.match(planOf(a, { ...b, view: viewOf(2, 'c') }), { kept: 'a', wasServing: false });
  t.equal(planOf(survivor('a', 9, { damage: 'a record' }), b).kept, 'b');
  const live = { hasReadLease: true };
  t.equal(
    planOf(survivor('b', 9, live), survivor('a', 8, live)).kept,
    'a',
    'running writes do not change the choice',
  );
});

t.test(
  'there is no plan with a quorum, without a copy, or before every copy is known',
  async (t) => {
    t.throws(() => planOf(a, b, c), /a quorum answers \(a, b, c\)/);
    t.throws(() => planOf(a, { ...b, hasLeader: true }), /b still has a leader/);
    t.throws(() => planOf(a, { ...b, isStarting: true }), /b is still opening/);
    t.throws(() => planOf({ ...a, copy: undefined }), /restore a backup/);
    t.equal(
      planOf(a, b, { ...c, clusterId: Buffer.from('other') }).kept,
      'a',
      'a stranger has no vote',
    );
  },
);

t.test('a confirmation covers only its plan', async (t) => {
  t.doesNotThrow(() => checkConfirmed(planOf(a, b), planOf(a)));
  t.throws(() => checkConfirmed(planOf(a), planOf(a, b)), /come or gone/);
  t.throws(() => checkConfirmed(planOf(b), planOf(b)), /only b can recover/);
});

t.test('a server without a quorum follows the newest successor of its own cluster', async (t) => {
  const heir = (...names: string[]): Survivor => {
    const recoveredFrom = { recoveries: [], clusterIds: names.map((name) => Buffer.from(name)) };
    const view = { ...viewOf(9, 'e'), lineage: names.length, recoveredFrom };
    return { ...survivor('e', 1), clusterId: successorId, view };
  };
  const followed = (...answers: Survivor[]) => successorIn({ clusterId, answers })?.view?.lineage;
  t.equal(followed(a, heir('old'), heir('old', 'later')), 2);
  t.equal(followed(a, heir('other')), undefined);
  t.equal(followed(a, b, c, heir('old')), undefined);
  t.throws(() => planOf(a, heir('old')), /already recovered/);
});

t.test('coordinators that were replaced make no quorum', async (t) => {
  const members = group.members.map((m) => ('bc'.includes(m.id) ? { ...m, id: `${m.id}-2` } : m));
  t.equal(planOf({ ...a, group: { members, removed: ['b', 'c'] } }, b, c).kept, 'a');
});

t.test('writes from after a recovery keep the servers in their cluster', async (t) => {
  const at = 1_000_000;
  const recoveries = [
    { clusterId, at, storeId: Buffer.from('e'), last: { generation: 1, index: 5 } },
  ];
  const view = { ...viewOf(9, 'e'), recoveredFrom: { clusterIds: [clusterId], recoveries } };
  const successor = { ...survivor('e', 5), clusterId: successorId, view, wallMs: 2 * at };
  const follows = ({ index = 9, lastAt = at + 1, serving = 'ab', skewMs = 0 }): boolean => {
    const other = {
      ...survivor('a', index, { lastAt: lastAt + skewMs }),
      view: viewOf(2, serving),
      wallMs: 2 * at + skewMs,
    };
    return successorIn({ clusterId, answers: [b, other, successor] }) !== undefined;
  };
  t.notOk(follows({}));
  t.notOk(follows({ skewMs: -60_000 }), 'also with a clock that is behind');
  t.ok(
    follows({ lastAt: at - 1, skewMs: 60_000 }),
    'the operator has accepted to lose earlier ones',
  );
  const opening = { ...a, view: viewOf(2, 'ab'), copy: undefined, isStarting: true };
  t.notOk(successorIn({ clusterId, answers: [opening, successor] }), 'a large store opens slowly');
  t.ok(follows({ index: 5 }), 'the successor has them');
  t.ok(follows({ serving: 'abe' }), 'they were only staged');
});

t.test('a recovery beside silent servers allows for their clocks', async (t) => {
  const timeWith = (...mayRun: string[]) =>
    foundSuccessor({ clusterId, answers: [a, b] }, a, successorId, 60_000, mayRun).view
      ?.recoveredFrom?.recoveries[0]?.at;
  t.equal(timeWith('a:1', 'b:1'), 60_000, 'the others are known to be down');
  t.equal(timeWith('a:1', 'c:1'), 55_000);
});

t.test('a plan waits for the former store of a node only if no serving copy answers', async (t) => {
  const inTransfer = { ...b, copy: undefined, hasFallback: true };
  t.throws(() => planOf(inTransfer), /b goes back/);
  t.equal(planOf(a, inTransfer).kept, 'a');
});

t.test('a witness is never kept, tells what it knows, and must be stopped if lost', async (t) => {
  const withWitness = (epoch: number, serving: string): View => {
    const view = viewOf(epoch, serving);
    const others = view.others.filter(({ id }) => id !== 'e');
    return { ...view, others, witness: { id: 'e', address: 'e:1' } };
  };
  const members = group.members.map((m) => (m.id === 'e' ? { ...m, id: 'e-2' } : m));
  const server = { ...a, view: withWitness(1, 'abcd'), group: { members, removed: ['e'] } };
  const witness = { ...server, id: 'e', address: 'e:1', coordinator: 'e-2', copy: undefined };
  t.same(planOf(server).lost, ['b', 'c', 'd', 'e']);
  t.hasStrict(planOf(witness, server), { kept: 'a', wasServing: true, rejoining: ['e'] });
  t.same(planOf(witness, server).lost, ['b', 'c', 'd']);
  t.equal(planOf({ ...witness, view: withWitness(2, 'bc') }, server).wasServing, false);
  t.throws(() => planOf(witness), /no server that answers has a whole copy/);
});

t.test('a successor keeps zones and votes, and gives votes to the zone of a replica', async (t) => {
  const first = viewOf(1, 'a');
  const places: Record<string, Partial<Member>> = {
    a: { zone: 'east' },
    b: { zone: 'east', spare: true, surplus: true },
    c: { zone: 'west', spare: true },
    d: { zone: 'west', spare: true },
    e: { zone: 'east', spare: true },
  };
  const placed = (member: Member): Member => ({ ...member, ...places[member.id] });
  const [members, others] = [first.members.map(placed), first.others.map(placed)];
  const view = { ...first, members, others, zones: { names: ['east'], outsideIds: [] } };
  const successorAt = (kept: Survivor) =>
    foundSuccessor({ clusterId, answers: [{ ...kept, view }] }, kept, successorId, 0, []).view;
  const kindOf = ({ spare, surplus }: Member) => (surplus ? 'surplus' : spare ? 'replica' : 'full');
  const nodesAt = (kept: Survivor): string =>
    nodesOf(successorAt(kept))
      .map((m) => `${m.id} ${m.zone} ${kindOf(m)}`)
      .join(', ');
  t.equal(nodesAt(c), 'c west full, a east full, b east surplus, d west full, e east replica');
  t.equal(nodesAt(b), 'b east full, a east full, c west replica, d west replica, e east replica');
  t.equal(successorAt(c)?.zones, undefined);
});
