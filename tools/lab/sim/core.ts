import { equalBytes } from '../../../src/base/bytes.js';
import { isSuspect } from '../../../src/chain/protocol/divergence/disputes.js';
import { type Member, MemberState, type View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import {
  isShort,
  kindOf,
  mayEnter,
  removedIn,
  servingOf,
  sparesOf,
} from '../../../src/model/view.js';
import type { SeededRandom } from '../base/seeded-random.js';
import type { SimCluster } from './cluster.js';
import { checkSeparateNodes } from './copies.js';
import type { Machine, Place } from './machine.js';

/** Milliseconds for which the core must stay whole: longer than detection and a read lease together. */
const wholeMs = 2_500;

/**
 * The processes that are healed when the faults end; all others stay dead. A core is able to serve: it has a majority
 * of the coordinators, a proxy, and a node with the store of a serving member.
 */
export class Core {
  readonly #cluster: SimCluster;
  readonly #places: Set<Place>;
  /** The core may need another node, because the serving members have changed since it was drawn. */
  readonly #mayGrow: boolean;
  /** Nodes that a coordinator has had on probation. */
  readonly #wereSlow = new Set<string>();

  private constructor(cluster: SimCluster, places: readonly Place[], mayGrow: boolean) {
    this.#cluster = cluster;
    this.#places = new Set(places);
    this.#mayGrow = mayGrow;
  }

  static all(cluster: SimCluster): Core {
    return new Core(cluster, cluster.places, true);
  }

  static without(cluster: SimCluster, lost: readonly Machine[]): Core {
    return new Core(
      cluster,
      cluster.places.filter(({ machine }) => !lost.includes(machine)),
      false,
    );
  }

  static some(cluster: SimCluster, random: SeededRandom): Core {
    return new Core(cluster, partOf(cluster, cluster.of('node'), random), true);
  }

  /**
   * Some of the nodes that serve now. With a minimum of 1 any of them is enough (R10). With a higher one, the first that falls silent
   * may be evicted, as long as the minimum is left (R13).
   */
  static someServing(cluster: SimCluster, random: SeededRandom): Core {
    const serving = servingOf(cluster.ghost.decided ?? { members: [] });
    const nodes = cluster.of('node').filter(({ id }) => serving.some((m) => m.id === id));
    const mayGrow = (cluster.ghost.decided?.minCopies ?? 1) > 1;
    return new Core(cluster, partOf(cluster, nodes, random), mayGrow);
  }

  get nodes(): readonly string[] {
    return this.#cluster
      .of('node')
      .filter((place) => this.#places.has(place))
      .map(({ id }) => id);
  }

  has(place: Place): boolean {
    return this.#places.has(place);
  }

  describe(): string {
    return [...this.#places].map(({ id }) => id).join();
  }

  /** The core must recover, and stay whole: a paused process learns late of what happened. */
  async recover(): Promise<void> {
    const { schedule } = this.#cluster;
    let wholeSince = schedule.now;
    await this.#cluster.until('a healed core serves with every node', () => {
      if (!this.isWhole) wholeSince = schedule.now;
      this.heal();
      return schedule.now - wholeSince >= wholeMs;
    });
    checkSeparateNodes(this.#cluster.ghost.decided, this.#cluster.machines);
  }

  /** Ends processes outside of the core, and starts and resumes those in it. */
  heal(): void {
    const cluster = this.#cluster;
    cluster.endUsurped();
    this.#grow();
    cluster.network.healAll();
    cluster.slowCopies.clear();
    for (const place of cluster.places) {
      place.disk?.slowSyncs(0);
      place.fileSystem.freeTaken();
      if (place.machine.isLost) continue;
      if (!this.#places.has(place)) {
        cluster.crash(place, false);
        continue;
      }
      // A node that can't read all records gets a newer program, as `status` tells an operator.
      if (cluster.isOutdated(place) || place.machine.isStopping) cluster.crash(place, false);
      cluster.start(place);
      if (place.process?.isPaused === true) place.process.resume();
      place.process?.feed();
    }
    if (!cluster.hasOperator) return;
    this.#addMissing();
    this.#decideOnCopies();
    cluster.histories.newest.lastStore.recover(cluster);
  }

  /** A node deletes a damaged copy only beside a whole store of its lineage (R31). Otherwise an operator does it. */
  #decideOnCopies(): void {
    const cluster = this.#cluster;
    const { serving } = cluster;
    const isDamaged = ({ node }: Place): boolean => node !== undefined && isSuspect(node.state);
    const wasRecovered = cluster.ghost.recoveries.size > 0;
    if (serving.length === 0 || !(wasRecovered || serving.every(isDamaged))) return;
    for (const { fileSystem } of cluster.of('node')) fileSystem.dropCopies('damaged');
  }

  /** Is each node of the core active in the newest view, as a serving member or a current spare, with no other node in the chain? */
  get isWhole(): boolean {
    const view = this.#cluster.ghost.decided;
    const { nodes } = this;
    if (view === undefined || isShort(view)) return false;
    if (view.others.some((m) => m.learner && nodes.includes(m.id))) return false;
    if (nodes.some((id) => this.#cluster.isInstalling({ id }))) return false;
    const { members } = view;
    const stays = (m: Member): boolean => m.state === MemberState.SERVING && m.leaving !== true;
    if (!members.every((m) => stays(m) && nodes.includes(m.id))) return false;
    const spares = sparesOf(view).filter(({ id }) => nodes.includes(id));
    if (members.length + spares.length !== nodes.length || !this.#isSettled(view, spares))
      return false;
    if (!this.#cluster.hasSpares && spares.length > 0) return false;
    const cluster = this.#cluster;
    return (
      cluster.nodesOf(spares).every(({ node }) => node?.state.replica.isCurrent === true) &&
      cluster
        .nodesOf([...members, ...spares])
        .every(({ node }) => node?.state.active?.epoch === view.epoch && !node.state.space.alarm)
    );
  }

  /** A spare that was slow does not enter a full chain for the sake of its zone (R32). */
  #isSettled(view: View, all: readonly Member[]): boolean {
    const spares = all.filter((spare) => mayEnter(view, spare));
    if (isSettled(view, spares)) return true;
    if (view.members.length !== view.length) return false;
    for (const { coordinator } of this.#cluster.of('coordinator')) {
      for (const { id, slow } of coordinator?.nodes() ?? []) {
        if (slow?.probationSeconds) this.#wereSlow.add(id);
      }
    }
    const well = spares.filter(({ id }) => !this.#wereSlow.has(id));
    return isSettled(view, well);
  }

  /** Adds a serving member of the newest view, if the core has none. */
  #grow(): void {
    if (!this.#mayGrow) return;
    const view = this.#cluster.ghost.decided;
    if (view === undefined) return;
    const serving = servingOf(view);
    if (serving.length === 0 || serving.some((m) => this.#holds(m))) return;
    const place = this.#cluster
      .of('node')
      .find(({ id, hurt }) =>
        serving.some((m) => m.id === id && (hurt === undefined || hurt !== m.incarnation)),
      );
    if (place !== undefined && !this.#places.has(place)) {
      this.#places.add(place);
      this.#cluster.trace('core', `needs ${place.id}: the others of its view are dead`);
    }
    // The last member's store is damaged. `chain recover` needs the longest log, which any node may have.
    if (place === undefined && serving.length === 1)
      for (const each of this.#cluster.of('node')) this.#places.add(each);
  }

  /** Does the core have this member, with everything that the member had synced? */
  #holds({ id, incarnation, storeId }: Member): boolean {
    const place = this.#cluster.of('node').find((p) => p.id === id);
    if (place === undefined || !this.#places.has(place) || place.hurt === incarnation) return false;
    const { node } = place;
    return node === undefined || equalBytes(node.state.self.storeId, storeId);
  }

  /** Adds nodes that an operator removed or drained and didn't add again. Spares that only a fault made all get a place in the chain. */
  #addMissing(): void {
    const { leader } = this.#cluster;
    const view = leader?.coordinator?.view;
    if (view === undefined || leader?.coordinator === undefined) return;
    const all = [...view.members, ...view.others];
    if ((view.minCopiesOverride ?? 0) > 1 && isShort(view))
      this.#cluster.setMinCopies(leader.coordinator.operator, 0);
    // Without a length no spare begins a chain.
    const keepsLength = this.#cluster.hasSpares && view.members.length > 0;
    if (!keepsLength && view.length !== lengthMost && all.some((m) => m.spare && !m.learner)) {
      const length = { length: lengthMost, expectedEpoch: 0 };
      leader.coordinator.operator.setChainLength(length, 1_000).catch(() => undefined);
    }
    if (!this.#cluster.hasSpares && !all.every((m) => m.learner || mayEnter(view, m))) {
      const anyZone = { zones: [], expectedEpoch: 0 };
      leader.coordinator.operator.setChainZones(anyZone, 1_000).catch(() => undefined);
    }
    for (const id of this.nodes) {
      const known = all.find((m) => m.id === id);
      if (known !== undefined && !known.drained && known.leaving !== true) continue;
      const machine = this.#cluster.named(id);
      const isReplica = known === undefined ? machine.isSpare : kindOf(known) === 'replica';
      // A new server needs no command, unless the cluster closes without it.
      const isStranger = machine.isSpare && this.#cluster.usesKey;
      const isRemoved = removedIn(view).some((m) => m.id === id);
      if (known !== undefined || !machine.isServer || isRemoved || isStranger)
        this.#cluster.addMember(leader.coordinator.operator, machine, isReplica);
    }
  }
}

/** A chain length that has a place for every spare. */
const lengthMost = 64;

/**
 * R32: is the chain at its length, and spread over as many zones as its spares allow?
 * @param waiting the live spares outside the chain
 */
function isSettled({ members, length, minCopies = 1 }: View, waiting: readonly Member[]): boolean {
  if (members.length === 0) return false;
  if (length === 0) return true;
  if (members.length < length) return waiting.length === 0;
  const inside = members.filter(({ spare }) => spare);
  // C5: a spare stays if the minimum of copies needs it.
  if (members.length > length) return inside.length === 0 || members.length <= minCopies;
  const zonesOf = (chain: readonly Member[]): number =>
    new Set(chain.flatMap(({ zone }) => zone ?? [])).size;
  const isBetter = (spare: Member): boolean =>
    inside.some((old) => zonesOf(members.map((m) => (m === old ? spare : m))) > zonesOf(members));
  return !waiting.some(isBetter);
}

/** A majority of coordinators, proxies, and of these nodes at least one. */
function partOf(
  cluster: SimCluster,
  nodes: readonly Place[],
  random: SeededRandom,
): readonly Place[] {
  const coordinators = cluster.of('coordinator');
  const majority = Math.floor(coordinators.length / 2) + 1;
  const whole = cluster.wholeCoordinators;
  const some = (places: readonly Place[], least: number): readonly Place[] =>
    shuffled(places, random).slice(0, least + random.int(places.length - least + 1));
  const voters = whole.length < majority ? coordinators : some(whole, majority);
  return [...voters, ...some(nodes, 1), ...some(cluster.of('proxy'), 1)];
}

export function shuffled<T>(items: readonly T[], random: SeededRandom): readonly T[] {
  const left = [...items];
  const out: T[] = [];
  while (left.length > 0) out.push(...left.splice(random.int(left.length), 1));
  return out;
}
