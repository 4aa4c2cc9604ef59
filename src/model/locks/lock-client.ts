/// <reference lib="esnext.disposable" preserve="true" />

import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import type { Comparison, Key } from '../operations/transaction.js';

export interface EnterLockOptions extends WaitOptions {
  /** How long others have to wait after this client has died: whole seconds, 10 by default. */
  readonly ttlSeconds?: number;
}

export interface AcquireOptions extends EnterLockOptions {
  /** How many may hold the lock at a time; by default one. All clients must name the same number. */
  readonly holders?: number;
}

/** A lease that this client renews in the background. */
export interface HeldLease extends AsyncDisposable {
  /** For the option `lease` of a put. */
  readonly id: string;
  /** Aborted when the lease has ended, or may have because no keepalive was answered in time; also when it is released. */
  readonly signal: AbortSignal;
  /** Asks the clock, and so may know more than the signal if this process was just paused. */
  isHeld(): boolean;
  /** Ends the lease, and deletes its keys. Never rejects; may be called again. */
  release(): Promise<void>;
}

export interface CallLimits {
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
}

/** A lock that this client holds, until its signal says otherwise. */
export interface Lock extends AsyncDisposable {
  readonly key: Uint8Array;
  /** The fencing token: the create revision of the key. Each holder of a lock has a higher one than the holders before. */
  readonly fence: number;
  /**
   * For the `compare` of a transaction, which is then applied only while the lock is held. Nothing else is safe: this process may be
   * paused at any moment, for longer than its lease lasts.
   */
  readonly held: Comparison;
  /** Aborted when the lock is lost, or may be lost because no keepalive was answered in time; also when it is released. */
  readonly signal: AbortSignal;
  /** Asks the clock, and so may know more than the signal if this process was just paused. */
  isHeld(): boolean;
  /** Resolves when others can take the lock, or will soon. Never rejects; may be called again. */
  release(): Promise<void>;
}

export interface Leadership extends Lock {
  /** Changes the value that the election shows. Rejects with CONDITION_FAILED if this client is no longer the leader. */
  proclaim(value: Key, options?: CallLimits): Promise<void>;
}

export interface Meeting {
  /** Aborted when others may count this client as gone. */
  readonly signal: AbortSignal;
  /**
   * Resolves when all participants have left, or their leases have ended. Then they can meet again. Rejects with CONDITION_FAILED if
   * that takes too long.
   */
  leave(options?: WaitOptions): Promise<void>;
}

/** Locks, elections and barriers (docs/locks.md). Those of etcd's clients are the same ones. */
export interface LockClient {
  /** Waits for a lock, in the order of arrival. */
  acquire(name: Key, options?: AcquireOptions): Promise<Lock>;
  /** Waits until this client is the leader. `value` tells the others the name or the address of the leader. */
  elect(name: Key, value: Key, options?: EnterLockOptions): Promise<Leadership>;
  /** The leader, or the holder of a lock. Its `createRevision` is the fencing token. Undefined: there is none. */
  leader(name: Key, options?: CallLimits): Promise<RangeEntry | undefined>;
  /** The leader, each change of its value, and each leader after it, in order, until the signal is aborted. */
  leaders(name: Key, options?: { readonly signal?: AbortSignal }): AsyncIterable<RangeEntry>;
  /** A barrier: waits until so many clients are here at the same time. */
  meet(name: Key, count: number, options?: EnterLockOptions): Promise<Meeting>;
  /** Waits until a key is absent: a barrier is closed by a put of its key, and opened by the deletion. */
  untilAbsent(key: Key, options?: WaitOptions): Promise<void>;
}

export interface WaitOptions {
  /** Milliseconds to wait, after which the wait rejects with CONDITION_FAILED; by default no limit. 0: don't wait. */
  readonly waitMs?: number;
  /** Ends the wait: it rejects with CONDITION_FAILED. */
  readonly signal?: AbortSignal;
}
