import { sparesOf } from '../../../src/model/view.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { damageBlock, loseStore, rotObject } from './disk-faults.js';
import type { Place } from './machine.js';
import { cutBetween } from './network-faults.js';
import { asked } from './operator-faults.js';
import { pauseProcess } from './process-faults.js';
import { type Fault, pickUp, type Weather } from './weather.js';

/* Faults that aim at spares, or make the chain need one (R32). */

/** A running spare outside the chain. It is several views away from serving, so its disk may lose anything. */
function pickSpare(weather: Weather, random: SeededRandom): Place | undefined {
  const { cluster } = weather;
  const { decided } = cluster.ghost;
  return decided && pickUp(weather, random, cluster.nodesOf(sparesOf(decided)));
}

export const spareDies: Fault = (weather, random) => {
  const place = pickSpare(weather, random);
  if (place === undefined) return;
  weather.did('spare dies', place.id, 'is killed');
  weather.cluster.crash(place, random.chance(0.5));
  weather.restartLater(random, place);
};

export const sparePaused: Fault = (weather, random) => {
  pauseProcess(weather, random, pickSpare(weather, random));
};

/** A spare loses its source or all other nodes. Separate proxies still reach it. */
export const spareCutOff: Fault = (weather, random) => {
  const place = pickSpare(weather, random);
  if (place === undefined) return;
  const source = random.chance(0.5) ? place.node?.state.up?.to.id : undefined;
  const others = weather.cluster
    .of('node')
    .filter(({ id }) => (source === undefined ? id !== place.id : id === source));
  cutBetween('spare cut off', weather, random, others, [place]);
};

/** Answers and entries reach a spare late, again and again, while reads still arrive. It stays current. */
export const spareClogged: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = pickSpare(weather, random);
  if (place === undefined) return;
  weather.did('spare clogged', place.id, 'hears other nodes late');
  const others = cluster.of('node').filter((other) => other !== place);
  const clog = (): void => {
    for (const { id } of others) {
      cluster.network.clog(id, place.id);
      weather.undo(random.between(20, 200), () => cluster.network.unclog(id, place.id));
    }
  };
  for (let round = 0; round < 8; round += 1) weather.later(round * 210, clog);
};

/** The source of a spare is killed or paused. It may be a spare itself. */
export const sourceFails: Fault = (weather, random) => {
  const source = pickSpare(weather, random)?.node?.state.up?.to;
  const place = source && pickUp(weather, random, weather.cluster.nodesOf([source]));
  if (place === undefined) return;
  if (random.chance(0.5)) {
    pauseProcess(weather, random, place);
    return;
  }
  weather.did('source fails', place.id, 'is killed while it feeds a spare');
  weather.cluster.crash(place, random.chance(0.5));
  weather.restartLater(random, place);
};

/** An object of a spare rots, a block of its log is damaged, or its store is lost. */
export const spareDamaged: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = pickSpare(weather, random);
  if (place === undefined) return;
  cluster.coverage.count('fault: spare damaged');
  if (random.chance(0.3)) {
    rotObject(weather, random, place);
    return;
  }
  cluster.crash(place, true);
  place.hurt = cluster.memberIncarnation(place);
  if (random.chance(0.5)) damageBlock(weather, random, place);
  else {
    cluster.trace(place.id, 'loses its data folder');
    loseStore(place);
  }
  weather.restartLater(random, place);
};

/** A member is down long enough for a spare to take its place. */
export const memberStaysAway: Fault = (weather, random) => {
  const { cluster } = weather;
  const { serving } = cluster;
  const place = pickUp(weather, random, serving);
  if (place === undefined || serving.length < 2) return;
  weather.did('member stays away', place.id, 'is killed, and stays away');
  cluster.crash(place, random.chance(0.5));
  weather.later(random.between(1_500, 4_000), () => cluster.start(place));
};

export const lengthChanges: Fault = (weather, random) => {
  const length = random.int(weather.cluster.of('node').length + 1);
  weather.did('length changes', 'operator', `sets the length to ${length}`);
  asked(weather, random)
    ?.operator.setChainLength({ length, expectedEpoch: 0 }, 1_000)
    .catch(() => undefined);
};
