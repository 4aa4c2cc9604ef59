import t from 'tap';
import { servingOf } from '../../../src/model/view.js';
import { layouts } from '../../../tools/lab/base/layouts.js';
import { LostQuorum, serves } from '../../../tools/lab/sim/lost-quorum.js';
import type { Machine } from '../../../tools/lab/sim/machine.js';
import { Script } from '../../../tools/lab/sim/script.js';

/* C1: however a cluster came about, the loss of one disk right after its first commit loses nothing. test/long/two-disks has the restores. */

t.setTimeout(0);

/** Destroys the head's disk in the step that commits the next change, and replaces it with an empty one. */
async function loseDiskAtCommit(world: Script): Promise<{ revision: number; head: Machine }> {
  const before = world.ghost.revision;
  const lost = Promise.withResolvers<{ revision: number; head: Machine }>();
  const strike = () => {
    const [head] = servingOf(world.ghost.decided ?? { members: [] });
    if (head === undefined || world.ghost.revision <= before) return;
    world.checkers.delete(strike);
    lost.resolve({ revision: world.ghost.revision, head: world.named(head.id) });
    world.changeDisk(world.named(head.id));
  };
  world.checkers.add(strike);
  return world.done('a change is committed', lost.promise);
}

function newestRevision(world: Script): number {
  return Math.max(...world.machines.map(({ node }) => node?.state.ledger.revision ?? 0));
}

const foundings = {
  'three servers': { hasEtcdFlags: true },
  'two servers and a witness': { layout: layouts['2+witness'] },
  'five servers with a length of 3': { layout: layouts['5-length-3'] },
};

for (const [name, options] of Object.entries(foundings)) {
  t.test(`${name} are founded, and the lost server returns by itself`, async (t) => {
    const world = new Script(1, options);
    world.startAll();
    world.clients.start();
    await world.until('all servers vote', () =>
      world.machines.every(({ raft }) => raft?.status.leader),
    );
    const { revision, head } = await loseDiskAtCommit(world);
    t.ok(newestRevision(world) >= revision, 'another disk has the change');
    world.start(head);
    await world.written();
    await world.finish();
  });
}

t.test('one server grows to two by a learner', async (t) => {
  const world = new Script(2, { servers: { count: 2, founders: 1 }, hasEtcdFlags: true });
  world.startAll();
  world.clients.start();
  await world.until('the second server serves', () => world.serving.length === 2, { everyMs: 1 });
  const { revision } = await loseDiskAtCommit(world);
  t.ok(newestRevision(world) >= revision, 'the other disk has the change');
});

t.test('two of five servers are recovered', async (t) => {
  const world = new Script(3, { servers: { count: 5 } });
  await world.begin();
  const former = world.ghost.revision;
  for (const machine of world.machines.slice(2)) world.crash(machine, true);
  await new LostQuorum(world, world.clients).recoverAt(world.named('s1'));
  t.equal(world.ghost.decided?.minCopies, 2, 'before the second server has its copy');
  const { revision } = await loseDiskAtCommit(world);
  t.ok(revision > former && newestRevision(world) >= revision, 'the other disk has the change');
});

t.test('a lone survivor is recovered, and takes writes', async (t) => {
  const world = new Script(4);
  await world.begin();
  for (const machine of world.machines.slice(1)) world.crash(machine, true);
  await new LostQuorum(world, world.clients).recoverAt(world.named('s1'));
  await world.written();
  t.equal(world.ghost.decided?.minCopies, undefined);
});

t.test('a chain is recovered after two of three disks are lost', async (t) => {
  const world = new Script(5, { leaseHolders: 0 });
  await world.begin();
  await world.clients.disconnect();
  await world.pass(1_000);
  const [kept, ...lost] = world.machines as [Machine, ...Machine[]];
  const { operator } = world.leader?.coordinator ?? {};
  const drained = operator?.drainMember({ id: kept.id, expectedEpoch: 0 }, 1_000);
  await world.done('s1 is drained', drained ?? Promise.reject(new Error('no leader')));
  await world.until('the others go on', () => !serves(kept) && lost.every(serves));
  await world.pass(1_000);
  for (const machine of lost) {
    world.crash(machine, true);
    machine.role('node').disk = undefined;
  }
  for (const machine of world.machines) world.restart(machine, false);
  const lostIds = lost.map(({ id }) => id);
  await world.until('an operator recovers the chain', async () => {
    await world.pass(500);
    const { epoch = 0, lineage } = world.ghost.decided ?? {};
    world.ghost.recoveries.add(epoch + 1);
    const request = { id: kept.id, lostIds, expectedEpoch: epoch };
    if (lineage === 1)
      world.leader?.coordinator?.operator.recoverChain(request, 400).catch(() => {});
    return lineage === 2;
  });
  await world.until('the bump is committed', () => world.ghost.revision > 2 ** 30, { everyMs: 1 });
  const holders = world.machines.filter(({ node }) => (node?.state.ledger.revision ?? 0) > 2 ** 30);
  t.ok(holders.length >= 2, `${holders.length} disks have the first entry`);
});
