import type { Users } from '../auth/users.js';
import type { KeychainError } from '../base/errors.js';
import type { Served } from '../gen/keychaindb/v1/kv.js';
import type { KeyValue } from './key-value.js';

/** Keys from the first one up to, and without, the second; no second key: through the last one. */
export interface KeyRange {
  readonly from: Uint8Array;
  readonly to: Uint8Array | undefined;
}

/** A write of a key. */
export interface KeyVersion {
  readonly revision: number;
  /** Undefined: the write deleted the key. */
  readonly object: KeyValue | undefined;
}

/** The users, and the one that asks. */
export interface AuthView {
  readonly users: Users;
  /** The name of the caller; undefined: none has logged in. */
  readonly caller: string | undefined;
  /** Wall clock, milliseconds. */
  readonly wall: number;
  /** Milliseconds for which a token may lie unused. */
  readonly tokenTtlMs: number;
}

/** One state of the data, which does not change while it is read. */
export interface StateView {
  readonly revision: number;
  readonly clusterId: Uint8Array;
  readonly auth: AuthView;
  objectAt(key: Uint8Array): Promise<KeyValue | undefined>;
  range(
    range: KeyRange,
    options?: RangeScan,
  ): AsyncIterable<readonly [key: Uint8Array, object: KeyValue]>;
  /** Where history begins by now: older states can't be read any more. */
  historyFrom(): number;
  /** The writes of a key through a revision, newest first, as far back as history goes. */
  versions(key: Uint8Array, through: number): AsyncIterable<KeyVersion>;
  /** The number of keys in a range. */
  count(range: KeyRange): Promise<number>;
}

export interface RangeScan {
  /** In the reverse order of the keys. */
  readonly reverse?: boolean;
  /** About how many keys the caller takes; it may take more. Absent: many. */
  readonly expected?: number;
}

/** A read that is answered from one whole state, and not from the newest objects of some keys. */
export interface StateRead<Answer> {
  /** The revision of the state; 0: the newest one. */
  readonly revision: number;
  answer(state: StateView, served: Served): Promise<Answer | KeychainError>;
}
