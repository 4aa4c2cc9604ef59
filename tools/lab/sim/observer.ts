import { toHex } from '../../../src/base/bytes.js';
import { isDamage, leaveDamage } from '../../../src/base/errors.js';
import type { Timing } from '../../../src/base/timing.js';
import type { ChainEvent } from '../../../src/chain/protocol/events.js';
import type { NodeHandle } from '../../../src/chain/runtime.js';
import { readWatermark } from '../../../src/chain/store/node-store.js';
import type { CoordinatorHandle } from '../../../src/coordinator/runtime.js';
import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../../src/gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../../src/log/event-log.js';
import type { Store } from '../../../src/log/open-log.js';
import { memberIdsOf } from '../../../src/model/servers.js';
import { everyoneIn, isShort, servesIn } from '../../../src/model/view.js';
import { isVoter } from '../../../src/raft/group.js';
import type { RaftHandle } from '../../../src/raft/runtime.js';
import type { RoleObserver } from '../../../src/server/host.js';
import type { LifeEvent } from '../../../src/server/life-events.js';
import { describeEviction } from '../../../src/telemetry/view-spans.js';
import { CheckFailure, check } from '../base/check.js';
import type { Coverage } from './coverage.js';
import type { Ghost } from './ghost.js';
import type { Histories } from './histories.js';
import type { LastCopies } from './last-copies.js';
import type { Machine, Place, PlaceKind } from './machine.js';
import type { Network } from './network.js';
import type { SimProcess } from './process.js';
import type { Programs } from './programs.js';
import type { Alteration } from './right-findings.js';
import { checkFinding, holdsAltered } from './right-findings.js';
import type { Schedule } from './schedule.js';

/** The part of `SimCluster` that the surroundings of one process use. */
export interface World {
  readonly coverage: Coverage;
  readonly ghost: Ghost;
  readonly histories: Histories;
  readonly lastCopies: LastCopies;
  readonly network: Network;
  readonly programs: Programs;
  readonly schedule: Schedule;
  readonly timing: Timing;
  readonly places: readonly Place[];
  readonly altered: Alteration | undefined;
  failure: unknown;
  of(kind: PlaceKind): readonly Place[];
  isDown(place: Place): boolean;
  trace(where: string, what: string): void;
  fail(error: unknown): void;
}

/** Shows the roles of one process to the checkers, the trace and the coverage. */
export class ProcessObserver implements RoleObserver {
  readonly #cluster: World;
  readonly #machine: Machine;
  readonly #process: SimProcess;
  /** The last incarnation of the node ended with the order to empty its store. */
  #wasEmptied = false;

  constructor(cluster: World, machine: Machine, process: SimProcess) {
    this.#cluster = cluster;
    this.#machine = machine;
    this.#process = process;
  }

