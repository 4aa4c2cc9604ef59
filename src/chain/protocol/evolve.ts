import { assert, unreachable } from '../../base/assert.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { origin } from '../../log/event-log.js';
import {
  commitThrough,
  cutSuffix,
  emptyLedger,
  type StoreChanges,
  stageBlock,
} from '../ledger/fold.js';
import { everythingKept, keptFrom } from '../ledger/log-range.js';
import { type ComparisonEvent, evolveComparison } from './comparison.js';
import type { ChainEvent } from './events.js';
import { neededBy, readLeaseEnd } from './read-lease.js';
import type { NodeState } from './state.js';
import { countsIn, everyoneIn, isHead, isTail, nameKey, sameName, servesIn } from './views.js';

/** Applies an event to the state, in place. A replay runs only this function: no clock, no effects. */
export function evolve(state: NodeState, event: ChainEvent, changes?: StoreChanges): NodeState {
  const { ledger } = state;
  switch (event.type) {
    case 'BlockAppended':
      stageBlock(ledger, event.block);
      break;
    case 'SuffixCut':
      cutSuffix(ledger, event.after);
      break;
    case 'Synced':
      assert(event.through.index <= ledger.last.index, 'synced is in the log', { ...event });
      ledger.synced = event.through;
      break;
    case 'Committed':
      commitThrough(ledger, event.through, changes);
      break;
    case 'ViewSeen':
      seeView(state, event.view, event.now);
      break;
    case 'Activated':
      activate(state, event.view, event.now);
      break;
    case 'Removed':
      state.removed = true;
      state.replica.isCurrent = false;
      state.authority = false;
      break;
    case 'ReadLeaseLimitRaised':
      state.readLeaseMaxMs = event.readLeaseMs;
      break;
    case 'TokenReceived':
      state.authorityAt = event.through;
      break;
    case 'AuthorityTaken':
      state.authority = true;
      break;
    case 'BaseMade':
    case 'LogDropped':
      evolveKept(state, event);
      break;
    case 'DamageFound':
      state.damage = event.damage;
      break;
    case 'RoundBegan':
    case 'RangeRead':
    case 'RangeAsked':
    case 'RangeAgreed':
    case 'RangeDiffered':
    case 'RoundEqual':
    case 'RoundEnded':
      state.comparison = evolveComparison(state.comparison, event);
      break;
    default:
      evolvePeers(state, event);
  }
  return state;
}

type PeerEvent = Exclude<
  ChainEvent,
  {
    type:
      | 'BlockAppended'
      | 'SuffixCut'
      | 'Synced'
      | 'Committed'
      | 'ViewSeen'
      | 'Activated'
      | 'Removed'
      | 'ReadLeaseLimitRaised'
      | 'TokenReceived'
      | 'AuthorityTaken'
      | 'BaseMade'
      | 'LogDropped'
      | 'DamageFound'
      | ComparisonEvent['type'];
  }
>;

/** The kept part of the log, and the bases. */
function evolveKept(
  state: NodeState,
  event: Extract<ChainEvent, { readonly type: 'BaseMade' | 'LogDropped' }>,
): void {
  const { kept, ledger } = state;
  if (event.type === 'BaseMade') {
    const { base } = event;
    assert(base.id.index <= ledger.watermark.index, 'a base is of what is committed', {
      base: base.id,
      watermark: ledger.watermark,
    });
    state.kept = { start: kept.start, base };
    return;
  }
  const { through } = event;
  assert(through.id.index <= kept.base.id.index, 'a base stands for what goes', {
    through: through.id,
    base: kept.base.id,
  });
  state.kept = { ...kept, start: through };
}

