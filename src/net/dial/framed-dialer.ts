import { connect, type Socket } from 'node:net';
import type { MethodDefinition } from '@grpc/grpc-js';
import { addressOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import { type StreamClosing, StreamOpened, StreamOpening } from '../../gen/keychaindb/v1/stream.js';
import { fromAnswerer, wrongAnswerer } from '../../rpc/access.js';
import type { Peer } from '../../rpc/identity.js';
import { TransportError } from '../../rpc/network.js';
import { connectMs, type Dialer } from '../../rpc/streams/channel.js';
import { fromOperationError } from '../../rpc/streams/operation-error.js';
import { type MessageStream, StreamChannel } from '../../rpc/streams/stream-channel.js';
import {
  type Frame,
  FrameConnection,
  FramedStream,
  type FrameHandler,
  frameKind,
  introductionOf,
  saidIn,
} from '../frames/connection.js';
import { connected } from '../socket/sockets.js';
import { peerOf } from '../tls/peer.js';
import type { Connections } from './connections.js';
import { lookupBy } from './shared-lookup.js';

/** A process dials only its few peers, so it can take the length of their blocks and chunks on trust. */
const trustedFrameBytes = 2 << 20;

/** Dials a stream between our own processes. */
export function dialStream<Out, In>(
  connections: Connections,
  method: MethodDefinition<Out, In>,
): Dialer<Out, In> {
  return {
    dial(address, handler) {
      const channel = new StreamChannel<Out, In>();
      const dialing = new Dialing({ address, method, connections, channel });
      channel.attach(dialing, handler);
      dialing.begin().catch((thrown) => channel.close(KeychainError.from(thrown).message));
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

/** Stands for the stream until the other end has answered. Meanwhile messages wait in the channel. */
class Dialing<Out, In> implements FrameHandler, MessageStream<Out> {
  readonly #options: DialOptions<Out, In>;
  readonly #timer: NodeJS.Timeout;
  readonly #forget: () => void;
  /** While TCP connects. */
  #connecting: Socket | undefined;
  /** The IP address that has taken the connection. */
  #ip: string | undefined;
  #opening: { readonly connection: FrameConnection; readonly peer: Peer } | undefined;
  #stream: FramedStream<Out, In> | undefined;

  constructor(options: DialOptions<Out, In>) {
    const { connections, channel } = options;
    this.#options = options;
    this.#forget = connections.hold(channel);
    // If this process was late itself, the answer may have come already: it is read first.
    const late = (): void => void (this.#stream ?? channel.close('no connection in time'));
    this.#timer = setTimeout(() => setImmediate(late), connectMs).unref();
  }

  hasRoom(): boolean {
    return false;
  }

  write(): void {}

  end(): void {
    clearTimeout(this.#timer);
    this.#forget();
    this.#connecting?.destroy();
    this.#opening?.connection.destroy();
  }

  async begin(): Promise<void> {
    const { address, method, connections, channel } = this.#options;
    if (channel.isClosed) return;
    const { handshake } = connections;
    const dialed = connections.dialedFor(address);
    this.#connecting = connect({ ...addressOf(dialed), lookup: lookupBy(connections.resolve) });
    const plain = await connected(this.#connecting);
    this.#connecting = undefined;
    this.#ip = plain.remoteAddress;
    const connector = connections.connectorFor(address);
    const socket = connector === undefined ? plain : await connector.secure(plain, dialed);
    const peer = peerOf(socket);
    const stranger = wrongAnswerer(peer, method.path);
    if (stranger !== undefined) channel.close(stranger.message);
    if (channel.isClosed) {
      socket.destroy();
      return;
    }
    const connection = new FrameConnection(socket, this, trustedFrameBytes);
    connection.socket.once('close', this.#forget);
    this.#opening = { connection, peer };
    const process = handshake && introductionOf(handshake.said);
    connection.send(
      frameKind.opening,
      StreamOpening.encode({ method: method.path, process }).finish(),
    );
  }

  frame(frame: Frame): void {
    if (this.#stream === undefined) this.#answered(frame);
    else this.#stream.arrived(frame, this.#options.channel);
  }

  holds(bytes: number): void {
    if (bytes > 0 && this.#stream !== undefined) this.#options.channel.arriving();
  }

  closed(closing: StreamClosing): void {
    clearTimeout(this.#timer);
    const { address, connections, channel } = this.#options;
    const error = closing.error && fromOperationError(closing.error);
    if (error !== undefined) connections.refusedBy(error, address, this.#ip);
    channel.ended(error?.message ?? closing.reason);
  }

  lost(why: string): void {
    clearTimeout(this.#timer);
    this.#options.channel.ended(why);
  }

  #answered({ kind, body }: Frame): void {
    clearTimeout(this.#timer);
    const { address, method, connections, channel } = this.#options;
    const opened = kind === frameKind.opened ? readOpened(body) : undefined;
    if (opened === undefined || this.#opening === undefined) {
      channel.close('the other process did not answer the opening of the stream');
      return;
    }
    const refusal = connections.handshake?.heard(
      saidIn(opened.process),
      address,
      this.#ip,
      channel,
    );
    if (refusal !== undefined) {
      channel.close(refusal instanceof TransportError ? refusal.why : refusal.message);
      return;
    }
    this.#stream = new FramedStream(this.#opening.connection, {
      encode: method.requestSerialize,
      decode: fromAnswerer(this.#opening.peer, method.path, method.responseDeserialize),
    });
    channel.attach(this.#stream);
  }
}

function readOpened(body: Buffer): StreamOpened | undefined {
  try {
    return StreamOpened.decode(body);
  } catch {
    return undefined;
  }
}
