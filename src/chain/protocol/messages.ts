import type { Reason } from '../../base/errors.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import type { Claim } from '../../model/auth/claim.js';
import type { StoredKeys } from '../../model/operations/key-state.js';
import type { AskedWrite, LeaseRead } from '../../model/operations/operation.js';
import type { Results } from '../../model/operations/results.js';

/* The requests that the shell hands to the core. They never leave the process: messages on the wire are generated from proto/. */

/** Correlates an answer with its request; made by the shell, opaque to the core. */
export type Token = number;

/** A request of a client. */
interface ClientRequest {
  readonly token: Token;
  /** Monotonic milliseconds after which nobody waits for the answer. */
  readonly deadline: number;
  /** Undefined: when the request came, the cluster needed no users. */
  readonly claim?: Claim | undefined;
}

export interface WriteRequest extends ClientRequest {
  readonly asked: AskedWrite;
  /** If the decision lacks a value, the core drops the write: the shell loads the value, and hands the write over again. */
  readonly stored: StoredKeys;
  readonly request: RequestId;
  /** As in `Envelope`. It takes no part in any decision (A1). */
  readonly author?: Uint8Array | undefined;
  /** 25 bytes or empty. */
  readonly trace: Uint8Array;
  /** When the write came to this node, for traces. */
  readonly arrivedAt?: number;
  /** The proxy holds the result until its own node has committed the entry (R15). */
  readonly acceptsStaged?: boolean | undefined;
}

export interface ReadRequest extends ClientRequest {
  /** The name of the one key that is read (`toMapKey`); undefined: the read needs a whole state (R20). */
  readonly key?: string | undefined;
  /** 0: the newest one. */
  readonly revision: number;
  /** The state may lie before the beginning of history, as long as this node has it. */
  readonly isHeld?: boolean | undefined;
  /** Answer from the committed state of this node, however old. */
  readonly isLocal?: boolean;
  /** The answer names the newest revision of the data (R21). */
  readonly withRevision?: boolean;
  /** The answer has keys, not only users or the revision. */
  readonly showsKeys?: boolean;
  /** Of a strong read that came to a replica (R33). */
  readonly ticket?: number | undefined;
}

/** A read of leases, which only the head answers (R25). */
export interface LeaseRequest extends ClientRequest {
  readonly read: LeaseRead;
}

export interface Refusal {
  readonly reason: Reason;
  readonly message: string;
}

/** A write that needs more than its outcome for the answer. */
export interface Evaluated {
  readonly asked: AskedWrite;
  /**
   * Undefined: this node no longer has them, or another head has decided the write. Then the shell decides it once more, on the
   * same state from history (R22).
   */
  readonly results: Results | undefined;
}