  async nodeStarts({ log, records }: Store): Promise<(node: NodeHandle) => void> {
    const node = this.#machine.role('node');
    if (this.#wasEmptied) {
      if (node.rotten === true) this.#cluster.coverage.count('damaged record read, synced anew');
      node.rotten = false;
    }
    const held: LogBlock[] = [];
    // A block gets its long values from their records, and a start reads only the blocks that are not committed.
    const isWrong = node.rotten === true || holdsAltered(this.#cluster, node);
    const read = async (after: EntryId): Promise<void> => {
      held.length = 0;
      for await (const block of log.read(after)) held.push(block);
    };
    const readUncommitted = async (): Promise<void> =>
      read(await readWatermark(records)).catch(leaveDamage);
    if (isWrong) await readUncommitted();
    else {
      await read(log.start).catch((error: unknown) => {
        if (node.hurt === undefined || !isDamage(error)) throw error;
        // A start does not read the blocks from before an orderly stop.
        node.rotten = true;
        return readUncommitted();
      });
    }
    return (handle) => {
      if (this.#process.isDead) return;
      const { unsaved, index } = handle.versions;
      if (unsaved < index.versions) this.#cluster.coverage.count('started from a saved index');
      node.log = log;
      node.records = records;
      this.#watchNode(node, handle, held);
      void handle.removed.then(({ wipe }) => {
        this.#wasEmptied = wipe;
      });
    };
  }

  lived(event: LifeEvent): void {
    if (this.#process.isDead) return;
    try {
      this.#checkLife(event);
    } catch (error) {
      this.#cluster.fail(error);
    }
  }

  #checkLife(event: LifeEvent): void {
    const machine = this.#machine;
    const { id } = machine;
    const { coverage, ghost } = this.#cluster;
    switch (event.type) {
      case 'PhaseChanged':
        coverage.count(`life: ${event.why}`);
        return;
      case 'Waiting':
        machine.whyWaiting = event.why;
        return;
      case 'Halted':
        machine.halt = event.cause;
        return;
      case 'IncarnationEnded': {
        const hasParted = event.cause === 'logParted' && machine.isSpare && !ghost.mayLose;
        check(!hasParted, 'spares', 'no spare gives up committed entries', { id });
        return;
      }
      case 'StoreRefused':
        if (event.fault === 'incomplete') coverage.count('snapshot broken off');
        else this.#damageFound(machine.role(event.role));
        return;
      case 'StoreQuarantined':
        if (event.copy.why.includes('before its cluster grew'))
          coverage.count('lone voter outgrown');
        return;
      case 'StoreDiscarded':
        this.#deleted(event.storeId);
        return;
      case 'CopyDeleted':
        if (event.cause === 'noSpace' && event.copy.reason === 'damaged')
          coverage.count('damaged copy deleted for room');
        this.#deleted(event.copy.storeId);
        return;
      default:
        return;
    }
  }

  #damageFound({ id, older, hasLostBatch }: Place): void {
    const { coverage } = this.#cluster;
    if (hasLostBatch) coverage.count('lost batch found');
    coverage.count(older ? 'older folder refused' : 'damaged record');
    const isHurt = this.#machine.roles.some(({ hurt, rotten }) => hurt !== undefined || rotten);
    check(isHurt || older === true, 'store', 'no intact store is given up', { id });
  }

  #deleted(storeId = ''): void {
    const { histories, lastCopies } = this.#cluster;
    const { ghost } = histories.on(this.#machine.disk) ?? histories.newest;
    lastCopies.checkDeletion(storeId, ghost.decided);
  }

  coordinatorStarted(raft: RaftHandle, coordinator: CoordinatorHandle): void {
    const [machine, process] = [this.#machine, this.#process];
    if (process.isDead) return;
    const place = machine.role('coordinator');
    const history = this.#cluster.histories.enter(machine);
    const facts = { id: raft.id, cluster: history.id };
    const isOwn = (history.disks.get(raft.id) ?? machine.disk) === machine.disk;
    check(isOwn, 'votes', 'no lost vote counts twice', facts);
    check(!history.hasEnded, 'recovery', 'no server votes with its old data', facts);
    history.disks.set(raft.id, machine.disk);
    if (raft.id !== place.id && machine.replaces) this.#cluster.coverage.count('server replaced');
    if (place.fileSystem.copies.length > 0)
      this.#cluster.coverage.count('damaged coordinator replaced');
    place.raft = raft;
    place.coordinator = coordinator;
    history.raftWatch.watch(raft.id, process, raft.state);
    this.#followRaft(place, raft);
    raft.status$.subscribe((status) => {
      if (!process.isDead) history.lastStore.followRaft(status, this.#cluster.schedule.now);
    });
    coordinator.view$.subscribe((view) => {
      if (process.isDead) return;
      this.#countRefused(view);
      this.#cluster.programs.checkView(view, this.#cluster.of('coordinator'));
      history.id ||= toHex(view.clusterId);
      history.lastStore.followView(history.ghost.decided, view, raft.state.applied);
      history.changes.checkView(history.ghost.decided, view);
      history.ghost.copies ??= this.#cluster.histories.expectedCopies(history, machine, view);
      history.ghost.decide(view);
      const members = view.members.map((m) => `${m.id}:${m.state}`).join(' ');
      const evictions = coordinator.evictionsOf(view);
      if (evictions[0]?.cause === 'shorter-log')
        this.#cluster.coverage.count('longer log reinstated');
      const why = evictions.map((each) => `; ${each.id} ${describeEviction(each)}`).join('');
      this.#cluster.trace(
        place.id,
        `view ${view.epoch} {${members}} min ${view.minCopies ?? 1}${why}`,
      );
    });
  }

  #followRaft(place: Place, raft: RaftHandle): void {
    const process = this.#process;
    let wasLeader = false;
    let snapshot = raft.status.snapshot;
    raft.status$.subscribe(({ role, term, first, ...status }) => {
      if (process.isDead) return;
      place.hasTakenPart ||= raft.state.synced > 0;
      place.lastStatus = raft.status;
      const { view } = place.coordinator ?? {};
      const isVoteless = memberIdsOf(view, 'replica', 'learner').has(raft.id);
      const votes = isVoter(raft.appliedEntry.group, raft.id);
      if (status.leader !== undefined && status.isCaughtUp && (votes || isVoteless))
        place.needsRefill = false;
      const isWrong = status.isCaughtUp && votes && isVoteless;
      if (isWrong)
        this.#cluster.fail(new CheckFailure('members', `${raft.id} votes as no full member`));
      if (status.snapshot > snapshot) {
        snapshot = status.snapshot;
        const isOthers = first === snapshot + 1 && raft.state.limits.keptEntries > 0;
        this.#cluster.coverage.count(
          isOthers ? 'coordinator snapshot sent' : 'coordinator snapshot taken',
        );
      }
      const isLeader = role === 'leader';
      if (isLeader && !wasLeader) this.#elected(place.id, raft, term);
      wasLeader = isLeader;
    });
  }

