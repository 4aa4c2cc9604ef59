import { assert, unreachable } from '../../base/assert.js';
import { KeychainError, overloaded, type Reason } from '../../base/errors.js';
import { checkedSize } from '../../base/message-check.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { Operation, type OperationResult } from '../../gen/keychaindb/v1/kv.js';
import { applyRule, type OfKind, type Rules } from '../../log/loop/subscribers.js';
import {
  isForHead,
  isLocalRead,
  isLongRead,
  isRead,
  memberOf,
  requestIdOf,
  withRequestId,
} from '../../model/operations/lookup.js';
import type { AskedRead } from '../../model/operations/operation.js';
import { isShort, whyShort } from '../../model/view.js';
import { writesMax } from '../../rpc/retry/request-ids.js';
import {
  type AttemptOutcome,
  attemptHistory,
  attemptTimeoutMs,
  judge,
  mayBeApplied,
  readAttemptMs,
  reasonAtDeadline,
} from '../../rpc/retry/retry.js';
import { errorResult, fromOperationError } from '../../rpc/streams/operation-error.js';
import { fateOf } from '../../rpc/streams/staged-result.js';
import { isSampled } from '../../rpc/streams/trace-context.js';
import { childContext } from '../../telemetry/span-ids.js';
import { nextFreeRetry, Step } from './evolve.js';
import * as limits from './limits.js';
import { dialOthers, routeLocal } from './local-reads.js';
import { isKnown, routeNamed, routeNear, routeRead } from './route.js';
import type { Attempt, Pending, ProxyInput, ProxyNode, ProxyState } from './state.js';

/** `due` of an operation that waits for a change of the view or of a link. */
const onChange = Number.POSITIVE_INFINITY;
/** Bytes that the proxy adds to an operation: its id, and that of the request. */
const operationOverheadBytes = 64;

/** Decides one input. The state is changed by the events of the step, in place. */
export function step(state: ProxyState, input: ProxyInput): Step {
  const turn = new Step(state);
  applyRule(rules, turn, input);
  return turn;
}

const rules: Rules<Step, ProxyInput> = {
  OperationReceived: receive,
  ViewReceived: (turn, { view, now }) => see(turn, view, now),
  NearReported: (turn, { isReady }) => turn.emit({ type: 'NearChanged', isReady }),
  NearCommitted: (turn, { watermark, now }) => {
    turn.emit({ type: 'NearAdvanced', watermark });
    releaseStaged(turn, now);
  },
  StrangerMet: (turn, { notice }) => turn.emit({ type: 'StrangerSeen', notice }),
  ResultsReceived: (turn, { node, results, view, now }) => {
    hear(turn, node, results, now);
    if (view !== undefined) see(turn, view, now);
  },
  ReadTakenBack: (turn, { id }) => {
    if (turn.state.late.has(id)) turn.emit({ type: 'LateAttemptEnded', id });
  },
  NodeConnected: (turn, { node: id, now }) => {
    const node = turn.state.nodes.get(id);
    if (node === undefined || node.connected) return;
    turn.emit({ type: 'NodeLinked', node });
    for (const pending of turn.state.pendings) {
      if (pending.current === undefined && pending.due === onChange) attempt(turn, pending, now);
    }
  },
  NodeLost: (turn, { node: id, unsent, now }) => {
    const node = turn.state.nodes.get(id);
    if (node === undefined) return;
    turn.emit({ type: 'NodeUnlinked', node });
    lose(turn, node, unsent, now);
  },
  Ticked: (turn, { now }) => tick(turn, now),
  Closed: (turn) => {
    for (const pending of turn.state.pendings) {
      giveUp(turn, pending, pending.history.unresolved > 0 ? 'OUTCOME_UNKNOWN' : 'SHUTTING_DOWN');
    }
  },
};

function receive(turn: Step, input: OfKind<ProxyInput, 'OperationReceived'>): void {
  const { state } = turn;
  const { token, operation, sender, timeoutMs, now } = input;
  const asked = operation.operation;
  assert(asked !== undefined, 'operations are validated before they get here');
  const kind = isRead(asked) ? 'read' : 'write';
  const bytes = operationOverheadBytes + checkedSize(Operation, operation);
  const request = requestIdOf(asked);
  const needsId = kind === 'write' && request === undefined;
  const refusal = overload(state, bytes, needsId);
  if (refusal !== undefined) {
    turn.effects.push({ type: 'answer', token, result: errorResult(operation.id, refusal) });
    return;
  }
  const pending: Pending = {
    token,
    operation,
    sender,
    kind,
    bytes,
    deadline: now + timeoutMs,
    history: attemptHistory(kind, isLongRead(asked)),
    ownId: undefined,
    request,
    open: [],
    current: undefined,
    due: onChange,
    avoid: undefined,
  };
  turn.emit({ type: 'OperationTaken', pending, needsId });
  attempt(turn, pending, now);
}

