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
    { group: groupOf(list), view, nodes: [heard('s1')], coordinators: [], ...facts },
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

t.test('a new server becomes a member or a replica', async (t) => {
  t.same(step('s4'), { type: 'addCoordinator', name: 's4' });
  t.same(step('s4', { view: { ...view, length: 4 } }), { type: 'addNode', isSpare: false });
  t.same(step('s4', { view: { ...view, length: 3 } }), { type: 'placed', isSpare: true });
  t.same(step('s4', {}, { wantsSpare: true }), { type: 'placed', isSpare: true });
  const group = groupOf(addresses([...ids, 's4', 's5']));
  t.same(step('s6', { group }), { type: 'placed', isSpare: false });
  t.match(step('s4', {}, { address: 's3:1' }), { why: /member remove s3/ });
});

t.test('a replacement under a new id does not lower the minimum of a short view', async (t) => {
  const group = groupOf(addresses(['s1', 's2']));
  const own = { order: { replaces: 's3', hasData: false } };
  const short = { ...view, minCopies: 2, members: members.slice(0, 1), others: members.slice(1) };
  t.match(step('s4', { group }, own), { type: 'removeNode', id: 's3' });
  t.match(step('s4', { group, view: short }, own), { reason: 'MEMBER_BEHIND' });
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
  t.match(step('s4', facts, { order: { replaces: 'w', hasData: false } }), { why: /w is the wit/ });
  t.match(step('s4', facts, { address: 'w:1' }), { why: /w:1 is the address of w/ });
});

t.test('one vote is kept for a listed witness', async (t) => {
  const vote = { type: 'addCoordinator', name: 's5' };
  t.same(step('s5', { group: votes('s4') }), vote);
  t.same(step('s5', { view: withWitness, group: votes('s4') }), { type: 'placed', isSpare: false });
  t.same(step('s5', { view: withWitness, group: votes('w-2') }), vote);
});

t.test('a surplus member gets a vote, and a replica none', async (t) => {
  const s4 = { ...Member.decode(noBytes), id: 's4', address: 's4:1', spare: true };
  const viewWith = (other: Member) => ({ view: { ...view, length: 3, others: [other] } });
  const [replica, surplus] = [viewWith(s4), viewWith({ ...s4, surplus: true })];
  const promoted = viewWith({ ...s4, spare: false });
  const vote = { type: 'addCoordinator', name: 's4' };
  for (const order of [{}, { order: { replaces: undefined, hasData: true } }]) {
    t.same(step('s4', replica, order), { type: 'placed', isSpare: true });
    t.same(step('s4', surplus, order), vote);
    t.same(step('s4', promoted, { ...order, wantsSpare: true }), vote, 'in spite of --spare');
  }
  t.same(step('s4', surplus, { order: { replaces: 's4', hasData: false } }), vote);
  const renamed = { order: { replaces: 's4', hasData: false } };
  t.same(step('s5', surplus, renamed), { type: 'removeNode', id: 's4', isSpare: false });
});
