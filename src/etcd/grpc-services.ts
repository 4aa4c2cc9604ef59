import { TLSSocket } from 'node:tls';
import type {
  handleServerStreamingCall,
  handleUnaryCall,
  MethodDefinition,
  ServerUnaryCall,
  ServerWritableStream,
  StatusObject,
  UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { noBytes } from '../base/bytes.js';
import type { Cancel, Clock } from '../base/clock.js';
import type { Random } from '../base/random.js';
import { AuthService } from '../gen/etcdserverpb/auth.js';
import { ClusterService } from '../gen/etcdserverpb/cluster.js';
import { KVService, type RangeRequest, type RangeStreamResponse } from '../gen/etcdserverpb/kv.js';
import { LeaseService } from '../gen/etcdserverpb/lease.js';
import { MaintenanceService } from '../gen/etcdserverpb/maintenance.js';
import { WatchService } from '../gen/etcdserverpb/watch.js';
import { ElectionService } from '../gen/v3electionpb/election.js';
import { LockService } from '../gen/v3lockpb/lock.js';
import { serveBidi, serveServerStream } from '../net/dial/connections.js';
import { AnswerRooms } from '../net/grpc/answer-rooms.js';
import { tokenOfCall } from '../net/grpc/bearer-token.js';
import type { GrpcService } from '../net/grpc/grpc-service.js';
import { traceOfCall } from '../net/grpc/grpc-trace.js';
import { socketOf } from '../net/grpc/served-call.js';
import { leftMsOf } from '../rpc/operations.js';
import { smallBytes } from '../rpc/response-budget.js';
import type { Call } from './call.js';
import type { Calls } from './client-call.js';
import { EtcdError, toEtcdError } from './errors.js';
import { LeaderCheck } from './leader-check.js';
import { servedRange } from './range-answer.js';
import { rangeStream } from './range-stream.js';
import { sizeFault } from './request-size.js';
import type { ServedCalls } from './served-calls.js';
import { answerBytesMax, type UnaryCall } from './unary-calls.js';

const definitions = [
  KVService,
  WatchService,
  LeaseService,
  ClusterService,
  MaintenanceService,
  AuthService,
  LockService,
  ElectionService,
];

/** Bytes of answers that may wait to be fetched on one connection. */
const unfetchedBytesMax = answerBytesMax;

export interface ServiceOptions {
  readonly random: Random;
  readonly clock: Clock;
}

/** The services of etcd's API. Methods without a translation are answered with UNIMPLEMENTED. */
export function grpcServices(
  calls: Calls,
  { unary, streams }: ServedCalls,
  { random, clock }: ServiceOptions,
): readonly GrpcService[] {
  const rooms = new AnswerRooms(unfetchedBytesMax);
  const leader = new LeaderCheck(clock, () =>
    calls.begin({ leftMs: undefined, trace: noBytes, token: undefined, address: '' }),
  );
  const begin = (call: ServerCall): Call => {
    const leftMs = leftMsOf(call.getDeadline());
    const hasTls = socketOf(call) instanceof TLSSocket;
    const place = { leftMs, hasTls, token: tokenOfCall(call), address: call.getHost() };
    const trace = traceOfCall(call, random);
    return calls.begin({ ...place, trace, whenGone: (listener) => whenCancelled(call, listener) });
  };
  const handlers = new Map<string, UntypedServiceImplementation[string]>([
    ...streams.map(({ method, accept }) => {
      const required = leader.required(accept);
      const serve = method.requestStream
        ? led(serveBidi(accept), serveBidi(required))
        : led(serveServerStream(accept), serveServerStream(required));
      return [method.path, serve] as const;
    }),
    ...unary.map((call) => [call.method.path, served(call, begin, rooms)] as const),
    [KVService.range.path, servedRange(begin)],
    [KVService.rangeStream.path, streamed(begin)],
  ]);
  return definitions.map((definition) => serviceOf(definition, handlers));
}

/** Clients say in the metadata whether a stream is to end without a leader. */
function led<Stream extends Pick<ServerCall, 'metadata'>>(
  serve: (call: Stream) => void,
  serveLed: (call: Stream) => void,
): (call: Stream) => void {
  return (call) => {
    if (call.metadata.get('hasleader')[0] === 'true') serveLed(call);
    else serve(call);
  };
}

type ServerCall = Pick<
  ServerUnaryCall<unknown, unknown>,
  | 'getAuthContext'
  | 'getDeadline'
  | 'getHost'
  | 'metadata'
  | 'sendMetadata'
  | 'cancelled'
  | 'once'
  | 'off'
>;

/** Also at the deadline of the call. */
function whenCancelled(call: ServerCall, listener: () => void): Cancel {
  if (call.cancelled) listener();
  else call.once('cancelled', listener);
  return () => call.off('cancelled', listener);
}

function serviceOf(
  definition: GrpcService['definition'],
  handlers: ReadonlyMap<string, UntypedServiceImplementation[string]>,
): GrpcService {
  const methods: Record<string, MethodDefinition<unknown, unknown>> = {};
  const implementation: UntypedServiceImplementation = {};
  for (const [name, method] of Object.entries(definition)) {
    const handler = handlers.get(method.path);
    if (handler === undefined) continue;
    implementation[name] = handler;
    methods[name] = method.requestStream || method.responseStream ? method : sized(method);
  }
  return { definition: methods, implementation };
}

/** A request that is too large is not decoded: an error comes in its place. An answer is encoded before it is counted. */
function sized(method: MethodDefinition<unknown, unknown>): MethodDefinition<unknown, unknown> {
  return {
    ...method,
    requestDeserialize: (bytes) => sizeFault(bytes.byteLength) ?? method.requestDeserialize(bytes),
    responseSerialize: (bytes) => bytes as Buffer,
  };
}

function served(
  { method, run }: UnaryCall,
  begin: (call: ServerCall) => Call,
  rooms: AnswerRooms,
): handleUnaryCall<unknown, unknown> {
  const answer = async (call: ServerUnaryCall<unknown, unknown>): Promise<Buffer> => {
    if (call.request instanceof EtcdError) throw call.request;
    const bytes = method.responseSerialize(await run(begin(call), call.request));
    const refusal = rooms.refusal(call, bytes.byteLength > smallBytes ? bytes.byteLength : 0);
    if (refusal !== undefined) throw refusal;
    return bytes;
  };
  return (call, callback) => {
    answer(call).then(
      (bytes) => callback(null, bytes),
      (thrown: unknown) => callback(statusOf(thrown)),
    );
  };
}

/** Reads the next part of a range when the client has taken the one before. */
function streamed(
  begin: (call: ServerCall) => Call,
): handleServerStreamingCall<RangeRequest, RangeStreamResponse> {
  const send = async (call: ServerWritableStream<RangeRequest, RangeStreamResponse>) => {
    for await (const part of rangeStream(begin(call), call.request)) {
      if (call.cancelled) return;
      await new Promise<void>((taken) => {
        call.once('cancelled', taken);
        call.write(part, () => taken());
      });
    }
    call.end();
  };
  return (call) => {
    send(call).catch((thrown: unknown) => call.emit('error', statusOf(thrown)));
  };
}

function statusOf(thrown: unknown): Partial<StatusObject> {
  const { code, message: details } = toEtcdError(thrown);
  return { code, details };
}
