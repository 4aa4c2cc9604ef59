import { toMapKey } from '../../base/bytes.js';
import { memoryBounds } from '../../base/memory-bounds.js';
import type { LogBounds, LogMark } from '../ledger/log-range.js';
import { RecordChanges } from './record-changes.js';

/*
 * A base has no keys, and most entries change little else. So a node remembers what each part of its log has changed in users, tokens,
 * leases and sessions, and an urgent compaction applies these summaries instead of reading those parts again (decision 70).
 * Summaries are only a cache: a compaction folds the blocks that have none.
 */

/** The key and the value of a record as latin1 strings; without a value it is deleted. Buffers would keep their whole pools in memory. */
export type RecordChange = readonly [name: string, value: string | undefined];

export interface LogSummary {
  /** The summary covers the entries after this index, through `end`. Both are ends of blocks. */
  readonly after: number;
  readonly end: LogMark;
  readonly changes: readonly RecordChange[];
}

/** A log at its bound has this many summaries. A compaction folds about one summary's blocks. */
const summariesOfFullLog = 128;
/** A summary ends early at so many changes: one turn encodes them. */
const changesMax = 2_048;
/** More changes at once, as from a mass expiry, would delay the commit. The summaries start over after them. */
const addedChangesMax = 8 * changesMax;
/** The approximate memory of a summary or of a change, without its text. */
const overheadBytes = 128;

export class LogSummaries {
  readonly #bounds: LogBounds;
  readonly #bytesMax: number;
  /** Oldest first, and without gaps. */
  #closed: LogSummary[] = [];
  #bytes = 0;
  #open: { readonly after: LogMark; readonly changes: RecordChanges } | undefined;

  constructor(bounds: LogBounds, bytesMax: number = memoryBounds.logSummaries.all) {
    this.#bounds = bounds;
    this.#bytesMax = bytesMax;
  }

  /** Takes all changes since the previous call. The first call only marks where the summaries begin. */
  add(changes: RecordChanges, end: LogMark): void {
    if (changes.size > addedChangesMax) this.clear();
    const open = this.#open;
    if (open !== undefined) {
      open.changes.append(changes);
      if (open.changes.size < changesMax && !this.#isLong(open.after, end)) return;
      const summary = { after: open.after.id.index, end, changes: takeChanges(open.changes) };
      this.#closed.push(summary);
      this.#bytes += bytesOf(summary);
      while (this.#bytes > this.#bytesMax) this.#dropOldest();
    }
    this.#open = { after: end, changes: new RecordChanges() };
  }

  get all(): readonly LogSummary[] {
    return this.#closed;
  }

  /** Drops the summaries that a base at this index has no use for. */
  dropBefore(index: number): void {
    while ((this.#closed[0]?.after ?? index) < index) this.#dropOldest();
  }

  clear(): void {
    this.#closed = [];
    this.#bytes = 0;
    this.#open = undefined;
  }

  #isLong(after: LogMark, end: LogMark): boolean {
    const { logBytesMax, logEntriesMax } = this.#bounds;
    return (
      end.bytes - after.bytes >= logBytesMax / summariesOfFullLog ||
      end.id.index - after.id.index >= logEntriesMax / summariesOfFullLog
    );
  }

  #dropOldest(): void {
    this.#bytes -= bytesOf(this.#closed.shift() as LogSummary);
  }
}

export function takeChanges(changes: RecordChanges): readonly RecordChange[] {
  return changes
    .take()
    .map((op) => [toMapKey(op.key), op.type === 'put' ? toMapKey(op.value) : undefined]);
}

function bytesOf({ changes }: LogSummary): number {
  let bytes = overheadBytes;
  for (const [name, value = ''] of changes) bytes += overheadBytes + name.length + value.length;
  return bytes;
}