function evolvePeers(state: NodeState, event: PeerEvent): void {
  switch (event.type) {
    case 'PromiseGiven':
      state.given.set(nameKey(event.name), { name: event.name, until: event.until });
      break;
    case 'PromiseHeld': {
      const key = nameKey(event.name);
      state.held.set(key, Math.max(event.until, state.held.get(key) ?? Number.NEGATIVE_INFINITY));
      state.lastGrant.set(key, event.now);
      state.readLeaseUntil = readLeaseEnd(state);
      break;
    }
    case 'PromisesAsked':
      state.lastPromiseRound = event.now;
      break;
    case 'ReadLeasesDropped':
      state.held.clear();
      state.readLeasesDroppedAt = event.now;
      state.readLeaseUntil = readLeaseEnd(state);
      break;
    case 'PeerStopped':
      state.stopped.add(nameKey(event.name));
      break;
    default:
      evolveLinks(state, event);
  }
}

type LinkEvent = Exclude<
  PeerEvent,
  { type: 'PromiseGiven' | 'PromiseHeld' | 'PromisesAsked' | 'ReadLeasesDropped' | 'PeerStopped' }
>;

function evolveLinks(state: NodeState, event: LinkEvent): void {
  switch (event.type) {
    case 'UpDialed':
      state.up = {
        dial: event.dial,
        epoch: state.active?.epoch ?? 0,
        to: event.to,
        isSpare: event.isSpare,
        reconciled: false,
        heard: false,
        beats: false,
        syncedThrough: origin,
        install: undefined,
      };
      state.nextDial = event.dial + 1;
      if (event.isSpare) state.sparing.dials += 1;
      break;
    case 'UpHeard':
      if (state.up !== undefined) state.up.heard = true;
      state.upHeardAt = event.now;
      break;
    case 'UpBeat':
      // Until the predecessor has answered the hello, an empty message shows only that its process lives, not that the link works.
      if (state.up?.heard !== true) break;
      state.up.beats = true;
      state.upHeardAt = event.now;
      break;
    case 'UpReconciled':
      assert(state.up !== undefined, 'a link was dialed before it is reconciled');
      state.up.reconciled = true;
      state.up.syncedThrough = event.syncedThrough;
      break;
    case 'UpSynced':
      assert(state.up?.reconciled === true, 'syncedThrough counts only after reconcile (R6)');
      state.up.syncedThrough = event.through;
      break;
    case 'UpClosed':
      state.up = undefined;
      break;
    case 'DownReconciled':
      state.down = {
        link: event.link,
        dial: event.dial,
        epoch: state.active?.epoch ?? 0,
        from: event.from,
        reconciled: true,
        acked: undefined,
        fedAfter: event.after,
        beats: false,
        heardAt: 0,
      };
      break;
    case 'DownAcked':
      assert(state.down !== undefined, 'an acknowledgment came on a link');
      state.down.acked = event.synced;
      state.down.heardAt = event.now;
      break;
    case 'DownHeard':
    case 'DownBeat':
      assert(state.down !== undefined, 'a message came on a link');
      if (event.type === 'DownBeat') state.down.beats = true;
      state.down.heardAt = event.now;
      break;
    case 'DownClosed':
      state.down = undefined;
      break;
    default:
      evolveReplicas(state, event);
  }
}

type ReplicaEvent = Exclude<LinkEvent, { type: `${'Up' | 'Down'}${string}` }>;

function evolveReplicas(state: NodeState, event: ReplicaEvent): void {
  const { spares, replica } = state;
  switch (event.type) {
    case 'SpareReconciled': {
      const { link, dial, from, after: fedAfter } = event;
      spares.set(link, { dial, from, fedAfter, acked: undefined });
      break;
    }
    case 'SpareAcked': {
      const spare = spares.get(event.link);
      assert(spare !== undefined, 'an acknowledgment came on a link');
      spares.set(event.link, { ...spare, acked: event.synced });
      break;
    }
    case 'SpareClosed':
      spares.delete(event.link);
      break;
    case 'TicketConfirmed':
      replica.confirmed = event.ticket;
      replica.confirmedAt = event.askedAt;
      replica.queries = replica.queries.filter(({ nonce }) => nonce > event.ticket);
      break;
    case 'ReplicaCaughtUp':
    case 'ReplicaFellBehind':
      replica.isCurrent = event.type === 'ReplicaCaughtUp';
      break;
    default:
      evolveInstall(state, event);
  }
}

