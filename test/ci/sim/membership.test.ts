import t from 'tap';
import { servingOf } from '../../../src/model/view.js';
import { Core } from '../../../tools/lab/sim/core.js';
import { isComplete } from '../../../tools/lab/sim/founding.js';
import { snapshotOf } from '../../../tools/lab/sim/reverts.js';
import { Script } from '../../../tools/lab/sim/script.js';

/* R9, R10, C1 on simulated clusters. The simulator itself checks that no acknowledged write is lost. */

const topologies = {
  servers: {},
  'separate nodes': { nodes: 3, coordinators: 1, proxies: 1, minCopies: 2, isMixed: false },
};

/** Returns the machine whose disk has forgotten acknowledged writes. All machines are down. */
async function cutPower(cluster: Script) {
  await cluster.begin();
  await cluster.until('a write needs two copies', () => cluster.ghost.decided?.minCopies === 2);
  const [{ machine: forgetful }] = cluster.of('node') as [ReturnType<Script['of']>[number]];
  const snapshot = snapshotOf(cluster, forgetful);
  await cluster.written(20);
  const revert = snapshot();
  for (const machine of cluster.machines) cluster.crash(machine, true);
  revert?.();
  return forgetful;
}

for (const [name, options] of Object.entries(topologies)) {
  t.test(`${name}: a disk that forgot its last writes boots first, and gives way`, async (t) => {
    const cluster = new Script(1, options);
    const forgetful = await cutPower(cluster);
    const { revision } = cluster.ghost;
    const isFirst = (machine: typeof forgetful) =>
      machine === forgetful || machine.roles.every(({ kind }) => kind !== 'node');
    for (const machine of cluster.machines.filter(isFirst)) cluster.start(machine);
    await cluster.pass(5_000);
    t.equal(cluster.ghost.revision, revision, 'it acknowledges nothing alone');
    for (const machine of cluster.machines.filter((m) => !isFirst(m))) cluster.start(machine);
    await cluster.written();
    await cluster.finish();
    t.ok(cluster.coverage.met.has('disk forgot'));
  });
}

t.test('the machine that replaces one of five votes without a restart', async (t) => {
  const cluster = new Script(3, { servers: { count: 5 } });
  await cluster.begin();
  const [lost, added] = [cluster.named('s2'), cluster.add()];
  cluster.crash(lost, true);
  cluster.start(added);
  const serves = () => servingOf(cluster.ghost.decided).some(({ id }) => id === added.id);
  await cluster.until('s6 serves', serves);
  const { process } = added;
  await cluster.done(
    's2 is removed',
    cluster.operator().removeMember({ id: lost.id, expectedEpoch: 0 }, 2_000),
  );
  const left = cluster.machines.filter((machine) => machine !== lost);
  await cluster.until('s6 votes', () => isComplete(cluster, left));
  t.equal(added.process, process);
  for (const id of ['s1', 's3']) cluster.crash(cluster.named(id), true);
  await t.resolves(cluster.written(), 'two failures do not stop it');
});

/** Returns what sets s1 back to the time when it was alone. */
async function grow(cluster: Script) {
  const s1 = cluster.named('s1');
  await cluster.begin();
  const revert = snapshotOf(cluster, s1)();
  for (const id of ['s2', 's3']) cluster.start(cluster.add(id));
  await Core.all(cluster).recover();
  await cluster.until('all vote', () => isComplete(cluster));
  return async () => {
    cluster.crash(s1, true);
    revert?.();
    cluster.start(s1);
    await cluster.until('s1 gives way', () => cluster.coverage.met.has('lone voter outgrown'));
  };
}

t.test('a copy of a lone server gives way to calls for its successor', async (t) => {
  const cluster = new Script(5, { servers: { count: 1 } });
  const bootCopy = await grow(cluster);
  const s1 = cluster.named('s1');
  cluster.crash(s1, true);
  Object.assign(s1.role('coordinator'), { disk: undefined });
  cluster.start(s1);
  await cluster.until('s1 has another id', () => isComplete(cluster) && s1.raft?.id !== 's1');
  await t.resolves(bootCopy());
  await cluster.finish();
});

t.test('a copy of a lone server that was removed since asks the listed servers', async (t) => {
  const cluster = new Script(6, { servers: { count: 1 } });
  const bootCopy = await grow(cluster);
  const removal = cluster.operator().removeMember({ id: 's1', expectedEpoch: 0 }, 5_000);
  await cluster.done('s1 is removed', removal);
  await cluster.pass(10_000);
  cluster.named('s1').flags = { names: ['s1', 's2', 's3'] };
  await t.resolves(bootCopy());
  await cluster.written();
});

t.test('a removed directory replaces its lost successor at the same address', async (t) => {
  const cluster = new Script(7);
  await cluster.begin();
  const s3 = cluster.named('s3');
  const removal = cluster.operator().removeMember({ id: 's3', expectedEpoch: 0 }, 5_000);
  await cluster.done('s3 is removed', removal);
  await cluster.until('s3 stays out', () => cluster.coverage.met.has('life: it was removed'));
  cluster.crash(s3, false);
  const removed = s3.roles.map((role) => s3.copyStore(role));
  for (const role of s3.roles) role.disk = undefined;
  cluster.histories.newest.changes.asksToAdd('s3');
  await cluster.done('s3 may join', cluster.operator().readmitMember({ id: 's3' }, 3_000));
  cluster.start(s3);
  await cluster.until('the successor votes', () => isComplete(cluster));
  const successor = s3.raft?.id;
  cluster.crash(s3, true);
  for (const [at, role] of s3.roles.entries()) role.disk = removed[at];
  cluster.start(s3);
  await cluster.until('the former directory votes', () => isComplete(cluster));
  t.not(s3.raft?.id, successor);
  await cluster.finish();
});

t.test('of two servers, none acknowledges alone', async (t) => {
  const cluster = new Script(4);
  await cluster.begin();
  await cluster.done(
    's3 is removed',
    cluster.operator().removeMember({ id: 's3', expectedEpoch: 0 }, 2_000),
  );
  cluster.crash(cluster.named('s3'), true);
  await cluster.written();
  t.equal(cluster.ghost.decided?.minCopies, 2);
  const stopped = new Promise<void>((exited) => cluster.stop(cluster.named('s2'), exited));
  await cluster.done('s2 stops', stopped);
  const { revision } = cluster.ghost;
  await cluster.pass(5_000);
  t.equal(cluster.ghost.revision, revision);
  cluster.start(cluster.named('s2'));
  await t.resolves(cluster.written());
});
