import { permissionOf } from '../../api/etcd/auth.js';
import { isEmptyRange, ownLease } from '../../api/etcd/keys.js';
import type { Permission as EtcdPermission } from '../../gen/authpb/auth.js';
import type { Permission, Role } from '../../gen/keychaindb/v1/auth.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import { rootName } from '../../model/auth/users.js';

/** A change of one key in etcd. */
export interface Change {
  readonly key: Uint8Array;
  readonly revision: number;
  /** Undefined: the key was deleted. */
  readonly object: Stored | undefined;
  /** The lease of the object that was replaced, if etcd still has the object. */
  readonly formerLease: string | undefined;
}

export interface Stored {
  readonly value: Uint8Array;
  /** As ours: without a sign. */
  readonly lease: string | undefined;
}

export function storedOf({ value, lease }: KeyValue): Stored {
  return { value, lease: ownLease(lease) };
}

export function entryOf({
  key,
  value,
  modRevision,
  createRevision,
  version,
  lease,
}: KeyValue): RangeEntry {
  return { key, value, revision: modRevision, createRevision, version, lease: ownLease(lease) };
}

/** The role root needs no permissions. An empty range, which etcd 3.4 stores, permits nothing. */
export function roleOf(name: string, stored: readonly EtcdPermission[]): Role {
  const granted = name === rootName ? [] : stored.filter((each) => !isEmptyRange(each));
  return { name, permissions: granted.map(permissionOf) };
}

export interface Accounts {
  readonly isEnabled: boolean;
  readonly roles: readonly { readonly name: string; readonly permissions: readonly Permission[] }[];
  readonly users: readonly {
    readonly name: string;
    readonly roles: readonly string[];
    /** Known only for the user of the import's own login. */
    readonly password: string | undefined;
  }[];
}

export interface LeaseTimes {
  readonly ttlSeconds: number;
  /** Rounded towards 0. Negative: the lease has run out, and is not revoked yet. */
  readonly leftSeconds: number;
}

/** The etcd that is copied. All calls reject with KeychainError; COMPACTED: the revision can't be read any more. */
export interface Source {
  newestRevision(): Promise<number>;
  keyCount(revision: number): Promise<number>;
  /** All keys in order, as of a revision. */
  entries(revision: number): AsyncIterable<KeyValue>;
  /** With access control this needs the role root. */
  accounts(): Promise<Accounts>;
  leases(): Promise<ReadonlySet<string>>;
  /** Undefined: the lease has ended. */
  lease(id: string): Promise<LeaseTimes | undefined>;
  /** Every change from this revision on. Each answer has all that arrived since the last one, and ends with a whole revision. */
  changes(from: number, signal: AbortSignal): AsyncIterable<readonly Change[]>;
}
