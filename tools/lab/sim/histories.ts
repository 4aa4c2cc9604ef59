import type { View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { isFullMember, nodesOf } from '../../../src/model/view.js';
import { check } from '../base/check.js';
import { CommittedChanges } from './committed-changes.js';
import type { Coverage } from './coverage.js';
import { ExpectedCopies } from './expected-copies.js';
import { Ghost } from './ghost.js';
import { LastStore } from './last-store.js';
import type { Disk, Machine } from './machine.js';
import { MemberChanges } from './member-checks.js';
import { RaftWatch } from './raft-watch.js';

/** The further servers of a list join like new ones. */
const foundersMax = 7;

/** What the checkers know of one cluster id (R34). */
export class History {
  /** In hex; '' until a process has learned it. */
  id = '';
  readonly ghost: Ghost;
  readonly committed = new CommittedChanges(() => this.ghost.log());
  readonly raftWatch = new RaftWatch();
  readonly lastStore = new LastStore();
  readonly changes = new MemberChanges();
  /** The disk of each coordinator id, and of each store id of a node in hex. */
  readonly disks = new Map<string, Disk>();
  /** The cluster that was founded. This one is that cluster, or was recovered from it. */
  readonly origin: History;
  /** A successor serves, and no coordinator may start in this cluster again. */
  hasEnded = false;

  constructor(ghost: Ghost, origin?: History) {
    this.ghost = ghost;
    this.origin = origin ?? this;
  }
}

/** The machines get a new cluster id by a recovery (R36), or by a founding after the loss of all disks (R35). */
export class Histories {
  newest: History;
  /** An operator has confirmed a recovery, so the next new cluster id is that of a successor. */
  expectsSuccessor = false;
  /** The servers that the operator's last recovery has named as answering. */
  answering: readonly string[] = [];
  /** The counts that an operator has given to `chain min-copies`. */
  readonly askedMinimums = new Set<number>();
  /** An operator has restored a backup, so the next new cluster begins with one entry of this revision. */
  restoredRevision: number | undefined;
  readonly #all: History[];
  readonly #onDisk = new Map<Disk, History>();
  readonly #machines: readonly Machine[];
  readonly #coverage: Coverage;

  constructor(machines: readonly Machine[], coverage: Coverage) {
    this.#machines = machines;
    this.#coverage = coverage;
    this.newest = new History(new Ghost(coverage));
    this.#all = [this.newest];
  }

  /** The cluster in which a role has last started from this disk. */
  on(disk: Disk): History | undefined {
    return this.#onDisk.get(disk);
  }

  /** A role starts on this machine. Returns the history of its cluster. */
  enter(machine: Machine): History {
    const history = this.#withId(machine.clusterId);
    this.#onDisk.set(machine.disk, history);
    const origins = new Set(this.#machines.flatMap(({ disk }) => this.on(disk)?.origin ?? []));
    const facts = { id: machine.id, clusters: [...origins].map(({ id }) => id) };
    check(origins.size === 1, 'founding', 'there are never two clusters', facts);
    return history;
  }

  /** @param first the first view of the cluster, which the coordinator on this machine has applied */
  expectedCopies(history: History, machine: Machine, first: View): ExpectedCopies {
    const witness = this.#machines.find(({ isWitness }) => isWitness);
    const answersAsMember = (id: string): boolean =>
      nodesOf(first).some((node) => node.id === id && isFullMember(node));
    const founders =
      history.origin === history
        ? machine.listed.slice(0, foundersMax).filter((id) => id !== witness?.id)
        : this.answering.filter(answersAsMember);
    return new ExpectedCopies({ founders, hasWitness: witness !== undefined }, this.askedMinimums);
  }

  #withId(id: string): History {
    const { newest } = this;
    newest.id ||= id;
    const known = id === '' ? newest : this.#all.find((history) => history.id === id);
    if (known !== undefined) return known;
    const ghost = new Ghost(this.#coverage);
    ghost.isTimely = newest.ghost.isTimely;
    if (this.expectsSuccessor) ghost.inherit(newest.ghost);
    else if (this.restoredRevision !== undefined) ghost.beginRestored(this.restoredRevision);
    this.restoredRevision = undefined;
    this.newest = new History(ghost, this.expectsSuccessor ? newest.origin : undefined);
    this.newest.id = id;
    this.expectsSuccessor = false;
    this.#all.push(this.newest);
    return this.newest;
  }

  check(): void {
    for (const { ghost, raftWatch } of this.#all) {
      ghost.check();
      raftWatch.check();
    }
  }
}
