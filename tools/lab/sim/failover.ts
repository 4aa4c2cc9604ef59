import { timingDefault } from '../../../src/base/timing.js';
import { hasReadLease } from '../../../src/chain/protocol/reads/read-lease.js';
import { MemberState } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import { type ClusterOptions, SimCluster } from './cluster.js';
import type { Place, PlaceKind } from './machine.js';
import { Workload } from './workload.js';

export type Position = 'head' | 'middle' | 'tail';

/** The effects of one death, or one stall, in a cluster without other faults. Simulated milliseconds. */
export interface Failover {
  /** Until a view without the victim was decided. */
  readonly outMs: number;
  /** Longest time between two answers to writes. */
  readonly writeGapMs: number;
  /** Longest time for which a living node had no lease: reads of clean keys wait there. */
  readonly withoutReadLeaseMs: number;
  /** Number of views that were decided after the event. */
  readonly changes: number;
}

const clients = 12;
const warmUpMs = 3_000;
const watchedMs = 2_500;

/** Three coordinators, nodes and a proxy, under load, on slow and quick disks alike. */
export class Scenario {
  readonly cluster: SimCluster;
  readonly #workload: Workload;

  constructor(seed: number, nodes: number, more: Partial<ClusterOptions> = {}) {
    const random = new SeededRandom(seed);
    this.cluster = new SimCluster({
      coordinators: 3,
      nodes,
      proxies: 1,
      random,
      timing: timingDefault,
      ...more,
    });
    this.#workload = new Workload(this.cluster, random.fork(), 2 * clients);
  }

  async begin(load = { clients, pauseMs: 5 }): Promise<readonly Place[]> {
    const { cluster } = this;
    if (cluster.schedule.now === 0) cluster.startAll();
    await this.until(cluster.schedule.now + warmUpMs);
    for (let tries = 0; this.serving().length < cluster.of('node').length; tries += 1) {
      check(tries < 200, 'liveness', 'every node serves');
      await this.until(cluster.schedule.now + 100);
    }
    this.#workload.start(load.clients, load.pauseMs);
    await this.until(cluster.schedule.now + 1_000);
    return this.serving();
  }

  /** In the order of the chain. */
  serving(): readonly Place[] {
    const members = this.cluster.ghost.decided?.members ?? [];
    return members
      .filter((m) => m.state === MemberState.SERVING)
      .flatMap(({ id }) => this.cluster.of('node').filter((place) => place.id === id));
  }

  async until(time: number, stepped: () => void = () => undefined): Promise<void> {
    const { schedule, ghost } = this.cluster;
    await schedule.runUntil(time, () => {
      ghost.check();
      const failure = this.cluster.failure ?? this.#workload.failure;
      if (failure !== undefined) throw failure;
      stepped();
    });
  }

  writtenSince(from: number): number {
    return this.#endsOfWrites(from).length;
  }

  /** The writes without a known outcome, and the longest time between two answers. */
  writesSince(from: number): { readonly unknown: number; readonly gapMs: number } {
    const { operations } = this.#workload.recorder;
    const unknown = operations.filter((o) => o.verb === 'write' && o.end === undefined).length;
    const times = [
      from,
      ...this.#endsOfWrites(from).sort((a, b) => a - b),
      this.cluster.schedule.now,
    ];
    return { unknown, gapMs: Math.max(...times.map((at, i) => at - (times[i - 1] ?? at))) };
  }

  /** Times at which writes were answered. */
  #endsOfWrites(from: number): number[] {
    return this.#workload.recorder.operations.flatMap(({ verb, end = 0 }) => {
      return verb === 'write' && end >= from ? end : [];
    });
  }

  /** Measures the effects of `event`, which happens to `victim`. */
  async watch(victim: Place, event: () => void): Promise<Failover> {
    const { schedule, ghost } = this.cluster;
    const from = schedule.now;
    const epoch = ghost.decided?.epoch ?? 0;
    const readLeasedAt = new Map(this.serving().map((place) => [place, from]));
    readLeasedAt.delete(victim);
    let outAt = Number.POSITIVE_INFINITY;
    let withoutReadLeaseMs = 0;
    event();
    await this.until(from + watchedMs, () => {
      const isOut = ghost.decided?.members.every(({ id }) => id !== victim.id) === true;
      if (isOut) outAt = Math.min(outAt, schedule.now);
      for (const [place, last] of readLeasedAt) {
        const { node, process } = place;
        const now = process?.clock.monotonic() ?? 0;
        if (node !== undefined && hasReadLease(node.state, now))
          readLeasedAt.set(place, schedule.now);
        else withoutReadLeaseMs = Math.max(withoutReadLeaseMs, schedule.now - last);
      }
    });
    return {
      outMs: outAt - from,
      writeGapMs: this.writesSince(from).gapMs,
      withoutReadLeaseMs,
      changes: (ghost.decided?.epoch ?? 0) - epoch,
    };
  }
}

