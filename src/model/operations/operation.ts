import type { KeychainError } from '../../base/errors.js';
import type {
  LeaseStatus,
  Operation,
  OperationResult,
  Served,
} from '../../gen/keychaindb/v1/kv.js';
import type { Outcome, RequestId } from '../../gen/keychaindb/v1/log.js';
import type { Needs } from '../auth/need.js';
import type { Found } from './key-state.js';
import type { KeyValue, Named } from './key-value.js';
import type { OperationLimits } from './limits.js';
import type { LogRecord } from './records.js';
import type { Results } from './results.js';
import type { StateView } from './state-read.js';

/* The questions that every operation answers. `lookup.ts` finds the operation of a request. */

/** A request for one operation. */
export type Asked = NonNullable<Operation['operation']>;
/** A write carries a request id, so that it runs once (R12). */
export type AskedWrite = Extract<
  Asked,
  { readonly value: { readonly request: RequestId | undefined } }
>;
export type AskedRead = Exclude<Asked, AskedWrite>;
/** The answer to an operation that was not refused. */
export type Answer = Exclude<NonNullable<OperationResult['result']>, { readonly $case: 'error' }>;

export type Verb = Asked['$case'];
export type RequestOf<V extends Verb> = Extract<Asked, { readonly $case: V }>['value'];
export type AnswerOf<V extends Verb> = Extract<Answer, { readonly $case: V }>;
export type ResponseOf<V extends Verb> = {
  readonly [A in Answer as A['$case']]: A['value'];
}[V];

/** The questions about reads and writes alike. */
export interface AnyOperation<V extends Verb = Verb> {
  readonly verb: V;
  readonly isRead: boolean;
  /** The second field of the request is a value, or the request is a list with values. */
  readonly hasValue?: true;
  /** The request is a list: so many of its bytes may be neither keys nor values. */
  readonly listBytesMax?: number;
  /** The single keys of a request, as often as it names them, with the values that it carries. */
  contents?(request: RequestOf<V>): readonly Named[];
  /** The rights that a user needs to send the request. */
  needs(request: RequestOf<V>): Needs;
  /** The error in the fields that only this operation has; keys, values and the request id are valid. */
  check?(request: RequestOf<V>, limits: OperationLimits): KeychainError | undefined;
  /** May the request take many times as long as a get or a small put? Long reads always may. */
  isCostly?(request: RequestOf<V>): boolean;
  /** Bytes of the values in an answer. */
  valueBytes?(response: ResponseOf<V>): number;
}

/** A request may name the `node` that is to answer, and may say that a `local` state will do. */
export interface ReadOperation<V extends Verb = AskedRead['$case']> extends AnyOperation<V> {
  readonly isRead: true;
  /** It reads many keys or versions, and may take long. */
  readonly isLong?: true;
  /** Its plan is a `KeyRead`. */
  readonly isOfOneKey?: true;
  readonly isForHead?: true;
  plan(request: RequestOf<V>): KeyRead | StateRead | LeaseRead;
}

/** A read of one key. */
export interface KeyRead {
  readonly type: 'key';
  readonly key: Uint8Array;
  /** 0: the newest one. */
  readonly revision: number;
  /** The answer names the newest revision of the data (R21). */
  readonly withRevision: boolean;
  answer(found: KeyValue | undefined, served: Served): Answer | KeychainError;
}

/** A read that is answered from one whole state (R20). */
export interface StateRead {
  readonly type: 'state';
  /** 0: the newest one. */
  readonly revision: number;
  /** An earlier read holds the state: it may lie before the beginning of history. */
  readonly isHeld?: boolean | undefined;
  answer(state: StateView, served: Served): Promise<Answer | KeychainError>;
}

/** A read of leases. Only the head knows when a lease ends, so only the head answers (R25). */
export interface LeaseRead {
  readonly type: 'leases';
  /** Undefined: all leases. */
  readonly id: string | undefined;
  /** The lease lasts its whole time again. */
  readonly renews: boolean;
  readonly withKeys: boolean;
  /** @param keys of the lease, if the read asks for them */
  answer(leases: readonly LeaseStatus[], keys: readonly Uint8Array[], served: Served): Answer;
}

/** The part of a recorded outcome that answers need. */
type ToldResult = Pick<Outcome, 'revision' | 'existed' | 'succeeded' | 'refused' | 'lease'>;

/** A write as the head decides it, once. */
export interface Decision {
  /** For the log: resulting values, never the operation. */
  readonly record: LogRecord;
  /** Absent: the outcome alone makes the answer. */
  readonly results?: Results;
}

export interface WriteOperation<V extends Verb = AskedWrite['$case']> extends AnyOperation<V> {
  readonly isRead: false;
  /** The answer needs the results of the decision. For a repeated request the write is decided again, on the same state (R22). */
  readonly hasResults?: true;
  /**
   * The write changes leases or users. Its decision needs all that earlier writes change there, and later writes need this one: so it has a
   * block of its own.
   */
  readonly needsOwnBlock?: true;
  /**
   * Equal states give equal decisions.
   * @param revision of the data after the entry, if the write changes a key
   */
  decide(request: RequestOf<V>, revision: number, found: Found, limits: OperationLimits): Decision;
  /** The results, if the outcome alone tells them. Undefined: the write must be decided again. */
  resultsOf?(request: RequestOf<V>, outcome: ToldResult): Results | undefined;
  /** Tells this request from others (R12), if its writes don't. */
  fingerprint?(request: RequestOf<V>): number;
  answer(outcome: ToldResult, served: Served, results: Results): AnswerOf<V> | KeychainError;
}
