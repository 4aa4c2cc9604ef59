import type { BinaryWriter } from '@bufbuild/protobuf/wire';
import type { Needs } from '../auth/need.js';
import type { KeychainError } from '../base/errors.js';
import type { Operation, OperationResult, Served } from '../gen/keychaindb/v1/kv.js';
import type { Outcome, RequestId } from '../gen/keychaindb/v1/log.js';
import type { Found } from './found.js';
import type { KeyValue } from './key-value.js';
import type { LeaseRead } from './lease-read.js';
import type { OperationLimits } from './limits.js';
import type { Named } from './named.js';
import type { LogRecord } from './records.js';
import type { Results } from './results.js';
import type { StateRead } from './state-read.js';

/* The questions that every operation answers. Each operation has a file that answers them; `lookup.ts` finds it. */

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

/** The messages of an operation that clients can call by its own name. */
export interface UnaryCall {
  readonly verb: Verb;
  readonly path: string;
  readonly request: { decode(message: Uint8Array): Asked['value'] };
  readonly response: { encode(message: Answer['value'], writer: BinaryWriter): BinaryWriter };
  /** The second field of the request is a value. */
  readonly hasValue: boolean;
  /** The request is a list: so many of its bytes may be neither keys nor values. */
  readonly listBytesMax?: number;
}

/** The questions about reads and writes alike. */
export interface AnyOperation<V extends Verb = Verb> {
  readonly verb: V;
  readonly isRead: boolean;
  /** Absent: only streams of operations carry it. */
  readonly call?: UnaryCall;
  /** The keys of a request, each once. */
  keys(request: RequestOf<V>): readonly Named[];
  /** All keys and values that a request carries, if `keys` doesn't tell them. */
  contents?(request: RequestOf<V>): readonly Named[];
  /** The rights that a user needs to send the request. */
  needs(request: RequestOf<V>): Needs;
  /** The error in the fields that only this operation has; keys, values and the request id are valid. */
  check(request: RequestOf<V>, limits: OperationLimits): KeychainError | undefined;
  /** Bytes of the values in an answer. */
  valueBytes(response: ResponseOf<V>): number;
}

export interface ReadOperation<V extends Verb = AskedRead['$case']> extends AnyOperation<V> {
  readonly isRead: true;
  /** It reads many keys or versions, and may take long. */
  readonly isLong?: true;
  /** The member that is to answer; '': any. */
  member(request: RequestOf<V>): string;
  /** May any node answer, from the state that it has? */
  isLocal(request: RequestOf<V>): boolean;
  /** Does the answer name the newest revision of the data (R21)? */
  withRevision?(request: RequestOf<V>): boolean;
  /** Undefined: the request reads the newest objects of its keys, and `answer` makes the answer. */
  ofState(request: RequestOf<V>): StateRead<Answer> | undefined;
  /** The request reads leases. Then `answer` is never called. */
  ofLeases?(request: RequestOf<V>): LeaseRead<Answer>;
  /** @param found the objects of the keys, in their order */
  answer(found: readonly (KeyValue | undefined)[], served: Served): AnswerOf<V> | KeychainError;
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
