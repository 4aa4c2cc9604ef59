import t from 'tap';
import { servingOf } from '../../src/model/view.js';
import { Script } from '../../tools/lab/sim/script.js';

/* N2 and N6 on simulated servers. test/long/sim/bad-links.test.ts measures the requests meanwhile. */

const quiet = { clients: 1, watchers: 0, leaseHolders: 0, pauseMs: 500 };
const serving = ({ ghost }: Script): number => servingOf(ghost.decided).length;

t.test('all servers restart while the name server is away', async (t) => {
  const world = new Script(1, quiet);
  await world.begin();
  for (const machine of world.machines) {
    world.network.names.begin({ at: machine.id, until: Infinity, fails: true });
    world.restart(machine, true);
  }
  await world.written();
  await world.until('all serve', () => serving(world) === 3);
  t.ok(world.network.names.isImpaired);
});

t.test('a server that one member cannot dial never holds up a write', async (t) => {
  const world = new Script(1, quiet);
  const { names } = world.network;
  await world.begin();
  const follower = world.machines.find(({ raft }) => raft?.status.role !== 'leader');
  const [moved = world.named('s3'), stale = world.named('s2')] = [
    follower,
    world.machines.findLast((each) => each !== follower && each.raft?.status.role !== 'leader'),
  ];
  world.crash(moved, false);
  names.begin({ at: stale.id, until: Infinity, stale: names.move([moved.id]) });
  world.start(moved);
  await world.until('it has caught up', () => moved.node?.state.replica.isCurrent === true);
  const { epoch } = world.ghost.decided ?? {};
  await world.pass(10_000);
  t.equal(world.ghost.decided?.epoch, epoch);
  t.equal(serving(world), 2);
  names.heal();
  await world.until('it serves', () => serving(world) === 3, { withinMs: 10_000 });
});
