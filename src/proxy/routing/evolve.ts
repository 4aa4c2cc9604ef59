import { assert, unreachable } from '../../base/assert.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import {
  clientIdOf,
  confirm,
  nextId,
  type RequestIds,
  requestIds,
  take,
} from '../../retry/request-ids.js';
import { attemptTimeoutMs, begin, end } from '../../retry/retry.js';
import { laneSpanMax, retriesPerSecond, retriesSavedMax, retryPart } from './limits.js';
import { replicasFor, servingOf } from './route.js';
import type { Attempt, NodePlace, Pending, ProxyEvent, ProxyNode, ProxyState } from './state.js';

/** The only function that changes the state, including its maps. */
export function evolve(state: ProxyState, event: ProxyEvent): ProxyState {
  switch (event.type) {
    case 'OperationTaken':
      return taken(state, event.pending);
    case 'AttemptBegun':
      return begun(state, event.pending, event.node, event.now);
    case 'AttemptEnded':
      end(event.attempt.pending.history, event.outcome);
      forget(state, event.attempt);
      return abandoned(state, event.attempt);
    case 'AttemptAbandoned':
      return abandoned(state, event.attempt);
    case 'LateAttemptEnded':
      return lateEnded(state, event.id);
    case 'FreeRetrySpent':
      state.freeRetryAt = nextFreeRetry(state, event.now);
      return state;
    case 'SavedRetrySpent':
      state.savedRetries -= 1;
      return state;
    case 'AttemptExtended':
      assert(event.pending.current !== undefined, 'only an attempt that is waited for is extended');
      event.pending.due = event.due;
      return state;
    case 'OperationParked':
      assert(event.pending.current === undefined, 'a parked operation waits for no attempt');
      event.pending.due = event.due;
      return state;
    case 'LaneReplaced':
      state.lanes[event.lane] = requestIds(clientIdOf(state.seed, state.idsMade), laneSpanMax);
      state.idsMade += 1;
      return state;
    case 'OperationRenamed':
      rename(event.pending, event.lane);
      return state;
    case 'OperationSettled':
      return settled(state, event.pending);
    case 'ViewSeen':
      return viewSeen(state, event.view);
    case 'OthersWanted':
      for (const other of event.others) state.nodes.set(other.id, newNode(other));
      return state;
    case 'NearChanged':
      state.isNearReady = event.isReady;
      return state;
    case 'StrangerSeen':
      state.stranger = event.notice;
      return state;
    case 'NodeLinked':
      event.node.connected = true;
      event.node.suspected = false;
      return state;
    case 'NodeUnlinked':
      event.node.connected = false;
      event.node.suspected = false;
      forgetLate(state, (node) => node === event.node);
      return state;
    case 'NodeHeard':
      event.node.quietSince = event.now;
      event.node.suspected = false;
      return state;
    case 'NodeSuspected':
      event.node.suspected = true;
      return state;
    default:
      return unreachable(event);
  }
}

function taken(state: ProxyState, pending: Pending): ProxyState {
  state.pendings.add(pending);
  state.pendingBytes += pending.bytes;
  state.savedRetries = Math.min(state.savedRetries + retryPart, retriesSavedMax);
  if (pending.lane !== undefined) {
    take(pending.lane);
    state.ownWrites += 1;
  }
  return state;
}

function begun(state: ProxyState, pending: Pending, node: ProxyNode, now: number): ProxyState {
  assert(pending.current === undefined, 'one attempt at a time is waited for');
  const attempt: Attempt = { id: state.nextAttempt, pending, node, beganAt: now };
  state.nextAttempt += 1;
  state.attempts.set(attempt.id, attempt);
  if (node.inFlight === 0) node.quietSince = now;
  node.inFlight += 1;
  begin(pending.history);
  pending.open.push(attempt);
  pending.current = attempt;
  pending.due = now + attemptTimeoutMs(pending.history, pending.deadline - now);
  return state;
}

function abandoned(state: ProxyState, attempt: Attempt): ProxyState {
  const { pending } = attempt;
  if (pending.current !== attempt) return state;
  pending.current = undefined;
  pending.due = Number.POSITIVE_INFINITY;
  pending.avoid = attempt.node.id;
  return state;
}

function forget(state: ProxyState, attempt: Attempt): void {
  assert(state.attempts.delete(attempt.id), 'an attempt ends once', { attempt: attempt.id });
  attempt.node.inFlight -= 1;
  assert(attempt.node.inFlight >= 0, 'attempts in flight are counted', { node: attempt.node.id });
  const { open } = attempt.pending;
  const index = open.indexOf(attempt);
  if (index >= 0) open.splice(index, 1);
}

function lateEnded(state: ProxyState, id: number): ProxyState {
  const node = state.late.get(id);
  assert(node !== undefined, 'a late attempt ends once', { attempt: id });
  state.late.delete(id);
  node.inFlight -= 1;
  return state;
}

/** Gives a write a new request id, from this lane. */
function rename(pending: Pending, lane: RequestIds): void {
  if (pending.lane !== undefined) confirm(pending.lane, seqOf(pending));
  pending.request = nextId(lane);
  pending.lane = lane;
  pending.renewals += 1;
  take(lane);
}

function settled(state: ProxyState, pending: Pending): ProxyState {
  assert(state.pendings.delete(pending), 'an operation is answered once', { token: pending.token });
  state.pendingBytes -= pending.bytes;
  for (const attempt of pending.open) {
    state.attempts.delete(attempt.id);
    // The node still works on the attempt.
    state.late.set(attempt.id, attempt.node);
  }
  pending.open.length = 0;
  pending.current = undefined;
  if (pending.lane !== undefined) {
    confirm(pending.lane, seqOf(pending));
    state.ownWrites -= 1;
  }
  return state;
}

/** When the next free retry becomes available. Unused ones are kept for a second. */
export function nextFreeRetry({ freeRetryAt }: ProxyState, now: number): number {
  return Math.max(freeRetryAt, now - 1_000) + 1_000 / retriesPerSecond;
}

function forgetLate(state: ProxyState, isGone: (node: ProxyNode) => boolean): void {
  for (const [id, node] of state.late) {
    if (!isGone(node)) continue;
    state.late.delete(id);
    node.inFlight -= 1;
  }
}

function seqOf(pending: Pending): number {
  assert(pending.request !== undefined, 'a write with a lane has an id');
  return pending.request.seq;
}

function newNode({ id, address }: NodePlace): ProxyNode {
  return { id, address, connected: false, suspected: false, inFlight: 0, quietSince: 0 };
}

function viewSeen(state: ProxyState, view: View): ProxyState {
  const { nodes } = state;
  state.view = view;
  state.stranger = '';
  const gone = new Set(nodes.keys());
  const replicas = replicasFor(view, state.near.id);
  for (const member of [...view.members, ...replicas]) {
    gone.delete(member.id);
    if (nodes.get(member.id)?.address !== member.address) nodes.set(member.id, newNode(member));
  }
  for (const id of gone) nodes.delete(id);
  forgetLate(state, (node) => nodes.get(node.id) !== node);
  const nodeOf = ({ id }: NodePlace): ProxyNode => {
    const node = nodes.get(id);
    assert(node !== undefined, 'every member is a node');
    return node;
  };
  state.serving = servingOf(view).map(nodeOf);
  state.readers = [...state.serving, ...replicas.map(nodeOf)];
  return state;
}