function overload(state: ProxyState, bytes: number, needsId: boolean): KeychainError | undefined {
  const count = state.pendings.size;
  if (count >= limits.operationsMax) {
    return tooMany('operations', count, limits.operationsMax);
  }
  const total = state.pendingBytes + bytes;
  if (total > limits.operationBytesMax) {
    return tooMany('bytes of operations', total, limits.operationBytesMax);
  }
  const { writeIds } = state;
  if (needsId && !writeIds.canTake) return tooMany('writes', writeIds.inUse, writesMax);
  return undefined;
}

function tooMany(what: string, actual: number, limit: number): KeychainError {
  const message = `${actual} ${what} wait for their answer at this proxy and the limit is ${limit}: send fewer at once`;
  return overloaded(message, actual, limit);
}

/** Sends the operation to the right node, or parks it until something changes. */
function attempt(turn: Step, pending: Pending, now: number): void {
  const { state } = turn;
  assert(pending.current === undefined, 'an operation is tried once at a time');
  const node = route(turn, pending);
  if (node === 'settled') return;
  if (node === undefined || !node.connected) {
    if (pending.due !== onChange) turn.emit({ type: 'OperationParked', pending, due: onChange });
    return;
  }
  turn.emit({ type: 'AttemptBegun', pending, node, now });
  const id = state.nextAttempt - 1;
  turn.effects.push({
    type: 'send',
    node: node.id,
    operation: messageOf(state, pending, id, now),
    bytes: pending.bytes,
  });
}

function route(turn: Step, pending: Pending): ProxyNode | undefined | 'settled' {
  const { state } = turn;
  const { view } = state;
  const { operation } = pending.operation;
  // C2: the request waits here, so that its caller knows at the deadline that nothing was applied.
  if (isShort(view) && !isLocalRead(operation)) return undefined;
  if (operation === undefined || isForHead(operation)) return state.serving[0];
  const name = memberOf(operation);
  const isLocal = isLocalRead(operation);
  if (isLocal && (view === undefined || isKnown(view, name))) {
    return routeLocal(turn, pending, name);
  }
  if (view === undefined) return undefined;
  if (name === '') {
    const { serving, readers, near, nextAttempt } = state;
    const { avoid, history } = pending;
    // After a failure only members are asked: the next replica may be behind as well.
    const nodes = history.begun === 0 ? readers : serving;
    return routeNear(nodes, near.id, avoid) ?? routeRead(nodes, nextAttempt, avoid);
  }
  const named = routeNamed(view, name);
  if (named.type === 'node') {
    if (!state.nodes.has(name)) dialOthers(turn);
    return state.nodes.get(name);
  }
  const message =
    named.reason === 'MEMBER_NOT_FOUND'
      ? `${name} is not a member of the chain`
      : `${name} does not serve reads now`;
  refuse(turn, pending, new KeychainError(named.reason, message));
  return 'settled';
}

/** Would the first attempt of this read go to the node in this process? */
export function goesNear(state: ProxyState, asked: AskedRead): boolean {
  const { view, near, readers, serving, isNearReady } = state;
  const name = memberOf(asked);
  if (isShort(view) || (name !== '' && name !== near.id)) return false;
  return routeNear(isNearReady ? readers : serving, near.id, undefined) !== undefined;
}

/** The trace context that an attempt carries: the node's spans become children of the attempt's span. */
export function attemptTrace(trace: Uint8Array, attempt: number): Uint8Array {
  return isSampled(trace) ? childContext(trace, 'route', attempt) : trace;
}

function messageOf(state: ProxyState, pending: Pending, id: number, now: number): Operation {
  const { operation, token } = pending.operation;
  const trace = attemptTrace(pending.operation.trace, id);
  const timeoutMs = Math.max(1, Math.ceil(pending.deadline - now));
  if (operation === undefined || isRead(operation)) {
    const { valueBytesMax } = pending.operation;
    return { id, timeoutMs, trace, operation, valueBytesMax, token };
  }
  // A later attempt does not depend on the near node, which may be the cause of the delay.
  const acceptsStaged = (pending.history.begun === 1 && isNearBehindHead(state)) || undefined;
  const write = withRequestId(operation, pending.request);
  return { id, timeoutMs, trace, operation: write, token, acceptsStaged, sender: pending.sender };
}

