import type { Socket } from 'node:net';
import { BehaviorSubject } from 'rxjs';
import { socketFileOf } from '../base/address.js';
import { pause, systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { Guard, type GuardOptions } from '../rpc/guard.js';
import { serviceNames } from '../rpc/method.js';
import { FramedServer } from './frames/server.js';
import { healthMethods } from './grpc/health.js';
import { serveGrpc } from './grpc/server.js';
import type { Endpoint, Listener } from './http/endpoint.js';
import { Router } from './http/router.js';
import { Http2Server } from './http2/server.js';
import { type PortSecurity, plainRefusals, refusePlainStream, secured } from './secure-port.js';
import { type Protocols, SharedPort } from './shared-port.js';
import { lingerMs } from './socket/sockets.js';

/** Milliseconds that the running calls of clients may take when a listener closes: more than the 5 s of a call without a deadline. */
const clientsDrainMs = 6_000;
/** The same for other processes, which repeat their calls elsewhere. */
const processesDrainMs = 1_000;

export interface ListenOptions
  extends Endpoint,
    Pick<GuardOptions, 'memory' | 'random' | 'handshake'> {
  /** TLS, and the rights that certificates give. Without it every caller may do everything. */
  readonly security?: PortSecurity | undefined;
  readonly admits?: Protocols['admits'];
}

/** Serves methods over gRPC and frames, and routes over HTTP/1.1 and HTTP/2, at one address. Rejects with ADDRESS_IN_USE, naming the flag. */
export async function listen(options: ListenOptions): Promise<Listener> {
  const { address, flag, http, security } = options;
  if (security !== undefined && socketFileOf(address) !== undefined) {
    const message = `${address} (${flag}) is a Unix socket, which has no TLS: remove it, or --cert-file`;
    throw new KeychainError('BAD_REQUEST', message, { flag, address });
  }
  const serving$ = new BehaviorSubject(false);
  const methods = [...options.methods, ...healthMethods(serviceNames(options.methods), serving$)];
  const guard = new Guard({ ...options, methods, access: security?.access });
  const router = http && new Router(guard, http, systemClock);
  const http2 = new Http2Server(serveGrpc(guard, router?.open));
  const framed = new FramedServer(guard);
  const withoutTls = new Http2Server(refusePlainStream, 2 * lingerMs);
  const refusals = plainRefusals(withoutTls.take);

  const drop = (socket: Socket): void => void socket.destroy();
  const alpn = options.isHttp1Only ? ['http/1.1'] : undefined;
  const http1 = router?.take ?? drop;
  const protocols: Protocols = options.isHttp1Only
    ? { http1, http2: drop, frames: drop }
    : { http1, http2: http2.take, frames: framed.take };
  const keys = options.operators === undefined ? options.handshake.keys : undefined;
  const port = await SharedPort.listen(address, flag, {
    ...secured(protocols, refusals, security && { ...security, alpn }, keys),
    admits: options.admits,
  });

  return {
    address: port.address,
    serving: (isServing) => serving$.next(isServing),
    close: async () => {
      await port.stop();
      const drainMs = options.operators === undefined ? processesDrainMs : clientsDrainMs;
      const framesClosed = Promise.race([framed.close(), pause(systemClock, processesDrainMs)]);
      const closed = Promise.all([
        http2.close(drainMs),
        withoutTls.close(0),
        router?.close(drainMs),
        framesClosed,
      ]);
      // GOAWAY comes first, so that clients open their next streams elsewhere.
      guard.drain();
      await closed;
    },
  };
}
