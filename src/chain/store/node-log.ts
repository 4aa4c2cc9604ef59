import { toState, type Users } from '../../auth/users.js';
import { fromMapKey, toHex, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import type { EventStore } from '../../flow/loop.js';
import { AuthState } from '../../gen/keychaindb/v1/auth.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import {
  Outcome,
  ProlongedToken,
  SessionRecord,
  StoredLease,
  Version,
} from '../../gen/keychaindb/v1/log.js';
import { StoredFindings } from '../../gen/keychaindb/v1/store.js';
import { del, put, type WriteOp } from '../../log/engine.js';
import type { EventLog } from '../../log/event-log.js';
import { leaseKey, outcomeKey, sessionPrefix, tokenRecordKey, usersKey } from '../../log/keys.js';
import { beginsAt } from '../ledger/epoch-ranges.js';
import type { Ledger, StagedDeletion, StagedVersion, StoreChanges } from '../ledger/ledger.js';
import type { ChainEvent } from '../protocol/events.js';
import { storedOf } from '../protocol/findings.js';
import type { ChainEffect } from '../protocol/inputs.js';
import type { NodeState } from '../protocol/state.js';
import { servesIn } from '../protocol/views.js';
import {
  findingsKey,
  readLeaseMaxKey,
  recordEpochRanges,
  recordSeen,
  recordWatermark,
  servedKey,
} from './node-store.js';
import { putVersions, versionRecordsOf } from './version-record.js';
import type { VersionStore } from './version-store.js';

/* What a running node writes to its log: events, views and commits. `node-store.ts` reads all of it at a start. */

/** Commits are stored at the first tick that finds them so many milliseconds old. */
export const storeDelayMs = 100;
/** Entries that are committed and not stored: all their outcomes are encoded in one turn. */
export const unstoredEntriesMax = 1_024;

/** Stores the events of a node that a restart needs. */
export class NodeLog implements EventStore<ChainEvent, ChainEffect> {
  readonly #state: NodeState;
  readonly #log: EventLog;

  constructor(state: NodeState, log: EventLog) {
    this.#state = state;
    this.#log = log;
  }

  store(event: ChainEvent): boolean {
    const { ledger } = this.#state;
    switch (event.type) {
      case 'BlockAppended': {
        const { block, entries, stored } = event;
        const isNewEpoch = beginsAt(ledger.epochRanges, block.previous.index + 1);
        const ops = isNewEpoch ? [recordEpochRanges(ledger)] : [];
        if (stored) this.#log.record([...ops, ...putVersions(block)], { sync: true });
        else this.#log.append([block], ops, () => versionRecordsOf(block, entries));
        return false;
      }
      case 'SuffixCut':
        this.#log.cut(event.after);
        this.#log.record([recordEpochRanges(ledger)], { sync: true });
        return false;
      case 'LogDropped':
        this.#log.drop(event.through.id, 0);
        return false;
      case 'ReadLeaseLimitRaised':
        this.#log.record([putNumber(readLeaseMaxKey, event.readLeaseMs)], { sync: true });
        return true;
      case 'DamageFound':
      case 'DisputesChanged':
      case 'StoreChecked':
      case 'SnapshotInstalled':
        if (event.type !== 'DisputesChanged' || event.isNews) this.#storeFindings();
        return false;
      default:
        return false;
    }
  }

  #storeFindings(): void {
    const { findings, comparison } = this.#state;
    const stored = storedOf(findings, comparison.passesUntilVote > 0);
    this.#log.record([put(findingsKey, encoded(StoredFindings, stored))], { sync: true });
  }

  settled(): Promise<void> {
    return this.#log.settled();
  }

  /** Messages to peers: a promise may rest on a read lease limit that an earlier step raised and that is not on the disk yet (R5). */
  keepsOrder({ type }: ChainEffect): boolean {
    return type === 'say';
  }
}

/** Stores each newer view before it has any effect (R1). */
export class SeenViews {
  readonly #state: NodeState;
  readonly #log: EventLog;
  readonly #stored: (view: View) => void;
  /** Of the newest view that was handed to the log. */
  #epoch: number;

  /** @param stored called when a view is on the disk */
  constructor(state: NodeState, log: EventLog, stored: (view: View) => void) {
    this.#state = state;
    this.#log = log;
    this.#stored = stored;
    this.#epoch = state.seen?.epoch ?? 0;
  }

  /** Throws BAD_REQUEST if the view belongs to another cluster than this node's data. */
  show(view: View): void {
    const { seen, chainId, self } = this.#state;
    if (view.chainId !== chainId) return;
    if (seen !== undefined && Buffer.compare(seen.clusterId, view.clusterId) !== 0) {
      throw new KeychainError(
        'BAD_REQUEST',
        `this node's data directory belongs to cluster ${toHex(seen.clusterId)}; the coordinators are of cluster ${toHex(view.clusterId)}: use another --data-dir or other --coordinators`,
      );
    }
    if (view.epoch <= this.#epoch) return;
    this.#epoch = view.epoch;
    const served = servesIn(view, self) ? [putNumber(servedKey, view.epoch)] : [];
    this.#log.record([...recordSeen(view), ...served], { sync: true });
    void this.#log.settled().then(() => this.#stored(view));
  }
}

function putNumber(key: Uint8Array, number: number): WriteOp {
  return put(key, Buffer.from(String(number)));
}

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

/** The part of a ledger that is stored with the watermark. */
export type CommittedPart = Pick<Ledger, 'watermark' | 'historyFrom' | 'committedRevision'>;

/**
 * Committed changes that are not in the store yet. They may wait, because the log has them already, in batches that are written
 * before. They are stored in one batch with their watermark: the store is always the state at its watermark, and a start takes later
 * entries from the log (R12).
 */
export class CommitChanges extends RecordChanges {
  readonly #log: EventLog;
  readonly #versions: VersionStore;
  #committed: CommittedPart | undefined;
  /** Monotonic milliseconds of the oldest commit that waits. */
  #since = 0;
  #storedIndex = 0;
  /** The log has changes that wait for the batch of a block. */
  #awaitsBlock = false;

  constructor(log: EventLog, versions: VersionStore) {
    super();
    this.#log = log;
    this.#versions = versions;
  }

  object(key: Uint8Array, version: StagedVersion, mapKey?: string): void {
    this.#versions.commit(key, version, mapKey);
  }

  deleteRange(deletion: StagedDeletion): void {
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

  /** Stores the changes if they are many, or have waited long enough. They get a write of their own only if no block came since the last look. */
  look(now: number): void {
    if (this.#awaitsBlock) void this.#log.settled();
    this.#awaitsBlock = false;
    if (this.isFull || now - this.#since >= storeDelayMs) this.store();
  }

  /** Hands everything to the log, to be written with its next batch. */
  store(): void {
    if (this.#committed === undefined) return;
    const { watermark, historyFrom, committedRevision } = this.#committed;
    const mark = recordWatermark(watermark, historyFrom, committedRevision);
    const tally = this.#versions.recordTally(watermark.index);
    this.#log.record([...this.take(), mark, tally], { sync: false, waits: true });
    this.#awaitsBlock = true;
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