/** Does the node in this process serve, and hear of a commit before the head's answer could arrive? */
function isNearBehindHead({ nearWatermark, nodes, near, serving }: ProxyState): boolean {
  const node = nodes.get(near.id);
  return nearWatermark !== undefined && node !== undefined && serving.indexOf(node) > 0;
}

function hear(turn: Step, id: string, results: readonly OperationResult[], now: number): void {
  const { state } = turn;
  const node = state.nodes.get(id);
  // A message without results shows that the connection works. The node may still hold every operation.
  if (node !== undefined && results.length > 0) turn.emit({ type: 'NodeHeard', node, now });
  for (const result of results) {
    const answered = state.attempts.get(result.id);
    if (answered === undefined) {
      if (state.late.has(result.id)) turn.emit({ type: 'LateAttemptEnded', id: result.id });
      continue;
    }
    if (result.staged === undefined) endAttempt(turn, answered, result, now);
    else if (!endIfDecided(turn, answered, result, now)) {
      turn.emit({ type: 'ResultStaged', attempt: answered, result });
    }
  }
}

/** @param result undefined: no result will come, and the operation may have been applied */
function endAttempt(
  turn: Step,
  ended: Attempt,
  result: OperationResult | undefined,
  now: number,
): void {
  const outcome: AttemptOutcome = result === undefined ? { type: 'lost' } : outcomeOf(result);
  const wasCurrent = ended.pending.current === ended;
  turn.emit({ type: 'AttemptEnded', attempt: ended, outcome });
  follow(turn, ended, outcome, result, wasCurrent, now);
}

function releaseStaged(turn: Step, now: number): void {
  for (const [held, result] of turn.state.staged) endIfDecided(turn, held, result, now);
}

/** R15: a staged result counts once the near node has committed its entry. It is dropped if that node will never tell. */
function endIfDecided(
  turn: Step,
  held: Attempt,
  { id, result, staged }: OperationResult,
  now: number,
): boolean {
  const { state } = turn;
  const watermark = isNearBehindHead(state) ? state.nearWatermark : undefined;
  const fate = staged && watermark ? fateOf(staged, watermark) : 'unknown';
  if (fate === 'pending') return false;
  endAttempt(turn, held, fate === 'committed' ? { id, result } : undefined, now);
  return true;
}

const answeredOutcome: AttemptOutcome = { type: 'answered' };

function outcomeOf(result: OperationResult): AttemptOutcome {
  if (result.result?.$case === 'error') {
    return { type: 'refused', reason: fromOperationError(result.result.value).reason };
  }
  if (result.withheldBytes !== undefined) return answeredOutcome;
  if (result.result === undefined) return { type: 'refused', reason: 'INTERNAL' };
  return answeredOutcome;
}

/** Acts on the end of an attempt. An attempt that was abandoned before can only settle or renew the operation. */
function follow(
  turn: Step,
  ended: Attempt,
  outcome: AttemptOutcome,
  result: OperationResult | undefined,
  wasCurrent: boolean,
  now: number,
): void {
  const { pending } = ended;
  const verdict = judge(pending.history, outcome, pending.deadline - now);
  switch (verdict.type) {
    case 'settle':
      assert(result !== undefined, 'only an answer settles');
      settle(turn, pending, result);
      return;
    case 'renew':
      assert(result !== undefined, 'only an answer renews');
      renew(turn, pending, result, now);
      return;
    case 'giveUp':
      if (wasCurrent) giveUp(turn, pending, verdict.reason);
      return;
    case 'retry':
      if (!wasCurrent) return;
      if (isOverload(outcome) && !mayBeApplied(pending.history) && !mayRetry(turn, now)) {
        assert(result !== undefined, 'only an answer says that a node is full');
        settle(turn, pending, result);
        return;
      }
      if (verdict.afterMs === 0) attempt(turn, pending, now);
      else turn.emit({ type: 'OperationParked', pending, due: now + verdict.afterMs });
      return;
    default:
      unreachable(verdict);
  }
}

function isOverload(outcome: AttemptOutcome): boolean {
  return outcome.type === 'refused' && outcome.reason === 'OVERLOADED';
}

