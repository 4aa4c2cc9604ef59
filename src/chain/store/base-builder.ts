import { assert } from '../../base/assert.js';
import { fromMapKey, noBytes, toMapKey } from '../../base/bytes.js';
import {
  type EntryId,
  type EpochRange,
  SnapshotBase,
  type SnapshotRecord,
} from '../../gen/keychaindb/v1/log.js';
import { blockKey, parseOutcomeKey, sessionPrefix } from '../../log/engine/keys.js';
import { missingRecord } from '../../log/engine/record.js';
import type { EventLog, LogBlock } from '../../log/event-log.js';
import { cutAfter } from '../ledger/epoch-ranges.js';
import { commitThrough, sortExpired, stageBlock } from '../ledger/fold.js';
import type { Leases, Ledger } from '../ledger/ledger.js';
import type { WholeBase } from './base.js';
import { type LogSummary, type RecordChange, takeChanges } from './log-summaries.js';
import { ledgerAt, rememberRecord } from './node-store.js';
import { RecordChanges } from './record-changes.js';
import { StateHash } from './state-hash.js';

/** Records between two calls of `goesOn`. */
const stepRecords = 256;
/** The objects of a lease or of one of its keys in a builder, in bytes, about. */
const recordHeapBytes = 768;

/** The heap that a builder takes for these leases. It has each key three times: in its ledger, its changes and its records. */
export function builderHeapBytes({ granted, attached, allBytes }: Leases): number {
  return 3 * allBytes + recordHeapBytes * (granted.size + attached.size);
}

/** Moves a base forward in memory, by blocks and by summaries. A method returns false if it was cancelled; discard the builder then. */
export class BaseBuilder {
  #ledger: Ledger = ledgerAt(undefined);
  /** By `toMapKey` of their keys. The pending `#changes` are not applied yet. */
  readonly #records = new Map<string, SnapshotRecord>();
  readonly #changes = new RecordChanges();
  readonly #epochRanges: readonly EpochRange[];
  readonly #goesOn: () => Promise<boolean>;

  /**
   * @param epochRanges of the whole log
   * @param goesOn asked between two steps; false cancels the work
   */
  constructor(epochRanges: readonly EpochRange[], goesOn: () => Promise<boolean>) {
    this.#epochRanges = epochRanges;
    this.#goesOn = goesOn;
  }

  get at(): EntryId {
    return this.#ledger.last;
  }

  get revision(): number {
    return this.#ledger.revision;
  }

  get hash(): string {
    return new StateHash().with(this.#ledger);
  }

  async begin(whole: WholeBase | undefined): Promise<boolean> {
    const ledger = ledgerAt(whole?.base);
    ledger.epochRanges = cutAfter(this.#epochRanges, ledger.last.index);
    this.#ledger = ledger;
    for (const [at, record] of (whole?.records ?? []).entries()) {
      if (at % stepRecords === 0 && !(await this.#goesOn())) return false;
      this.#records.set(toMapKey(record.key), record);
      rememberRecord(ledger, record.key, record.value);
    }
    sortExpired(ledger);
    return true;
  }

  fold(block: LogBlock): void {
    stageBlock(this.#ledger, block);
    commitThrough(this.#ledger, block.end, this.#changes);
  }

  /** Applies consecutive summaries, and reads only their last block. Throws CORRUPT. */
  async apply(
    summaries: readonly LogSummary[],
    log: Pick<EventLog, 'blockEndingAt'>,
  ): Promise<boolean> {
    let { at, revision } = this;
    if (!(await this.#flush())) return false;
    for (const { after, end, changes } of summaries) {
      assert(after === at.index, 'a summary begins where the base ends', { after, at });
      this.#write(changes);
      ({ id: at, revision } = end);
      if (!(await this.#goesOn())) return false;
    }
    const newest = (await log.blockEndingAt(at.index))?.entries.at(-1);
    if (!(await this.#goesOn())) return false;
    if (newest === undefined) throw missingRecord(blockKey(at.index), 'a later watermark');
    const { base, records } = this.#whole();
    const { clockOffsetMs } = newest;
    const time = Math.max(base.time, newest.at);
    return this.begin({ base: { ...base, at, revision, time, clockOffsetMs }, records });
  }

  /** Undefined: the work was cancelled. */
  async finish(): Promise<WholeBase | undefined> {
    return (await this.#flush()) ? this.#whole() : undefined;
  }

  async #flush(): Promise<boolean> {
    this.#write(takeChanges(this.#changes));
    let count = 0;
    for (const [name, { key }] of this.#records) {
      if (isObsolete(this.#ledger, key)) this.#records.delete(name);
      count += 1;
      if (count % stepRecords === 0 && !(await this.#goesOn())) return false;
    }
    return true;
  }

  #write(changes: readonly RecordChange[]): void {
    for (const [name, value] of changes) {
      if (value === undefined) this.#records.delete(name);
      else this.#records.set(name, { key: fromMapKey(name), value: fromMapKey(value) });
    }
  }

  #whole(): WholeBase {
    const { last: at, lastAt: time, clockOffsetMs, revision, epochRanges, sessions } = this.#ledger;
    const fields = { at, time, clockOffsetMs, revision, epochRanges, sessions: sessions.size };
    const sorted = [...this.#records].sort(([a], [b]) => (a < b ? -1 : 1));
    return {
      base: { ...SnapshotBase.decode(noBytes), ...fields },
      records: sorted.map(([, record]) => record),
    };
  }
}

/**
 * A ledger forgets answered outcomes and the oldest expired clients in an order that depends on when it was loaded. The node may
 * thus have forgotten a record that the builder still has, and no later summary would delete it.
 */
function isObsolete({ sessions, expired }: Ledger, key: Uint8Array): boolean {
  if (key[0] !== sessionPrefix[0]) return false;
  const { clientId, seq } = parseOutcomeKey(key);
  const client = toMapKey(clientId);
  const session = sessions.get(client);
  if (session === undefined) return !expired.has(client);
  return seq !== undefined && seq < session.answeredBelow;
}
