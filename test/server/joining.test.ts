import t from 'tap';
import { noBytes } from '../../src/base/bytes.js';
import { Member, MemberState, View } from '../../src/gen/keychaindb/v1/coordinator.js';
import { groupOf } from '../../src/raft/group.js';
import { type ClusterFacts, type Joiner, joiningStep } from '../../src/server/bootstrap/joining.js';

const ids = ['s1', 's2', 's3'];
const addresses = (all: readonly string[]) => new Map(all.map((id) => [id, `${id}:1`]));
const heard = (id: string, incarnation = 1) => ({ id, incarnation, silentMs: 0 });
const serving = { ...Member.decode(noBytes), incarnation: 1, state: MemberState.SERVING };
const members = ids.map((id) => ({ ...serving, id, address: `${id}:1` }));
const view = { ...View.decode(noBytes), members };

/** By default the server is empty, and of s1, s2 and s3 only s1 is heard. */
function step(id: string, facts: Partial<ClusterFacts> = {}, own: Partial<Joiner> = {}) {
  const list = addresses(ids);
  const empty = { wantsSpare: false, isRunning: false, coordinator: undefined };
  return joiningStep(
    { id, address: `${id}:1`, list, detectionMs: 700, ...empty, ...own },
    { group: groupOf(list), view, removed: [], nodes: [heard('s1')], coordinators: [], ...facts },
  );
}

t.test('a replacement removes its former coordinator, and takes an unused name', async (t) => {
  t.same(step('s3'), { type: 'removeCoordinator', name: 's3' });
  t.same(step('s3', {}, { address: 's2:1' }), { type: 'removeCoordinator', name: 's3' });
  const restored = groupOf(new Map([...addresses(['s1', 's2']), ['c9', 's3:1']]));
  t.same(step('s3', { group: restored }), { type: 'removeCoordinator', name: 'c9' });
  const group = { ...groupOf(addresses(['s1', 's2'])), removed: ['s3', 's3-2'] };
  t.same(step('s3', { group }), { type: 'addCoordinator', name: 's3-3' });
  t.match(step('s3', { group }, { list: addresses(['s3-3']) }), { name: 's3-4' }, 'of no server');
  t.same(step('s3', { group }, { coordinator: 's3', isRunning: true }), { type: 'dropVote' });
});

t.test(
  'a replacement waits for the silence of its former self, and for another copy',
  async (t) => {
    const runs = { why: /another process runs as s3 at s3:1/ };
    t.match(step('s3', { coordinators: [{ id: 's3', answered: true }] }), runs);
    t.match(step('s3', { nodes: [heard('s1'), heard('s3')] }), runs);
    const noCopy = { why: /no member with the newest data is heard/ };
    t.match(step('s3', { nodes: [{ ...heard('s1'), silentMs: 700 }] }), noCopy);
    t.match(step('s3', { nodes: [heard('s1', 2)] }), noCopy, 'a new process may be empty, too');
  },
);

const fourth = (more: Partial<Member>) => ({
  view: { ...view, others: [{ ...Member.decode(noBytes), id: 's4', address: 's4:1', ...more }] },
});

t.test('a new server runs its node first, and takes a vote only as a full member', async (t) => {
  const running = { isRunning: true };
  t.same(step('s4'), { type: 'placed', isSpare: false });
  t.same(step('s4', {}, { wantsSpare: true }), { type: 'placed', isSpare: true });
  t.match(step('s4', {}, running), { why: /has not added it yet/ });
  t.match(step('s4', fourth({ spare: true, learner: true }), running), { why: /is a learner/ });
  t.same(step('s4', fourth({}), running), { type: 'addCoordinator', name: 's4' });
  const group = groupOf(addresses([...ids, 's5', 's6']));
  t.same(step('s4', { ...fourth({}), group }, running), { type: 'placed', isSpare: false });
  t.match(step('s4', {}, { address: 's3:1' }), { why: /member remove s3/ });
});

