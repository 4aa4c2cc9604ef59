import {
  InterceptingCall,
  type Interceptor,
  type Metadata,
  type ServerUnaryCall,
  type StatusObject,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import type { KeychainError } from '../../base/errors.js';
import { notItself } from '../../rpc/access.js';
import { type OwnCluster, whyNotMeant } from './cluster-name.js';
import { fromServiceError, toServiceError } from './errors.js';
import type { GrpcService } from './grpc-service.js';
import { type Handshake, saysVersion } from './handshake.js';

/** The parts of a call that are checked before the call is handled. */
interface ArrivedCall {
  readonly metadata: Metadata;
  /** Absent if the caller sends a stream. */
  readonly request?: unknown;
  getAuthContext: ServerUnaryCall<unknown, unknown>['getAuthContext'];
  getPeer(): string;
  sendMetadata(metadata: Metadata): void;
  emit(event: 'error', error: Partial<StatusObject>): boolean;
}

type Handler = (call: ArrivedCall, callback?: (error: Partial<StatusObject>) => void) => void;

/** Only our own processes call these methods: a caller that names no version has version 0.1.0. */
const internal = /^\/keychaindb\.v1\.(Chain\/|Raft\/|Coordinator\/Heartbeat$)/;

export function isInternal(path: string): boolean {
  return internal.test(path);
}

/** Only clients call these methods, and clients name no version. */
const edge = /^\/(keychaindb\.v1\.KV\/(Get|Put|Delete)$|(etcdserverpb|v3lockpb|v3electionpb)\.)/;

/** The service with a guard: it refuses processes of another major version, and calls that name another cluster. */
export function guarded(
  service: GrpcService,
  handshake: Handshake,
  cluster?: OwnCluster,
): GrpcService {
  const { definition, implementation } = service;
  const handlers: UntypedServiceImplementation = { ...implementation };
  for (const [name, { path }] of Object.entries(definition)) {
    const handle = implementation[name] as unknown as Handler | undefined;
    if (handle === undefined || edge.test(path)) continue;
    const guard: Handler = (call, callback) => {
      const isOurs = isInternal(path) || saysVersion(call.metadata);
      const unspoken = isOurs ? handshake.meet(call.metadata, call.getPeer()) : undefined;
      if (unspoken === undefined) call.sendMetadata(handshake.metadata);
      const refusal =
        unspoken ??
        notItself(call, path, call.request) ??
        (cluster && whyNotMeant(call.metadata, cluster));
      if (refusal === undefined) handle(call, callback);
      else if (callback === undefined) call.emit('error', toServiceError(refusal));
      else callback(toServiceError(refusal));
    };
    handlers[name] = guard as unknown as UntypedServiceImplementation[string];
  }
  return { definition, implementation: handlers };
}

/**
 * For unary calls to our own processes. An answer of another major version becomes VERSION_UNKNOWN: nothing was applied,
 * since the answering process refuses this one too.
 */
export function introducing(handshake: Handshake): Interceptor {
  return (options, nextCall) => {
    const next = nextCall(options);
    const peer = next.getPeer();
    let refusal: KeychainError | undefined;
    return new InterceptingCall(next, {
      start: (metadata, _listener, start) => {
        // A copy: the caller may use its metadata for other calls too.
        const said = metadata.clone();
        said.merge(handshake.metadata);
        start(said, {
          onReceiveMetadata: (answered, pass) => {
            refusal = handshake.meet(answered, peer);
            pass(answered);
          },
          onReceiveStatus: (status, pass) => {
            const theirs = fromServiceError(Object.assign(new Error(status.details), status));
            if (theirs !== undefined) handshake.refusedBy(theirs, peer);
            pass(refusal === undefined ? status : { ...status, ...toServiceError(refusal) });
          },
        });
      },
    });
  };
}