type InstallEvent = Extract<
  LinkEvent,
  { type: 'SnapshotBegun' | 'ChunkTaken' | 'ChunksStored' | 'SnapshotInstalled' }
>;

function evolveInstall(state: NodeState, event: InstallEvent): void {
  const { up, active, self } = state;
  assert(up !== undefined, 'a snapshot comes on a link');
  switch (event.type) {
    case 'SnapshotBegun':
      assert(
        active !== undefined && !countsIn(active, self),
        'a snapshot is for a member that counts for nothing',
        { epoch: active?.epoch },
      );
      state.incomplete = true;
      // The store is emptied: no ticket is confirmed any more.
      state.replica.confirmed = 0;
      state.replica.queries = [];
      state.ledger = emptyLedger();
      state.kept = everythingKept;
      up.install = { at: event.at, chunks: event.base.chunks, taken: 0, stored: 0 };
      break;
    case 'ChunkTaken':
      if (up.install !== undefined) up.install.taken += 1;
      break;
    case 'ChunksStored':
      if (up.install !== undefined) up.install.stored = event.chunks;
      break;
    case 'SnapshotInstalled': {
      const { last: id, bytes, revision } = event.ledger;
      state.ledger = event.ledger;
      state.kept = keptFrom({ id, bytes, revision });
      state.incomplete = false;
      up.install = undefined;
      up.reconciled = true;
      break;
    }
    default:
      unreachable(event);
  }
}

function seeView(state: NodeState, view: View, now: number): void {
  assert(view.epoch > (state.seen?.epoch ?? -1), 'the seen view never goes back', {
    seen: state.seen?.epoch,
    view: view.epoch,
  });
  state.seen = view;
  if (servesIn(view, state.self)) state.servedEpoch = view.epoch;
  for (const m of everyoneIn(view)) {
    if (m.storeId.byteLength > 0) state.seenStores.set(nameKey(m), m.storeId);
  }
  renewNeeded(state, now);
}

function activate(state: NodeState, view: View, now: number): void {
  assert(view.epoch > (state.active?.epoch ?? -1), 'active epochs rise', { epoch: view.epoch });
  assert(view === state.seen, 'only the newest seen view is activated (R3)', { epoch: view.epoch });
  const { active, self, silence, leaseTimes } = state;
  const staysHead = active !== undefined && isHead(active, self) && isHead(view, self);
  if (!staysHead) {
    silence.marks.length = 0;
    silence.found.length = 0;
    // R26: another head may have renewed the leases.
    leaseTimes.ends = new WeakMap();
    leaseTimes.hasTakenOver = false;
  }
  state.active = view;
  if (state.up?.isSpare !== true) state.up = undefined;
  state.down = undefined;
  state.sparing.dials = 0;
  state.replica.misses = 0;
  if (servesIn(view, self)) state.replica.isCurrent = false;
  const { waiting } = state;
  waiting.replicaQueries = waiting.replicaQueries.filter(({ from }) =>
    everyoneIn(view).some((member) => sameName(member, from)),
  );
  state.upHeardAt = now;
  state.authorityAt = undefined;
  // R18: the answers of neighbours belong to the epoch before.
  state.comparison = { ...state.comparison, round: undefined };
  if (state.damage !== undefined && state.damage.outlier !== '') state.damage = undefined;
  // R8: a tail with authority that stays the tail goes on answering.
  state.authority = state.authority && isTail(view, state.self);
  renewNeeded(state, now);
}

function renewNeeded(state: NodeState, now: number): void {
  state.needed = neededBy(state);
  const keys = new Set(state.needed.map(nameKey));
  for (const key of state.lastGrant.keys()) if (!keys.has(key)) state.lastGrant.delete(key);
  for (const key of keys) if (!state.lastGrant.has(key)) state.lastGrant.set(key, now);
  state.readLeaseUntil = readLeaseEnd(state);
}
