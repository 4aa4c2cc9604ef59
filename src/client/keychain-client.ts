import type { Clock } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import type {
  ChainStatusResponse,
  ClusterStatusResponse,
  View,
} from '../gen/keychaindb/v1/coordinator.js';
import type {
  ChangeStandbyRequest,
  ChangeStandbyResponse,
  CompactResponse,
  DeleteResponse,
  GetAuthResponse,
  GetLeaseResponse,
  GetResponse,
  GrantLeaseResponse,
  HistoryResponse,
  KeepLeaseAliveResponse,
  KeyChange,
  KeyVersion,
  ListLeasesResponse,
  ListQuotasResponse,
  PutResponse,
  RangeEntry,
  RangeResponse,
  ReplayRequest,
  ReplayResponse,
  RevokeLeaseResponse,
  TxnResponse,
  UsageResponse,
} from '../gen/keychaindb/v1/kv.js';
import type {
  GetLoadResponse,
  GetTraceResponse,
  SetLogLevelResponse,
} from '../gen/keychaindb/v1/telemetry.js';
import type { HeldLease, LockClient } from '../model/locks/lock-client.js';
import type { Comparison, Key, KeysInOrder, Transaction } from '../model/operations/transaction.js';

/** PEM text, or paths of files in PEM. Files are read again for each connection, so certificates can be replaced at any time. */
export interface ClientTls<Pem = string> {
  /** The CA that has signed the certificates of the servers; by default those that Node knows. */
  readonly ca?: Pem | undefined;
  /** The own certificate and its key, if the servers want one. */
  readonly cert?: Pem | undefined;
  readonly key?: Pem | undefined;
}

export interface ConnectOptions {
  /** host:port of servers or proxies, or URLs: https:// turns TLS on. Writes use one until it fails, then the next. At least one. */
  readonly endpoints: readonly string[];
  /** False: reads use the same endpoint as writes. */
  readonly spreadReads?: boolean;
  /** False: reads are spread over `endpoints` only. */
  readonly discover?: boolean;
  /** Milliseconds that an operation may take if it doesn't say: default 5,000, at most 60,000. */
  readonly timeoutMs?: number;
  /** Connect with TLS; `{}` if the servers have certificates of a public CA. */
  readonly tls?: ClientTls<string | Uint8Array> | undefined;
  /** The client logs in when its first operation needs it. A cluster that needs no users takes any name. */
  readonly user?: string;
  readonly password?: string;
  /** For simulations: replaces the system's clock. */
  readonly clock?: Clock;
  /** For simulations: replaces the system's random numbers. */
  readonly random?: Random;
}

export interface OperationOptions {
  readonly timeoutMs?: number;
  /** The caller's span (W3C Trace Context): the operation belongs to its trace, and is recorded if its flag says so. */
  readonly traceparent?: string;
  /** Cancels the call: it rejects with CANCELLED, or with OUTCOME_UNKNOWN if a write has left already. */
  readonly signal?: AbortSignal | undefined;
}

/** How long a written key lives. Without either field, `put` and `compareAndSet` store it for ever, and other writes leave its lease as it is. */
export interface Lifetime {
  /** The key expires so many whole seconds after this write: it gets a lease of its own. */
  readonly ttlSeconds?: number | undefined;
  /** The key is deleted when this lease ends. */
  readonly lease?: string | undefined;
}

export interface ModifyOptions extends OperationOptions, Lifetime {
  /** Further conditions, such as `lock.held`. If one does not hold, the call rejects with CONDITION_FAILED. */
  readonly compare?: readonly Comparison[];
}

export type Change<Present, Next> = (present: Present) => Next | Promise<Next>;

/** The function of `modify` returns this to delete a key. */
export const DELETE: unique symbol = Symbol.for('keychaindb.DELETE');

/** A new value, DELETE, or undefined to leave the key as it is. */
export type Modified<Input> = Input | Frozen<Input> | typeof DELETE | undefined;

