import type { ChannelOptions } from '@grpc/grpc-js';
import type { ClusterKey } from '../../base/cluster-key.js';
import type { KeychainError } from '../../base/errors.js';
import type { Resolve } from '../../rpc/address-book.js';
import type { Handshake } from '../../rpc/handshake.js';
import type { KeyRing } from '../../rpc/key-ring.js';
import type { Channel } from '../../rpc/streams/channel.js';
import { keyedConnector } from '../tls/keyed.js';
import type { Connector, SecureConnector } from '../tls/secure-connector.js';
import { peerTarget } from './grpc-resolver.js';
import { presentAddresses } from './shared-lookup.js';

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
  readonly #keys: KeyRing | undefined;
  readonly #held = new Set<() => void>();
  readonly #dialed = new Map<string, string>();
  #closed = false;

  constructor(handshake?: Handshake, connector?: SecureConnector, keys?: KeyRing) {
    this.handshake = handshake;
    this.connector = connector;
    this.#keys = keys;
  }

  /** Undefined: the next connection to this address has no cluster key. */
  keyFor(address: string): ClusterKey | undefined {
    return this.#keys?.keyFor(address);
  }

  /** Undefined: the next connection to this address has no TLS. */
  connectorFor(address: string): Connector | undefined {
    const key = this.keyFor(address);
    if (key === undefined) return this.connector;
    return keyedConnector(key, () => this.#keys?.missed$.next({ address }), this.connector);
  }

  /** Notes the error with which a peer has refused this process. Returns whether the connection is of no more use. */
  refusedBy(error: KeychainError, address: string, ip?: string): boolean {
    const isStranger = this.handshake?.refusedBy(error, address, ip) === true;
    return this.#keys?.refusedBy(error, address) === true || isStranger;
  }

  reach(address: string, dialed: string): void {
    this.#dialed.set(address, dialed);
  }

  /** host:port at which this process reaches an address. */
  dialedFor(address: string): string {
    return this.#dialed.get(address) ?? address;
  }

  /** The IP addresses at which to dial a name. */
  readonly resolve: Resolve = (name) =>
    this.handshake?.peers.lookup(name, presentAddresses) ?? presentAddresses(name);

  /** How grpc-js reaches an address. A client leaves names to the resolver of grpc-js. */
  targetFor(address: string): { readonly target: string; readonly options: ChannelOptions } {
    const dialed = this.dialedFor(address);
    return this.handshake === undefined
      ? { target: dialed, options: {} }
      : peerTarget(dialed, this.resolve);
  }

  get isClosed(): boolean {
    return this.#closed;
  }

  /** Closes the channel when the process shuts down, or at once if it does already. Returns a function that forgets the channel. */
  hold(channel: Pick<Channel<never>, 'close'>): () => void {
    if (this.#closed) channel.close('the process is shutting down');
    // A channel is held twice while another transport takes it over.
    const end = (): void => channel.close('this process is shutting down');
    this.#held.add(end);
    return () => this.#held.delete(end);
  }

  close(): void {
    this.#closed = true;
    for (const end of this.#held) end();
    this.#held.clear();
  }
}