/**
 * Spends a retry at nodes that are healthy but slow or full: without a limit, each retry adds load that causes more
 * retries. Retries after a lost link, after a change of the view, or because a single node is silent are free.
 */
function mayRetry(turn: Step, now: number): boolean {
  const { state } = turn;
  if (nextFreeRetry(state, now) <= now) turn.emit({ type: 'FreeRetrySpent', now });
  else if (state.savedRetries >= 1) turn.emit({ type: 'SavedRetrySpent' });
  else return false;
  return true;
}

/** Gives a write a new request id if its session, one of the proxy's own, was expired after silence. The caller sees nothing of this. */
function renew(turn: Step, pending: Pending, result: OperationResult, now: number): void {
  const expired = pending.ownId;
  if (expired === undefined || !turn.state.writeIds.canRenew(expired)) {
    settle(turn, pending, result);
    return;
  }
  turn.emit({ type: 'OperationRenamed', pending, expired });
  if (pending.current === undefined) attempt(turn, pending, now);
}

function settle(turn: Step, pending: Pending, result: OperationResult): void {
  const id = pending.operation.id;
  if (pending.kind === 'read') {
    for (const open of pending.open) {
      turn.effects.push({ type: 'cancel', node: open.node.id, id: open.id });
    }
  }
  turn.emit({ type: 'OperationSettled', pending });
  turn.effects.push({ type: 'answer', token: pending.token, result: { ...result, id }, pending });
}

function refuse(turn: Step, pending: Pending, error: KeychainError): void {
  settle(turn, pending, errorResult(pending.operation.id, error));
}

function giveUp(turn: Step, pending: Pending, reason: Reason): void {
  refuse(turn, pending, new KeychainError(reason, describe(turn.state, pending, reason)));
}

function describe(state: ProxyState, pending: Pending, reason: Reason): string {
  const attempts = `${pending.history.begun} attempts`;
  switch (reason) {
    case 'OUTCOME_UNKNOWN':
      return `the write was sent and no certain answer came in time (${attempts}): it may have been applied; the same request id, sent again, runs it at most once`;
    case 'DEADLINE':
      return `no answer came in time (${attempts}); nothing was applied`;
    case 'SHUTTING_DOWN':
      return 'this proxy is shutting down; nothing was applied';
    case 'NO_CHAIN':
      return 'the chain has no serving member: `keychaindb status` says why, and what to do';
    case 'NOT_SERVING':
      return `${whyParked(state)} (${attempts}); nothing was applied`;
    default:
      return `the operation was refused with ${reason} until its time was up (${attempts}); nothing was applied`;
  }
}

function whyParked(state: ProxyState): string {
  if (state.view === undefined)
    return 'no coordinator has shown this proxy a view of the chain yet';
  if (isShort(state.view)) return whyShort(state.view);
  const head = state.serving[0];
  const why =
    head?.connected === false
      ? `the head, ${head.id} at ${head.address}, can't be reached`
      : 'no serving node answered';
  return state.stranger === '' ? why : `${why}; ${state.stranger}`;
}

/** The reason for an operation that ran out of time; for a parked one, the thing that it waited for. */
function reasonNow(state: ProxyState, pending: Pending): Reason {
  const reason = reasonAtDeadline(pending.history);
  const parked = pending.current === undefined && pending.history.refusal === undefined;
  if (reason !== 'DEADLINE' || !parked) return reason;
  if (state.view !== undefined && state.serving.length === 0) return 'NO_CHAIN';
  return 'NOT_SERVING';
}

function lose(turn: Step, node: ProxyNode, unsent: ReadonlySet<number>, now: number): void {
  const lost = [...turn.state.attempts.values()].filter((open) => open.node === node);
  for (const open of lost) {
    if (!turn.state.attempts.has(open.id)) continue;
    const outcome: AttemptOutcome = { type: unsent.has(open.id) ? 'unsent' : 'lost' };
    const wasCurrent = open.pending.current === open;
    turn.emit({ type: 'AttemptEnded', attempt: open, outcome });
    if (!wasCurrent) continue;
    if (open.pending.deadline > now) attempt(turn, open.pending, now);
  }
}

const noneUnsent: ReadonlySet<number> = new Set();

/** A view of another cluster is never newer: an address may have passed to a process of that cluster. */
function isNewer(view: View, than: View): boolean {
  return isSameCluster(view, than) && view.epoch > than.epoch;
}

