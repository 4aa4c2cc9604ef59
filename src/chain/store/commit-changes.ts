import { toState, type Users } from '../../auth/users.js';
import { fromMapKey, toMapKey } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import { AuthState } from '../../gen/keychaindb/v1/auth.js';
import {
  type EntryId,
  Outcome,
  ProlongedToken,
  SessionRecord,
  StoredLease,
  Version,
} from '../../gen/keychaindb/v1/log.js';
import type { WriteOp } from '../../log/engine.js';
import {
  landmarkKey,
  leaseKey,
  outcomeKey,
  sessionKey,
  tokenRecordKey,
  usersKey,
} from '../../log/keys.js';
import { objectOf, type StoreChanges } from '../ledger/fold.js';
import type { Ledger, StagedVersion } from '../ledger/ledger.js';
import { isLandmark } from './landmarks.js';
import { storeDelayMs, unstoredBytesMax, unstoredWritesMax } from './limits.js';
import { recordWatermark } from './node-store.js';
import type { Objects } from './objects.js';

/** Changes of one client's outcomes. */
interface OutcomeChanges {
  readonly recorded: Map<number, Outcome>;
  readonly forgotten: Set<number>;
}

/** The part of a ledger that is stored with the objects. */
export type CommittedPart = Pick<Ledger, 'watermark' | 'historyFrom' | 'committedRevision'>;

/** Bytes that an entry keeps in memory besides its value, about. */
const overheadBytes = 256;

/**
 * Committed changes that are not in the store yet. They may wait, because the log has them already, in batches that are written
 * before. A key that is written several times meanwhile is stored once. An outcome that is forgotten meanwhile, as most are, is
 * never stored. The changes are stored in one batch with their watermark: the store is always the state at its watermark, and a
 * start takes later entries from the log (R12).
 */
export class CommitChanges implements StoreChanges {
  readonly #objects: Objects;
  #outcomes = new Map<string, OutcomeChanges>();
  readonly #sessions = new Map<string, SessionRecord | undefined>();
  /** Of tokens, leases and keys of leases, by the record's key. */
  readonly #records = new Map<string, WriteOp>();
  #users: Users | undefined;
  #through: EntryId | undefined;
  #historyFrom = 0;
  #revision = 0;
  /** Landmarks of old versions, which are never looked up before they are stored. */
  #landmarks: WriteOp[] = [];
  /** Monotonic milliseconds of the oldest commit that waits. */
  #since = 0;
  /** Bytes and writes that were committed since the last write to the store. */
  #bytes = 0;
  #writes = 0;

  constructor(objects: Objects) {
    this.#objects = objects;
  }

  object(key: Uint8Array, version: StagedVersion, mapKey?: string): void {
    this.#objects.commit(key, objectOf(version), mapKey);
    const { replaced } = version;
    if (replaced !== undefined && isLandmark(version)) {
      this.#landmarks.push({
        type: 'put',
        key: landmarkKey(key, version.revision),
        value: encoded(Version, replaced),
      });
    }
    this.#writes += 1;
    this.#bytes += overheadBytes + key.byteLength + (version.value?.byteLength ?? 0);
  }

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

  /** The changes since the last call are committed: everything through the watermark. */
  committed({ watermark, historyFrom, committedRevision }: CommittedPart, now: number): void {
    if (this.#through === undefined) this.#since = now;
    this.#through = watermark;
    this.#historyFrom = historyFrom;
    this.#revision = committedRevision;
  }

  /** True: so many changes wait that the next `look` stores them before their time. */
  get isFull(): boolean {
    return this.#bytes >= unstoredBytesMax || this.#writes >= unstoredWritesMax;
  }

  /** Stores the changes if they are many, or have waited long enough. */
  look(now: number): void {
    if (this.isFull || now - this.#since >= storeDelayMs) this.store();
  }

  /** Hands everything to the log, to be written with its next batch. */
  store(): void {
    if (this.#through === undefined) return;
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
    const mark = recordWatermark(this.#through, this.#historyFrom, this.#revision);
    const users = this.#users && encoded(AuthState, toState(this.#users));
    this.#objects.store([
      ...outcomes,
      ...forgotten,
      ...sessions,
      ...this.#records.values(),
      ...this.#landmarks,
      ...(users === undefined ? [] : [{ type: 'put', key: usersKey, value: users } as const]),
      mark,
    ]);
    this.#clear();
  }

  /** Stores all changes; resolves when everything that is committed by now can be read in the store. */
  stored(): Promise<void> {
    this.store();
    return this.#objects.settled();
  }

  /** The content of the store is being replaced, or has been: changes of the old content don't count. */
  forgetAll(): void {
    this.#objects.forgetAll();
    this.#clear();
  }

  #clear(): void {
    // A cleared map would keep its former entries alive (decision 62).
    this.#outcomes = new Map();
    this.#sessions.clear();
    this.#records.clear();
    this.#users = undefined;
    this.#landmarks = [];
    this.#through = undefined;
    this.#bytes = 0;
    this.#writes = 0;
  }
}