t.test('a removed id stays out, unless its address was announced', async (t) => {
  const removed = [{ id: 's4', address: 's4:1' }];
  t.same(step('s4', { removed }), { type: 'stayOut' });
  t.same(step('s4', { removed }, { address: 'new:1', witness: {} }), { type: 'stayOut' });
  const group = groupOf(addresses([...ids, 's4']));
  t.match(step('s4', { removed, group }, { coordinator: 's4' }), { why: /still votes/ });
  const etcdMembers = { members: [{ id: '7', node: '', address: 'new:1', learner: true }] };
  const announced = { removed, view: { ...view, etcdMembers } };
  t.same(step('s4', announced), { type: 'stayOut' });
  t.same(step('s4', announced, { address: 'new:1' }), { type: 'placed', isSpare: false });
});

const asWitness = { witness: { zone: 'c' } };
const withWitness = { ...view, witness: { id: 'w', address: 'w:1', zone: 'c' } };
const votes = (...more: string[]) => groupOf(addresses([...ids, ...more]));

t.test('a witness is listed first, and then gets its vote', async (t) => {
  const listed = { view: withWitness };
  t.same(step('w', {}, asWitness), { type: 'addWitness' });
  t.same(step('w', listed, asWitness), { type: 'addCoordinator', name: 'w' });
  const lost = { ...listed, group: votes('s4', 'w') };
  t.same(step('w', lost, asWitness), { type: 'removeCoordinator', name: 'w' });
  const answered = [{ id: 'w', answered: true }];
  t.match(step('w', { ...lost, coordinators: answered }, asWitness), { why: /runs as w at w:1/ });
  t.match(step('w', { group: votes('s4', 's5') }, asWitness), { why: /all 5 votes are taken/ });
  t.match(step('w', {}, { ...asWitness, address: 's3:1' }), { why: /member remove s3/ });
});

t.test('a witness with a vote keeps its entry in the view true', async (t) => {
  const facts = { view: withWitness, group: votes('w') };
  const own = { ...asWitness, isRunning: true, coordinator: 'w' };
  t.same(step('w', facts, own), { type: 'placed', isSpare: false });
  t.same(step('w', { ...facts, view }, own), { type: 'addWitness' }, 'a founder');
  t.same(step('w', facts, { ...own, address: 'w:2' }), { type: 'addWitness' });
  t.same(step('w', facts, { ...own, witness: {} }), { type: 'addWitness' }, 'without its zone');
  t.same(step('w', { view: withWitness }, own), { type: 'dropVote' });
  t.match(step('x', facts, own), { why: /the --id that it had/ });
  const second = { view: withWitness, group: votes('w', 'x') };
  t.same(step('x', second, { ...own, coordinator: 'x' }), { type: 'removeCoordinator', name: 'x' });
});

t.test('a witness and a server never take the place of each other', async (t) => {
  const facts = { view: withWitness, group: votes('w') };
  t.match(step('x', facts, asWitness), { why: /at most one witness, and this one has w/ });
  t.match(step('s3', {}, asWitness), { why: /s3 is a server with data/ });
  t.match(step('w', facts), { why: /w is the witness/ });
  t.match(step('s4', facts, { address: 'w:1' }), { why: /w:1 is the address of w/ });
});

t.test('one vote is kept for a listed witness', async (t) => {
  const vote = { type: 'addCoordinator', name: 's4' };
  const witnessed = { ...fourth({}).view, witness: withWitness.witness };
  t.same(step('s4', { ...fourth({}), group: votes('s5') }), vote);
  t.same(step('s4', { view: witnessed, group: votes('s5') }), { type: 'placed', isSpare: false });
  t.same(step('s4', { view: witnessed, group: votes('w-2') }), vote);
});

t.test('a surplus member gets a vote, and a replica none', async (t) => {
  const vote = { type: 'addCoordinator', name: 's4' };
  t.same(step('s4', fourth({ spare: true })), { type: 'placed', isSpare: true });
  t.same(step('s4', fourth({ spare: true, surplus: true })), vote);
  t.same(step('s4', fourth({}), { wantsSpare: true }), vote, 'in spite of --spare');
});
