import { toHex } from '../../../src/base/bytes.js';
import { KeychainError } from '../../../src/base/errors.js';
import { type RecoveryPlan, RecoveryService } from '../../../src/gen/keychaindb/v1/recovery.js';
import { everyoneIn, isFullMember, servesIn } from '../../../src/model/view.js';
import { isVoter } from '../../../src/raft/group.js';
import type { Network } from '../../../src/rpc/network.js';
import { surveyMsMax } from '../../../src/server/recovery-plan.js';
import { check } from '../base/check.js';
import type { Clients } from './clients.js';
import type { SimCluster } from './cluster.js';
import { networkOf } from './host.js';
import type { Machine } from './machine.js';
import { clientAddressOf } from './machine.js';
import { SimProcess } from './process.js';

/**
 * R36: a quorum of the servers is lost under load, an operator recovers, and the lost servers return. Power fails and disks fill up
 * while stores are moved. If a survivor has served until the loss, the clients run through all of it, and may miss no write.
 */
export class LostQuorum {
  readonly #cluster: SimCluster;
  readonly #clients: Clients;
  /** Of the operator. */
  readonly #network: Network;
  /** The chance of a power cut or a full disk at each move of a store. */
  #cutChance = 0;

  constructor(cluster: SimCluster, clients: Clients) {
    this.#cluster = cluster;
    this.#clients = clients;
    const process = new SimProcess('operator', cluster.schedule, cluster.random.fork(), 0);
    this.#network = networkOf(process, cluster.network);
    for (const machine of cluster.machines) machine.onStoreMove = () => this.#disturb(machine);
  }

  /** Loses a quorum, recovers, and brings the lost servers back. Does nothing if no undamaged server would survive. */
  async strike({ mayLag = true } = {}): Promise<void> {
    const cluster = this.#cluster;
    const { random, machines } = cluster;
    await this.bringBack([]);
    const lost = this.#majority();
    const servers = machines.filter(({ isWitness }) => !isWitness);
    const survivors = servers.filter((machine) => !lost.includes(machine));
    if (survivors.length === 0 || survivors.some((each) => each.role('node').rotten)) return;
    const refusal = await this.ask(random.pick(servers));
    check(refusal instanceof KeychainError, 'recovery', 'a cluster with a quorum is not recovered');
    const former = cluster.histories.newest;
    const hasAll = await this.#lose(lost, survivors, mayLag);
    if (!hasAll) {
      await this.#clients.disconnect();
      // Servers with writes from about the time of a recovery rightly wait for an operator: `recoversWrongSide` checks that.
      await cluster.pass(2 * surveyMsMax);
    }

    this.#cutChance = 1;
    const plan = await this.recoverAt(random.pick(survivors));
    const kept = cluster.named(plan.kept);
    former.hasEnded = true;
    check(plan.wasServing || !hasAll, 'recovery', 'a serving copy is preferred');
    check(cluster.ghost.givenUp === 0 || !hasAll, 'recovery', 'a serving copy loses no commit');
    // An empty server knows only the servers in its flags, and these name no replica.
    const emptied = lost.filter(() => !kept.isSpare && random.chance(0.3));
    for (const machine of emptied) {
      cluster.changeDisk(machine);
      machine.replaces = true;
    }
    await this.bringBack(lost);
    this.#cutChance = 0;
    if (!hasAll) this.#clients.start();

    // The usual command line also works at later starts, with a vote or without.
    const restarted = lost.find(({ votes }) => !votes) ?? kept;
    cluster.crash(restarted, false);
    await this.bringBack([restarted]);
    const { revision } = cluster.ghost;
    check(revision > former.ghost.revision + 2 ** 29, 'recovery', 'no revision is used again');
    for (const { id, quarantined } of servers.filter((m) => m !== kept && !emptied.includes(m)))
      check(quarantined.includes(former.id), 'recovery', 'old data is quarantined', { id });
    cluster.coverage.count('quorum recovered');
  }

