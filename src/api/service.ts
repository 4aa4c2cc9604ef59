import type { Clock } from '../base/clock.js';
import type { OperationLimits } from '../data/limits.js';
import { isRead, showsValues } from '../data/lookup.js';
import {
  CoordinatorService,
  type View,
  type WatchViewsRequest,
} from '../gen/keychaindb/v1/coordinator.js';
import {
  KVService,
  type Operation,
  type OperationResult,
  type SessionResponse,
} from '../gen/keychaindb/v1/kv.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import type { ProxyWatches } from '../proxy/watches.js';
import type { ClusterVerbs } from '../retry/cluster-verbs.js';
import { callerWaits } from '../rpc/call.js';
import { type Definition, type Method, stream, unary } from '../rpc/method.js';
import { OperationStream, proxyPolicy } from '../rpc/operation-stream.js';
import { operationMethods } from '../rpc/operations.js';
import type { ResponseBudget } from '../rpc/response-budget.js';
import type { Channel, ChannelHandler } from '../wire/channel.js';

export interface ApiParts {
  readonly proxy: ProxyHandle;
  readonly watches: Pick<ProxyWatches, 'accept'>;
  readonly cluster: ClusterVerbs;
  readonly clock: Clock;
  readonly limits: OperationLimits;
  /** As in `ChainStatusResponse`: a separate proxy sends no heartbeat that could report its flags. */
  readonly clientAuthUnset?: string | undefined;
}

/** KV for clients. */
export function kvMethods({ proxy, watches, clock, limits }: ApiParts): readonly Method[] {
  return [
    ...operationMethods(proxy, limits),
    stream(KVService.session, (call, channel) =>
      acceptSession(proxy, clock, call.connection.budget, channel),
    ),
    stream(KVService.watch, (_call, channel) => watches.accept(channel)),
  ];
}

/** KV.Session for one client. */
export function acceptSession(
  proxy: ProxyHandle,
  clock: Clock,
  budget: ResponseBudget,
  channel: Channel<SessionResponse>,
): OperationStream {
  const run = (given: Operation): Promise<OperationResult> => {
    // Clients that open the stream with a token need not repeat it.
    const { id, trace, operation, token = channel.token } = given;
    if (!showsValues(operation))
      return proxy.execute(token === given.token ? given : { ...given, token });
    const until = clock.monotonic() + callerWaits(given);
    const leftMs = (): number => Math.max(1, Math.ceil(until - clock.monotonic()));
    const ask = (valueBytesMax: number | undefined): Promise<OperationResult> =>
      channel.isClosed
        ? Promise.resolve({ id, result: undefined })
        : proxy.execute({ id, timeoutMs: leftMs(), trace, operation, valueBytesMax, token });
    return budget.read({ id, isWrite: !isRead(operation), ask, leftMs });
  };
  return new OperationStream(channel, proxyPolicy, {
    clock,
    view: () => proxy.view,
    execute: (operations, answer) => {
      for (const operation of operations) void run(operation).then(answer);
    },
    release: (result) => budget.give(result),
  });
}

/** The Coordinator service, relayed: unary calls go to a coordinator, and the views are the proxy's own. */
export function relayedMethods({
  proxy,
  cluster,
  clientAuthUnset,
}: Pick<ApiParts, 'proxy' | 'cluster' | 'clientAuthUnset'>): readonly Method[] {
  const { getMembers, chainStatus, clusterStatus, watchViews, heartbeat, ...others } =
    CoordinatorService;
  return [
    ...(Object.values(others) as Definition[]).map((method) =>
      unary(method, (call, request) => cluster.call(method, request, call.timeoutMs)),
    ),
    unary(getMembers, async (call, { stale }) => ({
      view: await cluster.members(call.timeoutMs, stale),
    })),
    unary(chainStatus, async (call, request) => ({
      ...(await cluster.call(chainStatus, request, call.timeoutMs)),
      clientAuthUnset,
    })),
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
