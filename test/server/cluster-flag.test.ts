import t from 'tap';
import { statusReport } from '../../src/api/status/report.js';
import { everyoneIn } from '../../src/chain/protocol/views.js';
import { removeServer } from '../../src/retry/remove-server.js';
import { ListedServers, type Machine } from '../../tools/lab/sim/listed-servers.js';

/* R35 on simulated servers. */

const longMs = 40_000;

function planned() {
  const servers = new ListedServers(1);
  return { servers, s1: servers.add(), s2: servers.add(), s3: servers.add() };
}

async function founded() {
  const all = planned();
  await startAll(all.servers);
  return all;
}

async function startAll(servers: ListedServers, machines = servers.machines): Promise<void> {
  for (const machine of machines) servers.start(machine);
  if (!(await servers.run(longMs, () => servers.isWhole(machines))))
    throw new Error(servers.trace.join('\n'));
}

function logs(servers: ListedServers, pattern: RegExp): Promise<boolean> {
  return servers.run(longMs, () => servers.trace.some((line) => pattern.test(line)));
}

function groupAt({ raft }: Machine): string | undefined {
  return raft?.status.group.members
    .map(({ id }) => id)
    .sort()
    .join();
}

async function done(servers: ListedServers, work: Promise<void>): Promise<void> {
  await Promise.all([work, servers.run(2_000)]);
}

t.test(
  'a server that loses its disk while the others found gets no vote of a founder',
  async (t) => {
    const { servers, s1 } = planned();
    for (const machine of servers.machines) servers.start(machine);
    await servers.run(longMs, () => servers.clusterOn.size > 1);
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
    t.ok(await logs(servers, /s1 waits: .* belongs to a cluster and calls this address/));
    s1.flags = {};
    servers.kill(s1);
    await startAll(servers);
    t.equal(groupAt(s1), 's1-2,s2,s3');
  },
);

t.test('two empty servers wait, and a disk that returns ends the wait', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  for (const machine of [s2, s3]) servers.changeDisk(machine);
  for (const machine of [s2, s3]) servers.start(machine);
  t.ok(await logs(servers, /s3 waits: no majority .* `keychaindb recover`/));
  servers.changeDisk(s2, s2.formerDisk);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3-2');
  servers.changeDisk(s3, s3.formerDisk);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3-3', 'a replaced store never votes again');
});

t.test('three servers become one, and three again', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  for (const { id } of [s3, s2]) await done(servers, removeServer(servers.operator(), id, 1_000));
  await servers.run(5_000);
  t.equal(groupAt(s1), 's1', 'a removed server stays out while it runs');
  servers.kill(s2);
  servers.changeDisk(s3);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2-2,s3-2');
});

t.test('a server without a vote takes a free one at its next start', async (t) => {
  const servers = new ListedServers(1);
  const [s1, s6] = [servers.add(), servers.add('s6')];
  const leaving = ['s2', 's3', 's4', 's5'].map((id) => servers.add(id));
  await startAll(servers);
  for (const machine of leaving) {
    await done(servers, removeServer(servers.operator(), machine.id, 1_000));
    servers.kill(machine);
  }
  const problems = async () => {
    const verbs = servers.operator();
    const asked = Promise.all([verbs.chainStatus(1_000), verbs.status(1_000)]);
    await servers.run(1_000);
    return statusReport(...(await asked)).problems;
  };
  t.match(await problems(), [{ kind: 'coordinators-few', command: /restart s6/ }]);
  servers.kill(s6);
  await startAll(servers, [s1, s6]);
  t.equal(groupAt(s1), 's1,s6');
});

t.test('servers take the addresses of each other', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  for (const machine of servers.machines) servers.kill(machine);
  [s1.address, s2.address, s3.address] = [s2.address, s3.address, s1.address];
  for (const machine of [s1, s2]) servers.start(machine);
  await servers.run(3_000);
  await startAll(servers);
  t.equal(groupAt(s1), 's1,s2,s3');

  for (const machine of [s2, s3]) servers.kill(machine);
  [s2.address, s3.address] = [s3.address, 'nowhere:1'];
  servers.start(s2);
  await servers.run(5_000);
  await done(servers, removeServer(servers.operator(), 's3', 1_000));
  t.ok(servers.isWhole([s1, s2]), 'a removal spares the server that has the address now');
});

t.test('a join that cannot finish blocks no other', async (t) => {
  const { servers, s1, s2, s3 } = await founded();
  const [s4, s5] = [servers.add(), servers.add()];
  s4.flags = { advertise: 'nowhere:1' };
  servers.start(s4);
  t.ok(await logs(servers, /s4 waits: .* no coordinator can connect to it at nowhere:1/));
  t.equal(servers.view && everyoneIn(servers.view).length, 3);
  await done(servers, servers.operator().joinCluster('s4', s5.address, 1_000));
  await startAll(servers, [s1, s2, s3, s5]);
  t.equal(groupAt(s1), 's1,s2,s3,s5');
});