  ask({ id }: Machine, confirmed?: RecoveryPlan): Promise<RecoveryPlan | KeychainError> {
    const { token } = this.#cluster;
    const options = { timeoutMs: 8_000, headers: token === undefined ? {} : { token } };
    const call = this.#network.call(
      clientAddressOf(id),
      RecoveryService.recover,
      { confirmed },
      options,
    );
    return this.#cluster.done('a call ends', call.catch(KeychainError.from));
  }

  /** Does what `keychaindb recover` does at this server. Resolves when the kept server serves. */
  async recoverAt(machine: Machine): Promise<RecoveryPlan> {
    const cluster = this.#cluster;
    let plan: RecoveryPlan | undefined;
    cluster.histories.expectsSuccessor = true;
    await cluster.until('a recovery begins', async () => {
      let answer = await this.ask(machine);
      if (!(answer instanceof KeychainError)) {
        plan = answer;
        cluster.histories.answering = [plan.kept, ...plan.rejoining];
        answer = await this.ask(cluster.named(plan.kept), plan);
      }
      if (!(answer instanceof KeychainError)) return true;
      cluster.trace('operator', answer.message);
      // The answer to the confirmation may be lost.
      return !cluster.histories.expectsSuccessor;
    });
    check(plan !== undefined, 'liveness', 'a recovery has begun');
    const [kept, former] = [cluster.named(plan.kept), toHex(plan.clusterId)];
    await cluster.until('the kept server serves', () => kept.clusterId !== former && serves(kept));
    return plan;
  }

  /** Starts these servers at once, and waits until each running one is a current replica, or serves and votes. */
  async bringBack(machines: readonly Machine[]): Promise<void> {
    const cluster = this.#cluster;
    const running = cluster.machines.filter((each) => each.isUp || machines.includes(each));
    for (const machine of machines) cluster.start(machine);
    const isBack = (machine: Machine): boolean => {
      const { id, raft, node, clusterId } = machine;
      const view = machine.isWitness ? machine.role('coordinator').coordinator?.view : node?.view;
      if (clusterId !== cluster.histories.newest.id || view === undefined) return false;
      const member = everyoneIn(view).find((m) => m.id === id);
      const isCurrent = member?.spare === true && node?.state.replica.isCurrent === true;
      if (!serves(machine) && !isCurrent && view.witness?.id !== id) return false;
      const isSpare = member !== undefined && !isFullMember(member);
      // A voter may have been in a power cut when this call began.
      const voters = cluster.machines.flatMap((each) => (each.votes && each.raft) || []);
      if (raft === undefined || isSpare) return raft?.status.isCaughtUp === true;
      return voters.every(({ appliedEntry }) => isVoter(appliedEntry.group, raft.id));
    };
    const facts = (): unknown => running.flatMap((each) => (isBack(each) ? [] : each.id));
    await cluster.until('all servers are back', () => running.every(isBack), { facts });
  }

  /** So many of the servers with a vote that the others have no quorum. */
  #majority(): readonly Machine[] {
    const { random, machines } = this.#cluster;
    const lost = machines.filter(({ votes }) => votes);
    const minority = lost.length >> 1;
    const spared = lost.length < machines.length ? random.int(minority + 1) : minority;
    for (let count = 0; count < spared; count += 1) lost.splice(random.int(lost.length), 1);
    return lost;
  }

  /** True: a survivor has served until the loss. */
  async #lose(
    lost: readonly Machine[],
    survivors: readonly Machine[],
    mayLag: boolean,
  ): Promise<boolean> {
    const cluster = this.#cluster;
    const { random } = cluster;
    if (random.chance(0.5) && mayLag) {
      // This survivor falls behind, and does not learn of its eviction.
      cluster.crash(random.pick(survivors), true);
      await cluster.pass(2_500);
    }
    const hasAll = survivors.some(serves);
    for (const machine of lost) cluster.crash(machine, random.chance(0.5));
    for (const machine of survivors)
      if (!machine.isUp || random.chance(0.3)) cluster.restart(machine, true);
    await cluster.until('the survivors run', () =>
      survivors.every(({ node }) => node !== undefined),
    );
    return hasAll;
  }

  #disturb(machine: Machine): void {
    const { random, schedule } = this.#cluster;
    if (!random.chance(this.#cutChance)) return;
    // The first cut comes at once, and the later ones spread over the steps of a move.
    const delayMs = random.between(0, 12 * (1 - this.#cutChance));
    this.#cutChance *= 0.75;
    if (random.chance(0.7)) {
      schedule.after(delayMs, () => machine.isUp && this.#cluster.restart(machine, true));
      return;
    }
    const fullMs = random.between(1, 300);
    for (const { fileSystem } of machine.roles) {
      fileSystem.fill({ takesReserve: true });
      schedule.after(fullMs, () => fileSystem.freeTaken());
    }
  }
}

export function serves({ node }: Machine): boolean {
  const { active, self, removed } = node?.state ?? {};
  return active !== undefined && self !== undefined && !removed && servesIn(active, self);
}