/** The compiler takes the literals that the function of `modify` returns for read-only. */
export type Frozen<Value> = Value extends (...args: never[]) => unknown
  ? Value
  : { readonly [Name in keyof Value]: Frozen<Value[Name]> };

/** A key of a view, for `modify` of the client. */
export interface TypedKey<Value, Input = Value> {
  readonly name: string;
  /** Only for the compiler. */
  readonly '~types'?: { readonly value: Value; readonly input: Input };
}

export type AnyKey = Key | TypedKey<unknown, unknown>;

/** What the function of `modify` gets for a key, or for a list of keys. A plain key has the type `Plain`. */
export type PresentAt<Keys, Plain> = Keys extends readonly unknown[]
  ? { -readonly [At in keyof Keys]: PresentAt<Keys[At], Plain> }
  : (Keys extends TypedKey<infer Value, unknown> ? Value : Plain) | undefined;

/** What it may return. */
export type ModifiedAt<Keys, Plain> = Keys extends readonly unknown[]
  ? { readonly [At in keyof Keys]: ModifiedAt<Keys[At], Plain> } | undefined
  : Modified<Keys extends TypedKey<unknown, infer Input> ? Input : Plain>;

export type Truthy<Value> = Exclude<Value, false | 0 | '' | null | undefined>;

export interface MembersOptions extends OperationOptions {
  /** Takes the view of any coordinator, even while there is no leader; otherwise the view is at least as new as the call. */
  readonly stale?: boolean;
}

export interface PutOptions extends OperationOptions, Lifetime {}

/** Of every read. */
export interface ReadOptions extends OperationOptions {
  /** Ask this node only. */
  readonly node?: string;
  /**
   * Any node that can be reached answers from the data that it has, which may be old: also without the other nodes and without
   * coordinators. `served.revision` tells how old. By default an answer is never older than the call.
   */
  readonly local?: boolean;
}

export interface GetOptions extends ReadOptions {
  /** The state of the data to read; by default the newest one. */
  readonly revision?: number;
}

/** A range has a prefix, or its first key and the key after its last one; a missing end is open. */
export interface RangeOptions extends GetOptions {
  readonly prefix?: Key;
  readonly from?: Key;
  readonly to?: Key;
  /** Keys in one answer, at most 10,000; 1,000 by default. */
  readonly limit?: number;
  readonly descending?: boolean;
  /** Leave the values out. */
  readonly keysOnly?: boolean;
  /** Count all keys of the range, also those that come on further pages. */
  readonly count?: boolean;
  /** With `count`, the response has the `bytes` of these keys. With `keysOnly`, each entry has its `valueBytes`. */
  readonly sizes?: boolean;
  /** From the answer before: the next page, as of the same revision. */
  readonly page?: Uint8Array;
  /** The node keeps this revision for a minute after each page, even if a compaction comes. Name the `node`. */
  readonly hold?: boolean;
  /** Milliseconds since 1970: the response has `revisionAtTime`. */
  readonly findTime?: number;
  /** The response has the `time` of its revision. */
  readonly withTime?: boolean;
}

export interface HistoryOptions extends ReadOptions {
  /** Each version has its `time`. */
  readonly withTime?: boolean;
  /** Each version has its `time`, and its `author` if the caller has the role root or needs none. */
  readonly withAuthor?: boolean;
  /** Versions in one answer, at most 1,000; 100 by default. */
  readonly limit?: number;
  /** Only versions from before this revision. */
  readonly before?: number;
}

