import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { Member, MemberState, View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { SurvivingCopy, Survivor } from '../../src/gen/keychaindb/v1/recovery.js';
import { checkConfirmed, planRecovery, successorIn } from '../../src/server/recovery-plan.js';

const clusterId = Buffer.from('old');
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
    const recoveredFrom = { clusterIds: names.map((name) => Buffer.from(name)) };
    const view = { ...viewOf(9, 'e'), lineage: names.length, recoveredFrom };
    return { ...survivor('e', 1), clusterId: Buffer.from('new'), view };
  };
  const followed = (...answers: Survivor[]) => successorIn({ clusterId, answers })?.view?.lineage;
  t.equal(followed(a, heir('old'), heir('old', 'later')), 2);
  t.equal(followed(a, heir('other')), undefined);
  t.equal(followed(a, b, c, heir('old')), undefined);
  t.throws(() => planOf(a, heir('old')), /already recovered/);
});
