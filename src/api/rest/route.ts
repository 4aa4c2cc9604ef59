import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import type { OperationLimits } from '../../data/limits.js';
import { askedOf, responseTo } from '../../data/lookup.js';
import type { RequestOf, ResponseOf, Verb } from '../../data/operation.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import type { GetTraceRequest, GetTraceResponse } from '../../gen/keychaindb/v1/telemetry.js';
import type { HealthParts } from '../../net/http/health.js';
import type { Route } from '../../net/http/route.js';
import type { ClusterVerbs } from '../../retry/cluster-verbs.js';
import type { ListedWatch, Watching } from '../../retry/watches.js';
import type { Call } from '../../rpc/call.js';
import { traceAskedHeader } from '../../rpc/guard.js';
import { type Executor, execute, failureOf } from '../../rpc/operations.js';
import type { Span } from '../../telemetry/span.js';
import { traceIdOf } from '../../wire/trace-context.js';
import { requestIdOf } from '../json/fields.js';

/** The parts of a proxy that the routes of our API use. */
export interface RouteContext extends HealthParts {
  readonly proxy: Executor;
  readonly watches: Watching & { list(): Iterable<ListedWatch> };
  readonly cluster: ClusterVerbs;
  readonly clock: Clock;
  readonly limits: OperationLimits;
  readonly traces: TraceReader;
}

export type ApiRoute = Route<RouteContext>;

/** Finds what the processes of the cluster remember of requests. */
export interface TraceReader {
  find(request: GetTraceRequest): Promise<GetTraceResponse>;
  /** The newest requests that failed or were slow, of this server. */
  noted(): Promise<readonly Span[]>;
}

/** Runs an operation. Throws the error in its answer. */
export async function run<V extends Verb>(
  { proxy }: RouteContext,
  call: Call,
  verb: V,
  request: RequestOf<V>,
): Promise<ResponseOf<V>> {
  const { result } = await execute(proxy, call, askedOf(verb, request));
  const response = responseTo(verb, result);
  if (response !== undefined) return response;
  const error = failureOf(result);
  if (call.header(traceAskedHeader) !== '1') throw error;
  const metadata = { ...error.metadata, trace_id: traceIdOf(call.trace) };
  throw new KeychainError(error.reason, error.message, metadata);
}

export function requestIn(call: Call): RequestId | undefined {
  return requestIdOf(call.header('x-keychaindb-request-id'));
}
