import { votersMax } from '../../../src/model/servers.js';
import { votersOf } from '../../../src/raft/group.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { canSpare } from './bearable-losses.js';
import type { Machine, Place } from './machine.js';
import { type Fault, pickUp, type Weather } from './weather.js';

/* What happens only to servers, which run all roles in one process. */

/** SIGTERM: the server finishes the calls of its clients, leaves the chain, hands over, and is started again. */
export const serverStops: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = pickUp(weather, random, cluster.of('node'));
  if (place?.machine.running === undefined) return;
  weather.did('server stops', place.id, 'is told to stop');
  cluster.stop(place, () => weather.restartSoon(random, place));
};

/** Could the others go on without the disk of this server? They are a majority only if at least three servers vote. */
export function mayLoseDisk({ cluster, active }: Weather, place: Place): boolean {
  const { leader, machines } = cluster;
  const voters = leader?.raft === undefined ? [] : votersOf(leader.raft.status.group);
  const running = machines.filter(({ raft, votes }) => votes && voters.includes(raft?.id ?? ''));
  const isWhole = voters.length >= 3 && running.length === voters.length;
  const areWell = cluster.places.every((each) => cluster.isWell(each));
  return active === 0 && isWhole && areWell && canSpare(cluster, place);
}

/** A server loses its disk, and starts again with its usual flags. */
export const serverReplaced: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = pickUp(weather, random, cluster.of('node'));
  if (place === undefined || !mayLoseDisk(weather, place)) return;
  weather.did('server replaced', place.id, 'loses its disk');
  place.hurt = cluster.memberIncarnation(place);
  cluster.changeDisk(place.machine);
  place.machine.replaces = true;
  weather.restartLater(random, place);
};

/** SIGTERM to all, at once or one after the other, as from systemd, Compose or Kubernetes. They return in any order. */
export const allStop: Fault = (weather, random) => {
  const { cluster } = weather;
  const spreadMs = random.pick([0, 300, 3_000]);
  weather.did('all stop', 'all', `are told to stop within ${spreadMs} ms`);
  for (const machine of cluster.machines) {
    const afterMs = random.between(0, spreadMs);
    const exited = (): void =>
      weather.later(spreadMs - afterMs, () => weather.restartLater(random, machine));
    weather.later(afterMs, () => {
      if (weather.mayWorsen && machine.running !== undefined) cluster.stop(machine, exited);
    });
  }
};

/* R35: the faults below take no regard of what a cluster can survive. */

function replaceDisk(weather: Weather, random: SeededRandom, machine: Machine): void {
  weather.did('any disk lost', machine.id, 'loses its disk');
  weather.cluster.changeDisk(machine);
  weather.restartLater(random, machine);
}

export const anyDiskLost: Fault = (weather, random) =>
  replaceDisk(weather, random, random.pick(weather.cluster.machines));

/** The empty server hears nobody for longer than a founding takes. */
export const diskLostInIsolation: Fault = (weather, random) => {
  const { network, machines } = weather.cluster;
  const machine = random.pick(machines);
  for (const { id } of machines) {
    network.cut(machine.id, id);
    weather.undo(7_000, () => network.heal(machine.id, id));
  }
  replaceDisk(weather, random, machine);
};

/** The disk was only not mounted. Once all disks of its cluster are gone, the others rightly found another one. */
export const diskReturns: Fault = (weather, random) => {
  const { histories, machines } = weather.cluster;
  const machine = random.pick(machines);
  const history = machine.formerDisk && histories.on(machine.formerDisk);
  const lives = machines.some((each) => each !== machine && histories.on(each.disk) === history);
  if (history === undefined || !lives) return;
  weather.did('disk returns', machine.id, 'had not mounted its disk');
  weather.cluster.changeDisk(machine, machine.formerDisk);
  weather.restartLater(random, machine);
};

/** A server that is no member yet needs the edited list. The others keep their old one. */
function editList(weather: Weather, random: SeededRandom, moved: readonly Machine[]): void {
  for (const machine of weather.cluster.machines) {
    if (!moved.includes(machine) && machine.raft?.status.leader !== undefined) continue;
    weather.cluster.crash(machine, true);
    weather.restartLater(random, machine);
  }
}

export const addressesSwapped: Fault = (weather, random) => {
  const { machines } = weather.cluster;
  const [a, b] = [random.pick(machines), random.pick(machines)];
  weather.did('addresses swapped', a.id, `swaps its address with ${b.id}`);
  [a.address, b.address] = [b.address, a.address];
  editList(weather, random, [a, b]);
};

export const allMove: Fault = (weather, random) => {
  const { machines } = weather.cluster;
  const port = 3 + random.int(60_000);
  weather.did('all move', 'all', `move to port ${port}`);
  for (const machine of machines) machine.address = `${machine.id}:${port}`;
  editList(weather, random, machines);
};

export const listGrows: Fault = (weather, random) => {
  if (weather.cluster.machines.length >= votersMax) return;
  const machine = weather.cluster.add();
  weather.did('list grows', machine.id, 'is added to the list');
  editList(weather, random, [machine]);
};

/** `MemberRemove`, and later `MemberAdd` and `MemberPromote`. */
export const serverRemoved: Fault = (weather, random) => {
  const { cluster } = weather;
  const { machine } = random.pick(cluster.of('node'));
  if (cluster.isInstalling() || machine.isSpare) return;
  weather.did('server removed', 'installer', `removes ${machine.id}`);
  if (random.chance(0.7)) changeInterrupted(weather, random);
  cluster.installer.rejoin(machine);
};

/** The server that gets one of the installer's next calls crashes within it, or the leader does. */
export const changeInterrupted: Fault = (weather, random) => {
  const { cluster } = weather;
  cluster.installer.onCall = (asked) => {
    if (random.chance(0.4)) cluster.installer.onCall = undefined;
    const afterMs = random.between(0, random.pick([10, 30, 500]));
    weather.later(afterMs, () => {
      const machine = random.chance(0.5) ? asked : cluster.leader?.machine;
      if (machine?.isUp !== true || !weather.mayWorsen) return;
      weather.did('change interrupted', machine.id, 'crashes within a change of members');
      cluster.crash(machine, random.chance(0.5));
      weather.restartLater(random, machine);
    });
  };
};
