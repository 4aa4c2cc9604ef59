import { RenewingMap, RenewingSet } from '../../base/renewing-map.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import type { LogPosition, Operation, OperationResult } from '../../gen/keychaindb/v1/kv.js';
import type { Author, RequestId } from '../../gen/keychaindb/v1/log.js';
import type { Kinds } from '../../log/loop/subscribers.js';
import { type WriteId, WriteIds } from '../../rpc/retry/request-ids.js';
import type { AttemptHistory, AttemptOutcome, OperationKind } from '../../rpc/retry/retry.js';
import { retriesSavedMax } from './limits.js';
import type { NodeHealth } from './route.js';

export interface NodePlace {
  readonly id: string;
  /** host:port */
  readonly address: string;
}

/** A node of the newest view. Changed by `evolve.ts` alone. */
export interface ProxyNode extends NodeHealth, NodePlace {
  connected: boolean;
  suspected: boolean;
  inFlight: number;
  /** Monotonic milliseconds of the node's last message, or of the first attempt that the node has not answered since. */
  quietSince: number;
}

/** One sending of an operation to a node. */
export interface Attempt {
  /** The operation's id on the stream to the node; unique in this process. */
  readonly id: number;
  readonly pending: Pending;
  readonly node: ProxyNode;
  readonly beganAt: number;
}

/** An operation with a waiting caller. Changed by `evolve.ts` alone. */
export interface Pending {
  /** Identifies the caller; opaque here. */
  readonly token: number;
  /** As the caller sent it. */
  readonly operation: Operation;
  /** The client of a write. It replaces whatever the operation states (A2). */
  readonly sender: Author | undefined;
  readonly kind: OperationKind;
  readonly bytes: number;
  /** Monotonic milliseconds. */
  readonly deadline: number;
  readonly history: AttemptHistory;
  /** The request id, if this proxy made it; undefined for reads and for ids of the caller. */
  ownId: WriteId | undefined;
  /** The request id that goes to the head: the caller's, or that of `ownId`. */
  request: RequestId | undefined;
  /** Attempts that may still be answered, including abandoned ones. */
  readonly open: Attempt[];
  /** The attempt that the operation waits for. Undefined: parked. */
  current: Attempt | undefined;
  /** When the current attempt times out, or a parked operation is tried again; Infinity: only after a change. */
  due: number;
  /** The node that the last attempt failed at. */
  avoid: string | undefined;
}

/** Everything that the proxy knows. All of it is lost with the process, and nothing depends on it. */
export interface ProxyState {
  /** The node in the same process, which answers reads while it serves; its id is '' if there is none. */
  readonly near: NodePlace;
  /** That node serves, or is a spare that is current. */
  isNearReady: boolean;
  /** The watermark of that node while it serves. Always undefined in a worker. */
  nearWatermark: LogPosition | undefined;
  /** Results that the head has sent before the commit. Their attempts stay open until the near node has committed (R15). */
  readonly staged: RenewingMap<Attempt, OperationResult>;
  /** For writes that come without a request id. */
  readonly writeIds: WriteIds;
  /** The newest view that any process has sent. */
  view: View | undefined;
  /** Says that a process at one of our addresses belongs to another cluster; '' if no such process answered under this view. */
  stranger: string;
  /** By id: every member of the view, the replicas that this proxy reads from, and the others if a read has wanted them. */
  readonly nodes: Map<string, ProxyNode>;
  /** The SERVING ones, head first. */
  serving: readonly ProxyNode[];
  /** These, and the replicas that this proxy reads from. */
  readers: readonly ProxyNode[];
  readonly pendings: RenewingSet<Pending>;
  pendingBytes: number;
  readonly attempts: RenewingMap<number, Attempt>;
  /** Attempts with a caller that was already answered, by id: the node works on them until it answers or its link is lost. */
  readonly late: Map<number, ProxyNode>;
  nextAttempt: number;
  /** Unspent retries that operations have added. */
  savedRetries: number;
  /** Monotonic milliseconds from which the wait for the next free retry is counted. */
  freeRetryAt: number;
}

/** `now`: monotonic milliseconds. Nodes are named by their ids. */
export type ProxyInput = { readonly now: number } & Kinds<{
  OperationReceived: {
    token: number;
    operation: Operation;
    sender?: Author | undefined;
    timeoutMs: number;
  };
  ViewReceived: { view: View };
  NearReported: { isReady: boolean };
  /** Undefined: the near node does not serve. */
  NearCommitted: { watermark: LogPosition | undefined };
  /** A process of another cluster has answered; `notice` tells an operator what to do. */
  StrangerMet: { notice: string };
  ResultsReceived: { node: string; results: readonly OperationResult[]; view: View | undefined };
  /** A cancelled read never left this process: the node won't answer it. */
  ReadTakenBack: { id: number };
  NodeConnected: { node: string };
  /** `unsent`: attempts that never left this process. */
  NodeLost: { node: string; unsent: ReadonlySet<number> };
  Ticked: unknown;
  /** All waiting callers are answered. */
  Closed: unknown;
}>;

export type ProxyEvent = Kinds<{
  OperationTaken: { pending: Pending; needsId: boolean };
  AttemptBegun: { pending: Pending; node: ProxyNode; now: number };
  /** The attempt was answered or lost, and can't be answered again. */
  AttemptEnded: { attempt: Attempt; outcome: AttemptOutcome };
  /** The operation no longer waits for this attempt, but still takes an answer to it. */
  AttemptAbandoned: { attempt: Attempt };
  /** A node has answered an attempt after the caller had its answer. */
  LateAttemptEnded: { id: number };
  FreeRetrySpent: { now: number };
  SavedRetrySpent: unknown;
  AttemptExtended: { pending: Pending; due: number };
  OperationParked: { pending: Pending; due: number };
  OperationRenamed: { pending: Pending; expired: WriteId };
  OperationSettled: { pending: Pending };
  ViewSeen: { view: View };
  /** A read needs the nodes outside of the chain. */
  OthersWanted: { others: readonly NodePlace[] };
  NearChanged: { isReady: boolean };
  NearAdvanced: { watermark: LogPosition | undefined };
  ResultStaged: { attempt: Attempt; result: OperationResult };
  StrangerSeen: { notice: string };
  NodeLinked: { node: ProxyNode };
  NodeUnlinked: { node: ProxyNode };
  NodeHeard: { node: ProxyNode; now: number };
  NodeSuspected: { node: ProxyNode };
}>;

export type ProxyEffect = Kinds<{
  /** `bytes`: the approximate size of the operation in a message. */
  send: { node: string; operation: Operation; bytes: number };
  /** Nobody waits for this read any more. */
  cancel: { node: string; id: number };
  /** Without `pending` the operation was refused at once. */
  answer: { token: number; result: OperationResult; pending?: Pending };
  dial: { node: string; address: string };
  hangUp: { node: string };
}>;

/** @param seed 16 random bytes, new for every process start */
export function initialState(seed: Uint8Array, near = { id: '', address: '' }): ProxyState {
  return {
    near,
    isNearReady: false,
    nearWatermark: undefined,
    staged: new RenewingMap(),
    writeIds: new WriteIds(seed),
    view: undefined,
    stranger: '',
    nodes: new Map(),
    serving: [],
    readers: [],
    pendings: new RenewingSet(),
    pendingBytes: 0,
    attempts: new RenewingMap(),
    late: new Map(),
    nextAttempt: 1,
    savedRetries: retriesSavedMax,
    freeRetryAt: Number.NEGATIVE_INFINITY,
  };
}
