import { noBytes, toHex } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import { timingDefault } from '../../../src/base/timing.js';
import { servesIn } from '../../../src/chain/protocol/views.js';
import { KVService, RangeRequest } from '../../../src/gen/keychaindb/v1/kv.js';
import { type RecoveryPlan, RecoveryService } from '../../../src/gen/keychaindb/v1/recovery.js';
import { noPages } from '../../../src/net/http/web-pages.js';
import { isVoter } from '../../../src/raft/group.js';
import type { ServerConfig } from '../../../src/server/config.js';
import { coordinatorsMax } from '../../../src/server/place.js';
import { CheckFailure, check } from '../base/check.js';
import { SeededRandom } from '../base/seeded-random.js';
import { Machine, type Surroundings } from './machine.js';
import { Network } from './network.js';
import { addressOf, clientAddressOf } from './place.js';
import { Schedule } from './schedule.js';

/*
 * R36 on simulated servers: a quorum is lost under a writing client, an operator recovers, and the lost servers return. Power fails
 * and disks fill up while stores are moved. The checkers of `SimCluster` follow one cluster id, so these runs have their own.
 */

/** Simulated milliseconds in which every wait has to end. */
const livenessMs = 90_000;

export interface Layout {
  readonly voters: number;
  readonly replicas: number;
  /** `--cluster`, or else `--initial-cluster` and `--join`. */
  readonly isListed: boolean;
}

interface Acknowledged {
  readonly key: string;
  readonly revision: number;
  readonly cluster: string;
}

export class Disasters implements Surroundings {
  readonly schedule = new Schedule();
  readonly network: Network;
  readonly random: SeededRandom;
  readonly machines: readonly Machine[];
  readonly voters: readonly Machine[];
  readonly lines: string[] = [];
  /** Without those that a recovery has given up. */
  #acknowledged: Acknowledged[] = [];
  /** Clusters with a successor that serves. */
  readonly #ended = new Set<string>();
  /** The chance of a power cut or a full disk at each move of a store. */
  #cutChance = 0;
  #failure: unknown;

  constructor(seed: number, given?: Layout) {
    const random = new SeededRandom(seed);
    const voters = random.pick([1, 3, 3, 3, 5]);
    const replicas = voters === 1 ? 1 : random.int(2);
    const layout = given ?? { voters, replicas, isListed: voters === 1 || random.chance(0.6) };
    this.random = random;
    this.network = new Network(this.schedule, random.fork());
    this.machines = configsOf(layout).map((config) => new Machine(config, this));
    this.voters = this.machines.slice(0, layout.voters);
    this.trace(JSON.stringify(layout));
  }

  trace(text: string): void {
    this.lines.push(`${this.schedule.now.toFixed(0).padStart(7)} ${text}`);
  }

  exited({ id }: Machine, error: unknown): void {
    this.#fail(`${id} exits: ${String(error)}`);
  }

