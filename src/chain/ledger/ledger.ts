import type { RenewingMap } from '../../base/renewing-map.js';
import type {
  EntryId,
  Envelope,
  EpochRange,
  Outcome,
  SessionRecord,
  StoredLease,
  Version,
} from '../../gen/keychaindb/v1/log.js';
import type { VersionRecord } from '../../log/stored-block.js';
import type { Users } from '../../model/auth/users.js';
import { isIn, type NameRange } from '../../model/operations/key-range.js';
import type { LogRecord } from '../../model/operations/records.js';

/** An entry above the watermark: in the log, not known to be committed. */
export interface StagedEntry {
  readonly envelope: Envelope;
  /** Of the data after this entry (R19). */
  readonly revision: number;
  readonly record: LogRecord;
  readonly writes: readonly StagedWrite[];
  /** The client that sent the request, as in `sessions`; undefined: no client sent it. */
  readonly client: string | undefined;
}

export interface StagedBlock {
  readonly previous: EntryId;
  readonly end: EntryId;
  /** Of the data before and after this block. */
  readonly revisions: { readonly before: number; readonly after: number };
  readonly bytes: number;
  readonly entries: readonly StagedEntry[];
}

/** A version of a key that may or may not be committed. */
export interface StagedVersion {
  readonly revision: number;
  /** The entry that wrote this version. */
  readonly index: number;
  /** Undefined: a tombstone. */
  readonly value: Uint8Array | undefined;
  readonly createRevision: number;
  readonly version: number;
  /** The version before it; undefined: there was none, or the record is of level 0. */
  readonly replaced: Version | undefined;
  /** The lease that the key belongs to. */
  readonly lease?: string | undefined;
  /** Set by `recordOf`: the log and the cache take the same bytes. */
  record?: VersionRecord | undefined;
}

/** A version in its entry; `dirty` has the same object. */
export interface StagedWrite extends StagedVersion {
  readonly key: Uint8Array;
  /** The key as in `dirty`. */
  readonly mapKey: string;
  /** False: the deletion of an absent key. */
  readonly isChange: boolean;
}

/** The deletion of a range, and the tombstone that it gives each of its keys. */
export interface StagedDeletion extends StagedVersion, NameRange {}

/** A client's window of outcomes (R12). Changed by BlockAppended, SuffixCut and Committed alone. */
export interface Session {
  readonly outcomes: RenewingMap<number, Outcome>;
  /** Requests that are in the log and not committed: seq → their entry. */
  readonly staged: RenewingMap<number, EntryId>;
  answeredBelow: number;
  /** The entry of the client's newest outcome, which tells whether the client is silent. 0: no outcome is known. */
  lastIndex: number;
  /** Wall time of the client's newest committed entry, milliseconds, for people; 0: the client has no committed entry. */
  lastAt: number;
}

/** A lease of a client. Leases are told apart by their object: the same id may be granted again. */
export interface Lease {
  readonly ttlSeconds: number;
  /** Milliseconds that a new head gives it; undefined: its whole TTL (R26). */
  checkpointMs?: number | undefined;
  /** The keys that belong to it, as in `Ledger.dirty`. */
  readonly keys: Set<string>;
}

export type LeaseChange = 'granted' | 'checkpointed' | 'ended';

/** Leases by id. Changed by `leases.ts` alone. */
export interface Leases {
  readonly granted: Map<string, Lease>;
  /** By key: the lease that a committed version belongs to, and the version. */
  readonly attached: Map<string, Version & { readonly lease: string }>;
  /** Staged changes of each lease, oldest first. */
  readonly staged: Map<string, LeaseChange[]>;
  /** Keys that staged puts attach to each lease, oldest first. */
  readonly attaching: Map<string, string[]>;
  /** Bytes that the end of each lease would take in an entry, at most. */
  readonly bytes: Map<string, number>;
  /** Their sum. */
  allBytes: number;
}

/** The replayable state, folded from the log and changed only by `fold.ts`. */
export interface Ledger {
  /** Newest entry, durable or not. */
  last: EntryId;
  /** Everything up to here is on this node's disk. Invariant: synced.index <= last.index. */
  synced: EntryId;
  /** Everything up to here is known to be committed. Rises on Committed, never falls. Invariant: <= last. */
  watermark: EntryId;
  /** Revisions of the data after the newest entry, and after the watermark. Clients see only the second (R19). */
  revision: number;
  committedRevision: number;
  /** Where history begins: states from this revision on can be read (R20). Rises with the watermark. */
  historyFrom: number;
  /** The generation of each entry; changed only by the fold. */
  epochRanges: EpochRange[];
  /** Bytes of all blocks that were appended and not cut, counted from the start of this ledger. */
  bytes: number;
  /** Blocks above the watermark, oldest first. */
  readonly staged: StagedBlock[];
  stagedBytes: number;
  stagedEntries: number;
  /** Writes of single keys above the watermark, by key, oldest first. `stagedVersionsOf` adds the deletions of ranges. */
  readonly dirty: RenewingMap<string, StagedVersion[]>;
  /** Deletions of ranges above the watermark, oldest first. */
  deletions: readonly StagedDeletion[];
  readonly sessions: Map<string, Session>;
  /** Outcomes of all sessions. */
  outcomeCount: number;
  /** When each client's session was expired, oldest first: wall milliseconds of the entry, 0 if the store has not noted them. */
  readonly expired: Map<string, number>;
  /** Clients that a staged entry expires. */
  readonly expiring: Set<string>;
  readonly leases: Leases;
  /** The users after the newest entry: they decide what a request may do. */
  users: Users;
  committedUsers: Users;
  /** When each prolonged token expires, in wall milliseconds, by id; the least recently prolonged first (R29). */
  readonly tokens: Map<string, number>;
  /** The newest time of an entry in the log, so that times never go back. */
  lastAt: number;
  /** Of the entry that was staged last (R40). */
  clockOffsetMs: number | undefined;
}

/** The changes that a commit makes in a store, in order. A caller has the methods for the records that it keeps. */
export interface StoreChanges {
  /** @param mapKey `toMapKey(key)`, if the caller has that string already */
  object?(key: Uint8Array, version: StagedVersion, mapKey?: string): void;
  deleteRange?(deletion: StagedDeletion): void;
  /** An outcome to keep; undefined: forget it. */
  outcome?(clientId: string, seq: number, outcome: Outcome | undefined): void;
  /** A session as it is now; undefined: this node has forgotten the client. */
  session?(clientId: string, record: SessionRecord | undefined): void;
  users?(users: Users): void;
  /** @param expiresAt undefined: the token has expired */
  token?(id: string, expiresAt: number | undefined): void;
  /** @param lease undefined: the lease has ended */
  lease?(id: string, lease: StoredLease | undefined): void;
  /** @param version the newest one of the key; undefined: the key belongs to this lease no longer */
  attached?(id: string, key: Uint8Array, version: Version | undefined): void;
}

/** The versions of a key above the watermark, oldest first. Undefined: the key is clean. */
export function stagedVersionsOf(
  { dirty, deletions }: Pick<Ledger, 'dirty' | 'deletions'>,
  name: string,
): readonly StagedVersion[] | undefined {
  const written = dirty.get(name);
  if (deletions.length === 0) return written;
  const all = [...(written ?? []), ...deletions.filter((range) => isIn(range, name))];
  return all.length === 0 ? undefined : all.sort((a, b) => a.index - b.index);
}
