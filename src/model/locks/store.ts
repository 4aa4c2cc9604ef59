import type { KeyChange, RangeResponse, TxnResponse } from '../../gen/keychaindb/v1/kv.js';
import type { Transaction } from '../operations/transaction.js';
import type { CallLimits } from './lock-client.js';

export interface KeysToRead {
  readonly prefix?: Uint8Array;
  readonly from?: Uint8Array;
  readonly to?: Uint8Array;
  /** By default the newest state. */
  readonly revision?: number;
  readonly keysOnly?: boolean;
  readonly page?: Uint8Array;
}

export interface KeysToWatch {
  readonly key?: Uint8Array;
  readonly prefix?: Uint8Array;
  readonly revision: number;
  readonly puts?: boolean;
  readonly signal?: AbortSignal;
}

/** All that locks need of a store. A KeychainClient has it; so can a server that takes part in locks for its own clients. */
export interface LockStore {
  txn(
    transaction: Transaction,
    limits?: CallLimits,
  ): Promise<Pick<TxnResponse, 'succeeded' | 'revision' | 'results'>>;
  range(keys: KeysToRead): Promise<Pick<RangeResponse, 'entries' | 'revision' | 'page'>>;
  /** Every change from the revision on, none missed. Ends, without an error, when the signal is aborted. */
  watch(
    keys: KeysToWatch,
  ): AsyncIterable<{ readonly revision: number; readonly changes: readonly KeyChange[] }>;
}

/** All that a session needs of the leases of a client. */
export interface SessionLeases {
  grant(ttlSeconds: number, limits?: CallLimits): Promise<{ readonly id: string }>;
  keepAlive(
    id: string,
    options: { readonly timeoutMs: number },
  ): Promise<{ readonly ttlSeconds: number }>;
  revoke(id: string, options: { readonly timeoutMs: number }): Promise<unknown>;
}
