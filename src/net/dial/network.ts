import { isIP } from 'node:net';
import { Client, connectivityState, type Metadata, type ServiceError } from '@grpc/grpc-js';
import { addressOf } from '../../base/address.js';
import type { KeychainError } from '../../base/errors.js';
import { type Handshake, versionHeader } from '../../rpc/handshake.js';
import type { Definition } from '../../rpc/method.js';
import { type CallOptions, type Network, TransportError } from '../../rpc/network.js';
import { ruleFor } from '../../rpc/rules.js';
import { connectMs, type Dialer } from '../../rpc/streams/channel.js';
import { credentialsOf } from '../tls/grpc-credentials.js';
import type { SecureConnector } from '../tls/secure-connector.js';
import { Connections } from './connections.js';
import { dialStream } from './framed-dialer.js';
import {
  clientOptions,
  failureOf,
  headersIn,
  isReady,
  metadataOf,
  newConnection,
} from './grpc-call.js';
import { tcpProber } from './probe.js';

/** The connection for the unary calls to one address. */
interface Kept {
  /** The cluster key with which it is made. */
  readonly secret: string | undefined;
  readonly client: Client;
  /** Milliseconds since 1970 at which it began to connect; undefined while it is known to be connected. */
  connectingSince: number | undefined;
}

/** The network of sockets. Unary calls to one address share one connection, which is kept until it fails. */
export class SocketNetwork implements Network {
  readonly streams: Connections;
  readonly probe = tcpProber.probe;
  readonly #kept = new Map<string, Kept>();
  /** For the calls that need no cluster key. A stranger can choose their address, so their answers must not make this process fetch one. */
  readonly #keyless: SocketNetwork | undefined;

  /** @param handshake of a process of the cluster; a client has none */
  constructor(handshake?: Handshake, connector?: SecureConnector, usesKey = true) {
    const keys = usesKey ? handshake?.keys : undefined;
    this.streams = new Connections(handshake, connector, keys);
    this.#keyless = keys && new SocketNetwork(handshake, connector, false);
  }

  /** Connections to `address` are made to `dialed` from now on: a machine may not reach its own address from inside. */
  reach(address: string, dialed: string): void {
    this.streams.reach(address, dialed);
    this.#keyless?.reach(address, dialed);
  }

  dialer<Request, Response>(method: Definition<Request, Response>): Dialer<Request, Response> {
    return dialStream(this.streams, method);
  }

  async call<Request, Response>(
    address: string,
    method: Definition<Request, Response>,
    request: Request,
    options: CallOptions,
  ): Promise<Response> {
    const { path, requestSerialize, responseDeserialize } = method;
    if (this.#keyless !== undefined && ruleFor(path)?.isKeyless)
      return this.#keyless.call(address, method, request, options);
    const { timeoutMs, headers } = options;
    const deadline = new Date(Date.now() + timeoutMs);
    const kept = await this.#connected(address, deadline);
    // Another call may have dropped the connection meanwhile: a closed channel throws.
    if (this.#kept.get(address) !== kept) throw new TransportError(address, 'no connection', false);
    const { handshake } = this.streams;
    const metadata = metadataOf({ ...headers, ...handshake?.headers });
    return new Promise((resolve, reject) => {
      let answered: Metadata | undefined;
      const done = (error: ServiceError | null, response?: Response): void => {
        // The error of a process may come without headers, and then carries their fields itself.
        const headers = error?.metadata?.get(versionHeader).length ? error.metadata : answered;
        const refusal = headers && this.#refusalOf(address, kept, headers);
        // Such an answer does not say who gave it, so the connection may have gone astray.
        if (ruleFor(path)?.crossesClusters) this.#drop(address, kept);
        if (refusal !== undefined) reject(refusal);
        else if (error === null) resolve(response as Response);
        else reject(this.#failure(address, kept, error));
      };
      kept.client
        .makeUnaryRequest(
          path,
          requestSerialize,
          responseDeserialize,
          request,
          metadata,
          { deadline },
          done,
        )
        .on('metadata', (headers: Metadata) => {
          answered = headers;
        });
    });
  }

  close(): void {
    this.#keyless?.close();
    this.streams.close();
    for (const [address, kept] of this.#kept) this.#drop(address, kept);
  }

  /** Rejects if there is no connection in time: a call that never began was certainly not applied. */
  async #connected(address: string, deadline: Date): Promise<Kept> {
    const { connector, handshake } = this.streams;
    const dialed = this.streams.dialedFor(address);
    // The other end would refuse the first call on a connection from before the cluster closed.
    const former = this.#kept.get(address);
    if (former !== undefined && former.secret !== this.streams.keyFor(address)?.secret)
      this.#drop(address, former);
    // grpc-js would not tell that the name is the cause.
    const isNew = handshake !== undefined && !this.#kept.has(address);
    if (isNew && isIP(addressOf(dialed).host) === 0 && !(await this.#resolves(dialed, deadline)))
      throw new TransportError(address, 'its name does not resolve', false);
    if (this.streams.isClosed)
      throw new TransportError(address, 'this process is shutting down', false);
    const { target, options } = this.streams.targetFor(address);
    const kept = this.#kept.get(address) ?? {
      secret: this.streams.keyFor(address)?.secret,
      client: new Client(target, credentialsOf(this.streams.connectorFor(address)), {
        ...clientOptions,
        ...newConnection,
        ...options,
      }),
      connectingSince: undefined,
    };
    this.#kept.set(address, kept);
    const since = kept.connectingSince ?? Date.now();
    kept.connectingSince = since;
    if (await isReady(kept.client, deadline)) {
      kept.connectingSince = undefined;
      return kept;
    }
    // grpc-js and the kernel would pause longer and longer between their attempts. The next call tries at once.
    const state = kept.client.getChannel().getConnectivityState(false);
    if (state !== connectivityState.CONNECTING || Date.now() - since > connectMs)
      this.#drop(address, kept);
    throw connector?.troubleAt(dialed) ?? new TransportError(address, 'no connection', false);
  }

  #resolves(address: string, deadline: Date): Promise<boolean> {
    return new Promise((resolve) => {
      const timer = setTimeout(() => resolve(false), deadline.getTime() - Date.now());
      void this.streams
        .resolve(addressOf(address).host)
        .then(
          () => resolve(true),
          () => resolve(false),
        )
        .finally(() => clearTimeout(timer));
    });
  }

  /** Why the answer of this process does not count. The next call then looks the name up again. */
  #refusalOf(address: string, kept: Kept, headers: Metadata): KeychainError | undefined {
    const refusal = this.streams.handshake?.meet(headersIn(headers), address);
    if (refusal !== undefined) this.#drop(address, kept);
    return refusal;
  }

  #failure(address: string, kept: Kept, error: ServiceError): KeychainError {
    const failure = failureOf(error);
    if (failure.type === 'refused') {
      if (this.streams.refusedBy(failure.error, address)) this.#drop(address, kept);
      return failure.error;
    }
    // The connection may be open and dead.
    if (failure.type === 'timedOut') this.#drop(address, kept);
    return new TransportError(address, error.message, true);
  }

  /** Calls that are under way on the connection go on. */
  #drop(address: string, kept: Kept): void {
    if (this.#kept.get(address) !== kept) return;
    this.#kept.delete(address);
    kept.client.close();
  }
}
