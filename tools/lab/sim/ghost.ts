import { emptyRevision, revisionOf } from '../../../src/chain/ledger/fold.js';
import type { ChainEvent } from '../../../src/chain/protocol/events.js';
import { owesAgainst } from '../../../src/chain/protocol/reads/promise.js';
import { hasReadLease } from '../../../src/chain/protocol/reads/read-lease.js';
import type { NodeHandle } from '../../../src/chain/runtime.js';
import { mayBeReinstated } from '../../../src/coordinator/registry/min-copies.js';
import { type Member, MemberState, type View } from '../../../src/gen/keychaindb/v1/coordinator.js';
import type { EntryId } from '../../../src/gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../../src/log/event-log.js';
import { nameOf, serverNamed } from '../../../src/model/servers.js';
import {
  everyoneIn,
  isSameStart,
  isTail,
  type Name,
  nameKey,
  servingOf,
} from '../../../src/model/view.js';
import { check } from '../base/check.js';
import { isGrouped } from '../base/layouts.js';
import { checkNode } from '../chain/invariants.js';
import { type LogEntry, logEntryOf, requestName } from '../revisions/log-entry.js';
import { checkMinimumChange } from './copies.js';
import type { Coverage } from './coverage.js';
import type { ExpectedCopies } from './expected-copies.js';
import type { SimProcess } from './process.js';
import { ReplicaWatch } from './replica-watch.js';

/** An entry, without regard to the node that holds it. */
export interface GhostEntry {
  readonly generation: number;
  /** "<client hex>:<seq>", or '' for an entry of the chain's own. */
  readonly request: string;
  readonly checksum: number;
  /** Of the data after it (R19). */
  readonly revision: number;
  readonly payload: Uint8Array;
  readonly author?: Uint8Array | undefined;
}

/** A node as the ghost follows it: the contents of its log, according to its own events. */
export interface Watched {
  readonly process: SimProcess;
  readonly handle: NodeHandle;
  /** The entry with log index i + 1 stands at place i. */
  readonly entries: GhostEntry[];
  /** The view that the node activated last. */
  active: View | undefined;
  /** Epoch of a view that the node could not activate when it saw the view, because it owed a promise. */
  owes: number;
  /** Queries of other nodes wait at this node. */
  isAsked: boolean;
  /** The turns of its process at the last check of its own invariants. */
  checkedTurns: number;
  readonly asReplica: ReplicaWatch;
}

function sameGhost(a: GhostEntry | undefined, b: GhostEntry | undefined): boolean {
  return (
    a?.generation === b?.generation && a?.request === b?.request && a?.checksum === b?.checksum
  );
}

/** Entries at the end of the known part of G that are compared again at each commit. */
const comparedAgain = 64;

/**
 * The list G of committed entries (docs/protocol.md, invariants), which no process knows. The ghost builds it from the
 * commits of nodes, and compares it with every node after every step. It looks from outside: the nodes' own assertions
 * may be off.
 */
export class Ghost {
  readonly committed: GhostEntry[] = [];
  /** The simulated time of each commit. */
  readonly committedAt: number[] = [];
  readonly #log: LogEntry[] = [];
  /** The keys that exist after `#log`. */
  readonly #keys = new Set<string>();
  /** The entry of each committed request, and whether it changed a key. */
  readonly requests = new Map<string, { readonly revision: number; readonly isChange: boolean }>();
  readonly nodes = new Map<string, Watched>();
  /** Also those that are over, by "id/incarnation": a reverted machine may draw one again. */
  readonly #incarnations = new Map<string, readonly Watched[]>();
  /** Epochs in which an operator may reorder the chain: each follows an epoch that an operator named. */
  readonly orders = new Set<number>();
  /** Epochs in which an operator may begin another lineage, with a store that has every commit. */
  readonly recoveries = new Set<number>();
  /** Epoch of the last reorder, until all members have reconciled with their new predecessors; then 0. */
  #ordered = 0;
  /** Newest view that any coordinator has applied. */
  decided: View | undefined;
  /** Set with the first view. */
  copies: ExpectedCopies | undefined;
  readonly #views = new Map<number, string>();
  /** "generation/index" → the entry: created once. */
  readonly created = new Map<string, GhostEntry>();
  /** "id/incarnation@epoch" of every activation. */
  readonly #activated = new Set<string>();
  readonly #coverage: Coverage;
  /** The first error in a handler, kept for `check`: a listener must not stop the node that emits events. */
  #failure: unknown;
  /** Clocks run within their bound: the guarantees of read leases hold. */
  isTimely = true;
  /** An operator may give up members. Then this list holds lost entries, and only the views are followed. */
  mayLose = false;
  /** A disk has forgotten synced entries, so a reinstated store may lack commits until the view is full (R10). */
  mayHaveForgotten = false;
  /** Commits of the former cluster that the recovery has lost. */
  givenUp = 0;
  #awaitsKeptStore = false;
  /** The commits and the view at the last check. */
  #checked: { readonly size: number; readonly view?: View | undefined } = { size: 0 };
  /** A node has had an event since the last check: no log changes without one. */
  #hasEvent = false;

