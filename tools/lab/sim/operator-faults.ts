import { KeychainError } from '../../../src/base/errors.js';
import type { CoordinatorHandle } from '../../../src/coordinator/runtime.js';
import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { isFragile } from './bearable-losses.js';
import type { Machine } from './machine.js';
import type { Fault, Weather } from './weather.js';

/** An operator removes a member, with the vote of its server, and adds it again. */
export const removeAndAdd: Fault = (weather, random) => {
  const { machine } = random.pick(weather.cluster.of('node'));
  weather.did('operator removes and adds', 'operator', `removes ${machine.id}`);
  const after = random.between(0, 2_000);
  removeThenAdd(weather, random, machine, { after, spare: machine.isSpare });
};

function removeThenAdd(
  weather: Weather,
  random: SeededRandom,
  machine: Machine,
  { after, spare }: { readonly after: number; readonly spare: boolean },
): void {
  const { cluster } = weather;
  if (cluster.isInstalling(machine)) return;
  const add = (): void => {
    const coordinator = asked(weather, random);
    if (coordinator !== undefined) cluster.addMember(coordinator.operator, machine, spare);
  };
  cluster
    .operator()
    .removeMember({ id: machine.id, expectedEpoch: 0 }, 1_000)
    .then(() => cluster.schedule.after(after, add), refused);
}

/** A coordinator that an operator may ask; it need not lead. */
export function asked({ cluster }: Weather, random: SeededRandom): CoordinatorHandle | undefined {
  const up = cluster.of('coordinator').filter((place) => place.coordinator !== undefined);
  return up.length === 0 ? undefined : random.pick(up).coordinator;
}

const refused = (): void => undefined;

/** An operator drains a node, and adds it again later, or doesn't. */
export const drain: Fault = (weather, random) => {
  const { cluster } = weather;
  const { machine } = random.pick(cluster.of('node'));
  const { id, isSpare } = machine;
  weather.did('operator drains', 'operator', `drains ${id}`);
  const coordinator = asked(weather, random);
  const after = random.chance(0.7) ? random.between(0, 2_000) : undefined;
  coordinator?.operator.drainMember({ id, expectedEpoch: 0 }, 1_000).then(() => {
    if (after === undefined) return;
    cluster.schedule.after(after, () => cluster.addMember(coordinator.operator, machine, isSpare));
  }, refused);
};

/** An operator reorders the chain: on the view that it has seen, or on an outdated one. */
export const reorder: Fault = (weather, random) => {
  const { cluster } = weather;
  const coordinator = asked(weather, random);
  const view = coordinator?.view;
  if (coordinator === undefined || view === undefined) return;
  const left = view.members.filter((m) => m.state === MemberState.SERVING).map((m) => m.id);
  const ids: string[] = [];
  while (left.length > 0) ids.push(...left.splice(random.int(left.length), 1));
  if (ids.length < 2) return;
  const expectedEpoch = random.chance(0.3) ? view.epoch - 1 : view.epoch;
  weather.did('operator reorders', 'operator', `orders ${ids.join()} on ${expectedEpoch}`);
  cluster.ghost.orders.add(expectedEpoch + 1);
  coordinator.operator.reorderChain({ ids, expectedEpoch }, 1_000).catch(refused);
};

/** An operator makes a node a spare, and sets the length of the chain. */
export const spares: Fault = (weather, random) => {
  const { cluster } = weather;
  const coordinator = asked(weather, random);
  const nodes = cluster.of('node');
  const { machine } = random.pick(nodes);
  const length = random.int(nodes.length + 1);
  weather.did('operator keeps spares', 'operator', `${machine.id} as a spare, length ${length}`);
  coordinator?.operator.setChainLength({ length, expectedEpoch: 0 }, 1_000).catch(refused);
  removeThenAdd(weather, random, machine, { after: 0, spare: true });
};

/** `chain min-copies`; 0 is the default. */
export const minimumChanges: Fault = (weather, random) => {
  const count = random.int(weather.cluster.of('node').length + 1);
  weather.did('minimum changes', 'operator', `sets the minimum of copies to ${count}`);
  weather.cluster.setMinCopies(asked(weather, random)?.operator, count);
};

/** All serving nodes die, and an operator gives them up too soon, but forgets to name one of them. */
export const recover: Fault = (weather, random) => {
  const { cluster } = weather;
  const first = asked(weather, random);
  const { id } = random.pick(cluster.of('node'));
  weather.did('operator recovers', 'operator', `would go on with ${id} alone`);
  const ask = (): void => {
    const coordinator = asked(weather, random);
    const serving = coordinator?.view?.members.filter((m) => m.state === MemberState.SERVING) ?? [];
    const lostIds = serving.slice(1).map((m) => m.id);
    coordinator?.operator
      .recoverChain({ id, lostIds, expectedEpoch: 0 }, 1_000)
      .catch((error: unknown) => {
        const isUnnamed = error instanceof KeychainError && error.message.includes('--lose');
        if (isUnnamed) cluster.coverage.count('recover refused');
      });
  };
  const die = (): void => {
    // Another fault has hurt a disk meanwhile.
    if (isFragile(cluster)) return;
    for (const place of cluster.of('node')) {
      if (place.id === id) continue;
      cluster.crash(place, random.chance(0.5));
      const after = random.between(2_000, 4_000);
      weather.later(after, () => cluster.start(place));
    }
    weather.later(random.between(800, 1_900), ask);
  };
  const soon = random.between(50, 400);
  first?.operator
    .drainMember({ id, expectedEpoch: 0 }, 1_000)
    .then(() => weather.later(soon, die), refused);
};
