import type { Route } from '../api/rest/route.js';
import type { Random } from '../base/random.js';
import { Calls, type CallsOptions } from '../etcd/client-call.js';
import { type ClusterOptions, clusterCalls } from '../etcd/cluster.js';
import { grpcServices } from '../etcd/grpc-services.js';
import { httpRoutes } from '../etcd/http/routes.js';
import { lockCalls } from '../etcd/lock-calls.js';
import { streamCalls } from '../etcd/stream-calls.js';
import { unaryCalls } from '../etcd/unary-calls.js';
import type { GrpcService } from '../net/grpc/grpc-service.js';
import type { Watching } from '../retry/watches.js';
import { etcdBackup } from './etcd-backup.js';

interface EtcdOptions extends CallsOptions {
  readonly cluster: ClusterOptions;
  readonly watches: Watching;
  readonly random: Random;
  readonly progressNotifyMs?: number | undefined;
}

/** etcd's v3 API over gRPC and over HTTP, for the listeners of a proxy. */
export function etcdApi(options: EtcdOptions): {
  readonly services: readonly GrpcService[];
  readonly routes: readonly Route[];
} {
  const calls = new Calls(options);
  const served = {
    unary: [...unaryCalls, ...clusterCalls(options.cluster), ...lockCalls(options.watches)],
    streams: streamCalls(calls, options, etcdBackup(options.watches, options.clock)),
  };
  return { services: grpcServices(calls, served, options), routes: httpRoutes(calls, served) };
}