export function placeAt(chain: readonly Place[], position: Position): Place {
  const at = { head: 0, middle: Math.floor(chain.length / 2), tail: chain.length - 1 }[position];
  const place = chain[at];
  check(place !== undefined, 'liveness', 'a chain serves');
  return place;
}

/** Kills the process at this position of the chain. */
export async function killAt(seed: number, nodes: number, position: Position): Promise<Failover> {
  const scenario = new Scenario(seed, nodes);
  const victim = placeAt(await scenario.begin(), position);
  return scenario.watch(victim, () => scenario.cluster.crash(victim, false));
}

/** Stops the process at this position of the chain for a while; its kernel goes on. */
export async function stallAt(
  seed: number,
  nodes: number,
  position: Position,
  stallMs: number,
): Promise<Failover> {
  const scenario = new Scenario(seed, nodes);
  const victim = placeAt(await scenario.begin(), position);
  return scenario.watch(victim, () => {
    victim.process?.pause();
    scenario.cluster.schedule.after(stallMs, () => victim.process?.resume());
  });
}

/** Cuts the tail off from all coordinators for a second; silence would be evidence after two. No kernel refuses a probe. */
export async function cutOff(seed: number): Promise<Failover> {
  const scenario = new Scenario(seed, 3, { timing: { ...timingDefault, detectionMs: 2_000 } });
  const victim = (await scenario.begin()).at(-1);
  check(victim !== undefined, 'liveness', 'a chain serves');
  const { network, schedule } = scenario.cluster;
  const both = (change: (from: string, to: string) => void): void => {
    for (const { id } of scenario.cluster.of('coordinator')) {
      change(id, victim.id);
      change(victim.id, id);
    }
  };
  return scenario.watch(victim, () => {
    both((from, to) => network.cut(from, to));
    schedule.after(1_000, () => both((from, to) => network.heal(from, to)));
  });
}

/** Kills all nodes together, and their kernels refuse probes: any of the nodes may have to go on alone (R10). */
export async function killAll(seed: number): Promise<Failover> {
  const scenario = new Scenario(seed, 3);
  const chain = await scenario.begin();
  const [first] = chain;
  check(first !== undefined, 'liveness', 'a chain serves');
  return scenario.watch(first, () => {
    for (const place of chain) scenario.cluster.crash(place, false);
  });
}

/** No view may be decided in these runs: they contain no valid evidence against a node. */
export async function keepsPlaces(seed: number): Promise<void> {
  for (const run of [cutOff, killAll]) {
    const { changes } = await run(seed);
    check(changes === 0, 'availability', `nobody loses its place: ${run.name}`, { changes });
  }
}

/** Gives processes a tenth of their processor time for half a minute, each in turns of its own. */
export async function starveSome(
  seed: number,
  turnMs: number,
  kinds: readonly PlaceKind[],
): Promise<{
  /** Living nodes that lost their places, and writes that were answered, both after the first 10 seconds. */
  readonly evicted: number;
  readonly written: number;
}> {
  const scenario = new Scenario(seed, 3);
  await scenario.begin();
  const { schedule, places, ghost } = scenario.cluster;
  for (const { process, kind } of places) {
    if (kinds.includes(kind)) process?.starve(0.1, turnMs);
  }
  await scenario.until(schedule.now + 10_000);
  const from = schedule.now;
  const names = (): readonly string[] =>
    (ghost.decided?.members ?? []).map(({ id, incarnation }) => `${id} ${incarnation}`);
  // A node that has fallen behind its source's log ends its incarnation itself, to take a snapshot.
  const isLiving = (name: string): boolean =>
    places.some(({ id, node }) => `${id} ${node?.state.self.incarnation}` === name);
  let evicted = 0;
  let before = names();
  await scenario.until(from + 20_000, () => {
    const now = names();
    evicted += before.filter((name) => !now.includes(name) && isLiving(name)).length;
    before = now;
  });
  return { evicted, written: scenario.writtenSince(from) };
}
