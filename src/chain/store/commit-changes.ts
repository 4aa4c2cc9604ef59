import { toState, type Users } from '../../auth/users.js';
import { fromMapKey, toMapKey } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import { AuthState } from '../../gen/keychaindb/v1/auth.js';
import {
  Outcome,
  ProlongedToken,
  SessionRecord,
  StoredLease,
  Version,
} from '../../gen/keychaindb/v1/log.js';
import type { WriteOp } from '../../log/engine.js';
import type { EventLog } from '../../log/event-log.js';
import { leaseKey, outcomeKey, sessionKey, tokenRecordKey, usersKey } from '../../log/keys.js';
import type { StoreChanges } from '../ledger/fold.js';
import type { Ledger, StagedDeletion, StagedVersion } from '../ledger/ledger.js';
import { storeDelayMs, unstoredEntriesMax } from './limits.js';
import { recordWatermark } from './node-store.js';
import type { VersionStore } from './version-store.js';

/** Changes of one client's outcomes. */
interface OutcomeChanges {
  readonly recorded: Map<number, Outcome>;
  readonly forgotten: Set<number>;
}

/** The part of a ledger that is stored with the watermark. */
export type CommittedPart = Pick<Ledger, 'watermark' | 'historyFrom' | 'committedRevision'>;

/** Collects what commits change in users, tokens, leases and sessions. A record that is forgotten again, as most outcomes are, is never written. */
export class RecordChanges implements StoreChanges {
  #outcomes = new Map<string, OutcomeChanges>();
  readonly #sessions = new Map<string, SessionRecord | undefined>();
  /** Of tokens, leases and keys of leases, by the record's key. */
  readonly #records = new Map<string, WriteOp>();
  #users: Users | undefined;

  /** Versions are stored with their blocks. */
  object(_key: Uint8Array, _version: StagedVersion, _mapKey?: string): void {}

  deleteRange(_deletion: StagedDeletion): void {}

  outcome(clientId: string, seq: number, outcome: Outcome | undefined): void {
    let changes = this.#outcomes.get(clientId);
    if (changes === undefined) {
      changes = { recorded: new Map(), forgotten: new Set() };
      this.#outcomes.set(clientId, changes);
    }
    if (outcome !== undefined) changes.recorded.set(seq, outcome);
    else if (!changes.recorded.delete(seq)) changes.forgotten.add(seq);
  }

  session(clientId: string, record: SessionRecord | undefined): void {
    this.#sessions.set(clientId, record);
  }

  lease(id: string, lease: StoredLease | undefined): void {
    this.#change(leaseKey(id), lease && encoded(StoredLease, lease));
  }

  token(id: string, expiresAt: number | undefined): void {
    const value = expiresAt === undefined ? undefined : encoded(ProlongedToken, { id, expiresAt });
    this.#change(tokenRecordKey(id), value);
  }

  attached(id: string, key: Uint8Array, version: Version | undefined): void {
    this.#change(leaseKey(id, key), version && encoded(Version, version));
  }

  users(users: Users): void {
    this.#users = users;
  }

  #change(key: Uint8Array, value: Uint8Array | undefined): void {
    const op: WriteOp = value === undefined ? { type: 'del', key } : { type: 'put', key, value };
    this.#records.set(toMapKey(key), op);
  }

  /** Returns the changes, and forgets them. */
  take(): readonly WriteOp[] {
    // All puts stand together, and so do all deletes, each in order of their keys: the engine is faster so.
    const outcomes: WriteOp[] = [];
    const forgotten: WriteOp[] = [];
    for (const [client, changes] of this.#outcomes) {
      const id = fromMapKey(client);
      for (const [seq, outcome] of changes.recorded) {
        // An outcome that was forgotten and recorded again stays.
        changes.forgotten.delete(seq);
        const value = encoded(Outcome, outcome);
        outcomes.push({ type: 'put', key: outcomeKey(id, seq), value });
      }
      for (const seq of changes.forgotten) {
        forgotten.push({ type: 'del', key: outcomeKey(id, seq) });
      }
    }
    const sessions = Array.from(this.#sessions, ([client, record]): WriteOp => {
      const key = sessionKey(fromMapKey(client));
      if (record === undefined) return { type: 'del', key };
      return { type: 'put', key, value: encoded(SessionRecord, record) };
    });
    const users = this.#users && encoded(AuthState, toState(this.#users));
    const ops = [
      ...outcomes,
      ...forgotten,
      ...sessions,
      ...this.#records.values(),
      ...(users === undefined ? [] : [{ type: 'put', key: usersKey, value: users } as const]),
    ];
    // A cleared map would keep its former entries alive until the next full garbage collection.
    this.#outcomes = new Map();
    this.#sessions.clear();
    this.#records.clear();
    this.#users = undefined;
    return ops;
  }
}

/**
 * Committed changes that are not in the store yet. They may wait, because the log has them already, in batches that are written
 * before. They are stored in one batch with their watermark: the store is always the state at its watermark, and a start takes later
 * entries from the log (R12).
 */
export class CommitChanges extends RecordChanges {
  readonly #log: Pick<EventLog, 'record' | 'settled'>;
  readonly #versions: VersionStore;
  #committed: CommittedPart | undefined;
  /** Monotonic milliseconds of the oldest commit that waits. */
  #since = 0;
  #storedIndex = 0;

  constructor(log: Pick<EventLog, 'record' | 'settled'>, versions: VersionStore) {
    super();
    this.#log = log;
    this.#versions = versions;
  }

  override object(key: Uint8Array, version: StagedVersion, mapKey?: string): void {
    this.#versions.commit(key, version, mapKey);
  }

  override deleteRange(deletion: StagedDeletion): void {
    this.#versions.deleteRange(deletion);
  }

  /** The changes since the last call are committed: everything through the watermark. */
  committed({ watermark, historyFrom, committedRevision }: CommittedPart, now: number): void {
    if (this.#committed === undefined) this.#since = now;
    this.#committed = { watermark, historyFrom, committedRevision };
  }

  /** True: so many changes wait that the next `look` stores them before their time. */
  get isFull(): boolean {
    return (this.#committed?.watermark.index ?? 0) - this.#storedIndex >= unstoredEntriesMax;
  }

  /** Stores the changes if they are many, or have waited long enough. */
  look(now: number): void {
    if (this.isFull || now - this.#since >= storeDelayMs) this.store();
  }

  /** Hands everything to the log, to be written with its next batch. */
  store(): void {
    if (this.#committed === undefined) return;
    const { watermark, historyFrom, committedRevision } = this.#committed;
    const mark = recordWatermark(watermark, historyFrom, committedRevision);
    const tally = this.#versions.recordTally(watermark.index);
    this.#log.record([...this.take(), mark, tally], { sync: false });
    this.#storedIndex = watermark.index;
    this.#committed = undefined;
  }

  /** Stores all changes; resolves when everything that is committed by now can be read in the store. */
  stored(): Promise<void> {
    this.store();
    return this.#log.settled();
  }

  /** The content of the store is being replaced, or a step has failed: the changes don't count. */
  forgetAll(): void {
    this.take();
    this.#committed = undefined;
    this.#storedIndex = 0;
  }
}
