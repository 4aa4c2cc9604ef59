import { RenewingMap } from '../../../src/base/renewing-map.js';
import type { Lease, Leases, Ledger, Session } from '../../../src/chain/ledger/ledger.js';
import type { LeaseTime, NodeState } from '../../../src/chain/protocol/state.js';

/*
 * Copies of a node's state, for a search that goes on from one state in several ways. Copies share the parts that the
 * core never changes in place (views, blocks, versions, messages).
 */

export function cloneLedger(ledger: Ledger): Ledger {
  return {
    ...ledger,
    staged: [...ledger.staged],
    epochRanges: [...ledger.epochRanges],
    dirty: new RenewingMap([...ledger.dirty].map(([key, versions]) => [key, [...versions]])),
    sessions: new Map([...ledger.sessions].map(([id, session]) => [id, cloneSession(session)])),
    expired: new Map(ledger.expired),
    expiring: new Set(ledger.expiring),
    leases: copyOfLeases(ledger.leases),
    tokens: new Map(ledger.tokens),
  };
}

function cloneSession(session: Session): Session {
  return {
    ...session,
    outcomes: new RenewingMap(session.outcomes),
    staged: new RenewingMap(session.staged),
  };
}

/** Leases are told apart by their object, and the copy has objects of its own. */
function cloneEnds({ ledger, leaseTimes }: NodeState, copy: Ledger): WeakMap<Lease, LeaseTime> {
  const ends = new WeakMap<Lease, LeaseTime>();
  for (const [id, lease] of ledger.leases.granted) {
    const [end, own] = [leaseTimes.ends.get(lease), copy.leases.granted.get(id)];
    if (end !== undefined && own !== undefined) ends.set(own, end);
  }
  return ends;
}

export function cloneNode(state: NodeState): NodeState {
  const { waiting } = state;
  const ledger = cloneLedger(state.ledger);
  const { byId, byKey, outdated } = state.leaseTimes.keyLeases;
  return {
    ...state,
    ledger,
    leaseTimes: {
      ...state.leaseTimes,
      ends: cloneEnds(state, ledger),
      keyLeases: { byId: new Map(byId), byKey: new Map(byKey), outdated: new Set(outdated) },
    },
    given: new Map(state.given),
    held: new Map(state.held),
    seenStores: new Map(state.seenStores),
    stopped: new Set(state.stopped),
    lastGrant: new Map(state.lastGrant),
    up: state.up && { ...state.up, install: state.up.install && { ...state.up.install } },
    down: state.down && { ...state.down },
    hellos: [...state.hellos],
    spares: new Map(state.spares),
    sparing: { ...state.sparing },
    replica: { ...state.replica },
    waiting: {
      writes: new RenewingMap(
        [...waiting.writes].map(([index, write]) => [
          index,
          { ...write, tokens: [...write.tokens] },
        ]),
      ),
      resultBytes: waiting.resultBytes,
      reads: [...waiting.reads],
      leases: [...waiting.leases],
      query: waiting.query,
      queries: [...waiting.queries],
      replicaQueries: waiting.replicaQueries,
    },
    counters: { ...state.counters },
    credits: structuredClone(state.credits),
    silence: {
      ...state.silence,
      marks: [...state.silence.marks],
      found: [...state.silence.found],
    },
  };
}

function copyOfLeases(leases: Leases): Leases {
  const { granted, attached, staged, attaching, bytes, allBytes } = leases;
  const lists = <Item>(all: ReadonlyMap<string, readonly Item[]>): Map<string, Item[]> =>
    new Map([...all].map(([id, list]) => [id, [...list]]));
  return {
    granted: new Map(
      [...granted].map(([id, lease]) => [id, { ...lease, keys: new Set(lease.keys) }]),
    ),
    attached: new Map(attached),
    staged: lists(staged),
    attaching: lists(attaching),
    bytes: new Map(bytes),
    allBytes,
  };
}
