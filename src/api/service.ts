import type { Clock } from '../base/clock.js';
import type { OperationLimits } from '../data/limits.js';
import {
  CoordinatorService,
  type View,
  type WatchViewsRequest,
} from '../gen/keychaindb/v1/coordinator.js';
import { KVService } from '../gen/keychaindb/v1/kv.js';
import type { ProxyHandle } from '../proxy/runtime.js';
import type { ProxyWatches } from '../proxy/watches.js';
import type { ClusterVerbs } from '../retry/cluster-verbs.js';
import { type Definition, type Method, stream, unary } from '../rpc/method.js';
import { operationMethods } from '../rpc/operations.js';
import type { Channel, ChannelHandler } from '../wire/channel.js';
import { OperationStream } from './operation-stream.js';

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
    stream(
      KVService.session,
      (call, channel) => new OperationStream(proxy, clock, call.connection.budget, channel),
    ),
    stream(KVService.watch, (_call, channel) => watches.accept(channel)),
  ];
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
