import type { Clock } from '../../base/clock.js';
import { KeychainError, type Reason } from '../../base/errors.js';
import { type Standby, type StandbyLag, StandbyMode } from '../../gen/keychaindb/v1/auth.js';
import type { Keys, ReplayRequest } from '../../gen/keychaindb/v1/kv.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import type { Source } from '../import/source.js';

/* The two stores of a move. All calls reject with KeychainError. */

/** The writes that make one revision. Deletions come before puts. */
export type Replay = Omit<ReplayRequest, 'request'>;

export interface PasswordSalt {
  /** The salt of etcd's hash, which changes with the password. '': there is no password. Undefined: this store never had a hash of etcd. */
  readonly bcrypt: string | undefined;
  /** KeychainDB has set another password since. */
  readonly isReplaced: boolean;
}

/** Either store can be read, and can be the copy. */
export interface Store extends Source {
  readonly name: 'etcd' | 'KeychainDB';
  /** By user. */
  passwordSalts(): Promise<ReadonlyMap<string, PasswordSalt>>;
  /** The keys of a range in order, without their values. */
  keysIn(range: Keys, revision: number): AsyncIterable<Pick<KeyValue, 'key'>>;
  /** Applies consecutive revisions, each only if it is the next one. After a rejection the first ones may be applied. */
  replay(revisions: readonly Replay[]): Promise<void>;
  /** Does nothing if the lease exists. */
  grant(id: string, ttlSeconds: number): Promise<void>;
  /** Does nothing if the lease has keys, so it makes no revision. */
  revokeIfEmpty(id: string): Promise<void>;
  /** The revision to which the store was compacted; at most 1 if there was no compaction since the snapshot. */
  compactedRevision(): Promise<number>;
  /** Does nothing if history begins there already, or later. */
  compact(revision: number): Promise<void>;
}

export interface OwnState extends Pick<Standby, 'mode' | 'term'> {
  readonly revision: number;
}

export interface OwnStore extends Store {
  /** The term of a cluster that has never been a standby is 0. */
  state(): Promise<OwnState>;
  clusterId(): Promise<Uint8Array>;
  /** Raises the term by one. Rejects with CONDITION_FAILED unless term and revision are as expected. */
  setMode(
    mode: StandbyMode,
    expected: { readonly term: number; readonly revision?: number },
  ): Promise<OwnState>;
  reportLag(lag: StandbyLag): Promise<void>;
  /** R27. Resolves with the new revision. */
  bump(): Promise<number>;
}

export interface EtcdStore extends Store {
  /** The member ids for which the alarm CORRUPT is raised. */
  alarms(): Promise<readonly string[]>;
  setAlarm(memberId: string, isRaised: boolean): Promise<void>;
  /** Resolves with the TTL of each lease that etcd has renewed. */
  keepAlive(ids: readonly string[]): Promise<ReadonlyMap<string, number>>;
  /** Writes keys in one transaction, with new revisions, unless one of them exists. */
  create(entries: readonly KeyValue[]): Promise<void>;
  /** Does an alarm CORRUPT have its effect? A write that would change nothing finds out. */
  refusesWrites(): Promise<boolean>;
  /** Does a follower hold the `lock`? */
  isLocked(): Promise<boolean>;
  /** Lets this process replay. Rejects with NOT_SERVING while another one does. Resolves with the function that unlocks. */
  lock(): Promise<() => Promise<void>>;
}

export interface MoveOptions {
  readonly ours: OwnStore;
  readonly etcd: EtcdStore;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  say(text: string): void;
  progress(unit: string, count: number, total?: number): void;
}

export interface Direction {
  /** The store that takes the writes, or took them last. */
  readonly source: Store;
  readonly copy: Store;
}

export function directionIn(mode: StandbyMode, { ours, etcd }: MoveOptions): Direction {
  return mode === StandbyMode.FOLLOWING
    ? { source: etcd, copy: ours }
    : { source: ours, copy: etcd };
}

/** Like `ours.state`, but rejects if the cluster was never a copy of an etcd. */
export async function stateOfMove({ ours }: MoveOptions): Promise<OwnState> {
  const state = await ours.state();
  if (state.term > 0) return state;
  const message =
    'this cluster has never been a standby: make one from a snapshot of etcd with `keychaindb snapshot restore --standby`. To leave for an empty etcd, use `move switch --to etcd --copy`';
  throw new KeychainError('BAD_REQUEST', message);
}

/** A handler for `catch`, which lets errors with other reasons pass. */
export function ignoring(...reasons: readonly Reason[]): (thrown: unknown) => undefined {
  return (thrown) => {
    if (!reasons.includes(KeychainError.from(thrown).reason)) throw thrown;
  };
}

/** Has etcd refused a write because of the alarm CORRUPT? */
export function isFenceRefusal({ message }: KeychainError): boolean {
  return message.includes('etcdserver: corrupt cluster');
}
