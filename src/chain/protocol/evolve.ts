import { assert } from '../../base/assert.js';
import { origin } from '../../log/event-log.js';
import { applyRule, type OfKind, type Rules } from '../../log/loop/subscribers.js';
import {
  countsIn,
  everyoneIn,
  isHead,
  isShort,
  isTail,
  nameKey,
  sameName,
  servesIn,
} from '../../model/view.js';
import {
  commitThrough,
  cutSuffix,
  emptyLedger,
  type StoreChanges,
  stageBlock,
} from '../ledger/fold.js';
import { everythingKept, keptFrom } from '../ledger/log-range.js';
import { afterCopy, comparisonRules } from './divergence/comparison.js';
import { findingsRules } from './divergence/findings.js';
import type { ChainEvent } from './events.js';
import { noKeyLeases } from './expiry/key-leases.js';
import { firstRound, roundAfter } from './links/catch-up.js';
import { neededBy, readLeaseEnd } from './reads/read-lease.js';
import type { DownLink, NodeState, UpLink } from './state.js';

/** Applies an event to the state, in place. A replay runs only this function: no clock, no effects. */
export function evolve(state: NodeState, event: ChainEvent, changes?: StoreChanges): NodeState {
  if (event.type === 'Committed') commitThrough(state.ledger, event.through, changes);
  else applyRule(rules, state, event);
  return state;
}

const rules: Rules<NodeState, Exclude<ChainEvent, { readonly type: 'Committed' }>> = {
  ...comparisonRules,
  ...findingsRules,
  BlockAppended: ({ ledger }, { block, entries }) => stageBlock(ledger, block, entries),
  SuffixCut: ({ ledger }, { after }) => cutSuffix(ledger, after),
  Synced: ({ ledger }, event) => {
    assert(event.through.index <= ledger.last.index, 'synced is in the log', event);
    ledger.synced = event.through;
  },
  BaseMade: (state, { base }) => {
    const { watermark } = state.ledger;
    assert(base.id.index <= watermark.index, 'a base is of what is committed', { base, watermark });
    state.kept = { start: state.kept.start, base };
  },
  LogDropped: (state, { through }) => {
    const { base } = state.kept;
    assert(through.id.index <= base.id.index, 'a base stands for what goes', { through, base });
    state.kept = { start: through, base };
  },
  SnapshotBegun: (state, { at, base, transferred }) => {
    const { active, self } = state;
    const isCounted = active === undefined || countsIn(active, self);
    assert(!isCounted, 'a snapshot is for a member that counts for nothing', { at });
    state.incomplete = true;
    state.transferred = transferred;
    // The store is emptied: no ticket is confirmed any more.
    state.replica.confirmed = 0;
    state.replica.queries = [];
    state.ledger = emptyLedger();
    state.kept = everythingKept;
    state.comparison = afterCopy(state.comparison);
    upOf(state).install = { at, chunks: base.chunks, taken: 0, stored: 0 };
  },
  ChunkTaken: (state, { isLast }) => {
    const { install } = upOf(state);
    if (install === undefined) return;
    install.taken += 1;
    install.chunks = isLast ? install.taken : Math.max(install.chunks, install.taken + 1);
  },
  ChunksStored: (state, { chunks, transferred }) => {
    state.transferred = transferred;
    const { install } = upOf(state);
    if (install !== undefined) install.stored = chunks;
  },
  SnapshotInstalled: (state, { ledger }) => {
    const { last: id, bytes, revision } = ledger;
    state.ledger = ledger;
    state.kept = keptFrom({ id, bytes, revision });
    state.incomplete = false;
    state.transferred = undefined;
    upOf(state).install = undefined;
    upOf(state).reconciled = true;
  },
  ViewSeen: seeView,
  Activated: activate,
  Removed: (state) => {
    state.removed = true;
    state.replica.isCurrent = false;
    state.authority = false;
  },
  ReadLeaseLimitRaised: (state, { readLeaseMs }) => (state.readLeaseMaxMs = readLeaseMs),
  PromiseGiven: ({ given }, { name, until }) => given.set(nameKey(name), { name, until }),
  PromiseHeld: (state, { name, until, now }) => {
    const key = nameKey(name);
    state.held.set(key, Math.max(until, state.held.get(key) ?? Number.NEGATIVE_INFINITY));
    state.lastGrant.set(key, now);
    state.readLeaseUntil = readLeaseEnd(state);
  },
  PromisesAsked: (state, { now }) => (state.lastPromiseRound = now),
  ReadLeasesDropped: (state, { now }) => {
    state.held.clear();
    state.readLeasesDroppedAt = now;
    state.readLeaseUntil = readLeaseEnd(state);
  },
  PeerStopped: ({ stopped }, { name }) => stopped.add(nameKey(name)),
  UpDialed: (state, { dial, to, isSpare }) => {
    const unheard = { reconciled: false, heard: false, beats: false, syncedThrough: origin };
    state.up = {
      dial,
      to,
      isSpare,
      ...unheard,
      isSourceDamaged: false,
      install: undefined,
      partAt: undefined,
    };
    state.nextDial = dial + 1;
    if (isSpare) state.sparing.dials += 1;
  },
  UpHeard: (state, { now }) => {
    const up = upOf(state);
    up.heard = true;
    up.partAt = undefined;
    state.upHeardAt = now;
  },
  UpArriving: (state, { now }) => {
    upOf(state).partAt = now;
  },
  UpBeat: (state, { now }) => {
    // Until the predecessor has answered the hello, a ping shows only that its process lives, not that the link works.
    if (state.up?.heard !== true) return;
    state.up.beats = true;
    state.up.partAt = undefined;
    state.upHeardAt = now;
  },
  UpReconciled: (state, { syncedThrough, isSourceDamaged }) => {
    upOf(state).isSourceDamaged = isSourceDamaged;
    upOf(state).reconciled = true;
    upOf(state).syncedThrough = syncedThrough;
  },
  UpSynced: ({ up }, { through }) => {
    assert(up?.reconciled === true, 'syncedThrough counts only after reconcile (R6)');
    up.syncedThrough = through;
  },
  UpClosed: (state) => (state.up = undefined),
  DownReconciled: (state, { link, dial, from, after: fedAfter }) => {
    const round = firstRound(state);
    state.down = { link, dial, from, acked: undefined, fedAfter, beats: false, heardAt: 0, round };
  },
  DownAcked: (state, { synced, now }) => {
    const down = heardDown(state, now);
    down.acked = synced;
    if (state.active === undefined || countsIn(state.active, down.from)) return;
    down.round = roundAfter(state, down.round, synced.index, now);
  },
  DownHeard: (state, { now }) => heardDown(state, now),
  DownBeat: (state, { now }) => (heardDown(state, now).beats = true),
  DownClosed: (state) => (state.down = undefined),
  SpareReconciled: ({ spares }, { link, dial, from, after: fedAfter, isTransfer }) =>
    spares.set(link, { dial, from, fedAfter, isTransfer, acked: undefined }),
  SpareAcked: ({ spares }, { link, synced }) => {
    const spare = spares.get(link);
    assert(spare !== undefined, 'an acknowledgment came on a link');
    spares.set(link, { ...spare, acked: synced, isTransfer: false });
  },
  SpareClosed: ({ spares }, { link }) => spares.delete(link),
  TicketConfirmed: ({ replica }, { ticket, askedAt }) => {
    replica.confirmed = ticket;
    replica.confirmedAt = askedAt;
    replica.queries = replica.queries.filter(({ nonce }) => nonce > ticket);
  },
  ReplicaCaughtUp: ({ replica }) => (replica.isCurrent = true),
  ReplicaFellBehind: ({ replica }) => (replica.isCurrent = false),
  TokenReceived: (state, { through }) => (state.authorityAt = through),
  AuthorityTaken: (state) => (state.authority = true),
};

