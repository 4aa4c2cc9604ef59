import { toHex } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import type { View } from '../../gen/keychaindb/v1/coordinator.js';
import { StoredFindings } from '../../gen/keychaindb/v1/store.js';
import { put, type WriteOp } from '../../log/engine/engine.js';
import type { EventLog } from '../../log/event-log.js';
import type { EventStore } from '../../log/loop/loop.js';
import type { Store } from '../../log/open-log.js';
import type { Records, RecordWriter } from '../../log/records.js';
import { servesIn } from '../../model/view.js';
import { beginsAt } from '../ledger/epoch-ranges.js';
import type { Ledger, StagedDeletion, StagedVersion } from '../ledger/ledger.js';
import { storedOf } from '../protocol/divergence/findings.js';
import type { ChainEvent } from '../protocol/events.js';
import type { ChainEffect } from '../protocol/inputs.js';
import type { NodeState } from '../protocol/state.js';
import type { LogSummaries } from './log-summaries.js';
import {
  findingsKey,
  readLeaseMaxKey,
  recordEpochRanges,
  recordSeen,
  recordWatermark,
  servedKey,
} from './node-store.js';
import { RecordChanges } from './record-changes.js';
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
  readonly #records: Records;

  constructor(state: NodeState, { log, records }: Store) {
    this.#state = state;
    this.#log = log;
    this.#records = records;
  }

  store(event: ChainEvent): boolean {
    const { ledger } = this.#state;
    switch (event.type) {
      case 'BlockAppended': {
        const { block, entries, stored } = event;
        const isNewEpoch = beginsAt(ledger.epochRanges, block.previous.index + 1);
        const ops = isNewEpoch ? [recordEpochRanges(ledger)] : [];
        if (stored) this.#records.write([...ops, ...putVersions(block)], { sync: true });
        else {
          this.#log.append([block], () => versionRecordsOf(block, entries));
          if (isNewEpoch) this.#records.write(ops, { sync: true });
        }
        return false;
      }
      case 'SuffixCut':
        this.#log.cut(event.after);
        this.#records.write([recordEpochRanges(ledger)], { sync: true });
        return false;
      case 'LogDropped':
        this.#log.drop(event.through.id, 0);
        return false;
      case 'ReadLeaseLimitRaised':
        this.#records.write([putNumber(readLeaseMaxKey, event.readLeaseMs)], { sync: true });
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
    this.#records.write([put(findingsKey, encoded(StoredFindings, stored))], { sync: true });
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
  readonly #records: RecordWriter;
  readonly #stored: (view: View) => void;
  /** Of the newest view that was handed to the log. */
  #epoch: number;

  /** @param stored called when a view is on the disk */
  constructor(state: NodeState, records: RecordWriter, stored: (view: View) => void) {
    this.#state = state;
    this.#records = records;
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
    this.#records.write([...recordSeen(view), ...served], { sync: true });
    void this.#records.settled().then(() => this.#stored(view));
  }
}

function putNumber(key: Uint8Array, number: number): WriteOp {
  return put(key, Buffer.from(String(number)));
}

/** The part of a ledger that is stored with the watermark. */
export type CommittedPart = Pick<Ledger, 'watermark' | 'historyFrom' | 'committedRevision'>;

/**
 * Committed changes that are not in the store yet. They may wait, because the log has them already, in batches that are written
 * before. They are stored in one batch with their watermark: the store is always the state at its watermark, and a start takes later
 * entries from the log (R12).
 */
export class CommitChanges extends RecordChanges {
  readonly #records: RecordWriter;
  readonly #versions: VersionStore;
  readonly #summaries: LogSummaries | undefined;
  #committed: (CommittedPart & { readonly bytes: number }) | undefined;
  /** Monotonic milliseconds of the oldest commit that waits. */
  #since = 0;
  #storedIndex = 0;
  /** The log has changes that wait for the batch of a block. */
  #awaitsBlock = false;

  constructor(records: RecordWriter, versions: VersionStore, summaries?: LogSummaries) {
    super();
    this.#records = records;
    this.#versions = versions;
    this.#summaries = summaries;
  }

  object(key: Uint8Array, version: StagedVersion, mapKey?: string): void {
    this.#versions.commit(key, version, mapKey);
  }

  deleteRange(deletion: StagedDeletion): void {
    this.#versions.deleteRange(deletion);
  }

  /** The changes since the last call are committed: everything through the watermark. */
  committed(ledger: Ledger, now: number): void {
    const { watermark, historyFrom, committedRevision, bytes, stagedBytes } = ledger;
    if (this.#committed === undefined) this.#since = now;
    this.#committed = { watermark, historyFrom, committedRevision, bytes: bytes - stagedBytes };
  }

  /** True: so many changes wait that the next `look` stores them before their time. */
  get isFull(): boolean {
    return (this.#committed?.watermark.index ?? 0) - this.#storedIndex >= unstoredEntriesMax;
  }

  /** Stores the changes if they are many, or have waited long enough. They get a write of their own only if no block came since the last look. */
  look(now: number): void {
    if (this.#awaitsBlock) void this.#records.settled();
    this.#awaitsBlock = false;
    if (this.isFull || now - this.#since >= storeDelayMs) this.store();
  }

  /** Hands everything to the log, to be written with its next batch. */
  store(): void {
    if (this.#committed === undefined) return;
    const { watermark, historyFrom, committedRevision, bytes } = this.#committed;
    this.#summaries?.add(this, { id: watermark, bytes, revision: committedRevision });
    const mark = recordWatermark(watermark, historyFrom, committedRevision);
    const tally = this.#versions.recordTally(watermark.index);
    this.#records.write([...this.take(), mark, tally], { sync: false, waits: true });
    this.#awaitsBlock = true;
    this.#storedIndex = watermark.index;
    this.#committed = undefined;
  }

  /** Stores all changes; resolves when everything that is committed by now can be read in the store. */
  stored(): Promise<void> {
    this.store();
    return this.#records.settled();
  }

  /** The content of the store is being replaced, or a step has failed: the changes don't count. */
  forgetAll(): void {
    this.take();
    this.#summaries?.clear();
    this.#committed = undefined;
    this.#storedIndex = 0;
  }
}
