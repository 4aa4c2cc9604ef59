import type { Cancel, Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { BatchReader } from '../base/message-reader.js';
import {
  type ChainStatusResponse,
  CoordinatorService,
  type View,
  type WatchViewsRequest,
} from '../gen/keychaindb/v1/coordinator.js';
import {
  KVService,
  type Operation,
  type OperationResult,
  SessionRequest,
  type SessionResponse,
  WatchRequest,
  WatchResponse,
} from '../gen/keychaindb/v1/kv.js';
import type { OperationLimits } from '../model/operations/limits.js';
import { showsValues } from '../model/operations/lookup.js';
import { wholeOf } from '../model/operations/transaction.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import type { ProxyWatches } from '../proxy/watches.js';
import { type Definition, type Method, stream, unary } from '../rpc/method.js';
import { OperationStream, proxyPolicy } from '../rpc/operation-stream.js';
import { type Edge, executeWithin, operationMethods } from '../rpc/operations.js';
import type { ResponseShare } from '../rpc/response-budget.js';
import type { ClusterVerbs } from '../rpc/retry/cluster-verbs.js';
import type { Channel, ChannelHandler } from '../rpc/streams/channel.js';
import { errorResult } from '../rpc/streams/operation-error.js';
import { sharingList } from '../rpc/streams/shared-encoding.js';
import { bytesOfChange } from '../rpc/streams/watch-parts.js';
import { statusFor } from './status/private-names.js';

export interface ApiParts {
  readonly proxy: ProxyHandle;
  readonly watches: Pick<ProxyWatches, 'accept'>;
  readonly cluster: ClusterVerbs;
  readonly clock: Clock;
  readonly limits: OperationLimits;
  /** V5: the status by the view that the node of this server has stored; undefined: there is none. */
  readonly storedStatus?: (timeoutMs: number) => Promise<ChainStatusResponse | undefined>;
}

/** KV for clients. */
export function kvMethods({ proxy, watches, clock, limits }: ApiParts): readonly Method[] {
  return [
    ...operationMethods(proxy, limits),
    stream({ ...KVService.session, requestDeserialize: decodeOperations }, (call, channel) =>
      acceptSession(proxy, clock, call.connection.account.responses, channel, call),
    ),
    stream(watchDefinition, (_call, channel) => watches.accept(channel)),
  ];
}

const decodeOperations = batchDecoder(SessionRequest, ({ operations }) => operations);
const decodeWatches = batchDecoder(WatchRequest, ({ start }) => start);
const watchDefinition: Definition<WatchRequest, WatchResponse> = {
  ...KVService.watch,
  requestDeserialize: decodeWatches,
  responsePieces: sharingList(WatchResponse, 'changes', bytesOfChange),
};

/** A number that is too large fails only its own request, unless it is the id, which the refusal would have to name. */
function batchDecoder<Batch>(
  type: { decode(input: BatchReader | Uint8Array): Batch },
  requestsOf: (batch: Batch) => readonly { readonly id: number }[],
): (bytes: Uint8Array) => Batch {
  return (bytes) => {
    try {
      return type.decode(bytes);
    } catch (thrown) {
      if (thrown instanceof KeychainError) throw thrown;
      const batch = type.decode(new BatchReader(bytes));
      for (const { id } of requestsOf(batch)) wholeOf(id, 'id');
      return batch;
    }
  };
}

/** KV.Session for one client. */
export function acceptSession(
  proxy: ProxyHandle,
  clock: Clock,
  budget: ResponseShare,
  channel: Channel<SessionResponse>,
  edge?: Edge,
): OperationStream {
  /** Frees the memory of each large result that has not left yet. */
  const held = new Map<OperationResult, Cancel>();
  const run = (given: Operation, answer: (result: OperationResult) => void): Promise<void> => {
    // Clients that open the stream with a token need not repeat it.
    const { token = channel.token } = given;
    const asked = token === given.token ? given : { ...given, token };
    if (!showsValues(asked.operation)) return proxy.execute(asked, edge).then(answer);
    const caller = new SessionCaller(channel);
    return executeWithin(budget, caller, proxy, asked, edge).then(
      (result) => {
        if (caller.onGone !== undefined) held.set(result, caller.onGone);
        answer(result);
      },
      (thrown) => answer(errorResult(asked.id, KeychainError.from(thrown))),
    );
  };
  return new OperationStream(channel, proxyPolicy, {
    clock,
    view: () => proxy.view,
    execute: (operations, answer) => {
      for (const operation of operations) void run(operation, answer);
    },
    release: (result) => {
      if (held.size === 0) return;
      held.get(result)?.();
      held.delete(result);
    },
  });
}

/** One operation of a session, as the budget sees it. The budget has one listener at a time. */
class SessionCaller {
  onGone: Cancel | undefined;
  readonly #channel: Channel<SessionResponse>;

  constructor(channel: Channel<SessionResponse>) {
    this.#channel = channel;
  }

  get isGone(): boolean {
    return this.#channel.isClosed;
  }

  whenGone(listener: Cancel): Cancel {
    this.onGone = listener;
    return () => (this.onGone = undefined);
  }
}

/** The Coordinator service, relayed: unary calls go to a coordinator, and the views are the proxy's own. */
export function relayedMethods({
  proxy,
  cluster,
  storedStatus,
}: Pick<ApiParts, 'proxy' | 'cluster' | 'storedStatus'>): readonly Method[] {
  const { getMembers, chainStatus, clusterStatus, watchViews, heartbeat, ...others } =
    CoordinatorService;
  return [
    ...(Object.values(others) as Definition[]).map((method) =>
      unary(method, (call, request) => cluster.call(method, request, call.timeoutMs)),
    ),
    unary(getMembers, async (call, { stale }) => ({
      view: await cluster.members(call.timeoutMs, stale),
    })),
    unary(chainStatus, async ({ timeoutMs, token }, request) => {
      const stored = request.stored === true ? await storedStatus?.(timeoutMs) : undefined;
      return statusFor(token, stored ?? (await cluster.chainStatus(timeoutMs)), proxy);
    }),
    unary(clusterStatus, (call) => cluster.status(call.timeoutMs)),
    stream(watchViews, (_call, channel) => sendViews(proxy, channel)),
    stream(heartbeat, (_call, channel) => {
      channel.close('nodes beat to coordinators, not to proxies');
      return { message: () => undefined, closed: () => undefined };
    }),
  ];
}

/** Sends every view that this proxy learns of, the present one first. Closes the stream of a client that can't keep up. */
function sendViews(proxy: ProxyHandle, channel: Channel<View>): ChannelHandler<WatchViewsRequest> {
  const watch = proxy.view$.subscribe({
    next: (view) => {
      if (!channel.send(view)) channel.close('the watcher does not keep up');
    },
    complete: () => channel.close('the proxy is shutting down'),
  });
  return { message: () => undefined, closed: () => watch.unsubscribe() };
}
