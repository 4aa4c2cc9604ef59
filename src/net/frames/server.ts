import type { Socket } from 'node:net';
import { KeychainError } from '../../base/errors.js';
import { type StreamClosing, StreamOpened, StreamOpening } from '../../gen/keychaindb/v1/stream.js';
import { type Call, type Connection, PlainCall } from '../../rpc/call.js';
import { isProxy } from '../../rpc/certified-user.js';
import { type Guard, shuttingDown } from '../../rpc/guard.js';
import { headersOf } from '../../rpc/handshake.js';
import { EncodedMessage, type StreamMethod } from '../../rpc/method.js';
import type { Arrival, RequestShare } from '../../rpc/request-memory.js';
import { ruleFor } from '../../rpc/rules.js';
import { type MessageStream, StreamChannel } from '../../rpc/streams/stream-channel.js';
import { OpenConnections } from '../socket/sockets.js';
import { peerOf } from '../tls/peer.js';
import {
  closingOf,
  type Frame,
  FrameConnection,
  FramedStream,
  type FrameHandler,
  frameKind,
  introductionOf,
  saidIn,
} from './connection.js';

/** Serves the streams of a guard to processes that send them as frames. */
export class FramedServer {
  readonly #guard: Guard;
  readonly #accepted = new OpenConnections<Accepted>();

  constructor(guard: Guard) {
    this.#guard = guard;
  }

  /** Takes a connection that begins with a frame. */
  readonly take = (socket: Socket): void => {
    const accepted = new Accepted(socket, this.#guard);
    this.#accepted.keep(accepted.connection.socket, accepted);
  };

  /** Ends the streams that are still open. Resolves when every connection is closed: the other ends know by then. */
  close(): Promise<void> {
    for (const accepted of this.#accepted.values()) accepted.refuse(shuttingDown());
    return this.#accepted.emptied();
  }
}

/** One accepted connection, with its stream. */
class Accepted implements FrameHandler, Arrival {
  readonly connection: FrameConnection;
  readonly share: RequestShare;
  readonly #caller: Connection;
  readonly #guard: Guard;
  readonly #channel: StreamChannel<unknown, unknown>;
  #stream: FramedStream<unknown, unknown> | undefined;
  heldBytes = 0;
  heardAtTick = 0;

  constructor(socket: Socket, guard: Guard) {
    this.#caller = guard.connect(peerOf(socket), (error) => this.refuse(error));
    this.#channel = new StreamChannel(undefined, this.#caller.peer.address);
    this.share = this.#caller.account.requests;
    this.#guard = guard;
    this.connection = new FrameConnection(socket, this);
    this.connection.socket.once('close', () => this.#caller.account.close());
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

  holds(bytes: number, isNew: boolean): void {
    this.#guard.options.memory.requests.holdsMessage(this, bytes, isNew);
  }

  refuse(error: KeychainError): void {
    if (this.#stream !== undefined) this.#channel.close(error.message, error);
    else this.connection.close(closingOf(error.message, error));
  }

  #open(body: Buffer): void {
    let opening: StreamOpening;
    try {
      opening = StreamOpening.decode(body);
    } catch {
      this.refuse(new KeychainError('BAD_REQUEST', 'the opening of the stream is unreadable'));
      return;
    }
    const { method: path, process } = opening;
    const guard = this.#guard;
    const call = new PlainCall('frames', this.#caller, headersOf(saidIn(process)));
    this.connection.socket.once('close', () => call.gone());
    const method = guard.find(path);
    const refusal = guard.admit(call, path, ruleFor(path));
    if (refusal !== undefined) this.refuse(refusal);
    else if (method?.kind === 'stream') this.#serve(method, call);
    else this.refuse(new KeychainError('BAD_REQUEST', `this process serves no stream ${path}`));
  }

  #serve(method: StreamMethod, call: Call): void {
    const { handshake, access } = this.#guard.options;
    const { peer } = this.#caller;
    const { path, responsePieces, responseSerialize, requestDeserialize } = method.definition;
    const encode = (message: unknown): Uint8Array | readonly Uint8Array[] =>
      responsePieces?.(message) ?? responseSerialize(message);
    const process = introductionOf(handshake.said);
    this.connection.send(frameKind.opened, StreamOpened.encode({ process }).finish());
    const decode = access?.fromCaller(peer, path, requestDeserialize) ?? requestDeserialize;
    const stream = new FramedStream<unknown, unknown>(this.connection, { encode, decode });
    this.#channel.isOfProxy = isProxy(peer);
    try {
      const handler = this.#guard.open(method, call, this.#channel);
      this.#stream = stream;
      this.#channel.attach(this.#withoutParts(stream), handler);
    } catch (error) {
      this.refuse(KeychainError.from(error));
    }
  }

  /** etcd's Watch sends a huge revision in parts. A frame can't carry that, so the stream ends before it. */
  #withoutParts(stream: FramedStream<unknown, unknown>): MessageStream<unknown> {
    let isRefused = false;
    return {
      inLaterTurn: stream.inLaterTurn,
      hasRoom: (underway) => stream.hasRoom(underway),
      end: (reason, error) => stream.end(reason, error),
      write: (message, taken) => {
        isRefused ||= message instanceof EncodedMessage;
        if (!isRefused) return stream.write(message, taken);
        const error = new KeychainError('BAD_REQUEST', 'frames cannot carry this answer: use gRPC');
        stream.end(error.message, error);
        this.#channel.ended(error.message);
      },
    };
  }
}