/** One key, or a range; neither: all keys. */
export interface WatchOptions extends KeysInOrder {
  readonly key?: Key;
  /** Changes from this revision on; by default from now on. */
  readonly revision?: number;
  /** Each change shows the key-value that it replaced, too. */
  readonly previous?: boolean;
  /** Each change has its `time`, and its `author` if the caller has the role root or needs none. */
  readonly withAuthor?: boolean;
  /** False: leave puts out. */
  readonly puts?: boolean;
  /** False: leave deletions out. */
  readonly deletions?: boolean;
  /** Changes may come 100 ms later, in fewer messages. A watch of many writes then takes less CPU at both ends. */
  readonly gather?: boolean;
  /**
   * Also tells, without changes, how far the watch has come: at its beginning and now and then. With the first of these the watch has
   * begun.
   */
  readonly progress?: boolean;
  /** Ends the watch. */
  readonly signal?: AbortSignal;
  /** The watch fails after this time if the client has never reached any of its endpoints. */
  readonly timeoutMs?: number;
}

/** It begins with the call of `watch`, and keeps the changes until they are read. */
export interface Watch extends AsyncIterable<Changes>, AsyncDisposable {
  /** Resolves when the watch has begun: it then has every later write of any client. */
  ready(): Promise<void>;
}

/** The changes of one revision: all that the watch asks for. */
export interface Changes {
  readonly revision: number;
  readonly changes: readonly KeyChange[];
}

export interface GrantOptions extends OperationOptions {
  /** A whole number of at most 64 bits, as text. By default the cluster chooses one. */
  readonly id?: string;
}

export interface GetLeaseOptions extends OperationOptions {
  /** Show the keys that belong to the lease. */
  readonly withKeys?: boolean;
}

/**
 * Leases: keys that belong to a lease are deleted when nobody sends keepalives for it any more. A key belongs to the lease that its
 * newest put names.
 */
export interface LeaseClient {
  /** @param ttlSeconds how long the lease lasts without a keepalive */
  grant(ttlSeconds: number, options?: GrantOptions): Promise<GrantLeaseResponse>;
  /** Grants a lease of at most a day, and renews it until it is released or lost. */
  hold(ttlSeconds: number, options?: OperationOptions): Promise<HeldLease>;
  /** Ends a lease, and deletes its keys. Like all methods below, rejects with LEASE_NOT_FOUND if there is no such lease. */
  revoke(id: string, options?: OperationOptions): Promise<RevokeLeaseResponse>;
  /** The lease lasts its whole time again, counted from this call, not from the answer. */
  keepAlive(id: string, options?: OperationOptions): Promise<KeepLeaseAliveResponse>;
  /**
   * Sends keepalives for as long as the caller asks for the next answer. Throws when the lease has ended, or may have ended because
   * no answer came in time, and when the client is closed. The signal ends the loop without an error.
   */
  keepAlives(id: string, options?: OperationOptions): AsyncIterable<KeepLeaseAliveResponse>;
  get(id: string, options?: GetLeaseOptions): Promise<GetLeaseResponse>;
  list(options?: OperationOptions): Promise<ListLeasesResponse>;
}

/** What a permission lets users do with its keys. `readwrite` is etcd's word for `both`. */
export type AccessName = 'read' | 'write' | 'both' | 'readwrite';

/** One key, or a range; `{}` or `prefix: ''`: all keys. A field that is undefined in place of a bound is refused. */
export interface PermittedKeys extends KeysInOrder {
  readonly key?: Key;
}

