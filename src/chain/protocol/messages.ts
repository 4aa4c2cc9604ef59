import type { Claim } from '../../auth/claim.js';
import type { Reason } from '../../base/errors.js';
import type { StoredKeys } from '../../data/key-state.js';
import type { KeyValue } from '../../data/key-value.js';
import type { LeaseRead } from '../../data/lease-read.js';
import type { Named } from '../../data/named.js';
import type { Answer, AskedWrite } from '../../data/operation.js';
import type { Results } from '../../data/results.js';
import type { RequestId } from '../../gen/keychaindb/v1/log.js';
import type { ToldOutcome } from '../ledger/fold.js';

/*
 * Requests and answers between the chain core and its shell. They never leave the process: messages on the wire are
 * generated from proto/.
 */

/** Correlates an answer with its request; made by the shell, opaque to the core. */
export type Token = number;

/** A request of a client. */
interface ClientRequest {
  readonly token: Token;
  /** Monotonic milliseconds after which nobody waits for the answer. */
  readonly deadline: number;
  /** Undefined: when the request came, the cluster needed no users. */
  readonly claim?: Claim | undefined;
  /** Of a strong read that came to a replica (R33). */
  readonly ticket?: number | undefined;
}

export interface WriteRequest extends ClientRequest {
  readonly asked: AskedWrite;
  /** If the decision lacks a value, the core drops the write: the shell loads the value, and hands the write over again. */
  readonly stored: StoredKeys;
  readonly request: RequestId;
  /** 25 bytes or empty. */
  readonly trace: Uint8Array;
}

export interface ReadRequest extends ClientRequest {
  readonly keys: readonly Named[];
  /** The stored objects of the keys, in their order, loaded after the request arrived. */
  readonly stored: readonly (KeyValue | undefined)[];
  /** Answer from the committed state of this node, however old. */
  readonly isLocal?: boolean;
  /** The answer names the newest revision of the data (R21). */
  readonly withRevision?: boolean;
  /** Set when the core asked for another load: by the tail's answer, everything through this log index is committed. */
  readonly floor?: number;
  readonly askedTail?: boolean;
}

/** A read of one whole state (R20). */
export interface StateRequest extends ClientRequest {
  /** 0: the newest one. */
  readonly revision: number;
  /** The state may lie before the beginning of history, as long as this node has it. */
  readonly isHeld?: boolean | undefined;
  /** As in ReadRequest. */
  readonly isLocal?: boolean;
  readonly withRevision?: boolean;
}

/** A read of leases, which only the head answers (R25). */
export interface LeaseRequest extends ClientRequest {
  readonly read: LeaseRead<Answer>;
}

export interface Refusal {
  readonly reason: Reason;
  readonly message: string;
}

export type ReadAnswer =
  | {
      readonly type: 'value';
      /** The objects of the keys, in their order, all as of one revision. */
      readonly found: readonly (KeyValue | undefined)[];
      readonly askedTail: boolean;
      /** Of the state that a read was answered from, if it is a local one or asks for the revision. */
      readonly revision?: number | undefined;
      readonly epoch: number;
      readonly watermark: number;
    }
  | ({ readonly type: 'refused' } & Refusal);

/** A write that needs more than its outcome for the answer. */
export interface Evaluated {
  readonly asked: AskedWrite;
  /**
   * Undefined: this node no longer has them, or another head has decided the write. Then the shell decides it once more, on the
   * same state from history (R22).
   */
  readonly results: Results | undefined;
}

export type WriteAnswer =
  | {
      readonly type: 'committed';
      readonly outcome: ToldOutcome;
      /** Undefined: the answer needs only the outcome. */
      readonly evaluated: Evaluated | undefined;
      readonly epoch: number;
      readonly watermark: number;
    }
  | ({ readonly type: 'refused' } & Refusal);
