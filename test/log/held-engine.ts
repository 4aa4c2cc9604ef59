import type {
  Page,
  Put,
  ScanRange,
  StorageEngine,
  StoredRecord,
  WriteOp,
} from '../../src/log/engine/engine.js';
import { MemoryEngine } from '../../tools/lab/base/memory-engine.js';

interface Held {
  readonly ops: readonly WriteOp[];
  readonly sync: boolean;
  /** Lets the write through to the store; resolves when it is there. */
  release(): Promise<void>;
}

/** A MemoryEngine that holds writes, and scans if wanted, until the test lets them through. */
export class HeldEngine implements StorageEngine {
  readonly memory: MemoryEngine;
  /** Writes under way, oldest first. */
  readonly held: Held[] = [];
  /** Every write that has come. */
  readonly seen: { readonly ops: readonly WriteOp[]; readonly sync: boolean }[] = [];
  /** Writes wait only while it is set. */
  holds = true;
  /** Scans wait for this promise after they have taken their snapshot. */
  scanGate: Promise<void> | undefined;

  constructor(memory = new MemoryEngine()) {
    this.memory = memory;
  }

  get(key: Uint8Array): Promise<Uint8Array | undefined> {
    return this.memory.get(key);
  }

  write(ops: readonly WriteOp[], { sync }: { readonly sync: boolean }): Promise<void> {
    this.seen.push({ ops, sync });
    if (!this.holds) return this.memory.write(ops, { sync });
    return new Promise((resolve, reject) => {
      const release = async (): Promise<void> => {
        await this.memory.write(ops, { sync }).then(resolve, reject);
        await turns();
      };
      this.held.push({ ops, sync, release });
    });
  }

  async *scan(range: ScanRange): AsyncIterable<StoredRecord> {
    const gate = this.scanGate;
    const found: StoredRecord[] = [];
    for await (const entry of this.memory.scan(range)) found.push(entry);
    await gate;
    yield* found;
  }

  async *pages(range: ScanRange): AsyncIterable<Page> {
    for await (const record of this.scan(range)) yield [record];
  }

  /** Lets the oldest held write through. */
  async release(): Promise<void> {
    await turns();
    await this.held.shift()?.release();
  }

  /** Lets all writes through, including those that come meanwhile. */
  async releaseAll(): Promise<void> {
    do await this.release();
    while (this.held.length > 0);
  }

  readHighWater(): Promise<Uint8Array | undefined> {
    return this.memory.readHighWater();
  }

  writeHighWater(value: Uint8Array): void {
    this.memory.writeHighWater(value);
  }

  clear(keep: readonly Put[]): Promise<void> {
    return this.memory.clear(keep);
  }

  close(): Promise<void> {
    return this.memory.close();
  }
}

/** Every promise that can go on by itself has gone on. */
export async function turns(): Promise<void> {
  for (let turn = 0; turn < 5; turn += 1) await new Promise(setImmediate);
}
