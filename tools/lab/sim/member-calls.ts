import { pause } from '../../../src/base/clock.js';
import { KeychainError } from '../../../src/base/errors.js';
import { ClusterService } from '../../../src/gen/etcdserverpb/cluster.js';
import { memberNumberIn } from '../../../src/model/etcd-numbers.js';
import { etcdMembersOf, isKeptOut, listedIn, nodesOf } from '../../../src/model/view.js';
import type { Definition } from '../../../src/rpc/method.js';
import { check } from '../base/check.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { networkOf } from './host.js';
import { clientAddressOf, type Machine, type Place } from './machine.js';
import type { World } from './observer.js';
import { SimProcess } from './process.js';

/** Milliseconds that kubeadm gives one call, and between two tries. */
const callMs = 2_000;
const againMs = 500;

interface Managed extends World {
  readonly machines: readonly Machine[];
  readonly leader: Place | undefined;
  readonly token: string | undefined;
  start(machine: Machine): void;
  restart(machine: Machine, power: boolean): void;
}

/** An installer that changes the members by etcd's calls, as kubeadm does. It repeats each call until it succeeds. */
export class Installer {
  /** Called when a change is sent, with the server that gets it. A fault may then hit that server, or the leader. */
  onCall: ((asked: Machine) => void) | undefined;
  /** The servers that wait for their MemberAdd, and must not be started. */
  readonly unannounced = new Set<Machine>();
  /** The servers whose change has not ended. */
  readonly busy = new Set<Machine>();
  /** The servers whose removal it has given up. A call without an answer may have removed them all the same. */
  readonly givenUp = new Set<Machine>();
  readonly #cluster: Managed;
  readonly #random: SeededRandom;
  readonly #process: SimProcess;
  readonly #network: ReturnType<typeof networkOf>;

  constructor(cluster: Managed, random: SeededRandom) {
    this.#cluster = cluster;
    this.#random = random;
    this.#process = new SimProcess('installer', cluster.schedule, random.fork(), 0);
    this.#network = networkOf(this.#process, cluster.network);
  }

  /** Adds these servers one after the other. */
  grow(machines: readonly Machine[]): void {
    for (const machine of machines) this.unannounced.add(machine);
    this.#run(machines, async () => {
      for (const machine of machines) await this.#join(machine);
    });
  }

  /** `kubeadm reset`, and a join with the same name. The server keeps its directory, and runs on or restarts meanwhile. */
  rejoin(machine: Machine): void {
    this.#run([machine], async () => {
      if (!(await this.#remove(machine))) return;
      await this.#pause(this.#random.between(0, 3_000));
      if (this.#random.chance(0.5) && machine.isUp) this.#cluster.restart(machine, true);
      await this.#pause(this.#random.between(0, 2_000));
      await this.#join(machine);
    });
  }

  #run(machines: readonly Machine[], work: () => Promise<void>): void {
    for (const machine of machines) this.busy.add(machine);
    work().then(
      () => {
        for (const machine of machines) this.busy.delete(machine);
      },
      (error: unknown) => this.#cluster.fail(error),
    );
  }

  async #join(machine: Machine): Promise<void> {
    const cluster = this.#cluster;
    const { id, address } = machine;
    const peerURLs = [`http://${address}`];
    const numberOf = (): string | undefined =>
      etcdMembersOf(cluster.ghost.decided).find((m) => m.address === address || m.node === id)?.id;
    const isListed = (): boolean => nodesOf(cluster.ghost.decided).some((m) => m.id === id);
    // Another operator may add the server, too.
    while (numberOf() === undefined && !isListed()) {
      cluster.histories.newest.changes.asksToAdd(id);
      await this.#call(ClusterService.memberAdd, { peerURLs, isLearner: true });
    }
    const ID = numberOf();
    const { changes } = cluster.histories.newest;
    // Its first process has no vote from an earlier life.
    if (this.unannounced.delete(machine) && ID !== undefined) changes.holdsLearner(id);
    cluster.start(machine);
    await this.#pause(this.#random.between(0, 4_000));
    if (cluster.leader?.raft)
      changes.checkVotes(cluster.leader.raft.status.group, cluster.machines);
    changes.asksToPromote(id);
    const isOwed = (): boolean =>
      etcdMembersOf(cluster.ghost.decided).some((m) => m.id === ID && m.learner);
    while (ID !== undefined && isOwed() && !machine.isLost) {
      // S5: the announcement lets a removed id return only at that address.
      const view = cluster.ghost.decided;
      if (machine.address !== address && view && isKeptOut(view, machine)) {
        while (isOwed()) await this.#call(ClusterService.memberRemove, { ID });
        return this.#join(machine);
      }
      if ((await this.#call(ClusterService.memberPromote, { ID })) !== undefined) continue;
      cluster.coverage.count('learner promoted');
      const node = nodesOf(cluster.ghost.decided).find((each) => each.id === id);
      check(node?.learner !== true, 'members', 'a promotion that has returned holds', { id });
    }
  }

  /** False: no call has succeeded. */
  async #remove(machine: Machine): Promise<boolean> {
    const cluster = this.#cluster;
    const view = cluster.ghost.decided;
    if (view === undefined || !listedIn(view).some(({ id }) => id === machine.id)) return false;
    const ID = memberNumberIn(view, machine.id);
    const vote = machine.raft?.id;
    for (let tries = 0; tries < 8; tries += 1) {
      const error = await this.#call(ClusterService.memberRemove, { ID });
      if (error !== undefined && !error.message.includes('member not found')) continue;
      const isGone = ({ raft }: Machine): boolean =>
        raft?.status.isCurrent !== true ||
        raft.status.term < Math.max(...cluster.machines.map((m) => m.raft?.status.term ?? 0)) ||
        !raft.status.group.members.some(({ id }) => id === vote);
      if (error === undefined || tries > 0)
        check(
          cluster.machines.every(isGone),
          'members',
          'a removal that has returned leaves no vote',
          { id: machine.id },
        );
      cluster.coverage.count('server removed');
      return true;
    }
    this.givenUp.add(machine);
    return false;
  }

  /** Resolves with the refusal, after a pause. */
  async #call<Request, Response>(
    method: Definition<Request, Response>,
    request: Request,
  ): Promise<KeychainError | undefined> {
    const { machines, token } = this.#cluster;
    const asked = this.#random.pick(machines.filter((each) => !each.isWitness));
    const options = { timeoutMs: callMs, headers: token === undefined ? {} : { token } };
    if (asked.isUp) this.onCall?.(asked);
    try {
      await this.#network.call(clientAddressOf(asked.id), method, request, options);
      return undefined;
    } catch (thrown) {
      await this.#pause(againMs);
      return KeychainError.from(thrown);
    }
  }

  #pause(milliseconds: number): Promise<void> {
    return pause(this.#process.clock, milliseconds);
  }
}
