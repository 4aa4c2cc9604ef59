import type { GuardOptions } from '../../rpc/guard.js';
import type { Route } from './route.js';
import type { PageRules } from './web-pages.js';

/** What a process offers at one address. */
export interface Endpoint
  extends Pick<GuardOptions, 'methods' | 'cluster' | 'operators' | 'unread'> {
  /** host:port; port 0: any free one. */
  readonly address: string;
  /** The flag that the address came from. */
  readonly flag: string;
  /** Clients of gRPC can't connect, and so turn to another server without a failed call. */
  readonly isHttp1Only?: true;
  /** Absent: there are no routes, and connections of HTTP/1.1 are closed. */
  readonly http?: HttpEndpoint;
}

export interface HttpEndpoint {
  readonly routes: readonly Route[];
  /** Web pages that may use the routes. Absent: the routes show no data, and any page may. */
  readonly pages?: PageRules;
  /** Bytes of the longest key that a path may hold. */
  readonly keyBytesMax?: number;
  /** Writes a line of the audit log. */
  audit?(entry: Readonly<Record<'verb' | 'user' | 'address' | 'reason', string>>): void;
}

export interface Listener {
  /** host:port where it listens. */
  readonly address: string;
  /** Sets the answer of grpc.health.v1. */
  serving(isServing: boolean): void;
  /** Takes no new calls, tells the callers of streams to move, and lets running unary calls finish. */
  close(): Promise<void>;
}
