import { assert } from '../../base/assert.js';
import { KeychainError } from '../../base/errors.js';
import type { ProbeAddresses, ServerConfig, WitnessConfig } from '../config.js';
import type { ServerList } from './founding.js';

/** What the flags of a process ask for. */
export interface Intent {
  readonly id: string;
  /** host:port at which the others reach this process. The inspection replaces a default by the stored address (S2). */
  address: string;
  /** host:port on which it listens for them. */
  readonly listen: string;
  /** The address for clients, where a server answers health checks while it waits. */
  readonly probes: ProbeAddresses | undefined;
  /** It runs a coordinator, and a node unless it is a witness. */
  readonly isServer: boolean;
  readonly witness: WitnessConfig | undefined;
  /** The list of a server, or the founders of a separate coordinator. */
  readonly servers: ServerList;
  /** The first coordinators of a group of separate ones. A majority of them founds the cluster. */
  readonly founders: ServerList | undefined;
  /** host:port of all processes that the flags name. */
  readonly named: readonly string[];
  readonly wantsSpare: boolean;
}

/** Throws BAD_REQUEST unless a separate coordinator is told in one way how to find its cluster. */
export function intentOf({
  id,
  peers,
  coordinator,
  node,
  proxy,
  witness,
  coordinators = [],
}: ServerConfig): Intent {
  const { cluster, initialCluster, join } = coordinator ?? {};
  const isServer = coordinator !== undefined && (node ?? witness) !== undefined;
  assert(!witness || (!node && !proxy), 'a witness has only a list and a vote');
  assert(isServer === (cluster !== undefined), 'a server has a list, and no other process has');
  if (coordinator && !isServer && (initialCluster === undefined) === (join === undefined)) {
    const message =
      'one of --initial-cluster (the first coordinators) and --join (one more) is wanted';
    throw new KeychainError('BAD_REQUEST', message);
  }
  const servers = cluster?.servers ?? initialCluster ?? new Map<string, string>();
  return {
    id,
    address: peers?.advertise ?? peers?.listen ?? '',
    listen: peers?.listen ?? '',
    probes: proxy ?? witness?.probes,
    isServer,
    witness,
    servers,
    founders: initialCluster,
    named: coordinator === undefined ? coordinators : [...servers.values(), ...(join ?? [])],
    wantsSpare: node?.spare ?? false,
  };
}
