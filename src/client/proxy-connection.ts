import { type ChannelCredentials, connectivityState } from '@grpc/grpc-js';
import type { Cancel, Clock } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import {
  KVClient,
  KVService,
  type SessionRequest,
  type SessionResponse,
  type WatchRequest,
  type WatchResponse,
} from '../gen/keychaindb/v1/kv.js';
import { openBidi, StreamConnection } from '../net/dial/connections.js';
import { clientOptions, isReady, newConnection } from '../net/dial/grpc-call.js';
import { credentialsOf } from '../net/tls/grpc-credentials.js';
import type { SecureConnector } from '../net/tls/secure-connector.js';
import type { Channel, ChannelHandler } from '../wire/channel.js';
import type { Connection } from './endpoint.js';

/** The connection to one proxy over gRPC. */
export class ProxyConnection implements Connection {
  readonly #address: string;
  readonly #clock: Clock;
  readonly #connector: SecureConnector | undefined;
  readonly #credentials: ChannelCredentials;
  #calls: KVClient;

  /** @param connector undefined: connect without TLS */
  constructor(address: string, clock: Clock, connector: SecureConnector | undefined) {
    this.#address = address;
    this.#clock = clock;
    this.#connector = connector;
    this.#credentials = credentialsOf(connector);
    this.#calls = new KVClient(address, this.#credentials, clientOptions);
  }

  get trouble(): KeychainError | undefined {
    return this.#connector?.troubleAt(this.#address);
  }

  /** For unary calls. Another client after each `replace`. */
  get calls(): KVClient {
    return this.#calls;
  }

  get isReady(): boolean {
    return this.#calls.getChannel().getConnectivityState(false) === connectivityState.READY;
  }

  ready(timeoutMs: number): Promise<boolean> {
    return isReady(this.#calls, new Date(this.#clock.wall() + timeoutMs));
  }

  dial(handler: ChannelHandler<SessionResponse>): Channel<SessionRequest> {
    const connection = new StreamConnection(this.#calls);
    return openBidi(connection, KVService.session, handler, this.#address);
  }

  watch(handler: ChannelHandler<WatchResponse>): Channel<WatchRequest> {
    const connection = new StreamConnection(this.#calls);
    return openBidi(connection, KVService.watch, handler, this.#address);
  }

  /** Asks on a separate stream, where no large message delays the answer. */
  ask(heard: () => void): Cancel {
    const channel = this.dial({ message: heard, closed: heard });
    channel.send({ operations: [], cancelled: [] });
    return () => channel.close('the question is over');
  }

  replace(): void {
    // Open streams of the old connection stay open.
    this.#calls.close();
    this.#calls = new KVClient(this.#address, this.#credentials, {
      ...clientOptions,
      ...newConnection,
    });
  }

  close(): void {
    this.#calls.close();
  }
}
