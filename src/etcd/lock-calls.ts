import { type MethodDefinition, status } from '@grpc/grpc-js';
import { ElectionService } from '../gen/v3electionpb/election.js';
import { LockService } from '../gen/v3lockpb/lock.js';
import type { Watching } from '../retry/watches.js';
import type { Call } from './call.js';
import { campaign, proclaim, resign, showLeader } from './election.js';
import { EtcdError, toEtcdError } from './errors.js';
import { lock, unlock } from './lock.js';
import { CallStore } from './lock-store.js';
import { type UnaryCall, unary } from './unary-calls.js';

/** The calls of the services Lock and Election with one answer. Some of them wait until the client has its turn. */
export function lockCalls(watches: Watching): readonly UnaryCall[] {
  function served<Request, Response extends object>(
    method: MethodDefinition<Request, Response>,
    run: (call: Call, request: Request, store: CallStore) => Promise<Response>,
  ): UnaryCall {
    return unary(method, (call, request: Request) =>
      run(call, request, new CallStore(call, watches)).catch((thrown: unknown) => {
        throw withoutCode(toEtcdError(thrown));
      }),
    );
  }
  return [
    served(LockService.lock, lock),
    served(LockService.unlock, unlock),
    served(ElectionService.campaign, campaign),
    served(ElectionService.proclaim, proclaim),
    served(ElectionService.leader, showLeader),
    served(ElectionService.resign, resign),
  ];
}

/**
 * etcd's servers are clients of their own here, and so its errors have a text only. UNAVAILABLE stays: it sends clients to another
 * server.
 */
function withoutCode(error: EtcdError): EtcdError {
  if (error.code === status.UNAVAILABLE) return error;
  return new EtcdError(status.UNKNOWN, error.message);
}
