import { pause } from '../../base/clock.js';
import type { HelloRequest, View } from '../../gen/keychaindb/v1/coordinator.js';
import { newIdentity, recordIdentity } from '../../log/directory/data-folder.js';
import { coordinatorAddresses, newMemberId } from '../../model/servers.js';
import { awaitsPromotion, kindOf, nodesOf } from '../../model/view.js';
import type { ClusterVerbs } from '../../rpc/retry/cluster-verbs.js';
import { isListedAs, needsLeader, sayHello } from '../bootstrap/hello.js';
import type { Starting } from '../bootstrap/inspect.js';
import { verbsOf } from '../host.js';
import type { LifeInput } from '../life.js';
import { WaitReason } from '../waiting.js';
import { type CoordinatorRole, removedExitMs } from './coordinator.js';

/** What a running server knows of its place in the cluster, and whom it asks. */
export class Membership {
  readonly #hello: HelloRequest;
  readonly #own: Starting;
  readonly #coordinator: CoordinatorRole;
  readonly #lastResort: () => readonly string[];
  readonly #verbs: ClusterVerbs;
  readonly #reason: WaitReason;
  #isRetired = false;

  /** @param lastResort host:port from the flags and the data directory */
  constructor(
    own: Starting,
    hello: HelloRequest,
    coordinator: CoordinatorRole,
    lastResort: () => readonly string[],
  ) {
    this.#hello = hello;
    this.#own = own;
    this.#coordinator = coordinator;
    this.#lastResort = lastResort;
    this.#verbs = verbsOf([], own.host);
    this.#reason = new WaitReason(own.id, own.host);
    void coordinator.raft.removed.then(() => {
      this.#isRetired = true;
    });
  }

  /** S9: host:port of the coordinators, for all roles. They are those of the own Raft group, which a leader keeps current. */
  readonly coordinators = (): readonly string[] => {
    const { id, group } = this.#coordinator.raft.status;
    const [{ address }, view] = [this.#own, this.#view];
    const members = group.members.map((m) => (m.id === id ? { ...m, address } : m));
    const ofGroup = coordinatorAddresses(view, { ...group, members });
    const ownFirst = ofGroup.toSorted((a, b) => Number(b === address) - Number(a === address));
    if (this.#hearsLeader) return ownFirst;
    const replicas = nodesOf(view).flatMap((m) => (kindOf(m) === 'replica' ? m.address : []));
    return [
      ...new Set([...ownFirst, ...new Set(this.#lastResort()).difference(new Set(replicas))]),
    ];
  };

  /** After a move to a successor (R36), the process knows only the former cluster's view for a while. */
  get #view(): View | undefined {
    const { peers, cluster } = this.#own.host.handshake;
    return peers.view && cluster.is(peers.view.clusterId) ? peers.view : undefined;
  }

  get #hearsLeader(): boolean {
    const { leader, isCaughtUp } = this.#coordinator.raft.status;
    return leader !== undefined && isCaughtUp && !this.#isRetired;
  }

  /** S6: says hello, unless a leader keeps the table here current and that has this server. */
  async check(): Promise<LifeInput> {
    const hello = this.#hello;
    const [{ life$, clock }, view] = [this.#own.host, this.#view];
    if (awaitsPromotion(view, hello.name))
      this.#reason.set('it is a learner until `etcdctl member promote` has run');
    if (isListedAs(view, hello) && (this.#hearsLeader || !needsLeader(view, hello.name)))
      return blocked;
    const outcome = await sayHello(hello, this.#verbs, this.coordinators());
    if (outcome.type !== 'removed' && outcome.type !== 'retired' && !this.#isRetired) {
      if (outcome.type !== 'placed') this.#reason.set(this.#own.keys.obstacle || outcome.why);
      return blocked;
    }
    await pause(clock, removedExitMs);
    const isRemoved = outcome.type === 'removed';
    if (!isRemoved) life$.next({ type: 'VoteLost', coordinator: hello.memberId, cause: 'removed' });
    return { type: 'RestartNeeded', restart: { type: 'retired', isRemoved } };
  }

  /** Gives the closed store of the retired coordinator a new member id, and nothing else but its way back. */
  renew(isRemoved: boolean): Promise<void> {
    const { dirs, keeper, host } = this.#own;
    const { name, memberId, formerId } = this.#hello;
    const clusterId = host.handshake.cluster.hex;
    // The cluster has no record of an id that it has refused at once.
    const isUnused = this.#coordinator.raft.status.last.index === 0 && formerId !== '';
    const identity = {
      ...newIdentity('coordinator', newMemberId(name, host.random.bytes(8)), host.random),
      clusterId,
      notes: { formerId: isUnused ? formerId : memberId, isRemoved },
      contact: { clusterId, coordinators: this.coordinators() },
      key: isRemoved ? undefined : host.handshake.keys?.own,
    };
    return keeper.resetVote(dirs.coordinator, [recordIdentity(identity)]);
  }

  close(): void {
    this.#verbs.close();
  }
}

const blocked = { type: 'Blocked' } as const;
