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

/** The voters. A drawn member id is shown as `s1-new`. */
function groupAt({ raft }: Machine): string | undefined {
  return raft?.status.group.members
    .flatMap(({ id, learner }) => (learner ? [] : id.replace(/-\d+$/, '-new')))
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
    t.match(first.raft?.id, new RegExp(`^${first.id}-\\d+$`));
  },
);

t.test('a sole founder that has lost its disk joins the others that call it', async (t) => {
  const { servers, s1 } = planned();
  s1.flags = { names: ['s1'] };
  await startAll(servers);
  servers.changeDisk(s1);
  await startAll(servers);
  t.equal(groupAt(s1), 's1-new,s2-new,s3-new');
});

t.test('two empty servers wait, and a disk that returns ends the wait', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  for (const machine of [s2, s3]) servers.changeDisk(machine);
  for (const machine of [s2, s3]) servers.start(machine);
  await t.resolves(waits(servers, s3, /no majority .* `keychaindb recover`/));
  servers.changeDisk(s2, s2.formerDisk);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3-new');
  const former = ['s3', s3.raft?.id];
  servers.changeDisk(s3, s3.formerDisk);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3-new');
  t.notOk(former.includes(s3.raft?.id), 'a replaced store never votes again');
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
  t.equal(groupAt(s1), 's1,s2-new,s3-new');
});

t.test('six servers become two', async (t) => {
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
  t.equal(groupAt(s1), 's1,s2,s3,s5-new');
});

t.test('the leader takes the vote of a server that the view has lost', async (t) => {
  const { servers, s1, s3 } = await founded();
  servers.crash(s3, true);
  await servers.pass(3_000);
  const operator = s1.role('coordinator').coordinator?.operator;
  const request = { id: 's3', expectedEpoch: 0, coordinator: 's3' };
  await done(servers, operator?.removeMember(request, 1_000) ?? Promise.reject());
  await servers.pass(2_000);
  t.equal(groupAt(s1), 's1,s2');
});

t.test('a server gets its vote after its copy', async (t) => {
  const servers = new Script(1, { servers: { count: 1 } });
  await servers.begin();
  const s2 = servers.add();
  const steps = new Set<string>();
  servers.checkers.add(() => {
    const node = nodesOf(servers.ghost.decided).find(({ id }) => id === 's2');
    if (node?.learner) steps.add('learner');
    if (s2.node?.state.replica.isCurrent) steps.add('copy');
    if (groupAt(servers.named('s1')) !== 's1') steps.add('vote');
  });
  await startAll(servers);
  t.same([...steps], ['learner', 'copy', 'vote']);
});

t.test('the first view of servers lists all founders, at the newest record level', async (t) => {
  const { servers } = planned();
  servers.startAll();
  await servers.until('a view', () => servers.ghost.decided !== undefined, { everyMs: 1 });
  t.match(servers.ghost.decided, { epoch: 0, ofServers: true, records: recordLevelKnown });
  t.equal(nodesOf(servers.ghost.decided).length, 3);
});
