import { canSpare } from './bearable-losses.js';
import { type Fault, pickUp } from './weather.js';

/* What happens only to servers, which run all roles in one process. */

/** SIGTERM: the server finishes the calls of its clients, leaves the chain, hands over, and is started again. */
export const serverStops: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = pickUp(weather, random, cluster.of('node'));
  if (place?.running === undefined) return;
  weather.did('server stops', place.id, 'is told to stop');
  cluster.stop(place, () => weather.restartSoon(random, place));
};

/** A server loses its disk, and starts again with --replace, or with its usual --cluster. */
export const serverReplaced: Fault = (weather, random) => {
  const { cluster } = weather;
  const place = pickUp(weather, random, cluster.of('node'));
  const voters = cluster.of('coordinator').flatMap(({ raft }) => raft ?? []);
  const { members = [] } = voters.find(({ status }) => status.isCurrent)?.status.group ?? {};
  // The others are a majority only if every server votes.
  const isWhole =
    members.length >= 3 &&
    members.length === voters.length &&
    members.every(({ learner }) => !learner);
  if (place === undefined || weather.active > 0 || !isWhole || !canSpare(cluster, place)) return;
  if (!cluster.places.every((each) => cluster.isWell(each))) return;
  weather.did('server replaced', place.id, 'loses its disk');
  place.hurt = cluster.memberIncarnation(place);
  cluster.crash(place, true);
  for (const role of cluster.rolesOf(place)) {
    role.disk = undefined;
    role.replaces = true;
  }
  weather.restartLater(random, place);
};
