import { equalBytes } from '../../../base/bytes.js';
import { promiseMs } from '../../../base/timing.js';
import type { PromiseRequest } from '../../../gen/keychaindb/v1/chain.js';
import { MemberState, type View } from '../../../gen/keychaindb/v1/coordinator.js';
import {
  countsIn,
  everyoneIn,
  memberOf,
  type Name,
  nameKey,
  sameName,
  servesIn,
} from '../../../model/view.js';
import type { NodeState } from '../state.js';
import type { Turn } from '../turn.js';

/* How promises are asked for and given (R2–R5). read-lease.ts derives from them whether this node may read. */

/** Asks every member that counts in the active or the newest view for a promise; the read lease runs from `now`. */
export function askForPromises(turn: Turn, now: number): void {
  const { state } = turn;
  const { active, seen, self } = state;
  if (seen === undefined || state.removed || !servesIn(seen, self)) return;
  turn.emit({ type: 'PromisesAsked', now });
  const value = { readLeaseMs: state.timing.readLeaseMs, nonce: microsOf(now) };
  for (const to of seen.members) {
    const counts = countsIn(seen, to) || (active !== undefined && countsIn(active, to));
    if (counts && !sameName(to, self)) turn.say(to, { $case: 'promiseRequest', value });
  }
}

/** Whole microseconds, rounded down, so that a read lease never begins later than its request. */
function microsOf(milliseconds: number): number {
  return Math.floor(milliseconds * 1_000);
}

/** Is it time to ask for promises? Every h, and four times as often while a promise is missing. A node that ticks once in h must not skip a round. */
export function isRoundDue(state: NodeState, now: number): boolean {
  const { active, seen, timing } = state;
  const lacking = active?.epoch !== seen?.epoch || now >= state.readLeaseUntil;
  const interval = lacking ? timing.heartbeatMs / 4 : timing.heartbeatMs;
  // The tick before may have been late.
  return now - state.lastPromiseRound > 0.8 * interval;
}

/** Y's side: a promise to a process that serves in the newest view *seen* (R2), kept W from now. */
export function onPromiseRequest(turn: Turn, from: Name, asked: PromiseRequest, now: number): void {
  const { state } = turn;
  const { readLeaseMs, nonce } = asked;
  const { seen } = state;
  if (seen === undefined || state.removed || !servesIn(seen, from)) return;
  // Only a view shows that this name is not also that of a process on another store.
  if (memberOf(seen, state.self) === undefined) return;
  const member = memberOf(seen, from);
  if (member === undefined) return;
  if (readLeaseMs > state.readLeaseMaxMs) turn.emit({ type: 'ReadLeaseLimitRaised', readLeaseMs });
  const until = now + promiseMs(readLeaseMs, state.timing.drift);
  const old = state.given.get(nameKey(from));
  turn.emit({ type: 'PromiseGiven', name: from, until: Math.max(until, old?.until ?? 0) });
  const { diskRoomBytes } = state.space;
  turn.say(member, { $case: 'promiseGrant', value: { nonce, diskRoomBytes } });
}

/** X's side: the read lease runs L from the moment that the request was made, however late the grant is. */
export function onPromiseGrant(turn: Turn, from: Name, nonce: number, now: number): void {
  const { state } = turn;
  const until = nonce / 1000 + state.timing.readLeaseMs;
  if (nonce / 1000 > now || nonce < microsOf(state.readLeasesDroppedAt)) return;
  turn.emit({ type: 'PromiseHeld', name: from, until, now });
}

/** R3 (1): does an unexpired promise forbid taking part in this view? */
export function owesAgainst(state: NodeState, view: View, now: number): boolean {
  return owedUntil(state, view) > now;
}

/** When the last promise that forbids taking part in this view runs out; -Infinity: there is none. */
export function owedUntil(state: NodeState, view: View): number {
  let last = Number.NEGATIVE_INFINITY;
  for (const [key, { name, until }] of state.given) {
    if (until <= last || servesIn(view, name) || state.stopped.has(key)) continue;
    if (!cameBackNewer(state, view, name)) last = until;
  }
  return last;
}

/** The same store came up under a newer incarnation: its lock proves that the old process is gone. */
function cameBackNewer(state: NodeState, view: View, name: Name): boolean {
  const old = state.seenStores.get(nameKey(name));
  if (old === undefined) return false;
  return everyoneIn(view).some(
    (m) => m.id === name.id && m.incarnation > name.incarnation && equalBytes(m.storeId, old),
  );
}

/** R3 (3): every member that is newly JOINING has promised, so that a join interrupts no read. */
export function holdsNewlyJoining(state: NodeState, view: View, now: number): boolean {
  if (!servesIn(view, state.self)) return true;
  return view.members.every((m) => {
    if (m.state !== MemberState.JOINING || sameName(m, state.self)) return true;
    if (state.active !== undefined && countsIn(state.active, m)) return true;
    return (state.held.get(nameKey(m)) ?? Number.NEGATIVE_INFINITY) > now;
  });
}