/** Users, roles and permissions. A cluster needs users from `enable` on. Changes need the role root then. */
export interface AuthClient {
  /** Whether users are needed, the caller's user and roles, and with the role root those of all. */
  status(options?: OperationOptions): Promise<GetAuthResponse>;
  /** For a backup: `saved` has all users and roles, with the hashes of the passwords. Needs the role root. */
  save(options?: OperationOptions & Pick<ReadOptions, 'local' | 'node'>): Promise<GetAuthResponse>;
  /** Needs the user root with the role root. */
  enable(options?: OperationOptions): Promise<void>;
  disable(options?: OperationOptions): Promise<void>;
  /** Invalidates all tokens, by a new key for their signatures. Clients log in again by themselves. */
  rotate(options?: OperationOptions): Promise<void>;
  /** A user without a password can not log in. */
  addUser(name: string, password?: string, options?: OperationOptions): Promise<void>;
  removeUser(name: string, options?: OperationOptions): Promise<void>;
  /** The user has to log in again. */
  setPassword(name: string, password: string, options?: OperationOptions): Promise<void>;
  grantRole(user: string, role: string, options?: OperationOptions): Promise<void>;
  revokeRole(user: string, role: string, options?: OperationOptions): Promise<void>;
  addRole(name: string, options?: OperationOptions): Promise<void>;
  removeRole(name: string, options?: OperationOptions): Promise<void>;
  /** Replaces the permission for exactly these keys, if the role has one. */
  grantPermission(
    role: string,
    access: AccessName,
    keys: PermittedKeys,
    options?: OperationOptions,
  ): Promise<void>;
  revokePermission(role: string, keys: PermittedKeys, options?: OperationOptions): Promise<void>;
}

export interface FolderOptions extends ReadOptions {
  /** Folders in the answer, at most 1,000. By default 100 for `usage`, and 10 for each quota. */
  readonly limit?: number;
}

/** At least one of the two limits is needed. */
export interface QuotaLimits {
  readonly maxKeys?: number | undefined;
  /** Of the live keys and their values, and a few more for each key. */
  readonly maxBytes?: number | undefined;
  /** The limits hold for each folder right below the prefix, unless that folder has a quota of its own. */
  readonly each?: boolean | undefined;
}

/** A write that would take a prefix beyond its quota rejects with QUOTA_EXCEEDED. All methods need the role root. */
export interface QuotaClient {
  /** Replaces the quota of exactly this prefix, if there is one. It deletes no key. */
  set(prefix: Key, limits: QuotaLimits, options?: OperationOptions): Promise<void>;
  /** Rejects with QUOTA_NOT_FOUND if no quota has exactly this prefix. */
  remove(prefix: Key, options?: OperationOptions): Promise<void>;
  /** All quotas, each with its usage, or with that of its fullest folders. */
  list(options?: FolderOptions): Promise<ListQuotasResponse>;
}

/** The steps of `keychaindb move`, which alone knows a safe order for them. They need the role root. */
export interface StandbyClient {
  /** `standby` has the mode, and `revision` the newest revision. */
  status(options?: OperationOptions): Promise<GetAuthResponse>;
  replay(
    revision: Omit<ReplayRequest, 'request'>,
    options?: OperationOptions,
  ): Promise<ReplayResponse>;
  change(
    change: ChangeStandbyRequest['change'],
    options?: OperationOptions,
  ): Promise<ChangeStandbyResponse>;
}

export interface ChangeOptions extends OperationOptions {
  /** The change is refused with STALE_EPOCH if the chain has another epoch; absent: any epoch. */
  readonly expectedEpoch?: number;
}

export interface AddOptions extends ChangeOptions {
  /** A read replica, which enters the chain while that is shorter than `setChainLength` says. */
  readonly spare?: boolean;
}

/**
 * A client of a cluster. Every method rejects with KeychainError. Operations are repeated within their
 * deadline; a write runs at most once, however often it was sent. OUTCOME_UNKNOWN: it may have been applied.
 */
