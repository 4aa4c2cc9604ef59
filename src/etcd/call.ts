import type { Cancel } from '../base/clock.js';
import type { OperationLimits } from '../data/limits.js';
import type { RequestOf, ResponseOf, Verb } from '../data/operation.js';
import type { ResponseHeader } from '../gen/etcdserverpb/header.js';
import type { View } from '../gen/keychaindb/v1/coordinator.js';

/** One call of a client, as the translations need it. */
export interface Call {
  /**
   * Runs one of our operations. Rejects with KeychainError.
   * @param withinMs at most this much of the time that the call has left
   */
  run<V extends Verb>(verb: V, request: RequestOf<V>, withinMs?: number): Promise<ResponseOf<V>>;
  /** The header of an answer. @param revision of the data */
  header(revision: number): ResponseHeader;
  readonly server: AskedServer;
  /** The chain is unlikely to answer, so a call that can do without it waits only briefly. */
  readonly isStalled: boolean;
  readonly limits: OperationLimits;
  /** Calls the listener if the client goes away before it has an answer. Returns a function that forgets the listener. */
  whenGone(listener: () => void): Cancel;
  /** Another call of the same client, which may outlast this one. @param leftMs as in CallPlace */
  renewed(leftMs?: number): Call;
  /** Of the user; undefined: none has logged in. */
  readonly token: string | undefined;
}

/** The process that a client has asked. */
export interface AskedServer {
  readonly name: string;
  /** host:port at which the client reaches it. */
  readonly address: string;
  /** The client has connected with TLS. */
  readonly hasTls?: boolean | undefined;
  readonly view: View | undefined;
}
