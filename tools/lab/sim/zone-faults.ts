import type { SeededRandom } from '../base/seeded-random.js';
import { isAbsent } from './bearable-losses.js';
import { shuffled } from './core.js';
import type { Machine } from './machine.js';
import { cutBetween } from './network-faults.js';
import { asked } from './operator-faults.js';
import type { Fault, Weather } from './weather.js';

/* Faults that hit a whole zone, or the witness (V1 to V4). */

function pickZone({ cluster: { machines } }: Weather, random: SeededRandom): readonly Machine[] {
  const { zone } = random.pick(machines);
  return machines.filter((machine) => machine.zone === zone);
}

export const zoneFails: Fault = (weather, random) => {
  const zone = pickZone(weather, random);
  weather.did('zone fails', zone.map(({ id }) => id).join(), 'lose power');
  const downMs = random.between(0, 3_000);
  for (const machine of zone) {
    weather.cluster.crash(machine, true);
    weather.later(downMs, () => weather.restartLater(random, machine));
  }
};

export const zoneCutOff: Fault = (weather, random) => {
  const zone = pickZone(weather, random);
  const rest = weather.cluster.machines.filter((machine) => !zone.includes(machine));
  cutBetween('zone cut off', weather, random, zone, rest);
};

/** `chain zones`, with some zones in any order, or with none. */
export const zonesChange: Fault = (weather, random) => {
  const all = new Set(weather.cluster.of('node').flatMap(({ machine }) => machine.zone ?? []));
  const zones = shuffled([...all], random).slice(random.int(all.size + 1));
  weather.did('zones change', 'operator', `keeps the chain to the zones [${zones}]`);
  asked(weather, random)
    ?.operator.setChainZones({ zones, expectedEpoch: 0 }, 1_000)
    .catch(() => undefined);
};

/** The witness loses its disk, as soon as all vote and the others are well. */
export const witnessReplaced: Fault = (weather, random) => {
  const { cluster } = weather;
  const witness = cluster.machines.find(({ isWitness }) => isWitness);
  if (witness === undefined) return;
  const place = witness.role('coordinator');
  const { members = [] } = cluster.leader?.raft?.appliedEntry.group ?? {};
  const due = cluster.machines.filter(({ isSpare }) => !isSpare);
  const allVote = members.filter(({ learner }) => !learner).length === due.length;
  const others = cluster.machines.filter((machine) => machine !== witness);
  if (!allVote || !weather.mayWorsen || others.some((machine) => isAbsent(cluster, machine))) {
    weather.later(100, () => witnessReplaced(weather, random));
    return;
  }
  weather.did('witness replaced', witness.id, 'loses its disk');
  cluster.changeDisk(witness);
  place.hurt = -1;
  weather.restartLater(random, witness);
};