  constructor(coverage: Coverage) {
    this.#coverage = coverage;
  }

  /** R36: begins with the commits of the former cluster. Those that the kept store lacks are cut when its node starts. */
  inherit(former: Ghost): void {
    this.committed.push(...former.committed);
    this.committedAt.push(...former.committedAt);
    for (const [name, outcome] of former.requests) this.requests.set(name, outcome);
    this.#awaitsKeptStore = true;
  }

  /** One entry stands for all data of a backup. */
  beginRestored(revision: number): void {
    const payload = new Uint8Array();
    this.committed.push({
      generation: 1,
      request: '',
      checksum: 0,
      revision,
      payload,
    });
    this.committedAt.push(0);
  }

  #keepOnly(entries: readonly GhostEntry[]): void {
    this.#awaitsKeptStore = false;
    const kept = this.committed.findIndex((entry, at) => !sameGhost(entry, entries[at]));
    if (kept < 0) return;
    this.givenUp = this.committed.length - kept;
    for (const { request } of this.committed.splice(kept)) this.requests.delete(request);
    this.committedAt.length = kept;
    this.#log.length = 0;
    this.#keys.clear();
  }

  /** Follows a new incarnation, which starts from the blocks that its log holds. */
  watch(id: string, process: SimProcess, handle: NodeHandle, held: readonly LogBlock[]): void {
    // A log drops only committed entries, so the ghost knows them.
    const { start } = handle.state.kept;
    check(start.id.index <= this.committed.length, 'log', 'only what is committed is dropped', {
      id,
      start: start.id,
    });
    const entries = this.committed.slice(0, (held[0]?.previous ?? handle.state.ledger.last).index);
    for (const block of held) entries.push(...block.entries.map(ghostOf));
    // The other servers enter a successor with empty stores.
    if (this.#awaitsKeptStore && handle.state.seen !== undefined) this.#keepOnly(entries);
    const watched: Watched = {
      process,
      handle,
      entries,
      active: undefined,
      owes: 0,
      isAsked: false,
      checkedTurns: -1,
      asReplica: new ReplicaWatch(this, this.#coverage),
    };
    this.nodes.set(id, watched);
    const name = nameKey(handle.state.self);
    this.#incarnations.set(name, [...(this.#incarnations.get(name) ?? []), watched]);
    handle.events$.subscribe({
      next: (event) => {
        if (!process.isDead) this.#noting(() => this.#follow(id, watched, event));
      },
      complete: () => watched.asReplica.closed(),
    });
  }

  /** The process hangs and another one takes its name: the ghost follows both. */
  usurp(id: string): void {
    const watched = this.nodes.get(id);
    if (watched === undefined) return;
    this.nodes.delete(id);
    this.nodes.set(`${id}, usurped`, watched);
  }

  /** The process in which this incarnation runs or ran. */
  processOf(name: Name): SimProcess | undefined {
    return this.#incarnations.get(nameKey(name))?.at(-1)?.process;
  }

  /** Stops following an incarnation that is over. */
  forget(handle: NodeHandle): void {
    for (const [name, watched] of this.nodes) {
      if (watched.handle === handle) this.nodes.delete(name);
    }
  }

  #noting(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#failure ??= error;
    }
  }

  #follow(id: string, watched: Watched, event: ChainEvent): void {
    const { handle, entries } = watched;
    this.#hasEvent = true;
    watched.asReplica.follow(watched, event);
    switch (event.type) {
      case 'BlockAppended':
        this.#append(id, watched, event.block, event.stored);
        return;
      case 'SuffixCut':
        check(
          event.after.index >= handle.state.ledger.watermark.index,
          'invariant 8',
          'a cut never goes below the watermark',
          { id, after: event.after, watermark: handle.state.ledger.watermark },
        );
        if (event.after.index < entries.length) this.#coverage.count('suffix cut');
        entries.length = event.after.index;
        return;
      case 'Committed':
        this.#commit(id, watched, event.through);
        return;
      case 'LogDropped':
        this.#coverage.count('log made shorter');
        return;
      case 'SnapshotBegun':
        if (event.transferred !== undefined) this.#coverage.count('snapshot resumed');
        entries.length = 0;
        return;
      case 'SnapshotInstalled':
        this.#install(id, watched, event.ledger.last);
        return;
      case 'ViewSeen':
        if (owesAgainst(handle.state, event.view, event.now)) watched.owes = event.view.epoch;
        return;
      case 'Activated':
        this.#activate(id, watched, event.view);
        return;
      case 'PromiseHeld':
        this.#promised(watched, event.name, event.until);
        return;
      default:
        return;
    }
  }

  /** Of the data after everything that is committed. */
  get revision(): number {
    return this.committed.at(-1)?.revision ?? emptyRevision;
  }

  /** The committed entries, for the checkers of answers, watches and leases. */
  log(): readonly LogEntry[] {
    const log = this.#log;
    if (log.length === this.committed.length) return log;
    for (const { revision, ...entry } of this.committed.slice(log.length)) {
      const index = log.length + 1;
      log.push(logEntryOf({ ...entry, index, revision }, this.#keys));
    }
    return log;
  }

  #append(id: string, { entries }: Watched, block: LogBlock, stored: boolean): void {
    for (const entry of block.entries) {
      if (entry.index <= entries.length) {
        check(stored, 'log', 'an entry is appended once', { id, index: entry.index });
        continue;
      }
      check(entry.index === entries.length + 1, 'log', 'entries follow each other', {
        id,
        index: entry.index,
        held: entries.length,
      });
      const ghost = ghostOf(entry);
      const name = `${entry.generation}/${entry.index}`;
      const before = this.created.get(name);
      check(
        before === undefined || sameGhost(before, ghost),
        'invariant 7',
        'each (epoch, index) is created once',
        { id, name, before, ghost },
      );
      this.created.set(name, ghost);
      entries.push(ghost);
    }
  }

  #commit(id: string, watched: Watched, through: EntryId): void {
    const { committed } = this;
    const { entries } = watched;
    const own = entries[through.index - 1];
    check(own?.generation === through.generation, 'log', 'what is committed is in the log', {
      id,
      through,
      own,
    });
    const known = Math.min(committed.length, through.index);
    for (let index = Math.max(0, known - comparedAgain); index < known; index += 1) {
      check(sameGhost(committed[index], entries[index]), 'invariant 1', 'committed entries agree', {
        id,
        index: index + 1,
        known: committed[index],
        entry: entries[index],
      });
    }
    if (through.index > known) {
      this.#checkAllActive(id, watched);
      this.#checkCopies(watched, through.index);
    }
    for (let index = committed.length; index < through.index; index += 1) {
      const entry = entries[index];
      check(entry !== undefined, 'log', 'a committed entry is there', { id, index: index + 1 });
      const isChange = entry.revision > this.revision;
      committed.push(entry);
      this.committedAt.push(this.#now(watched));
      if (entry.request === '') continue;
      const before = this.requests.get(entry.request);
      check(before === undefined, 'invariant 13', 'a request is committed at most once', {
        request: entry.request,
        before,
        index: index + 1,
      });
      this.requests.set(entry.request, { revision: entry.revision, isChange });
    }
  }

  /** A snapshot holds only committed entries; the state that it gives is compared when logs are replayed. */
  #install(id: string, { entries }: Watched, at: EntryId): void {
    const own = this.committed[at.index - 1];
    check(own?.generation === at.generation, 'snapshot', 'a snapshot is of what is committed', {
      id,
      at,
      own,
    });
    entries.push(...this.committed.slice(0, at.index));
    this.#coverage.count('synced by a snapshot');
  }

  /** C1: when an entry is committed, and so before any acknowledgment, as many nodes have synced it as the view and the plan demand. */
  #checkCopies({ active, entries }: Watched, index: number): void {
    if (active === undefined) return;
    const holds = (node: Watched): boolean =>
      node.handle.state.ledger.synced.index >= index &&
      sameGhost(node.entries[index - 1], entries[index - 1]);
    const holders = active.members
      .map(nameKey)
      .filter((name) => this.#incarnations.get(name)?.some(holds));
    const { minCopies = 1, epoch, ofServers } = active;
    const expected = this.copies?.inEpoch(epoch) ?? Infinity;
    const facts = { index, holders, minCopies, expected, epoch };
    const isEnough = holders.length >= Math.max(minCopies, expected);
    check(isEnough, 'copies', 'enough disks have a committed entry', facts);
    if (holders.length > 1 || everyoneIn(active).length < 3) return;
    this.#coverage.count(ofServers ? 'server committed alone' : 'last of a chain served alone');
  }

  /** Invariant 12: when a tail commits in e, every SERVING member of e is active in e. */
  #checkAllActive(id: string, { active }: Watched): void {
    if (active === undefined) return;
    for (const member of servingOf(active)) {
      check(
        this.#activated.has(`${nameKey(member)}@${active.epoch}`),
        'invariant 12',
        'when a tail commits, every serving member is active in its epoch',
        { id, epoch: active.epoch, member: nameKey(member) },
      );
    }
  }

  #activate(id: string, watched: Watched, view: View): void {
    const { self } = watched.handle.state;
    check(this.#views.get(view.epoch) === textOf(view), 'views', 'one view acts in an epoch', {
      id,
      epoch: view.epoch,
    });
    this.#activated.add(`${nameKey(self)}@${view.epoch}`);
    if (watched.owes === view.epoch) this.#coverage.count('promise waited out');
    const now = new Set(servingOf(view).map(nameKey));
    const gone = watched.active && servingOf(watched.active).filter((m) => !now.has(nameKey(m)));
    if (gone !== undefined && gone.length > 1) this.#coverage.count('two removed at once');
    watched.active = view;
  }

  /** Invariant 10: an obligation ends later, in simulated time, than the read lease that rests on it. */
  #promised(holder: Watched, giver: Name, until: number): void {
    const from = this.nodes.get(giver.id);
    if (!this.isTimely || from === undefined || from.process.isDead) return;
    const { state } = from.handle;
    if (from !== this.#incarnations.get(nameKey(giver))?.[0] || state.removed) return;
    const given = state.given.get(nameKey(holder.handle.state.self))?.until ?? 0;
    const ends = holder.process.simulatedTimeOf(until);
    const owed = from.process.simulatedTimeOf(given);
    check(
      owed >= ends || ends <= this.#now(holder),
      'invariant 10',
      'a promise outlives its read lease',
      {
        holder: holder.handle.state.self.id,
        giver: giver.id,
        ends,
        owed,
      },
    );
  }

  #now({ process }: Watched): number {
    return process.simulatedTimeOf(process.clock.monotonic());
  }

  /** Called after every step. */
  check(): void {
    if (this.#failure !== undefined) throw this.#failure;
    const size = this.committed.length;
    const newest = this.committed.at(-1);
    const isNews = size !== this.#checked.size || this.decided !== this.#checked.view;
    if (isNews) this.#checked = { size, view: this.decided };
    let authorities = 0;
    for (const [id, watched] of this.nodes) {
      const { process, handle, entries } = watched;
      if (process.isDead) continue;
      const { state } = handle;
      const hasStepped = watched.checkedTurns !== process.turns;
      // Time alone can only end a read lease.
      if (!hasStepped && !isNews && !state.authority) continue;
      if (hasStepped) {
        checkNode(state);
        watched.asReplica.check(watched);
      }
      watched.checkedTurns = process.turns;
      const { ledger, active } = state;
      check(entries.length === ledger.last.index, 'log', 'a node knows its log', {
        id,
        ghost: entries.length,
        last: ledger.last,
      });
      const isAsked = state.waiting.queries.length > 0;
      if (isAsked && !watched.isAsked) this.#coverage.count('tail query refused');
      watched.isAsked = isAsked;
      this.#checkSynced(id, handle);
      // A paused process has a clock too: it counts, as it could go on and answer now.
      if (!this.isTimely || !hasReadLease(state, process.clock.monotonic())) continue;
      check(
        entries.length >= size && sameGhost(entries[size - 1], newest),
        'invariant 3',
        'a serving node with promises has all that is committed',
        { id, last: ledger.last, size, epoch: active?.epoch },
      );
      if (!state.authority) continue;
      authorities += 1;
      check(ledger.watermark.index === size, 'invariant 4', 'authority knows all commits', {
        id,
        watermark: ledger.watermark,
        size,
        epoch: active?.epoch,
      });
      check(
        active !== undefined && isTail(active, state.self),
        'invariant 4',
        'authority is at the tail',
      );
    }
    check(authorities <= 1, 'invariant 5', 'one authority', { authorities });
    if ((isNews || this.#hasEvent) && this.#isInOrder()) this.#checkOrder();
    this.#hasEvent = false;
  }

  /** Invariant 6: of two live members of the newest view, the later one's log is a prefix of the earlier one's. */
  #checkOrder(): void {
    let earlier: { readonly id: string; readonly entries: readonly GhostEntry[] } | undefined;
    for (const member of this.decided === undefined ? [] : servingOf(this.decided)) {
      const watched = this.#live(member);
      if (watched === undefined) continue;
      const { entries } = watched;
      check(
        earlier === undefined ||
          (entries.length <= earlier.entries.length &&
            sameGhost(earlier.entries[entries.length - 1], entries.at(-1))),
        'invariant 6',
        "a later member's log is a prefix of an earlier one's",
        { later: member.id, earlier: earlier?.id, epoch: this.decided?.epoch },
      );
      earlier = { id: member.id, entries };
    }
  }

  #live(member: Member): Watched | undefined {
    const watched = this.nodes.get(member.id);
    if (watched === undefined || watched.process.isDead) return undefined;
    const { self } = watched.handle.state;
    return isSameStart(member, self) ? watched : undefined;
  }

  /** Invariant 2: every SERVING member of the newest view has synced all that is committed. */
  #checkSynced(id: string, { state }: NodeHandle): void {
    const view = this.decided;
    if (view === undefined || !servingOf(view).some((m) => isSameStart(m, state.self))) return;
    if (this.mayHaveForgotten && mayBeReinstated(view)) return;
    check(
      state.ledger.synced.index >= this.committed.length,
      'invariant 2',
      'serving members have synced all that is committed',
      { id, synced: state.ledger.synced, size: this.committed.length, epoch: this.decided?.epoch },
    );
  }

  decide(view: View): void {
    this.#noting(() => this.#decide(view));
  }

  #decide(view: View): void {
    const text = textOf(view);
    const known = this.#views.get(view.epoch);
    check(known === undefined || known === text, 'views', 'coordinators decide one view an epoch', {
      epoch: view.epoch,
    });
    this.#views.set(view.epoch, text);
    const before = this.decided;
    if (before !== undefined && view.epoch <= before.epoch) return;
    if (before !== undefined && !this.mayLose) this.#changed(withNamesOf(view, before), view);
    this.decided = view;
    this.copies?.follow(view);
  }

  /** Invariant 11: the limits of one change of the chain. */
  #changed(before: View, after: View): void {
    const [was, is] = [servingOf(before), servingOf(after)];
    const fed = after.members.length - is.length;
    check(fed <= 1, 'invariant 11', 'one member at a time is fed', { epoch: after.epoch });
    check(
      is.length > 0 || was.length === 0,
      'invariant 11',
      'a chain never loses its last member',
      {
        epoch: after.epoch,
      },
    );
    check(
      after.members.every((m) => !m.drained),
      'invariant 11',
      'who is drained is not taken in',
      { epoch: after.epoch },
    );
    if (after.lineage !== before.lineage) {
      // The operator among the faults forgets to name a lost node.
      check(
        this.recoveries.has(after.epoch),
        'operator',
        'nothing is given up that was not named',
        {
          epoch: after.epoch,
        },
      );
      this.#coverage.count('fault: last store lost');
    }
    this.#operated(before, after);
    if (after.epoch === before.epoch + 1) checkMinimumChange(before, after, this.#coverage);
    const names = new Set(is.map(nameKey));
    const gone = was.filter((m) => !names.has(nameKey(m)));
    const [sole] = is;
    const isReinstated =
      is.length === 1 &&
      sole !== undefined &&
      !before.members.some((m) => nameKey(m) === nameKey(sole));
    if (isReinstated) {
      if (was.length > 0) this.#coverage.count('reinstated alone');
      return;
    }
    check(
      after.epoch !== before.epoch + 1 || gone.length <= 1,
      'invariant 11',
      'one goes at a time',
      {
        epoch: after.epoch,
      },
    );
    for (const member of is) {
      const earlier = before.members.find((m) => nameKey(m) === nameKey(member));
      if (after.epoch !== before.epoch + 1 || earlier?.state === MemberState.SERVING) continue;
      check(
        earlier?.state === MemberState.JOINING,
        'invariant 11',
        'who serves was joining before',
        { epoch: after.epoch, member: nameKey(member) },
      );
      this.#coverage.count('promotion');
      if (member.spare) this.#coverage.count('spare promoted');
    }
    for (const member of gone) {
      const index = was.indexOf(member);
      const isSurplus = member.spare && before.length > 0 && was.length > before.length;
      if (isSurplus) this.#coverage.count('spare makes room');
      if (was.length > 1 && index === 0) this.#coverage.count('head removed');
      else if (was.length > 1 && index === was.length - 1) this.#coverage.count('tail removed');
      else if (was.length > 2) this.#coverage.count('middle removed');
    }
  }

  /** Checks and counts the changes that an operator made. */
  #operated(before: View, after: View): void {
    const [was, is] = [servingOf(before), servingOf(after)];
    const wasIn = (m: Member): boolean => before.members.some((o) => o.id === m.id);
    if (after.others.some((m) => m.drained && wasIn(m))) this.#coverage.count('drained');
    if (after.members.some((m) => m.spare && !wasIn(m))) this.#coverage.count('spare taken in');
    const stayed = is.every((m) => was.some((o) => nameKey(o) === nameKey(m)));
    const isPermuted = was.length === is.length && stayed && !sameOrder(was, is);
    if (!isPermuted || after.epoch !== before.epoch + 1) return;
    const isNamed = this.orders.has(after.epoch);
    const isSort = !isSorted(before) && isSorted(after) && after.hasManualOrder !== true;
    check(isNamed || isSort, 'operator', 'an order is made on the view that it names', {
      epoch: after.epoch,
    });
    if (!isNamed) this.#coverage.count('sorted by zone');
    this.#ordered = after.epoch;
    this.#coverage.count('reordered');
    if (after.members.length > is.length) this.#coverage.count('reordered while one joins');
  }

  /** After a reorder the order doesn't show which node has more (R6), until each has reconciled with its new predecessor. */
  #isInOrder(): boolean {
    if (this.#ordered === 0 || this.decided === undefined) return true;
    const isDone = servingOf(this.decided).every((member, place) => {
      const state = this.#live(member)?.handle.state;
      return (
        state?.active !== undefined &&
        state.active.epoch >= this.#ordered &&
        (place === 0 || state.up?.reconciled === true)
      );
    });
    if (isDone) this.#ordered = 0;
    return isDone;
  }
}

/** S6: the view `before`, with the names that its servers have in `after`. */
function withNamesOf(after: View, before: View): View {
  const renamed = (m: Member): Member => ({
    ...m,
    id: nameOf(after, serverNamed(before, m.id)?.memberId || '?') ?? m.id,
  });
  return { ...before, members: before.members.map(renamed), others: before.others.map(renamed) };
}

const sameOrder = (a: readonly Member[], b: readonly Member[]): boolean =>
  a.map(nameKey).join() === b.map(nameKey).join();

function isSorted(view: View): boolean {
  return isGrouped(
    servingOf(view).map(({ zone }) => zone),
    view.zones?.names,
  );
}

function textOf(view: View): string {
  return view.members.map((m) => `${nameKey(m)}:${m.state}`).join(' ');
}

function ghostOf(entry: LogBlock['entries'][number]): GhostEntry {
  const { generation, request, checksum } = entry;
  return {
    generation,
    request: request === undefined ? '' : requestName(request),
    checksum,
    revision: revisionOf(entry),
    payload: entry.payload,
    author: entry.author,
  };
}
