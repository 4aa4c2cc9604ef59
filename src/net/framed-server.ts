import type { Socket } from 'node:net';
import type { MethodDefinition } from '@grpc/grpc-js';
import { KeychainError } from '../base/errors.js';
import { type StreamClosing, StreamOpened, StreamOpening } from '../gen/keychaindb/v1/stream.js';
import { type Access, fromCaller } from '../rpc/access.js';
import { isProxy } from '../rpc/certified-user.js';
import type { Arrival, Arriving } from '../rpc/request-memory.js';
import type { Acceptor } from '../wire/channel.js';
import { StreamChannel } from '../wire/stream-channel.js';
import { type Frame, frameKind } from './frames/frame.js';
import { FrameConnection, type FrameHandler } from './frames/frame-connection.js';
import { takeOver } from './frames/shared-reads.js';
import { closingOf, FramedStream, introductionOf, saidIn } from './grpc/framed-stream.js';
import { isInternal } from './grpc/grpc-handshake.js';
import type { GrpcService } from './grpc/grpc-service.js';
import type { Handshake } from './grpc/handshake.js';
import { acceptorBehind } from './grpc/served-streams.js';

type Method = MethodDefinition<unknown, unknown>;

interface ServedStream {
  readonly method: Method;
  readonly acceptor: Acceptor<unknown, unknown>;
}

export interface FramedServerOptions {
  /** Their streams are served; their unary calls are left to gRPC. */
  readonly services: readonly GrpcService[];
  readonly handshake: Handshake;
  /** Limits the memory of incomplete messages. */
  readonly arriving: Arriving;
  readonly access?: Access;
}

/** Serves the streams of gRPC services to processes that send them as frames. */
export class FramedServer {
  readonly #options: FramedServerOptions;
  readonly #streams: ReadonlyMap<string, ServedStream>;
  readonly #accepted = new Set<Accepted>();
  #emptied: () => void = () => undefined;

  constructor(options: FramedServerOptions) {
    this.#options = options;
    this.#streams = new Map(options.services.flatMap(streamsOf));
  }

  /** Takes a connection that begins with a frame. */
  take(socket: Socket): void {
    const accepted = new Accepted(socket, this.#options, this.#streams);
    this.#accepted.add(accepted);
    accepted.connection.whenClosed(() => {
      this.#accepted.delete(accepted);
      if (this.#accepted.size === 0) this.#emptied();
    });
  }

  /** Ends the streams that are still open. Resolves when every connection is closed: the other ends know by then. */
  async close(): Promise<void> {
    if (this.#accepted.size === 0) return;
    const emptied = new Promise<void>((resolve) => {
      this.#emptied = resolve;
    });
    const why = new KeychainError('SHUTTING_DOWN', 'this process is shutting down');
    for (const accepted of this.#accepted) accepted.refuse(why);
    await emptied;
  }
}

function streamsOf({ definition, implementation }: GrpcService): [string, ServedStream][] {
  return Object.entries(definition).flatMap(([name, method]) => {
    const acceptor = acceptorBehind(implementation[name]);
    return acceptor === undefined ? [] : [[method.path, { method: method as Method, acceptor }]];
  });
}

/** One accepted connection, with its stream. */
class Accepted implements FrameHandler, Arrival {
  readonly connection: FrameConnection;
  readonly #where: string;
  readonly #socket: Socket;
  readonly #options: FramedServerOptions;
  readonly #streams: ReadonlyMap<string, ServedStream>;
  readonly #channel = new StreamChannel<unknown, unknown>();
  #stream: FramedStream<unknown, unknown> | undefined;
  heldBytes = 0;
  begunAtLook = 0;

  constructor(
    socket: Socket,
    options: FramedServerOptions,
    streams: ReadonlyMap<string, ServedStream>,
  ) {
    this.#socket = socket;
    this.#where = `${socket.remoteAddress}:${socket.remotePort}`;
    this.#options = options;
    this.#streams = streams;
    this.connection = new FrameConnection((take) => takeOver(socket, take), this);
  }

  frame(frame: Frame): void {
    if (this.#stream !== undefined) this.#stream.arrived(frame, this.#channel);
    else if (frame.kind === frameKind.opening) this.#open(frame.body);
    else this.refuse(new KeychainError('BAD_REQUEST', 'a stream begins with its opening'));
  }

  closed({ reason }: StreamClosing): void {
    this.#channel.ended(reason);
  }

  lost(why: string): void {
    this.#channel.ended(why);
  }

  /** Each message has its own time to arrive. */
  holds(bytes: number, isNew: boolean): void {
    const { arriving } = this.#options;
    if (isNew) arriving.end(this);
    if (bytes === 0) return;
    if (isNew) arriving.begin(this);
    arriving.holds(this, bytes);
  }

  refuse(error: KeychainError): void {
    if (this.#stream !== undefined) this.#channel.close(error.message, error);
    else this.connection.close(closingOf(error.message, error));
  }

  #open(body: Buffer): void {
    const { handshake, access } = this.#options;
    let opening: StreamOpening;
    try {
      opening = StreamOpening.decode(body);
    } catch {
      this.refuse(new KeychainError('BAD_REQUEST', 'the opening of the stream is unreadable'));
      return;
    }
    const { method: path, process } = opening;
    const isOurs = process !== undefined || isInternal(path);
    const refusal =
      access?.refusal(this.#socket, path) ??
      (isOurs ? handshake.heard(saidIn(process), this.#where) : undefined);
    const served = this.#streams.get(path);
    if (refusal !== undefined) this.refuse(refusal);
    else if (served === undefined) {
      this.refuse(new KeychainError('BAD_REQUEST', `this process serves no stream ${path}`));
    } else this.#serve(served);
  }

  #serve({ method, acceptor }: ServedStream): void {
    const process = introductionOf(this.#options.handshake.said);
    this.connection.send(frameKind.opened, StreamOpened.encode({ process }).finish());
    const stream = new FramedStream<unknown, unknown>(this.connection, {
      encode: method.responseSerialize,
      decode: fromCaller(
        this.#socket,
        method.path,
        method.requestDeserialize,
        this.#options.access,
      ),
    });
    this.#channel.isOfProxy = isProxy(this.#socket);
    try {
      const handler = acceptor(this.#channel);
      this.#stream = stream;
      this.#channel.attach(stream, handler);
    } catch (error) {
      this.refuse(KeychainError.from(error));
    }
  }
}