function upOf({ up }: NodeState): UpLink {
  assert(up !== undefined, 'a message of the predecessor came on a link');
  return up;
}

function heardDown({ down }: NodeState, now: number): DownLink {
  assert(down !== undefined, 'a message of the successor came on a link');
  down.heardAt = now;
  return down;
}

function seeView(state: NodeState, { view, now }: OfKind<ChainEvent, 'ViewSeen'>): void {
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

function activate(state: NodeState, { view, now }: OfKind<ChainEvent, 'Activated'>): void {
  assert(view.epoch > (state.active?.epoch ?? -1), 'active epochs rise', { epoch: view.epoch });
  assert(view === state.seen, 'only the newest seen view is activated (R3)', { epoch: view.epoch });
  const { active, self, silence, leaseTimes } = state;
  const staysHead = active !== undefined && isHead(active, self) && isHead(view, self);
  if (!staysHead || isShort(active)) {
    silence.marks.length = 0;
    silence.found.length = 0;
    // R26: another head may have renewed the leases. After a short view, clients need time to come back.
    leaseTimes.ends = new WeakMap();
    leaseTimes.keyLeases = noKeyLeases();
    leaseTimes.isExpiryNear = false;
    leaseTimes.hasTakenOver = false;
  }
  state.active = view;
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
  // R8: a tail with authority that stays the tail goes on answering.
  state.authority = state.authority && isTail(view, state.self);
  if (isShort(view)) state.authority = false;
  renewNeeded(state, now);
}

function renewNeeded(state: NodeState, now: number): void {
  state.needed = neededBy(state);
  const keys = new Set(state.needed.map(({ key }) => key));
  for (const key of state.lastGrant.keys()) if (!keys.has(key)) state.lastGrant.delete(key);
  for (const key of keys) if (!state.lastGrant.has(key)) state.lastGrant.set(key, now);
  state.readLeaseUntil = readLeaseEnd(state);
}