export interface KeychainClient extends AsyncDisposable {
  /** The keys under a prefix, with JSON as their values. */
  json<Value = unknown, Input = Value>(
    prefix: string,
    schema?: Schema<Input, Value>,
  ): TypedView<Value, Input>;
  /** The same with text. */
  text<Value = string>(prefix: string, schema?: Schema<unknown, Value>): TypedView<Value, string>;
  /**
   * Stores the value that `change` returns, and resolves with it. `change` gets undefined for an absent key. If it returns nothing,
   * nothing changes; DELETE deletes the key. If somebody else writes in between, `change` runs again; after `timeoutMs` of conflicts
   * the call rejects with CONDITION_FAILED. A value that is changed in place and not returned rejects with BAD_REQUEST.
   * Several keys, also of different views, change all at once: `change` gets a list, and returns one result for each key, or nothing.
   */
  modify<const Keys extends AnyKey | readonly AnyKey[], const Next extends ModifiedAt<Keys, Key>>(
    keys: Keys,
    change: Change<PresentAt<Keys, Uint8Array>, Next>,
    options?: ModifyOptions,
  ): Promise<Next>;
  /** Undefined if the key is absent. */
  get(key: Key, options?: GetOptions): Promise<GetResponse | undefined>;
  /** Keys in order, all as of one revision. `page` names the next page; it is empty on the last one. */
  range(options?: RangeOptions): Promise<RangeResponse>;
  /** All entries of a range, page by page, as of one revision. */
  entries(options?: RangeOptions): AsyncIterable<RangeEntry>;
  /** The exact keys and bytes of a prefix, and of its largest folders: the parts of its keys through the next slash. */
  usage(prefix?: Key, options?: FolderOptions): Promise<UsageResponse>;
  /** The newest versions of a key. `more`: ask again for those before the last one. */
  history(key: Key, options?: HistoryOptions): Promise<HistoryResponse>;
  /** All versions of a key that can still be read, newest first, also its deletions. */
  versions(key: Key, options?: HistoryOptions): AsyncIterable<KeyVersion>;
  /**
   * Changes as they are committed, in order, none missed and none repeated, also when proxies and nodes die. Rejects with COMPACTED
   * if history begins after the revision; `metadata.historyFrom` says where.
   */
  watch(options?: WatchOptions): Watch;
  put(key: Key, value: Key, options?: PutOptions): Promise<PutResponse>;
  /** Deleting an absent key is fine: `existed` is false. */
  delete(key: Key, options?: OperationOptions): Promise<DeleteResponse>;
  /** Compares keys, then reads and writes keys, all at once (R22). */
  txn(transaction: Transaction, options?: OperationOptions): Promise<TxnResponse>;
  /**
   * Puts a value if the newest write of the key has this revision; 0: if there is no such key. Undefined: it has another one, and
   * nothing was written.
   */
  compareAndSet(
    key: Key,
    revision: number,
    value: Key,
    options?: PutOptions,
  ): Promise<PutResponse | undefined>;
  /** Deletes a key under the same condition. */
  compareAndDelete(
    key: Key,
    revision: number,
    options?: OperationOptions,
  ): Promise<PutResponse | undefined>;
  /**
   * Adds to a decimal integer of 64 bits, which the key has as text, and returns the sum. An absent key counts as 0. Rejects with
   * CONDITION_FAILED if the value is no such integer.
   */
  increment(key: Key, by?: number | bigint, options?: PutOptions): Promise<bigint>;
  /** Puts bytes behind the value; an absent key counts as an empty value. */
  append(key: Key, value: Key, options?: PutOptions): Promise<PutResponse>;
  /**
   * Makes history begin at a revision: older states can't be read any more. Rejects with REVISION_NOT_FOUND if there is no such
   * revision yet.
   */
  compact(revision: number, options?: OperationOptions): Promise<CompactResponse>;
  /**
   * Before an import: new revisions begin above this one, and above all that clients know of the other store. They are bumped by 2^30 each
   * time, and history begins after the bump. Resolves to the newest revision. Nothing changes if it is as high already.
   */
  raiseRevision(revision: number, options?: OperationOptions): Promise<number>;
  readonly auth: AuthClient;
  readonly leases: LeaseClient;
  readonly locks: LockClient;
  readonly quotas: QuotaClient;
  readonly standby: StandbyClient;
  /** The user's token, for requests over HTTP; logs in if needed. Undefined without a user, or while access control is off. */
  token(options?: OperationOptions): Promise<string | undefined>;
  /** The state of the coordinators. */
  status(options?: OperationOptions): Promise<ClusterStatusResponse>;
  /** The state of the nodes, as they report it to a coordinator. */
  chainStatus(options?: OperationOptions): Promise<ChainStatusResponse>;
  /** The chain: `members` head to tail; `others` are not yet or no longer in the chain. */
  members(options?: MembersOptions): Promise<View>;
  /** Like all changes of the chain, this succeeds again if it is repeated. */
  addMember(id: string, address: string, options?: AddOptions): Promise<void>;
  removeMember(id: string, options?: ChangeOptions): Promise<void>;
  /** Takes a node out of the chain until its process is restarted, or the node is added again at its address. */
  drainMember(id: string, options?: ChangeOptions): Promise<void>;
  /** `ids` are exactly the serving members, head to tail. */
  reorderChain(ids: readonly string[], options?: ChangeOptions): Promise<void>;
  /** Keeps this many members in the chain. Further members become spares, which keep their votes; 0: no spare steps in. */
  setChainLength(length: number, options?: ChangeOptions): Promise<void>;
  /** Only spares of these zones enter the chain, whose members stand in this order; empty: any zone. */
  setChainZones(zones: readonly string[], options?: ChangeOptions): Promise<void>;
  /** No write is acknowledged before so many members have it; 0: the default, a majority of the servers. */
  setMinCopies(count: number, options?: ChangeOptions): Promise<void>;
  /**
   * Loses data; for a chain of which no serving member comes back. The chain goes on with the store of the waiting node
   * `id`. `lostIds`: every serving member that is given up.
   */
  recoverChain(id: string, lostIds: readonly string[], options?: ChangeOptions): Promise<void>;
  /** Ends a tie between copies that differ: the nodes that differ from `id` are resynced. */
  chooseCopy(id: string, options?: ChangeOptions): Promise<void>;
  /**
   * Collects a trace from the processes of the cluster: by its 32 hexadecimal digits, or by the revision of a write.
   * `silent`: the processes that could not be asked.
   */
  trace(trace: string | number, options?: OperationOptions): Promise<GetTraceResponse>;
  /** The heaviest clients and prefixes of the last minute, of each server. `silent`: the servers that did not answer. */
  load(options?: OperationOptions): Promise<GetLoadResponse>;
  /** Changes the log level of a process; without a name, of the proxy that answers. Resolves to the previous level. */
  setLogLevel(
    level: string,
    process?: string,
    options?: OperationOptions,
  ): Promise<SetLogLevelResponse>;
  /** Ends the connections; operations in flight fail. Held leases and locks expire by themselves; `await using` releases them first. */
  close(): void;
}

