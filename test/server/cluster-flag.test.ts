import t from 'tap';
import { recordLevelKnown } from '../../src/base/record-level.js';
import { everyoneIn, nodesOf } from '../../src/model/view.js';
import { isComplete } from '../../tools/lab/sim/founding.js';
import type { Machine } from '../../tools/lab/sim/machine.js';
import { Script } from '../../tools/lab/sim/script.js';

/* R35 on simulated servers. */

const wait = { withinMs: 40_000, everyMs: 20 };

function planned() {
  const servers = new Script(1);
  return { servers, s1: servers.named('s1'), s2: servers.named('s2'), s3: servers.named('s3') };
}

async function founded() {
  const all = planned();
  await startAll(all.servers);
  return all;
}

async function startAll(servers: Script, machines = servers.machines): Promise<void> {
  for (const machine of machines) servers.start(machine);
  const facts = () => servers.lines.slice(-40);
  await servers.until('all serve', () => isComplete(servers, machines), { ...wait, facts });
}

function waits(servers: Script, machine: Machine, why: RegExp): Promise<void> {
  return servers.until(`${machine.id} waits: ${why}`, () => why.test(machine.whyWaiting), wait);
}

function groupAt({ raft }: Machine): string | undefined {
  return raft?.status.group.members
    .map(({ id }) => id)
    .sort()
    .join();
}

async function done(servers: Script, work: Promise<void>): Promise<void> {
  await Promise.all([work, servers.pass(2_000)]);
}

t.test(
  'a server that loses its disk while the others found gets no vote of a founder',
  async (t) => {
    const { servers, s1 } = planned();
    for (const machine of servers.machines) servers.start(machine);
    await servers.until(
      'two vote',
      () => servers.machines.filter(({ raft }) => raft).length > 1,
      wait,
    );
    const first = servers.machines.find(({ raft }) => raft !== undefined) ?? s1;
    servers.changeDisk(first);
    await startAll(servers);
    t.equal(first.raft?.id, `${first.id}-2`);
  },
);

t.test(
  'a sole founder that has lost its disk founds nothing while the others call it',
  async (t) => {
    const { servers, s1 } = planned();
    s1.flags = { names: ['s1'] };
    await startAll(servers);
    servers.changeDisk(s1);
    servers.start(s1);
    await t.resolves(waits(servers, s1, /belongs to a cluster and calls this address/));
    s1.flags = {};
    servers.crash(s1, true);
    await startAll(servers);
    t.equal(groupAt(s1), 's1-2,s2,s3');
  },
);

t.test('two empty servers wait, and a disk that returns ends the wait', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  for (const machine of [s2, s3]) servers.changeDisk(machine);
  for (const machine of [s2, s3]) servers.start(machine);
  await t.resolves(waits(servers, s3, /no majority .* `keychaindb recover`/));
  servers.changeDisk(s2, s2.formerDisk);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3-2');
  servers.changeDisk(s3, s3.formerDisk);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3-3', 'a replaced store never votes again');
});

t.test('three servers become one, and three again', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  for (const { id } of [s3, s2])
    await done(servers, servers.operator().removeMember({ id, expectedEpoch: 0 }, 1_000));
  await servers.pass(5_000);
  t.equal(groupAt(s1), 's1', 'a removed server stays out while it runs');
  servers.crash(s2, true);
  servers.changeDisk(s3);
  for (const machine of [s2, s3]) servers.start(machine);
  await waits(servers, s3, /was removed .* `keychaindb member add s3 s3:1`/);
  await servers.pass(5_000);
  t.equal(groupAt(s1), 's1', 'and after a restart, with its directory or an empty one');
  for (const { id, address } of [s2, s3]) {
    servers.histories.newest.changes.asksToAdd(id);
    await done(
      servers,
      servers.operator().addMember({ id, address, spare: false, expectedEpoch: 0 }, 1_000),
    );
  }
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2-2,s3-2');
});

t.test('a server without a vote takes a free one, without a restart', async (t) => {
  const servers = new Script(1, { servers: { count: 0 } });
  const [s1, s6] = [servers.add(), servers.add('s6')];
  const leaving = ['s2', 's3', 's4', 's5'].map((id) => servers.add(id));
  await startAll(servers);
  for (const machine of leaving) {
    await done(
      servers,
      servers.operator().removeMember({ id: machine.id, expectedEpoch: 0 }, 1_000),
    );
    servers.crash(machine, true);
  }
  await servers.until('s6 votes', () => isComplete(servers, [s1, s6]), wait);
  t.equal(groupAt(s1), 's1,s6');
});

t.test('servers take the addresses of each other', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  for (const machine of servers.machines) servers.crash(machine, true);
  [s1.address, s2.address, s3.address] = [s2.address, s3.address, s1.address];
  for (const machine of [s1, s2]) servers.start(machine);
  await servers.pass(3_000);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3');

  for (const machine of [s2, s3]) servers.crash(machine, true);
  [s2.address, s3.address] = [s3.address, 'nowhere:1'];
  servers.start(s2);
  await servers.pass(5_000);
  await done(servers, servers.operator().removeMember({ id: 's3', expectedEpoch: 0 }, 1_000));
  t.ok(isComplete(servers, [s1, s2]), 'a removal spares the server that has the address now');
});

t.test('a join that cannot finish blocks no other', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  const [s4, s5] = [servers.add(), servers.add()];
  s4.flags = { advertise: 'nowhere:1' };
  servers.start(s4);
  await t.resolves(waits(servers, s4, /no coordinator can connect to it at nowhere:1/));
  t.equal(servers.ghost.decided && everyoneIn(servers.ghost.decided).length, 3);
  await done(servers, servers.operator().joinCluster('s4', s5.address, 1_000));
  await startAll(servers, [s1, s2, s3, s5]);
  t.equal(groupAt(s1), 's1,s2,s3,s5');
});

t.test('the leader finishes a removal whose coordinator has got only to the view', async (t) => {
  const { servers, s1, s3 } = await founded();
  servers.crash(s3, true);
  const operator = s1.role('coordinator').coordinator?.operator;
  const request = { id: 's3', expectedEpoch: 0, coordinator: 's3' };
  await done(servers, operator?.removeMember(request, 1_000) ?? Promise.reject());
  await servers.pass(2_000);
  t.equal(groupAt(s1), 's1,s2');
});

t.test('a server gets its vote after its copy, and before its place in the chain', async (t) => {
  const servers = new Script(1, { servers: { count: 1 } });
  await servers.begin();
  const s2 = servers.add();
  const steps = new Set<string>();
  servers.checkers.add(() => {
    const node = nodesOf(servers.ghost.decided).find(({ id }) => id === 's2');
    if (node?.learner) steps.add('learner');
    if (s2.node?.state.replica.isCurrent) steps.add('copy');
    if (groupAt(servers.named('s1')) !== 's1') steps.add('vote');
    if (servers.ghost.decided?.members.length === 2) steps.add('chain');
  });
  await startAll(servers);
  t.same([...steps], ['learner', 'copy', 'vote', 'chain']);
});

t.test('the first view of servers lists all founders, at the newest record level', async (t) => {
  const { servers } = planned();
  servers.startAll();
  await servers.until('a view', () => servers.ghost.decided !== undefined, { everyMs: 1 });
  t.match(servers.ghost.decided, { epoch: 0, ofServers: true, records: recordLevelKnown });
  t.equal(nodesOf(servers.ghost.decided).length, 3);
});
