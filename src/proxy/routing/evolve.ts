import { assert } from '../../base/assert.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { applyRule, type Rules } from '../../log/loop/subscribers.js';
import { servingOf } from '../../model/view.js';
import type { WriteId } from '../../rpc/retry/request-ids.js';
import { attemptTimeoutMs, begin, end } from '../../rpc/retry/retry.js';
import { retriesPerSecond, retriesSavedMax, retryPart } from './limits.js';
import { replicasFor } from './route.js';
import type {
  Attempt,
  NodePlace,
  Pending,
  ProxyEffect,
  ProxyEvent,
  ProxyNode,
  ProxyState,
} from './state.js';

/** One step of the core: each event is applied as soon as it is decided, and nothing else changes the state. */
export class Step {
  readonly state: ProxyState;
  readonly events: ProxyEvent[] = [];
  readonly effects: ProxyEffect[] = [];

  constructor(state: ProxyState) {
    this.state = state;
  }

  emit(event: ProxyEvent): void {
    this.events.push(event);
    applyRule(rules, this.state, event);
  }
}

const rules: Rules<ProxyState, ProxyEvent> = {
  OperationTaken: (state, { pending, needsId }) => taken(state, pending, needsId),
  AttemptBegun: (state, { pending, node, now }) => begun(state, pending, node, now),
  AttemptEnded: (state, { attempt, outcome }) => {
    end(attempt.pending.history, outcome);
    forget(state, attempt);
    abandoned(attempt);
  },
  AttemptAbandoned: (_, { attempt }) => abandoned(attempt),
  LateAttemptEnded: ({ late }, { id }) => {
    const node = late.get(id);
    assert(node !== undefined, 'a late attempt ends once', { attempt: id });
    late.delete(id);
    node.inFlight -= 1;
  },
  FreeRetrySpent: (state, { now }) => (state.freeRetryAt = nextFreeRetry(state, now)),
  SavedRetrySpent: (state) => (state.savedRetries -= 1),
  AttemptExtended: (_, { pending, due }) => {
    assert(pending.current !== undefined, 'only an attempt that is waited for is extended');
    pending.due = due;
  },
  OperationParked: (_, { pending, due }) => {
    assert(pending.current === undefined, 'a parked operation waits for no attempt');
    pending.due = due;
  },
  OperationRenamed: (state, { pending, expired }) => assign(pending, state.writeIds.renew(expired)),
  OperationSettled: (state, { pending }) => settled(state, pending),
  ViewSeen: (state, { view }) => viewSeen(state, view),
  OthersWanted: ({ nodes }, { others }) => {
    for (const other of others) nodes.set(other.id, newNode(other));
  },
  NearChanged: (state, { isReady }) => (state.isNearReady = isReady),
  NearAdvanced: (state, { watermark }) => (state.nearWatermark = watermark),
  ResultStaged: ({ staged }, { attempt, result }) => staged.set(attempt, result),
  StrangerSeen: (state, { notice }) => (state.stranger = notice),
  NodeLinked: (_, { node }) => Object.assign(node, { connected: true, suspected: false }),
  NodeUnlinked: (state, { node }) => {
    Object.assign(node, { connected: false, suspected: false });
    forgetLate(state, (late) => late === node);
  },
  NodeHeard: (_, { node, now }) => {
    node.quietSince = now;
    node.suspected = false;
  },
  NodeSuspected: (_, { node }) => (node.suspected = true),
};

function taken(state: ProxyState, pending: Pending, needsId: boolean): void {
  state.pendings.add(pending);
  state.pendingBytes += pending.bytes;
  state.savedRetries = Math.min(state.savedRetries + retryPart, retriesSavedMax);
  if (needsId) assign(pending, state.writeIds.take());
}

function begun(state: ProxyState, pending: Pending, node: ProxyNode, now: number): void {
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
}

function abandoned(attempt: Attempt): void {
  const { pending } = attempt;
  if (pending.current !== attempt) return;
  pending.current = undefined;
  pending.due = Number.POSITIVE_INFINITY;
  pending.avoid = attempt.node.id;
}

function forget(state: ProxyState, attempt: Attempt): void {
  assert(state.attempts.delete(attempt.id), 'an attempt ends once', { attempt: attempt.id });
  state.staged.delete(attempt);
  attempt.node.inFlight -= 1;
  assert(attempt.node.inFlight >= 0, 'attempts in flight are counted', { node: attempt.node.id });
  const { open } = attempt.pending;
  const index = open.indexOf(attempt);
  if (index >= 0) open.splice(index, 1);
}

function assign(pending: Pending, id: WriteId): void {
  pending.ownId = id;
  pending.request = id.request;
}

function settled(state: ProxyState, pending: Pending): void {
  assert(state.pendings.delete(pending), 'an operation is answered once', { token: pending.token });
  state.pendingBytes -= pending.bytes;
  for (const attempt of pending.open) {
    state.attempts.delete(attempt.id);
    // The node still works on the attempt, unless it has sent a staged result.
    if (state.staged.delete(attempt)) attempt.node.inFlight -= 1;
    else state.late.set(attempt.id, attempt.node);
  }
  pending.open.length = 0;
  pending.current = undefined;
  if (pending.ownId !== undefined) state.writeIds.done(pending.ownId);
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

function newNode({ id, address }: NodePlace): ProxyNode {
  return { id, address, connected: false, suspected: false, inFlight: 0, quietSince: 0 };
}

function viewSeen(state: ProxyState, view: View): void {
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
}