  coordinatorStarted({ id, cluster }: Machine): void {
    if (this.#ended.has(cluster)) this.#fail(`${id} votes with its old data`);
  }

  storeMoves(machine: Machine): void {
    if (!this.random.chance(this.#cutChance)) return;
    // The first cut comes at once, and the later ones spread over the steps of a move.
    const delayMs = this.random.between(0, 12 * (1 - this.#cutChance));
    this.#cutChance *= 0.75;
    if (this.random.chance(0.3)) machine.fillDisk(this.random.between(1, 300));
    else this.schedule.after(delayMs, () => machine.isUp && machine.restart(true));
  }

  #fail(what: string): void {
    this.#failure ??= new CheckFailure('recovery', what);
  }

  async pass(ms: number): Promise<void> {
    await this.schedule.runUntil(this.schedule.now + ms, () => {
      if (this.#failure !== undefined) throw this.#failure;
    });
  }

  async until(what: string, isSo: () => boolean | Promise<boolean>): Promise<void> {
    for (const end = this.schedule.now + livenessMs; !(await isSo()); await this.pass(50))
      check(this.schedule.now < end, 'liveness', what);
  }

  async #outcome<Result>(call: Promise<Result>): Promise<Result | KeychainError> {
    let isDone = false;
    const outcome = call.catch(KeychainError.from).finally(() => {
      isDone = true;
    });
    await this.until('a call ends', () => isDone);
    return outcome;
  }

  /** Founds the cluster, and starts the client. */
  async begin(): Promise<void> {
    await this.bringBack(this.machines);
    this.#write(0);
    await this.pass(600);
  }

  #write(count: number): void {
    const machine = this.random.pick(this.machines);
    const { cluster } = machine;
    const [key, hasEnded] = [`k${count}`, this.#ended.has(cluster)];
    const request = { key: Buffer.from(key), value: noBytes, request: undefined };
    machine.call(KVService.put, request, 1_000).then(
      ({ revision }) => {
        if (hasEnded) this.#fail(`${machine.id} acknowledges a write in the former cluster`);
        this.#acknowledged.push({ key, revision, cluster: machine.cluster });
      },
      () => undefined,
    );
    this.schedule.after(this.random.between(0, 200), () => this.#write(count + 1));
  }

  ask(machine: Machine, confirmed?: RecoveryPlan): Promise<RecoveryPlan | KeychainError> {
    return this.#outcome(machine.call(RecoveryService.recover, { confirmed }, 8_000));
  }

  /** Does what `keychaindb recover` does at this server. Resolves when the kept server serves. */
  async recoverAt(machine: Machine): Promise<RecoveryPlan> {
    let done: RecoveryPlan | undefined;
    await this.until('a recovery begins', async () => {
      const plan = await this.ask(machine);
      const begun =
        plan instanceof KeychainError ? plan : await this.ask(this.named(plan.kept), plan);
      if (begun instanceof KeychainError) this.trace(begun.message);
      else done = begun;
      return done !== undefined;
    });
    check(done !== undefined, 'liveness', 'a recovery has begun');
    const [kept, former] = [this.named(done.kept), toHex(done.clusterId)];
    await this.until('the kept server serves', () => kept.cluster !== former && serves(kept));
    return done;
  }

  named(id: string): Machine {
    const found = this.machines.find((machine) => machine.id === id);
    check(found !== undefined, 'recovery', `there is a server ${id}`);
    return found;
  }

  /** Starts these servers at once, and waits until each running one is a current replica, or serves and votes. */
  async bringBack(machines: readonly Machine[]): Promise<void> {
    const running = this.machines.filter((each) => each.isUp || machines.includes(each));
    for (const machine of machines) machine.start();
    const isBack = (machine: Machine): boolean => {
      const { raft, node, cluster } = machine;
      if (cluster !== running[0]?.cluster) return false;
      const votes = running.filter((each) => each.raft !== undefined).length;
      const needsVote = this.voters.includes(machine) && votes < coordinatorsMax;
      if (raft === undefined)
        return !needsVote && (serves(machine) || node?.state.replica.isCurrent === true);
      return (
        serves(machine) &&
        running.every((each) => !each.raft || isVoter(each.raft.appliedEntry.group, raft.id))
      );
    };
    await this.until('all servers are back', () => running.every(isBack));
  }

  /** Loses a quorum, recovers, and brings the lost servers back. */
  async disaster(): Promise<void> {
    const { random } = this;
    const refusal = await this.ask(random.pick(this.machines));
    check(refusal instanceof KeychainError, 'recovery', 'a cluster with a quorum is not recovered');
    const { lost, survivors, hasAll } = await this.#loseQuorum();
    this.#cutChance = 1;
    const { kept, copy, clusterId, wasServing } = await this.recoverAt(random.pick(survivors));
    const former = toHex(clusterId);
    this.#ended.add(former);
    check(wasServing || !hasAll, 'recovery', 'a serving copy is preferred');
    const known = Math.max(
      0,
      ...this.#acknowledged.flatMap((w) => (w.cluster === former ? w.revision : [])),
    );
    if (!hasAll)
      this.#acknowledged = this.#acknowledged.filter(
        (w) => w.cluster !== former || w.revision <= (copy?.revision ?? 0),
      );

    // An empty server knows only the servers in its flags, and these name no replica.
    const emptied = lost.filter(() => this.voters.includes(this.named(kept)) && random.chance(0.3));
    for (const machine of emptied) machine.loseDisks();
    await this.bringBack(lost);
    // The usual command line also works at later starts, with a vote or without.
    const restarted = lost.find(({ raft }) => raft === undefined) ?? this.named(kept);
    restarted.crash(false);
    await this.bringBack([restarted]);
    await this.checkData(known + 2 ** 29);
    for (const machine of this.machines.filter(
      (each) => each.id !== kept && !emptied.includes(each),
    )) {
      check(machine.copies.at(-1) === former, 'recovery', `${machine.id} has set its data aside`);
    }
  }

  /** `hasAll`: a survivor has served until the loss. */
  async #loseQuorum(): Promise<{ lost: Machine[]; survivors: Machine[]; hasAll: boolean }> {
    const { random, machines } = this;
    const lost = machines.filter(({ raft }) => raft !== undefined);
    const minority = lost.length >> 1;
    const spared = lost.length < machines.length ? random.int(minority + 1) : minority;
    for (let count = 0; count < spared; count += 1) lost.splice(random.int(lost.length), 1);
    const survivors = machines.filter((machine) => !lost.includes(machine));
    if (random.chance(0.5)) {
      // This survivor falls behind, and does not learn of its eviction.
      random.pick(survivors).crash(true);
      await this.pass(2_500);
    }
    const hasAll = survivors.some(serves);
    for (const machine of lost) machine.crash(random.chance(0.5));
    for (const machine of survivors) if (!machine.isUp || random.chance(0.3)) machine.restart(true);
    await this.until('the survivors run', () => survivors.every(({ node }) => node !== undefined));
    return { lost, survivors, hasAll };
  }

  /** Every server has every acknowledged write, the strict flags, and a revision above `revisionMin` (R27). */
  async checkData(revisionMin: number): Promise<void> {
    const all = { ...RangeRequest.decode(noBytes), limit: 10_000 };
    for (const machine of this.machines) {
      await this.until(`${machine.id} answers`, async () => {
        const wanted = this.#acknowledged.map(({ key }) => key);
        const range = await this.#outcome(machine.call(KVService.range, all, 2_000));
        if (range instanceof KeychainError) return false;
        const keys = new Set(range.entries.map(({ key }) => Buffer.from(key).toString()));
        const missing = wanted.filter((key) => !keys.has(key));
        check(missing.length === 0, 'recovery', 'no acknowledged write is lost', { missing });
        check(range.revision > revisionMin, 'recovery', 'no revision is used again');
        check(machine.node?.view?.strictFlags === true, 'recovery', 'flags keep their meaning');
        return true;
      });
    }
  }
}

function serves({ node }: Machine): boolean {
  return (
    node?.state.active !== undefined &&
    !node.state.removed &&
    servesIn(node.state.active, node.state.self)
  );
}

function configsOf({ voters, replicas, isListed }: Layout): readonly ServerConfig[] {
  const ids = Array.from({ length: voters + replicas }, (_, at) => `s${at + 1}`);
  const list = new Map(ids.slice(0, voters).map((id) => [id, addressOf(id)]));
  const limits = { keyBytesMax: 64, valueBytesMax: 1_024 };
  return ids.map((id) => {
    const origin = list.has(id) ? { initialCluster: list } : { join: [...list.values()] };
    return {
      id,
      timing: timingDefault,
      peers: { listen: addressOf(id), advertise: addressOf(id) },
      coordinator: { dataDir: id, ...(isListed ? { cluster: list } : origin) },
      node: { dataDir: id, join: true, spare: !list.has(id), limits },
      proxy: { listen: clientAddressOf(id), limits, pages: noPages },
    };
  });
}
