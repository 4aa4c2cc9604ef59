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
import { del, put, type WriteOp } from '../../log/engine/engine.js';
import {
  leaseKey,
  outcomeKey,
  sessionPrefix,
  tokenRecordKey,
  usersKey,
} from '../../log/engine/keys.js';
import { toState, type Users } from '../../model/auth/users.js';
import type { StoreChanges } from '../ledger/ledger.js';

const sessionsName = toMapKey(sessionPrefix);

/** Collects what commits change in users, tokens, leases and sessions. A record that is forgotten again, as most outcomes are, is never written. */
export class RecordChanges implements StoreChanges {
  #outcomes = new Map<string, { recorded: Map<number, Outcome>; forgotten: Set<number> }>();
  /** The other records by their keys, each with the function that encodes it; undefined: it is deleted. */
  #records = new Map<string, (() => Uint8Array) | undefined>();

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
    this.#records.set(sessionsName + clientId, record && (() => encoded(SessionRecord, record)));
  }

  lease(id: string, lease: StoredLease | undefined): void {
    this.#records.set(toMapKey(leaseKey(id)), lease && (() => encoded(StoredLease, lease)));
  }

  attached(id: string, key: Uint8Array, version: Version | undefined): void {
    this.#records.set(toMapKey(leaseKey(id, key)), version && (() => encoded(Version, version)));
  }

  token(id: string, expiresAt: number | undefined): void {
    const token = expiresAt === undefined ? undefined : { id, expiresAt };
    this.#records.set(
      toMapKey(tokenRecordKey(id)),
      token && (() => encoded(ProlongedToken, token)),
    );
  }

  users(users: Users): void {
    this.#records.set(toMapKey(usersKey), () => encoded(AuthState, toState(users)));
  }

  /** The number of changed records, about. */
  get size(): number {
    let { size } = this.#records;
    for (const { recorded, forgotten } of this.#outcomes.values())
      size += recorded.size + forgotten.size;
    return size;
  }

  /** Adds the changes that came after these. */
  append(later: RecordChanges): void {
    for (const [client, { recorded, forgotten }] of later.#outcomes) {
      for (const seq of forgotten) this.outcome(client, seq, undefined);
      for (const [seq, outcome] of recorded) this.outcome(client, seq, outcome);
    }
    for (const [name, encode] of later.#records) this.#records.set(name, encode);
  }

  /** Returns the changes, and forgets them. */
  take(): readonly WriteOp[] {
    const ops: WriteOp[] = [];
    for (const [client, { recorded, forgotten }] of this.#outcomes) {
      const id = fromMapKey(client);
      // An outcome that was forgotten and recorded again stays.
      for (const seq of forgotten) if (!recorded.has(seq)) ops.push(del(outcomeKey(id, seq)));
      for (const [seq, it] of recorded) ops.push(put(outcomeKey(id, seq), encoded(Outcome, it)));
    }
    for (const [name, encode] of this.#records) {
      ops.push(encode === undefined ? del(fromMapKey(name)) : put(fromMapKey(name), encode()));
    }
    // A cleared map would keep its former entries alive until the next full garbage collection.
    this.#outcomes = new Map();
    this.#records = new Map();
    return ops;
  }
}