/** A validator of Zod, Valibot, ArkType or any other library that follows Standard Schema. */
export interface Schema<Input = unknown, Output = Input> {
  readonly '~standard': {
    readonly validate: (value: unknown) => Validated<Output> | Promise<Validated<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

export type Validated<Output> =
  | { readonly value: Output; readonly issues?: undefined }
  | { readonly issues: readonly SchemaIssue[] };

export interface SchemaIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/**
 * The keys under a prefix, named without it, with values as JSON or text. A value that can't be decoded, or that the schema refuses,
 * rejects with BAD_REQUEST, and `metadata.key` names its key. Writes store the schema's input, and reads give its output.
 */
export interface TypedView<Value, Input = Value> {
  /** Undefined if the key is absent. */
  get(key: string, options?: GetOptions): Promise<Value | undefined>;
  /** Keys in order, as of one revision; by default all. */
  list(options?: ListOptions): Promise<Listed<Value>>;
  put(key: string, value: Input, options?: PutOptions): Promise<PutResponse>;
  delete(key: string, options?: OperationOptions): Promise<DeleteResponse>;
  /** Deletes all keys of the view that begin with the prefix, at once, and resolves with their number. '' means the whole view. */
  deletePrefix(prefix: string, options?: OperationOptions): Promise<number>;
  /** Names a key for `modify` of the client. Its lifetime replaces that of the call. */
  key(key: string, lifetime?: Lifetime): TypedKey<Value, Input>;
  /** As `modify` of the client. */
  modify<const Keys extends string | readonly string[], const Next extends ModifiedAt<Keys, Input>>(
    keys: Keys,
    change: Change<PresentAt<Keys, Value>, Next>,
    options?: ModifyOptions,
  ): Promise<Next>;
  /** As `watch` of the client, with the names and values of the view. */
  watch(options?: ViewWatchOptions): ViewWatch<Value>;
  /** Loads all keys, and keeps them up to date. The signal also closes the map. */
  live(options?: OperationOptions): Promise<LiveMap<Value>>;
}

export interface ListOptions extends GetOptions {
  /** Only the keys of the view that begin with this. Their names still include it. */
  readonly prefix?: string | undefined;
  /** At most so many keys. */
  readonly limit?: number | undefined;
  /** From the list before, with the same other options: its next keys, as of the same revision. */
  readonly page?: Uint8Array | undefined;
  readonly descending?: boolean;
}

export interface Listed<Value> extends Map<string, Value> {
  /** A watch from the next revision on has all later changes. */
  readonly revision: number;
  /** Undefined: there are no further keys. */
  readonly page: Uint8Array | undefined;
}

/** `key` and `prefix` are names within the view; neither: the whole view. */
export interface ViewWatchOptions
  extends Omit<WatchOptions, 'key' | 'prefix' | 'from' | 'to' | 'previous'> {
  readonly key?: string;
  readonly prefix?: string;
}

export interface ViewWatch<Value> extends AsyncIterable<ViewChanges<Value>>, AsyncDisposable {
  /** As in `Watch`. */
  ready(): Promise<void>;
}

export interface ViewChanges<Value> {
  readonly revision: number;
  /** A bad value does not end the watch: its change has an `error`, which reading `value` throws. */
  readonly changes: readonly ViewChange<Value>[];
}

export type ViewChange<Value> = {
  readonly key: string;
  readonly error?: KeychainError;
  readonly time?: KeyChange['time'];
  readonly author?: KeyChange['author'];
} & (
  | { readonly deleted: false; readonly value: Value }
  | { readonly deleted: true; readonly value: undefined }
);

export interface UntilOptions {
  /** Rejects with DEADLINE after this time; by default it waits for as long as the map is open. */
  readonly timeoutMs?: number;
  readonly signal?: AbortSignal | undefined;
}

/**
 * A copy of a view in memory. It always equals the store at `revision`, so it never shows half a transaction. It resumes after a
 * failover, and loads the keys again after a compaction. Its keys have no order.
 */
export interface LiveMap<Value> extends ReadonlyMap<string, Value>, AsyncDisposable {
  readonly revision: number;
  /** The cluster has not confirmed within the last three seconds that the map has every change, or the map is reloading or closed. */
  readonly isBehind: boolean;
  /** The keys with a bad value. The map leaves them out, and `get` throws their error. */
  readonly invalid: ReadonlyMap<string, KeychainError>;
  /** Aborted when the map stops following: it was closed, or its user has lost the right to read. The reason says which. */
  readonly signal: AbortSignal;
  /** Calls the listener after each change with the keys that changed, and with none if only `isBehind` did. Returns a function that removes it. */
  onChange(listener: (keys: readonly string[]) => void): () => void;
  /** Resolves when the map has every write that was acknowledged before this call. */
  sync(options?: OperationOptions): Promise<void>;
  /** Calls the condition now and after each change, and resolves with its first truthy result. Rejects if it throws, or the map stops. */
  until<Found>(
    condition: (map: LiveMap<Value>) => Found,
    options?: UntilOptions,
  ): Promise<Truthy<Found>>;
  close(): void;
}
