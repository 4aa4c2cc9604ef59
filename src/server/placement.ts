import { addressOf, isLoopback, isWildcard } from '../base/address.js';
import { KeychainError } from '../base/errors.js';
import type { ClusterList, PeersConfig } from './config.js';

/* S1, S2: the one place that knows how the flags of a server spell its cluster and its address. Pure. */

type List = ReadonlyMap<string, string>;

export interface ListFlags {
  readonly id: string;
  readonly peerListen: string;
  readonly advertise?: string | undefined;
  readonly cluster?: List | undefined;
  readonly initialCluster?: List | undefined;
  readonly initialClusterState?: 'new' | 'existing' | undefined;
}

export interface Placement {
  readonly cluster: ClusterList;
  readonly peers: PeersConfig & { readonly advertise: string };
}

/** Throws BAD_REQUEST. */
export function placementOf(flags: ListFlags): Placement {
  const { id, peerListen: listen, advertise, initialClusterState } = flags;
  const list = listIn(flags);
  const mayFound = initialClusterState !== 'existing';
  if (advertise !== undefined && isWildcard(advertise) && list !== undefined) {
    const message = `${advertise} is no address that others can dial: name another one in its place`;
    throw new KeychainError('BAD_REQUEST', message, { flag: '--advertise' });
  }
  // Without a list, --peer-listen alone does not move a server.
  const named = [advertise, list?.get(id), list && listen].find((at) => at && !isWildcard(at));
  const local = isWildcard(listen) ? `localhost:${addressOf(listen).port}` : listen;
  const peers = { listen, advertise: named ?? local, isDefault: named === undefined };
  if (list !== undefined && named === undefined) {
    const message = `--peer-listen ${listen} needs --advertise HOST:PORT, the address that others dial`;
    throw new KeychainError('BAD_REQUEST', message, { flag: '--advertise' });
  }
  if (list !== undefined) return { peers, cluster: { servers: list, mayFound } };
  const isPrivate =
    isLoopback(addressOf(listen).host) && isLoopback(addressOf(peers.advertise).host);
  return { peers, cluster: { servers: new Map([[id, peers.advertise]]), mayFound, isPrivate } };
}

/** Undefined: the flags name no server that could be dialled. */
function listIn({ id, cluster, initialCluster }: ListFlags): List | undefined {
  const flag = cluster === undefined ? '--initial-cluster' : '--cluster';
  const refusal = (message: string): KeychainError =>
    new KeychainError('BAD_REQUEST', message, { flag });
  if (cluster !== undefined && initialCluster !== undefined)
    throw refusal("--initial-cluster is etcd's name for --cluster: leave one of them out");
  const list = cluster ?? initialCluster;
  const isUndialable = (address: string): boolean =>
    isWildcard(address) || addressOf(address).port === 0;
  // etcd takes such an address for a lone server, which nobody dials.
  const lone = initialCluster?.size === 1 ? initialCluster.get(id) : undefined;
  if (lone !== undefined && isUndialable(lone)) return undefined;
  const seen = new Set<string>();
  for (const [named, address] of list ?? []) {
    if (isUndialable(address))
      throw refusal(`${flag}: nobody can dial ${named} at ${address}: name its host and port`);
    if (seen.has(address))
      throw refusal(`${flag} names ${address} twice: each server needs an address of its own`);
    seen.add(address);
  }
  return list;
}
