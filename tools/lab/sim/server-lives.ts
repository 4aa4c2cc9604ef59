import { removeServer } from '../../../src/retry/remove-server.js';
import { check } from '../base/check.js';
import type { ListedServers, Machine } from './listed-servers.js';

/* R35: faults hit servers with `--cluster` from their first start on, in any order, and without regard to what a cluster can survive. */

type Fault = (servers: ListedServers, machine: Machine) => void;

/** Milliseconds that a fault lasts at most, and in which the servers must be whole after the last one. */
const faultMs = 3_000;
const healMs = 120_000;

function later({ schedule, random }: ListedServers, then: () => void): void {
  schedule.after(random.between(0, random.pick([100, faultMs])), then);
}

function restartLater(servers: ListedServers, machine: Machine): void {
  servers.kill(machine);
  later(servers, () => servers.start(machine));
}

const loseDisk: Fault = (servers, machine) => {
  servers.changeDisk(machine);
  restartLater(servers, machine);
};

/** The empty server hears nobody for longer than a founding takes. */
const loseDiskInIsolation: Fault = (servers, machine) => {
  const { network, schedule, machines } = servers;
  for (const { id } of machines) {
    network.cut(machine.id, id);
    schedule.after(2 * faultMs, () => network.heal(machine.id, id));
  }
  loseDisk(servers, machine);
};

/** The disk was only not mounted. Once all disks of its cluster are gone, the others rightly found another one. */
const returnDisk: Fault = (servers, machine) => {
  const { clusterOn, machines } = servers;
  const cluster = machine.formerDisk && clusterOn.get(machine.formerDisk);
  const lives = machines.some((m) => m !== machine && clusterOn.get(m.disk) === cluster);
  if (cluster === undefined || !lives) return;
  servers.changeDisk(machine, machine.formerDisk);
  restartLater(servers, machine);
};

const pauseProcess: Fault = (servers, { id, process }) => {
  servers.note(`${id} is paused`);
  process?.pause();
  later(servers, () => process?.resume());
};

const partition: Fault = (servers, { id }) => {
  const { network, random, machines } = servers;
  for (const other of machines.filter((m) => m.id !== id && random.chance(0.7))) {
    const [from, to] = random.chance(0.5) ? [id, other.id] : [other.id, id];
    const [begin, end] = random.pick([
      ['cut', 'heal'],
      ['clog', 'unclog'],
    ] as const);
    servers.note(`${begin} from ${from} to ${to}`);
    network[begin](from, to);
    later(servers, () => network[end](from, to));
  }
};

/** A server that has no place yet needs the edited list. The others keep their old one. */
function editList(servers: ListedServers, moved: readonly Machine[]): void {
  for (const machine of servers.machines) {
    const isPlaced = machine.raft?.status.leader !== undefined;
    if (moved.includes(machine) || !isPlaced) restartLater(servers, machine);
  }
}

const swapAddresses: Fault = (servers, machine) => {
  const other = servers.random.pick(servers.machines);
  [machine.address, other.address] = [other.address, machine.address];
  editList(servers, [machine, other]);
};

const moveAll: Fault = (servers) => {
  const port = 3 + servers.random.int(60_000);
  for (const machine of servers.machines) machine.address = `${machine.id}:${port}`;
  editList(servers, servers.machines);
};

const grow: Fault = (servers) => {
  if (servers.machines.length < 6) editList(servers, [servers.add()]);
};

const removeAndStart: Fault = (servers, machine) => {
  servers.note(`${machine.id} is to be removed`);
  void removeServer(servers.operator(), machine.id, 500)
    .catch(() => undefined)
    .then(() => later(servers, () => servers.restart(machine)));
};

const faults = [
  restartLater,
  loseDiskInIsolation,
  returnDisk,
  pauseProcess,
  partition,
  swapAddresses,
  moveAll,
  grow,
  removeAndStart,
];

/** Rejects with what a checker has found. */
export async function liveThroughFaults(
  servers: ListedServers,
): Promise<'whole' | 'needs recovery'> {
  const { random, machines } = servers;
  for (let count = random.pick([1, 2, 3, 3, 3, 3, 4, 5, 6]); count > 0; count -= 1) servers.add();
  for (const machine of machines) servers.start(machine);
  const mix = [loseDisk, ...faults.filter(() => random.chance(0.5))];
  // Founding takes place in the fourth second.
  await servers.run(random.between(2_700, 3_300));
  if (random.chance(0.7)) {
    const founders = 1 + random.int(machines.length);
    await servers.run(healMs, () => servers.clusterOn.size >= founders);
    await servers.run(random.pick([0, 300, 2_000, 2_000]));
  }
  for (let count = 1 + random.int(8); count > 0; count -= 1) {
    random.pick(mix)(servers, random.pick(machines));
    await servers.run(random.between(0, random.pick([100, 1_500, 4_000])));
  }
  await servers.run(2 * faultMs);
  const isOver = await servers.run(healMs, () => servers.isWhole() || servers.needsRecovery);
  const groups = machines.map(({ raft }) => raft?.status.group);
  check(isOver, 'liveness', 'every server finds its place', { groups });
  if (servers.isWhole()) return 'whole';
  // The empty servers must not found a second cluster now.
  await servers.run(2 * faultMs);
  return 'needs recovery';
}
