import { nameOf, retiredIn } from '../../../src/model/servers.js';
import { kindOf, nodesOf, servingOf } from '../../../src/model/view.js';
import { startServer } from '../../../src/server/roles/server.js';
import { CheckFailure, check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { isMinority } from './bearable-losses.js';
import type { SimCluster } from './cluster.js';
import { Core } from './core.js';
import { directoriesOf } from './directories.js';
import { isComplete } from './founding.js';
import { simHost } from './host.js';
import { Machine } from './machine.js';
import { SimProcess } from './process.js';

/* S5 to S10: what happens to the identity of a server. Each drill begins with a complete cluster, and runs under load. */

export const memberDrills = ['formerMachineBoots', 'isRenamed', 'bootsOldDisk'] as const;
export type MemberDrill = (typeof memberDrills)[number];

type Drill = (cluster: SimCluster, random: SeededRandom, machine: Machine) => Promise<void>;

/** Does nothing unless all servers are full members that serve and vote, and no store is in doubt. */
export async function drillMember(
  cluster: SimCluster,
  random: SeededRandom,
  drill: MemberDrill,
): Promise<void> {
  const { machines, places, ghost } = cluster;
  const isPlain = nodesOf(ghost.decided).every((m) => kindOf(m) === 'full' && !m.spare);
  if (!isPlain || !isComplete(cluster) || places.some(({ rotten }) => rotten)) return;
  // The first server is the one that may have been alone.
  const machine = (random.chance(0.5) && machines[0]) || random.pick(machines);
  cluster.trace(machine.id, drill);
  await { formerMachineBoots, isRenamed, bootsOldDisk }[drill](cluster, random, machine);
  await Core.all(cluster).recover();
}

/** A machine is replaced by one at another address, with or without a removal. Then it boots again, and its successor restarts. */
const formerMachineBoots: Drill = async (cluster, random, machine) => {
  if (cluster.machines.length < 3 || !isMinority(cluster, machine)) return;
  const { id, address } = machine;
  const memberId = machine.raft?.id ?? '';
  cluster.crash(machine, true);
  const former = new FormerMachine(cluster, random, machine);
  machine.role('node').hurt = cluster.memberIncarnation(machine.role('node'));
  cluster.changeDisk(machine);
  machine.replaces = true;
  machine.address = `${id}:${3 + random.int(60_000)}`;
  const isListed = (): boolean => nodesOf(cluster.ghost.decided).some((m) => m.id === id);
  // A closed cluster gives its key only to an address that an operator has named.
  if (cluster.usesKey || random.chance(0.5)) {
    const operator = cluster.operator();
    const remove = (): Promise<unknown> =>
      operator.removeMember({ id, expectedEpoch: 0 }, 2_000).catch(() => undefined);
    while (isListed()) await cluster.done('a removal is decided', remove());
    if (random.chance(0.5)) former.boot();
  }
  await Core.all(cluster).recover();
  const isRetired = retiredIn(cluster.ghost.decided).some((each) => each.memberId === memberId);
  check(isRetired, 'members', 'the id of a replaced machine is retired', { memberId });
  const staysOut = (): void => {
    const isBack = nodesOf(cluster.ghost.decided).some((m) => m.address === address);
    check(!isBack, 'members', 'a former machine stays out', { id });
  };
  cluster.checkers.add(staysOut);
  former.boot();
  await cluster.pass(random.between(0, 3_000));
  cluster.crash(machine, random.chance(0.5));
  await cluster.pass(random.between(2_000, 4_000));
  await Core.all(cluster).recover();
  former.kill();
  cluster.checkers.delete(staysOut);
  cluster.coverage.count('former machine stayed out');
};

/** A server restarts under another name, and later under its own again. A leader may die meanwhile. */
const isRenamed: Drill = async (cluster, random, machine) => {
  const memberId = machine.raft?.id ?? '';
  for (const id of [`${machine.id}-2`, machine.id]) {
    cluster.histories.newest.changes.asksToAdd(id);
    machine.flags = { ...machine.flags, id };
    cluster.restart(machine, random.chance(0.5));
    await cluster.pass(random.between(0, 2_000));
    if (random.chance(2 / 3))
      cluster.restart((random.chance(0.5) && cluster.leader) || machine, true);
    await cluster.until('a renamed server serves under its new name', () => {
      const { decided } = cluster.ghost;
      const own = machine.node?.state.self;
      const serves = servingOf(decided).some(
        (m) => m.id === id && m.incarnation === own?.incarnation,
      );
      return (
        serves && nameOf(decided, memberId) === id && machine.node?.view?.epoch === decided?.epoch
      );
    });
  }
  cluster.coverage.count('server renamed');
};

const bootsOldDisk: Drill = async (cluster, random, machine) => {
  const reverts = cluster.pastDisks?.of(machine) ?? [];
  if (reverts.length === 0 || !isMinority(cluster, machine)) return;
  cluster.crash(machine, true);
  await cluster.pass(random.between(0, 2_000));
  // The earliest states differ most.
  random.pick(reverts.slice(0, random.pick([12, reverts.length])))();
  cluster.coverage.count('fault: old disk');
};

/** A machine outside the simulated cluster, with the disk, name and address that a server has had. */
class FormerMachine {
  readonly #cluster: SimCluster;
  readonly #random: SeededRandom;
  readonly #machine: Machine;

  /** @param of is down */
  constructor(cluster: SimCluster, random: SeededRandom, of: Machine) {
    this.#cluster = cluster;
    this.#random = random;
    const kinds = of.roles.map(({ kind }) => kind);
    const { schedule } = cluster;
    const machine = new Machine({
      id: `former-${of.id}`,
      kinds,
      schedule,
      random,
      hasBlobs: of.hasBlobs,
    });
    machine.address = of.address;
    machine.flags = { id: of.id };
    for (const role of machine.roles) role.disk = machine.copyStore(role, of.role(role.kind).disk);
    this.#machine = machine;
  }

  /** Does nothing if it runs. */
  boot(): void {
    const [cluster, machine] = [this.#cluster, this.#machine];
    if (machine.isUp) return;
    const process = new SimProcess(machine.id, cluster.schedule, this.#random.fork(), 0);
    machine.begin(process);
    const fatal = (error: unknown): void => {
      if (!process.isDead)
        cluster.fail(new CheckFailure('members', `a former machine exits: ${String(error)}`));
    };
    const host = simHost({
      process,
      network: cluster.network,
      directories: directoriesOf(machine, process),
      spans: { record: () => undefined },
      observer: { coordinatorStarted: () => undefined, nodeStarts: async () => () => undefined },
      usesKey: cluster.usesKey,
      wrap: (_path, accept) => accept,
      serves: () => undefined,
      logged: (text) => process.isDead || cluster.trace(machine.id, text),
      fatal,
    });
    const { node, coordinator, ...config } = cluster.configOf(machine, process);
    // It has no archive. Its list has its own address, or one that now leads to its successor.
    const advertise = this.#random.pick([machine.address, config.peers?.advertise ?? '']);
    const servers = new Map(coordinator?.cluster?.servers).set(config.id, advertise);
    const own = {
      ...config,
      peers: { listen: machine.address, advertise },
      ...(node && { node: { ...node, archive: undefined } }),
      coordinator: { dataDir: machine.id, cluster: { servers, mayFound: true } },
    };
    startServer(own, host)
      .then(({ exited }) => exited)
      .then(() => {
        if (process.isDead) return;
        this.kill();
        this.boot();
      }, fatal);
  }

  kill(): void {
    const { process } = this.#machine;
    if (process === undefined || process.isDead) return;
    this.#machine.end(false);
    this.#cluster.network.dropProcess(process);
  }
}
