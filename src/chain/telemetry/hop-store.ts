import type { Cancel, Clock } from '../../base/clock.js';
import { HopRecord } from '../../gen/keychaindb/v1/log.js';
import type { WriteOp } from '../../log/engine/engine.js';
import { hopKey, hopPrefix, numberOf } from '../../log/engine/keys.js';
import type { Records } from '../../log/records.js';

/** Hop records that a node keeps on its disk. */
const hopRecordsMax = 16_384;
/** Milliseconds that a record may wait in memory, so that many records share one write. */
const gatherMs = 1_000;

/** Hop records of traced blocks, beside the log and never synced for their own sake: a crash loses traces, not data. */
export class HopStore {
  readonly #records: Records;
  /** Indices of the stored records, oldest first; undefined until the disk was looked at. */
  #stored: number[] | undefined;
  #looking = false;
  #waiting: HopRecord[] = [];
  #cancel: Cancel | undefined;
  readonly #clock: Clock;

  constructor(records: Records, clock: Clock) {
    this.#records = records;
    this.#clock = clock;
  }

  keep(record: HopRecord): void {
    this.#waiting.push(record);
    if (!this.#looking) {
      this.#looking = true;
      // A record that can't be read costs traces, not the node: the records on the disk are then not counted.
      this.#look().catch(() => undefined);
    }
    this.#cancel ??= this.#clock.after(gatherMs, () => this.flush());
  }

  /** Hands the waiting records to the log; call this before the log is released for the last time. */
  flush(): void {
    this.#cancel?.();
    this.#cancel = undefined;
    const records = this.#waiting.splice(0);
    if (records.length === 0) return;
    this.#stored ??= [];
    const stored = this.#stored;
    const ops: WriteOp[] = [];
    for (const record of records) {
      const index = record.end?.index ?? 0;
      ops.push({ type: 'put', key: hopKey(index), value: HopRecord.encode(record).finish() });
      stored.push(index);
    }
    for (const oldest of stored.splice(0, Math.max(0, stored.length - hopRecordsMax))) {
      ops.push({ type: 'del', key: hopKey(oldest) });
    }
    this.#records.write(ops, { sync: false });
  }

  async #look(): Promise<void> {
    const stored: number[] = [];
    for await (const [key] of this.#records.scan(hopPrefix)) stored.push(numberOf(key));
    this.#stored = [...stored, ...(this.#stored ?? [])];
  }
}
