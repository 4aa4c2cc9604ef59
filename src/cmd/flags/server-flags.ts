import type { CoordinatorFlags } from './coordinator-flags.js';
import type { NodeFlags } from './node-flags.js';

/** The flags of a server are those of its roles, with two addresses: one for clients, one for the other servers. */
export interface ServerFlags
  extends Omit<NodeFlags, 'coordinators' | 'join'>,
    Omit<CoordinatorFlags, 'advertise'> {
  /** host:port for clients over gRPC. */
  readonly listen: string;
  /** host:port for the other servers. */
  readonly peerListen: string;
  /** host:port at which the other servers reach this one, if not at `peerListen`. */
  readonly advertise?: string;
  /** The URLs that etcd's member list names for this server. */
  readonly advertiseClientUrls?: readonly string[];
  /** The id of a server with a lost disk: this server takes its place. */
  readonly replace?: string;
  /** Processes that serve the clients; 1: the process of the server does. */
  readonly workers?: number;
  readonly cors?: readonly string[];
  readonly hostWhitelist?: readonly string[];
}
