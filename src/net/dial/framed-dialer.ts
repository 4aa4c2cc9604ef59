import { connect, type Socket } from 'node:net';
import type { MethodDefinition } from '@grpc/grpc-js';
import { addressOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import { type StreamClosing, StreamOpened, StreamOpening } from '../../gen/keychaindb/v1/stream.js';
import { fromAnswerer, wrongAnswerer } from '../../rpc/access.js';
import type { Peer } from '../../rpc/identity.js';
import { connectMs, type Dialer } from '../../wire/channel.js';
import { type MessageStream, StreamChannel } from '../../wire/stream-channel.js';
import {
  errorOf,
  type Frame,
  FrameConnection,
  FramedStream,
  type FrameHandler,
  frameKind,
  introductionOf,
  saidIn,
} from '../frames/connection.js';
import { readsTo, type TakeChunk } from '../sockets.js';
import { peerOf } from '../tls/peer.js';
import type { SecureConnector } from '../tls/secure-connector.js';
import { type Connections, dialGrpc } from './connections.js';

/**
 * Dials a stream between our own processes. It is carried by frames, or by gRPC if the other end is a former release
 * (docs/design.md).
 */
export function dialStream<Out, In>(
  connections: Connections,
  method: MethodDefinition<Out, In>,
): Dialer<Out, In> {
  const viaGrpc = dialGrpc(connections, method);
  return {
    dial(address, handler) {
      if (connections.isClosed) return viaGrpc.dial(address, handler);
      const channel = new StreamChannel<Out, In>();
      const dialing = new Dialing({ address, method, connections, channel }, () =>
        viaGrpc.dial(address, handler, channel),
      );
      channel.attach(dialing.unopened, handler);
      dialing.begin();
      return channel;
    },
  };
}

interface DialOptions<Out, In> {
  readonly address: string;
  readonly method: MethodDefinition<Out, In>;
  readonly connections: Connections;
  readonly channel: StreamChannel<Out, In>;
}

class Dialing<Out, In> implements FrameHandler {
  readonly #options: DialOptions<Out, In>;
  readonly #isFormerRelease: () => void;
  #connection: FrameConnection | undefined;
  #stream: FramedStream<Out, In> | undefined;
  /** The other end took the connection. If it then sends no frames, it is a former release. */
  #isConnected = false;
  #peer: Peer = { address: '', hasTls: false };
  #timer: NodeJS.Timeout | undefined;

  /** @param isFormerRelease called if the other end speaks no frames; nothing of the channel has left by then */
  constructor(options: DialOptions<Out, In>, isFormerRelease: () => void) {
    this.#options = options;
    this.#isFormerRelease = isFormerRelease;
  }

  /** Messages wait in the channel until the other end has answered. */
  readonly unopened: MessageStream<Out> = {
    hasRoom: () => false,
    write: () => undefined,
    end: () => {
      clearTimeout(this.#timer);
      this.#connection?.destroy();
    },
  };

  begin(): void {
    const { address, connections, channel } = this.#options;
    const dialed = connections.dialedFor(address);
    // If this process was late itself, the answer may have come already: it is read first.
    this.#timer = setTimeout(() => setImmediate(() => this.#late()), connectMs).unref();
    if (connections.connector !== undefined) {
      void this.#beginSecure(connections.connector, dialed);
      return;
    }
    try {
      this.#open((take) => {
        const socket = connect({ ...addressOf(dialed), ...readsTo(take) });
        return socket.once('connect', () => {
          this.#isConnected = true;
        });
      });
    } catch (error) {
      // Node throws for an impossible port.
      channel.ended(String(error));
    }
  }

  async #beginSecure(connector: SecureConnector, dialed: string): Promise<void> {
    const { method, channel } = this.#options;
    let socket: Socket;
    try {
      socket = await connector.connect(dialed);
    } catch (error) {
      clearTimeout(this.#timer);
      channel.ended(KeychainError.from(error).message);
      return;
    }
    this.#peer = peerOf(socket);
    const stranger = wrongAnswerer(this.#peer, method.path);
    if (stranger !== undefined) channel.ended(stranger.message);
    if (channel.isClosed) {
      clearTimeout(this.#timer);
      socket.destroy();
      return;
    }
    // A process that speaks TLS speaks frames, too.
    this.#isConnected = !this.#peer.hasTls;
    this.#open((take) => socket.on('data', take));
  }

  #open(open: (take: TakeChunk) => Socket): void {
    const { method, connections, channel } = this.#options;
    const connection = new FrameConnection(open, this);
    const release = connections.hold(() => channel.close('this process is shutting down'));
    connection.socket.once('close', release);
    this.#connection = connection;
    const { handshake } = connections;
    const process = handshake && introductionOf(handshake.said);
    const opening = StreamOpening.encode({ method: method.path, process }).finish();
    connection.send(frameKind.opening, opening);
  }

  frame(frame: Frame): void {
    if (this.#stream === undefined) this.#answered(frame);
    else this.#stream.arrived(frame, this.#options.channel);
  }

  closed(closing: StreamClosing): void {
    clearTimeout(this.#timer);
    const { address, connections, channel } = this.#options;
    const error = errorOf(closing);
    if (error !== undefined) connections.handshake?.refusedBy(error, address);
    channel.ended(error?.message ?? closing.reason);
  }

  lost(why: string): void {
    clearTimeout(this.#timer);
    // A former release answers with HTTP/2, or just ends the connection.
    if (this.#stream === undefined && this.#isConnected) this.#isFormerRelease();
    else this.#options.channel.ended(why);
  }

  #answered({ kind, body }: Frame): void {
    clearTimeout(this.#timer);
    const { address, method, connections, channel } = this.#options;
    const connection = this.#connection;
    const opened = kind === frameKind.opened ? readOpened(body) : undefined;
    if (opened === undefined || connection === undefined) {
      channel.close('the other process did not answer the opening of the stream');
      return;
    }
    const refusal = connections.handshake?.heard(saidIn(opened.process), address);
    if (refusal !== undefined) {
      channel.close(refusal.message);
      return;
    }
    this.#stream = new FramedStream(connection, {
      encode: method.requestSerialize,
      decode: fromAnswerer(this.#peer, method.path, method.responseDeserialize),
    });
    channel.attach(this.#stream);
  }

  #late(): void {
    if (this.#stream === undefined) this.#options.channel.close('no connection in time');
  }
}

function readOpened(body: Buffer): StreamOpened | undefined {
  try {
    return StreamOpened.decode(body);
  } catch {
    return undefined;
  }
}