  /** Counts nodes that died and were removed long before silence could be evidence: their kernels refused a probe. */
  #countRefused(view: View): void {
    const before = this.#cluster.ghost.decided;
    if (before === undefined || view.epoch <= before.epoch) return;
    for (const { id } of before.members.filter((m) => !view.members.some((n) => n.id === m.id))) {
      const place = this.#cluster.of('node').find((each) => each.id === id);
      if (
        place === undefined ||
        !this.#cluster.isDown(place) ||
        !this.#cluster.network.refused.has(id)
      )
        continue;
      const deadMs = this.#cluster.schedule.now - (place.process?.endedAt ?? 0);
      const wasSoon = deadMs < this.#cluster.timing.detectionMs / 2;
      const isMember = view.others.some((m) => m.id === id && !m.drained);
      if (wasSoon && isMember) this.#cluster.coverage.count('removed because it refused');
    }
  }

  #elected(id: string, { state }: RaftHandle, term: number): void {
    this.#cluster.trace(id, `leads in term ${term}`);
    const { log } = state.durable;
    const inFlight = log
      .between(state.commit + 1, log.last.index)
      .some(({ entries }) => entries.some(({ payload }) => payload.byteLength > 0));
    if (inFlight) this.#cluster.coverage.count('leader change with a view in flight');
  }

  /** Follows one incarnation of a node. @param held the blocks of the log that it has started on */
  #watchNode(place: Place, node: NodeHandle, held: readonly LogBlock[]): void {
    const { id } = place;
    place.node = node;
    const process = this.#process;
    const { ghost, disks } = this.#cluster.histories.enter(this.#machine);
    disks.set(toHex(node.state.self.storeId), this.#machine.disk);
    this.#cluster.lastCopies.watch(node.state);
    ghost.watch(id, process, node, held);
    void node.removed.then(() => {
      if (process.isDead) return;
      if (place.process === process) ghost.forget(node);
      else {
        // The usurped process has learned of its removal.
        process.end();
        this.#cluster.network.dropProcess(process);
      }
    });
    node.events$.subscribe((event) => {
      const { self } = node.state;
      const isRefilled =
        event.type === 'Activated' && servesIn(event.view, self) && self.incarnation !== place.hurt;
      // A short view may yet go on from another store (R10).
      const isProven = event.type === 'Activated' && !isShort(event.view);
      if (isRefilled && place.rotten !== true && (isProven || !this.#machine.hasForgotten)) {
        place.needsRefill = false;
        this.#machine.hasForgotten = false;
      }
      if (event.type === 'ViewSeen' && !process.isDead) this.#machine.seenAt = event.view;
      if (event.type === 'ReplicaCaughtUp' && this.#machine.isSpare)
        this.#machine.hasForgotten = false;
      if (event.type === 'ReplicaCaughtUp') this.#surplusCaughtUp(place, node);
      const text = textOf(event);
      if (text !== undefined) this.#cluster.trace(id, text);
      try {
        checkFinding(this.#cluster, place, node.state, event);
      } catch (error) {
        if (!process.isDead && place.process === process) this.#cluster.fail(error);
      }
    });
  }

  /** V3: a surplus member may never serve. It is refilled when it has caught up with a full chain. */
  #surplusCaughtUp(place: Place, { state: { active } }: NodeHandle): void {
    if (active === undefined || isShort(active) || place.rotten === true) return;
    if (!everyoneIn(active).some(({ id, surplus }) => id === place.id && surplus)) return;
    place.needsRefill = false;
    this.#machine.hasForgotten = false;
  }
}

/** A node's event in the trace of a run; undefined: the trace leaves it out. */
function textOf(event: ChainEvent): string | undefined {
  switch (event.type) {
    case 'Activated':
      return `activates ${event.view.epoch}`;
    case 'AuthorityTaken':
      return 'takes authority';
    case 'BaseMade':
      return `has a base of ${event.base.id.index}`;
    case 'LogDropped':
      return `drops its log through ${event.through.id.index}`;
    case 'SnapshotBegun':
      return `takes a snapshot of ${event.at.index}`;
    case 'SnapshotInstalled':
      return 'has taken the snapshot';
    case 'SpareReconciled':
      return `feeds the spare ${event.from.id} after ${event.after.index}`;
    case 'ReplicaCaughtUp':
      return 'is a current replica';
    case 'SuffixCut':
      return `cuts back to ${event.after.index}`;
    default:
      return undefined;
  }
}
