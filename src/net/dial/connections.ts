import {
  Client,
  type ClientReadableStream,
  connectivityState,
  type Metadata,
  type MethodDefinition,
  type ServiceError,
} from '@grpc/grpc-js';
import { messageBytesMax } from '../../base/limits.js';
import type { Handshake } from '../../rpc/handshake.js';
import { type Channel, type ChannelHandler, connectMs, type Dialer } from '../../wire/channel.js';
import { StreamChannel } from '../../wire/stream-channel.js';
import { fromServiceError } from '../grpc/errors.js';
import { credentialsOf } from '../tls/grpc-credentials.js';
import type { SecureConnector } from '../tls/secure-connector.js';
import { headersIn, metadataOf } from './grpc-call.js';

/** Options of every connection between our own processes. Our processes repeat lost messages themselves, and soon. */
export const connectionOptions = {
  'grpc.max_receive_message_length': messageBytesMax,
  'grpc.max_send_message_length': messageBytesMax,
  'grpc.initial_reconnect_backoff_ms': 50,
  'grpc.min_reconnect_backoff_ms': 50,
  'grpc.max_reconnect_backoff_ms': 500,
  'grpc.enable_retries': 0,
  // A name may have a new address after a restart: grpc-js would look it up again after 30 s.
  'grpc.dns_min_time_between_resolutions_ms': 1_000,
  'grpc.enable_channelz': 0,
  'grpc.service_config_disable_resolution': 1,
  // If a peer's machine is gone, no reset arrives: keepalive ends the peer's streams.
  'grpc.keepalive_time_ms': 10_000,
  'grpc.keepalive_timeout_ms': 5_000,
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
  readonly #streaming = new Set<Client>();
  /**
   * Connections that have not reached their address, by address and method. The next stream takes them over, so that gRPC
   * paces the attempts.
   */
  readonly #unreached = new Map<string, Client>();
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

  /** A connection for one stream. Undefined: the process is shutting down. */
  forStream(address: string, path: string): StreamConnection | undefined {
    if (this.#closed) return undefined;
    const name = address + path;
    const client = this.#unreached.get(name) ?? newClient(this.dialedFor(address), this.connector);
    this.#unreached.delete(name);
    this.#streaming.add(client);
    return new StreamConnection(client, (isUnreached) => {
      if (!this.#streaming.delete(client)) return;
      if (isUnreached && !this.#unreached.has(name)) this.#unreached.set(name, client);
      else client.close();
    });
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Remembers how to end a stream that has no gRPC connection. Returns a function that forgets the stream. */
  hold(end: () => void): () => void {
    this.#held.add(end);
    return () => this.#held.delete(end);
  }

  close(): void {
    this.#closed = true;
    for (const end of this.#held) end();
    this.#held.clear();
    const clients = [...this.#streaming, ...this.#unreached.values()];
    for (const client of clients) client.close();
    this.#streaming.clear();
    this.#unreached.clear();
  }
}

function newClient(address: string, connector: SecureConnector | undefined): Client {
  return new Client(address, credentialsOf(connector), {
    ...connectionOptions,
    // Otherwise grpc-js gives two clients of one address the same connection.
    'grpc.use_local_subchannel_pool': 1,
  });
}

/** The connection of one stream, from when it is dialed until it is over. */
export class StreamConnection {
  readonly client: Client;
  readonly #release: (isUnreached: boolean) => void;
  #isUnreached = true;

  /** @param release `isUnreached`: the address was not reached, and the next stream goes on trying with this connection */
  constructor(client: Client, release: (isUnreached: boolean) => void = () => undefined) {
    this.client = client;
    this.#release = release;
  }

  /** The other end has answered, or this one gives the stream up: the next one gets another connection. */
  used(): void {
    this.#isUnreached = false;
  }

  /** @param late called if there is no connection in time */
  watch(call: ClientReadableStream<unknown>, late: () => void): void {
    const timer = setTimeout(() => {
      const state = this.client.getChannel().getConnectivityState(false);
      if (this.#isUnreached && state !== connectivityState.READY) late();
    }, connectMs);
    timer.unref();
    call.on('metadata', () => this.used());
    call.on('data', () => this.used());
    call.on('status', () => {
      clearTimeout(timer);
      this.over();
    });
  }

  over(): void {
    this.#release(this.#isUnreached);
  }
}

/** Dials over gRPC. */
export interface GrpcDialer<Out, In> extends Dialer<Out, In> {
  /** @param channel a channel that the owner has already, and that has carried nothing */
  dial(
    address: string,
    handler: ChannelHandler<In>,
    channel?: StreamChannel<Out, In>,
  ): Channel<Out>;
}

/** Dials a bidirectional method. */
export function dialBidi<Out, In>(
  connections: Connections,
  method: MethodDefinition<Out, In>,
): GrpcDialer<Out, In> {
  return {
    dial(address, handler, channel = new StreamChannel<Out, In>()) {
      const connection = connections.forStream(address, method.path);
      if (connection === undefined) return refused(channel, handler);
      return openBidi(connection, method, handler, address, connections.handshake, channel);
    },
  };
}

/** A channel on a new call of a bidirectional method. A client has no handshake. */
export function openBidi<Out, In>(
  connection: StreamConnection,
  method: MethodDefinition<Out, In>,
  handler: ChannelHandler<In>,
  address: string,
  handshake?: Handshake,
  channel = new StreamChannel<Out, In>(),
): Channel<Out> {
  const call = connection.client.makeBidiStreamRequest(
    method.path,
    method.requestSerialize,
    method.responseDeserialize,
    metadataOf(handshake?.headers),
  );
  listen(call, channel, address, handshake);
  connection.watch(call, () => channel.close('no connection in time'));
  channel.attach(
    {
      hasRoom: isIdle,
      write: (message, taken) => {
        call.write(message, taken);
      },
      end: () => {
        connection.used();
        call.end();
        call.cancel();
      },
    },
    handler,
  );
  return channel;
}

/** Dials a method that answers one request with a stream: the first message sent is the request. */
export function dialServerStream<Out, In>(
  connections: Connections,
  method: MethodDefinition<Out, In>,
): GrpcDialer<Out, In> {
  return {
    dial(address, handler, channel = new StreamChannel<Out, In>()) {
      const connection = connections.forStream(address, method.path);
      if (connection === undefined) return refused(channel, handler);
      let call: ClientReadableStream<In> | undefined;
      channel.attach(
        {
          hasRoom: isIdle,
          write: (message, taken) => {
            if (call !== undefined) return;
            call = connection.client.makeServerStreamRequest(
              method.path,
              method.requestSerialize,
              method.responseDeserialize,
              message,
              metadataOf(connections.handshake?.headers),
            );
            listen(call, channel, address, connections.handshake);
            connection.watch(call, () => channel.close('no connection in time'));
            taken();
          },
          end: () => {
            connection.used();
            if (call === undefined) connection.over();
            else call.cancel();
          },
        },
        handler,
      );
      return channel;
    },
  };
}

/** One message is in grpc-js at a time: grpc-js itself would buffer without bound. */
function isIdle(underway: number): boolean {
  return underway === 0;
}

function refused<Out, In>(
  channel: StreamChannel<Out, In>,
  handler: ChannelHandler<In>,
): Channel<Out> {
  channel.attach({ hasRoom: isIdle, write: () => undefined, end: () => undefined }, handler);
  channel.ended('the process is shutting down');
  return channel;
}

function listen<Out, In>(
  call: ClientReadableStream<In>,
  channel: StreamChannel<Out, In>,
  address: string,
  handshake: Handshake | undefined,
): void {
  // Metadata comes before the first message.
  call.on('metadata', (metadata: Metadata) => {
    const refusal = handshake?.meet(headersIn(metadata), address);
    if (refusal !== undefined) channel.close(refusal.message);
  });
  call.on('data', (message: In) => channel.arrived(message));
  call.on('error', (error: ServiceError) => {
    const refusal = fromServiceError(error);
    if (refusal !== undefined) handshake?.refusedBy(refusal, address);
    channel.ended(error.message, refusal);
  });
  call.on('end', () => channel.close('ended by the server'));
}
