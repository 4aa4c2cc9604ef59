import { isIP } from 'node:net';
import { type ChannelOptions, experimental, Metadata, status } from '@grpc/grpc-js';
import { addressOf } from '../../base/address.js';
import type { Resolve } from '../../rpc/address-book.js';

/* Lets grpc-js find a peer as the streams do. Its own resolver would look the name up again, and fail without the name server. */

/** No host has this name, so grpc-js cannot take a plain HOST:PORT for it. */
const scheme = 'keychaindb+peer';
/** grpc-js passes the options of a channel on to its resolver. */
const resolveOption = 'keychaindb.resolve';
/** grpc-js asks again after each answer whose addresses fail. */
const betweenLookupsMs = 1_000;

class PeerResolver implements experimental.Resolver {
  readonly #address: string;
  readonly #listener: experimental.ResolverListener;
  readonly #lookup: Resolve;
  /** The running lookup, and the pause after it. */
  #round: { isAskedAgain: boolean; timer?: NodeJS.Timeout } | undefined;

  constructor(
    target: experimental.GrpcUri,
    listener: experimental.ResolverListener,
    options: ChannelOptions,
  ) {
    this.#lookup = options[resolveOption];
    this.#address = target.path;
    this.#listener = listener;
  }

  static getDefaultAuthority(target: experimental.GrpcUri): string {
    return target.path;
  }

  updateResolution(): void {
    if (this.#round === undefined) void this.#resolve();
    else this.#round.isAskedAgain = true;
  }

  /** An idle channel calls this too, and uses the resolver again later. */
  destroy(): void {
    clearTimeout(this.#round?.timer);
    this.#round = undefined;
  }

  async #resolve(): Promise<void> {
    this.#round = { isAskedAgain: false };
    const round = this.#round;
    const endpoints = await endpointsOf(this.#address, this.#lookup);
    if (this.#round !== round) return;
    round.timer = setTimeout(() => {
      this.#round = undefined;
      if (round.isAskedAgain) this.updateResolution();
    }, betweenLookupsMs).unref();
    this.#listener(endpoints, {}, null, '');
  }
}

async function endpointsOf(
  peer: string,
  resolve: Resolve,
): Promise<experimental.StatusOr<experimental.Endpoint[]>> {
  const { host, port } = addressOf(peer);
  try {
    const found = await resolve(host);
    const value = found.map((ip) => ({ addresses: [{ host: ip, port }] }));
    return { ok: true, value };
  } catch (error) {
    const details = `${host} does not resolve: ${(error as Error).message}`;
    return { ok: false, error: { code: status.UNAVAILABLE, details, metadata: new Metadata() } };
  }
}

/** The target and the options of a gRPC client that dials a peer. @param address host:port */
export function peerTarget(
  address: string,
  resolve: Resolve,
): { readonly target: string; readonly options: ChannelOptions } {
  if (isIP(addressOf(address).host) !== 0) return { target: address, options: {} };
  experimental.registerResolver(scheme, PeerResolver);
  return { target: `${scheme}:${address}`, options: { [resolveOption]: resolve } };
}
