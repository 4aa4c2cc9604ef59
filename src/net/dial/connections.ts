import {
  Client,
  connectivityState,
  type Metadata,
  type MethodDefinition,
  type ServiceError,
} from '@grpc/grpc-js';
import type { Handshake } from '../../rpc/handshake.js';
import { type Channel, type ChannelHandler, connectMs } from '../../wire/channel.js';
import { type MessageStream, StreamChannel } from '../../wire/stream-channel.js';
import { fromServiceError } from '../grpc/errors.js';
import { credentialsOf } from '../tls/grpc-credentials.js';
import type { SecureConnector } from '../tls/secure-connector.js';
import { clientOptions, headersIn, metadataOf, newConnection } from './grpc-call.js';

/** Options of a stream over gRPC between our own processes. They repeat lost messages themselves, and soon. */
const streamOptions = {
  ...clientOptions,
  ...newConnection,
  'grpc.enable_channelz': 0,
  'grpc.service_config_disable_resolution': 1,
} as const;

/**
 * The connections of the streams of one process. Every stream has its own:
 * bulk data on one stream delays no other, and a stream that is dialed again never gets a connection that may
 * be open and dead.
 */
export class Connections {
  /** Introduces this process to its peers; undefined for a client. */
  readonly handshake: Handshake | undefined;
  /** Undefined: the connections have no TLS. */
  readonly connector: SecureConnector | undefined;
  readonly #held = new Set<() => void>();
  readonly #dialed = new Map<string, string>();
  #closed = false;

  constructor(handshake?: Handshake, connector?: SecureConnector) {
    this.handshake = handshake;
    this.connector = connector;
  }

  /** Connections to `address` are made to `dialed` from now on: a machine may not reach its own address from inside. */
  reach(address: string, dialed: string): void {
    this.#dialed.set(address, dialed);
  }

  /** host:port at which this process reaches an address. */
  dialedFor(address: string): string {
    return this.#dialed.get(address) ?? address;
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Remembers how to end a stream. Returns a function that forgets the stream. */
  hold(end: () => void): () => void {
    this.#held.add(end);
    return () => this.#held.delete(end);
  }

  close(): void {
    this.#closed = true;
    for (const end of this.#held) end();
    this.#held.clear();
  }
}

/** Dials over gRPC. Its `dial` also takes a channel that the owner has already, and that has carried nothing. */
export function dialGrpc<Out, In>(connections: Connections, method: MethodDefinition<Out, In>) {
  return {
    dial(
      address: string,
      handler: ChannelHandler<In>,
      channel = new StreamChannel<Out, In>(),
    ): Channel<Out> {
      const { handshake, connector, isClosed } = connections;
      if (isClosed) {
        channel.attach(
          { hasRoom: () => false, write: () => undefined, end: () => undefined },
          handler,
        );
        channel.ended('the process is shutting down');
        return channel;
      }
      const client = new Client(
        connections.dialedFor(address),
        credentialsOf(connector),
        streamOptions,
      );
      const forget = connections.hold(() => channel.close('this process is shutting down'));
      const over = (): void => {
        forget();
        client.close();
      };
      return openGrpc(client, method, handler, address, { handshake, channel, over });
    },
  };
}

/** What only a stream between our own processes has. */
interface OfProcess<Out, In> {
  readonly handshake?: Handshake | undefined;
  readonly channel?: StreamChannel<Out, In>;
  /** The call has ended. */
  over?(): void;
}

/** A channel on a new call. If the method takes one request, that is the first message sent. */
export function openGrpc<Out, In>(
  client: Client,
  { path, requestStream, requestSerialize, responseDeserialize }: MethodDefinition<Out, In>,
  handler: ChannelHandler<In>,
  address: string,
  { handshake, channel = new StreamChannel(), over }: OfProcess<Out, In> = {},
): Channel<Out> {
  const metadata = metadataOf(handshake?.headers);
  const call = client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize, metadata);
  const timer = setTimeout(() => {
    const state = client.getChannel().getConnectivityState(false);
    if (state !== connectivityState.READY) channel.close('no connection in time');
  }, connectMs).unref();
  // Metadata comes before the first message.
  call.on('metadata', (answered: Metadata) => {
    clearTimeout(timer);
    const refusal = handshake?.meet(headersIn(answered), address);
    if (refusal !== undefined) channel.close(refusal.message);
  });
  call.on('data', (message: In) => channel.arrived(message));
  call.on('error', (error: ServiceError) => {
    const refusal = fromServiceError(error);
    if (refusal !== undefined) handshake?.refusedBy(refusal, address);
    channel.ended(error.message, refusal);
  });
  call.on('end', () => channel.close('ended by the server'));
  call.on('status', () => {
    clearTimeout(timer);
    over?.();
  });
  const stream: MessageStream<Out> = {
    // One message is in grpc-js at a time: grpc-js itself would buffer without bound.
    hasRoom: (underway) => underway === 0,
    write: (message, taken) => {
      if (call.writableEnded) return;
      call.write(message, taken);
      if (!requestStream) call.end();
    },
    end: () => call.end().cancel(),
  };
  channel.attach(stream, handler);
  return channel;
}
