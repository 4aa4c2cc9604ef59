import type { Socket } from 'node:net';
import type { Server } from '@grpc/grpc-js';
import { HealthImplementation } from 'grpc-health-check';
import { pause, systemClock } from '../base/clock.js';
import { messageBytesMax } from '../base/limits.js';
import { Arriving } from '../rpc/request-memory.js';
import { FramedServer } from './framed-server.js';
import type { OwnCluster } from './grpc/cluster-name.js';
import type { DirectCalls } from './grpc/direct-calls.js';
import { guarded } from './grpc/grpc-handshake.js';
import type { GrpcService } from './grpc/grpc-service.js';
import type { Handshake } from './grpc/handshake.js';
import { GrpcCalls } from './grpc/server.js';
import { Http2Server } from './http2/server.js';
import { type PortSecurity, secured } from './secure-port.js';
import { SharedPort } from './shared-port.js';

export interface GrpcListener {
  /** host:port where it listens. */
  readonly address: string;
  /** Sets the answer of grpc.health.v1. */
  serving(isServing: boolean): void;
  /** Refuses new calls, lets running unary calls end for a while, then cuts them. */
  close(): Promise<void>;
}

/** Milliseconds that running calls may take when a server closes. */
const drainMs = 1_000;

export interface ListenOptions {
  /** host:port; port 0: any free one. */
  readonly address: string;
  /** The flag that the address came from. */
  readonly flag: string;
  /** Their calls are served over gRPC; their streams also as frames, for our own processes. */
  readonly services: readonly GrpcService[];
  /** Serves the calls that it knows at less cost. */
  readonly direct?: DirectCalls;
  /** Limits the memory of incomplete requests; shared by all listeners of a process. */
  readonly arriving?: Arriving;
  /** Introduces this process to its peers. */
  readonly handshake: Handshake;
  /** Refuses calls that name another cluster. */
  readonly cluster?: OwnCluster;
  /** Serves HTTP/1.1 at the same address, and is closed with this listener. Without it such connections are ended. */
  readonly http1?: Http1Connections;
  /** TLS, and the right to make each call. Without it every caller may do everything. */
  readonly security?: PortSecurity | undefined;
  /** The services bound their answers themselves: clients of etcd get large ranges in one message. */
  readonly hasLargeAnswers?: boolean;
}

export interface Http1Connections {
  take(socket: Socket): void;
  close(): Promise<void>;
}

const noHttp1: Http1Connections = {
  take: (socket) => void socket.destroy(),
  close: () => Promise.resolve(),
};

/** Listens with the services and grpc.health.v1. Rejects with ADDRESS_IN_USE, naming the flag. */
export async function listen(options: ListenOptions): Promise<GrpcListener> {
  const { address, flag, services, direct, handshake, cluster, security } = options;
  const { arriving = new Arriving(), http1 = noHttp1, hasLargeAnswers = false } = options;
  const health = new HealthImplementation();
  const serving = (isServing: boolean): void => {
    const status = isServing ? 'SERVING' : 'NOT_SERVING';
    for (const name of ['', ...services.map(nameOf)]) health.setStatus(name, status);
  };
  serving(false);
  const calls = new GrpcCalls({
    services: [
      ...services.map((service) => guarded(service, handshake, cluster)),
      serviceOf(health),
    ],
    direct,
    arriving,
    access: security?.access,
    sentBytesMax: hasLargeAnswers ? Number.POSITIVE_INFINITY : messageBytesMax,
  });
  const http2 = new Http2Server((stream, head, socket) => calls.open(stream, head, socket));
  const access = security?.access;
  const framed = new FramedServer({ services, handshake, arriving, ...(access && { access }) });
  const protocols = {
    http1: (socket: Socket) => http1.take(socket),
    http2: (socket: Socket) => http2.take(socket),
    frames: (socket: Socket) => framed.take(socket),
  };
  const port = await SharedPort.listen(
    address,
    flag,
    security === undefined ? protocols : secured(protocols, security),
  );
  return {
    address: port.address,
    serving,
    close: async () => {
      await port.stop();
      await Promise.all([http2.close(drainMs), inTime(framed.close()), http1.close()]);
    },
  };
}

/** E.g. `keychaindb.v1.KV`. */
function nameOf({ definition }: GrpcService): string {
  return Object.values(definition)[0]?.path.split('/')[1] ?? '';
}

function inTime(done: Promise<void>): Promise<void> {
  return Promise.race([done, pause(systemClock, drainMs)]);
}

/** The library can only add its service to a server of grpc-js. */
function serviceOf(health: HealthImplementation): GrpcService {
  const services: GrpcService[] = [];
  const server: Pick<Server, 'addService'> = {
    addService: (definition, implementation) => void services.push({ definition, implementation }),
  };
  health.addToServer(server as Server);
  const [service] = services;
  if (service === undefined) throw new Error('grpc-health-check has added no service');
  return service;
}
