import type { Socket } from 'node:net';
import { status } from '@grpc/grpc-js';
import type { Access } from '../../rpc/access.js';
import type { Arriving } from '../../rpc/request-memory.js';
import { encodedHeaders } from '../hpack/header-encoder.js';
import { headerOf, type RequestHead } from '../http2/request-head.js';
import type { Http2Stream, StreamOwner } from '../http2/stream.js';
import { Rpc } from './call.js';
import type { DirectCalls } from './direct-calls.js';
import type { GrpcService } from './grpc-service.js';
import { RequestStream } from './request-stream.js';
import { type Handle, type Method, ServedCall } from './served-call.js';
import { UnaryRequest } from './unary-request.js';

export interface GrpcCallsOptions {
  readonly services: readonly GrpcService[];
  /** Serves the calls that it knows at less cost. */
  readonly direct: DirectCalls | undefined;
  readonly arriving: Arriving;
  /** With TLS: the right to make each call. */
  readonly access: Access | undefined;
  /** Bytes of the largest message that may be sent. */
  readonly sentBytesMax: number;
}

interface Served {
  readonly method: Method;
  readonly handle: Handle;
}

const otherMedia = encodedHeaders([[':status', '415']]);
const answered: StreamOwner = {
  data: () => undefined,
  ended: () => undefined,
  closed: () => undefined,
};

/** Serves the calls of gRPC services on streams of HTTP/2. Clients see no difference to grpc-js. */
export class GrpcCalls {
  readonly #options: GrpcCallsOptions;
  readonly #served: ReadonlyMap<string, Served>;

  constructor(options: GrpcCallsOptions) {
    this.#options = options;
    this.#served = new Map(options.services.flatMap(servedBy));
  }

  open(stream: Http2Stream, head: RequestHead, socket: Socket): StreamOwner {
    if (headerOf(head, 'content-type')?.startsWith('application/grpc') !== true) {
      stream.end(otherMedia);
      return answered;
    }
    const rpc = new Rpc(stream, head, socket);
    const { access, direct, arriving, sentBytesMax } = this.#options;
    const refusal = access?.grpcRefusal(socket, head.path);
    if (refusal !== undefined) {
      rpc.refuse(refusal);
      return answered;
    }
    const taken = rpc.isOver ? answered : direct?.take(rpc);
    if (taken !== undefined) return taken;
    const served = this.#served.get(head.path);
    if (served === undefined) {
      const why = `The server does not implement the method ${head.path}`;
      rpc.break(status.UNIMPLEMENTED, why);
      return answered;
    }
    const call = new ServedCall({ rpc, sentBytesMax, ...served });
    return served.method.requestStream
      ? new RequestStream(rpc, arriving, call)
      : new UnaryRequest(rpc, arriving, call);
  }
}

function servedBy({ definition, implementation }: GrpcService): [string, Served][] {
  return Object.entries(definition).flatMap(([name, method]) => {
    // Definitions that were read from a .proto file have the name of the handler apart.
    const handle = implementation[name] ?? implementation[method.originalName ?? name];
    return handle === undefined
      ? []
      : [[method.path, { method, handle: handle as unknown as Handle }]];
  });
}