export function isSameCluster(view: View, other: View): boolean {
  return Buffer.compare(view.clusterId, other.clusterId) === 0;
}

/** Takes over a view if it is the newest, no matter which process sent it. */
function see(turn: Step, view: View, now: number): void {
  const { state } = turn;
  if (state.view !== undefined && !isNewer(view, state.view)) return;
  const before = new Map(state.nodes);
  turn.emit({ type: 'ViewSeen', view });
  const gone = [...before].filter(([id, node]) => state.nodes.get(id) !== node);
  const come = [...state.nodes.values()].filter((node) => before.get(node.id) !== node);
  // All links end before an operation is tried again, because that may dial.
  for (const [id] of gone) turn.effects.push({ type: 'hangUp', node: id });
  for (const [, node] of gone) lose(turn, node, noneUnsent, now);
  for (const { id, address } of come) turn.effects.push({ type: 'dial', node: id, address });
  for (const pending of state.pendings) {
    const { current } = pending;
    if (current !== undefined) {
      if (stillRight(state, pending, current.node)) continue;
      turn.emit({ type: 'AttemptAbandoned', attempt: current });
    }
    attempt(turn, pending, now);
  }
  releaseStaged(turn, now);
}

function stillRight(state: ProxyState, pending: Pending, node: ProxyNode): boolean {
  if (pending.kind === 'write') return state.serving[0] === node;
  if (isLocalRead(pending.operation.operation)) return state.nodes.get(node.id) === node;
  return state.readers.includes(node);
}

function tick(turn: Step, now: number): void {
  const { state } = turn;
  let suspects = false;
  for (const pending of state.pendings) {
    if (now >= pending.deadline) {
      giveUp(turn, pending, reasonNow(state, pending));
    } else if (now >= pending.due) {
      const { current } = pending;
      const patience = current === undefined ? now : patienceOf(turn, current, now);
      if (patience > now) {
        turn.emit({ type: 'AttemptExtended', pending, due: patience });
        continue;
      }
      if (current !== undefined) {
        turn.emit({ type: 'AttemptAbandoned', attempt: current });
        if (!current.node.suspected && isSilent(current, now)) {
          turn.emit({ type: 'NodeSuspected', node: current.node });
          suspects = true;
        }
      }
      attempt(turn, pending, now);
    }
  }
  if (suspects) leaveSuspects(turn, now);
}

/** True if the node has sent nothing for as long as this read, or any write, may take, while the attempt waited. */
function isSilent({ node, beganAt, pending }: Attempt, now: number): boolean {
  const { kind, firstMs } = pending.history;
  const patienceMs = kind === 'read' ? firstMs : readAttemptMs;
  return Math.max(node.quietSince, beganAt) + patienceMs <= now;
}

/**
 * How long to go on waiting. A node that answers other requests is slow, not gone: asking elsewhere would only add load. If
 * no node is heard, this process or its machine was probably paused.
 */
function patienceOf(turn: Step, attempt: Attempt, now: number): number {
  const { node, beganAt, pending } = attempt;
  if (!isSilent(attempt, now)) {
    const timeoutMs = attemptTimeoutMs(pending.history, pending.deadline);
    const alive = beganAt + limits.patienceFactor * timeoutMs;
    if (alive > now) return Math.min(alive, Math.max(node.quietSince, beganAt) + readAttemptMs);
  } else if (pending.kind === 'read' && isAnotherWell(turn.state, node, now)) return now;
  return mayRetry(turn, now) ? now : now + readAttemptMs;
}

/** Is there another serving node that answers, or that has nothing to answer? */
function isAnotherWell({ serving }: ProxyState, node: ProxyNode, now: number): boolean {
  return serving.some((other) => {
    if (other === node || !other.connected || other.suspected) return false;
    return other.inFlight === 0 || other.quietSince + readAttemptMs > now;
  });
}

/** Moves reads away from a node that has just fallen silent, before their own time-out, if another node is well. */
function leaveSuspects(turn: Step, now: number): void {
  const { state } = turn;
  if (!state.serving.some((node) => node.connected && !node.suspected)) return;
  for (const pending of state.pendings) {
    const { current } = pending;
    if (pending.kind !== 'read' || current?.node.suspected !== true) continue;
    const isNamed = memberOf(pending.operation.operation) !== '';
    if (isNamed || !isAnotherWell(state, current.node, now)) continue;
    turn.emit({ type: 'AttemptAbandoned', attempt: current });
    attempt(turn, pending, now);
  }
}
