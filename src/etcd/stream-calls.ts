import type { MethodDefinition } from '@grpc/grpc-js';
import { noBytes } from '../base/bytes.js';
import { LeaseService } from '../gen/etcdserverpb/lease.js';
import { MaintenanceService } from '../gen/etcdserverpb/maintenance.js';
import { WatchService } from '../gen/etcdserverpb/watch.js';
import { ElectionService } from '../gen/v3electionpb/election.js';
import type { Acceptor } from '../wire/channel.js';
import type { Call } from './call.js';
import type { Calls } from './client-call.js';
import { acceptObservers } from './election.js';
import { acceptKeepAlives } from './keep-alive-stream.js';
import { acceptSnapshots, type SaveBackup } from './snapshot.js';
import { acceptWatches, type WatchStreamOptions } from './watch-stream.js';

/** A call with any number of requests and answers. */
export interface StreamCall {
  readonly method: MethodDefinition<unknown, unknown>;
  readonly accept: Acceptor<unknown, unknown>;
}

/** The compiler can't tell that the methods in a list belong to their own acceptors, so it looks at each one here. */
function stream<Request, Response>(
  method: MethodDefinition<Request, Response>,
  accept: Acceptor<Response, Request>,
): StreamCall {
  return {
    method: method as MethodDefinition<unknown, unknown>,
    accept: accept as Acceptor<unknown, unknown>,
  };
}

/** Every such call that is served. */
export function streamCalls(
  calls: Calls,
  { clock, watches, progressNotifyMs }: Omit<WatchStreamOptions, 'begin'>,
  save: SaveBackup,
): readonly StreamCall[] {
  const begin = (token: string | undefined): Call =>
    calls.begin({ leftMs: undefined, trace: noBytes, token, address: '' });
  return [
    stream(WatchService.watch, acceptWatches({ watches, clock, begin, progressNotifyMs })),
    stream(LeaseService.leaseKeepAlive, acceptKeepAlives(begin)),
    stream(MaintenanceService.snapshot, acceptSnapshots(begin, save)),
    stream(ElectionService.observe, acceptObservers({ watches, begin })),
  ];
}
