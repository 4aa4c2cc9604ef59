import t from 'tap';
import { ask, startFake } from './fake-gateway.js';

/* The HTTP routes that show and change the chain and the group of coordinators. */

t.test('members that serve are listed apart from the others', async (t) => {
  const fake = await startFake(t);
  const memberOf = (id: string, state: string) => ({
    id,
    address: `${id}:1`,
    state,
    incarnation: '1',
    drained: false,
    spare: false,
    note: '',
  });
  t.same((await ask(fake, 'GET', '/v1/chain/members')).body, {
    configuration: {
      version: '7',
      length: 0,
      members: [memberOf('node-1', 'LASTSRV'), memberOf('node-2', 'SERVING')],
      others: [memberOf('node-3', 'JOINING'), memberOf('node-9', 'WAITING')],
    },
  });
});

t.test('the status of the coordinators, and of the whole cluster', async (t) => {
  const fake = await startFake(t);
  t.same((await ask(fake, 'GET', '/v1/cluster/status')).body, {
    members: { 'c-1': 'h:1' },
    leader: 'c-1',
    term: '4',
    coordinators: [],
  });
  t.match((await ask(fake, 'GET', '/v1/status')).body, {
    healthy: false,
    epoch: '7',
    leader: 'c-1',
    nodes: [
      { id: 'node-1', role: 'only', state: 'SERVING' },
      { id: 'node-9', role: '', state: 'WAITING' },
    ],
    problems: [{ kind: 'node-waiting', id: 'node-9', passing: true }],
  });
});

t.test(
  'members are added to the chain and removed, at an expected epoch if it is named',
  async (t) => {
    const fake = await startFake(t);
    const add = (member: object) =>
      ask(fake, 'POST', '/v1/chain/members', { body: JSON.stringify(member) });
    const remove = (rest: string) => ask(fake, 'DELETE', `/v1/chain/members/${rest}`);
    t.same((await add({ id: 'n', address: 'h:2' })).body, {});
    t.same((await remove('n%2F1')).body, {});
    t.same(fake.changes.splice(0), ['add n h:2', 'remove n/1']);
    t.equal((await remove('none')).status, 404);
    await add({ id: 'n', address: 'h:2', expectedEpoch: '7' });
    await remove('n?expectedEpoch=8');
    t.same(fake.changes.slice(-2), ['add n h:2 at 7', 'remove n at 8']);
    await add({ id: 's', address: 'h:3', spare: true });
    t.same(fake.changes.slice(-1), ['add s h:3 as a spare']);
    t.match((await remove('n?expectedEpoch=x')).body, { code: 3, message: /expectedEpoch/ });
  },
);

t.test('coordinators join and leave, and one of them is made the leader', async (t) => {
  const fake = await startFake(t);
  const body = JSON.stringify({ id: 'n', address: 'h:2' });
  t.same((await ask(fake, 'POST', '/v1/cluster/members', { body })).body, {});
  t.same((await ask(fake, 'DELETE', '/v1/cluster/members/n%2F1')).body, {});
  t.same(fake.changes, ['join n h:2', 'leave n/1']);
  const lead = (to: string) => ask(fake, 'POST', '/v1/cluster/leader', { body: to });
  t.same((await lead('{"id":"c-9"}')).body, { leader: 'c-9' });
  t.same((await lead('{}')).body, { leader: 'c-2' });
});

t.test('a member is drained', async (t) => {
  const fake = await startFake(t);
  const drain = (rest: string, body?: string) =>
    ask(fake, 'POST', `/v1/chain/members/${rest}`, body === undefined ? {} : { body });
  t.same((await drain('n%2F1/drain')).body, {});
  await drain('n/drain', '{"expectedEpoch":9}');
  t.same(fake.changes, ['drain n/1', 'drain n at 9']);
  for (const rest of ['n', '/drain', 'n/drains', ''])
    t.equal((await drain(rest)).status, 404, rest);
});

t.test('the chain gets another order and another length', async (t) => {
  const fake = await startFake(t);
  const order = (body: string) => ask(fake, 'PUT', '/v1/chain/order', { body });
  t.same((await order('{"ids":["b","a"],"expectedEpoch":"9"}')).body, {});
  t.same(fake.changes, ['reorder b,a at 9']);
  for (const body of ['{}', '{"ids":"a"}', '{"ids":[1]}']) {
    t.match((await order(body)).body, { code: 3, message: /^ids(\[0\])?: / }, body);
  }
  const length = (body: string) => ask(fake, 'PUT', '/v1/chain/length', { body });
  t.same((await length('{"length":3}')).body, {});
  t.same(fake.changes.slice(-1), ['length 3']);
  for (const body of ['{}', '{"length":-1}', '{"length":1e10}']) {
    t.match((await length(body)).body, { code: 3, message: /^length: / }, body);
  }
  const zones = (body: string) => ask(fake, 'PUT', '/v1/chain/zones', { body });
  t.same((await zones('{"zones":["east","west"]}')).body, {});
  t.same(fake.changes.slice(-1), ['zones east west']);
  t.match((await zones('{"zones":"east"}')).body, { code: 3, message: /^zones: / });
});

t.test('the chain is recovered without the members that are named as lost', async (t) => {
  const fake = await startFake(t);
  const recover = (body: string) => ask(fake, 'POST', '/v1/chain/recover', { body });
  t.same((await recover('{"id":"c","lostIds":["a","b"]}')).body, {});
  t.same(fake.changes, ['recover c without a,b']);
  t.equal((await recover('{"id":"c"}')).status, 400);
});
