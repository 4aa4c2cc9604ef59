import assert from 'node:assert/strict';
import { fromMapKey, noBytes, toMapKey } from '../../../src/base/bytes.js';
import { type Clock, pause } from '../../../src/base/clock.js';
import { referenceIn } from '../../../src/log/engine/blob-reference.js';
import {
  type BlobFiles,
  bytesOf,
  type DiskSpace,
  type Page,
  type Put,
  type ScanRange,
  type StorageEngine,
  type StoredRecord,
  type WriteOp,
} from '../../../src/log/engine/engine.js';
import { receiptPrefix } from '../../../src/log/engine/keys.js';

/** Records in a page: few, so that tests meet the ends of pages. */
const pageRecords = 3;

export interface MemoryEngineOptions {
  /** With a clock, single reads and writes take the given milliseconds of its time. */
  readonly clock?: Clock;
  readonly readMs?: () => number;
  readonly writeMs?: () => number;
  readonly syncMs?: () => number;
  /** Without it the disk has no size. */
  readonly volume?: Volume;
  /** The disk reports syncs that it doesn't make: its content is lost in a crash. */
  readonly ignoreSync?: boolean;
  /**
   * How many of this number of unsynced batches a power cut leaves: the first ones, each whole, as in a write-ahead log that is
   * read up to its first torn record. Without this option, none.
   */
  readonly survivors?: (batches: number) => number;
}

/** The file system that a store is on. */
export interface Volume {
  space(): DiskSpace;
  /** The error of a write of so many bytes; undefined: it succeeds. */
  refusalOf(bytes: number): Error | undefined;
  storeEmptied(): void;
}

interface Change {
  readonly key: string;
  readonly value: Uint8Array | undefined;
}

/**
 * A StorageEngine in memory, for tests and the simulator. A write is visible at once and durable when a
 * later sync (or its own) ends; `crash` gives what a power cut would leave.
 */
export class MemoryEngine implements StorageEngine {
  readonly #options: MemoryEngineOptions;
  #keys: string[] = [];
  readonly #values: Map<string, Uint8Array>;
  readonly #durable: Map<string, Uint8Array>;
  /** Batches that are visible and not yet durable, in order. */
  #unsynced: (readonly Change[])[] = [];
  #madeDurable = 0;
  #highWater: Uint8Array | undefined;
  #durableHighWater: Uint8Array | undefined;
  #crashed = false;
  #failure: Error | undefined;
  #failsAll = false;
  #lies: boolean;
  #extraSyncMs = 0;
  /** After a write that the volume has refused, RocksDB takes no other one. */
  #refusal: Error | undefined;
  #bytes = 0;
  /** What the keys of the write that is to be lost held before it, unless a later write has changed them. */
  #beforeLost: Map<string, Uint8Array | undefined> | 'next' | undefined;
  #last: Promise<void> = Promise.resolve();
  /** The blob files, and what a power cut would leave of them. A change replaces the bytes of a file, so copies can share them. */
  #files = new Map<number, Uint8Array>();
  #durableFiles = new Map<number, Uint8Array>();

  /** By this process and the earlier ones. */
  removedFiles = 0;

  readonly blobFiles: BlobFiles = {
    list: () => this.#unlessCrashed(() => [...this.#files.keys()]),
    sizeOf: (file) => this.#unlessCrashed(() => this.#files.get(file)?.length ?? 0),
    // The file as it is after the delay: it may have been removed meanwhile.
    read: async (file, offset, length) => {
      await this.#readDelay();
      const bytes = this.#files.get(file) ?? noBytes;
      return this.#unlessCrashed(() => bytes.subarray(offset, offset + length));
    },
    append: (file, offset, values) => this.#append(file, offset, values),
    remove: (file) =>
      this.#unlessCrashed(() => {
        this.removedFiles += Number(this.#files.delete(file));
      }),
  };

  constructor(options: MemoryEngineOptions = {}, content?: ReadonlyMap<string, Uint8Array>) {
    this.#options = options;
    this.#lies = options.ignoreSync ?? false;
    this.#values = new Map(content);
    this.#durable = new Map(content);
    this.#keys = [...this.#values.keys()].sort();
    for (const [key, value] of this.#values) this.#bytes += key.length + value.length;
  }

  async get(key: Uint8Array): Promise<Uint8Array | undefined> {
    // The value as it was at the call.
    const found = await this.#unlessCrashed(() => this.#values.get(toMapKey(key)));
    const delay = this.#readDelay();
    if (delay !== undefined) await delay;
    return this.#unlessCrashed(() => found);
  }

  #readDelay(): Promise<void> | undefined {
    const milliseconds = this.#options.readMs?.() ?? 0;
    return milliseconds > 0 ? this.#delay(milliseconds) : undefined;
  }

  async #append(file: number, offset: number, values: readonly Uint8Array[]): Promise<void> {
    if (this.#crashed) return never();
    const before = this.#files.get(file) ?? noBytes;
    assert.equal(offset, before.length, 'a blob file grows at its end');
    const after = Buffer.concat([before, ...values]);
    const refusal = this.#options.volume?.refusalOf(after.length - offset);
    if (refusal !== undefined) return this.#refuse(refusal);
    this.#files.set(file, after);
    await this.#delay((this.#options.syncMs?.() ?? 0) + this.#extraSyncMs);
    if (this.#crashed) return never();
    if (this.#failure !== undefined) throw this.#failure;
    if (this.#lies) return;
    // The sync of a new file also makes removals durable.
    for (const old of offset === 0 ? this.#durableFiles.keys() : []) {
      if (!this.#files.has(old)) this.#durableFiles.delete(old);
    }
    this.#durableFiles.set(file, after);
  }

  write(ops: readonly WriteOp[], { sync }: { readonly sync: boolean }): Promise<void> {
    if (this.#crashed) return never();
    // A deletion needs room, too: it goes to the write-ahead log first.
    this.#refusal ??= this.#options.volume?.refusalOf(bytesOf(ops));
    return this.#refusal === undefined ? this.#write(ops, sync) : this.#refuse(this.#refusal);
  }

  async #refuse(refusal: Error): Promise<void> {
    await this.#last;
    await this.#delay(0);
    if (this.#crashed) return never();
    throw refusal;
  }

  #write(ops: readonly WriteOp[], sync: boolean): Promise<void> {
    const changes = ops.map((op) => ({
      key: toMapKey(op.key),
      value: op.type === 'put' ? new Uint8Array(op.value) : undefined,
    }));
    this.#noteForLoss(changes);
    for (const change of changes) this.#apply(change);
    this.#unsynced.push(changes);
    const upTo = this.#madeDurable + this.#unsynced.length;
    const milliseconds = sync ? this.#options.syncMs?.() : this.#options.writeMs?.();
    const extraMs = sync ? this.#extraSyncMs : 0;
    const before = this.#last;
    const failure = sync || this.#failsAll ? this.#failure : undefined;
    this.#last = (async () => {
      await before;
      await this.#delay((milliseconds ?? 0) + extraMs);
      if (this.#crashed) return never();
      if (failure !== undefined) throw failure;
      if (sync && !this.#lies) this.#makeDurable(upTo);
    })();
    return this.#last;
  }

  async *scan(range: ScanRange): AsyncIterable<StoredRecord> {
    for await (const page of this.pages(range)) {
      for (const record of page) yield record;
    }
  }

  async *pages(range: ScanRange): AsyncIterable<Page> {
    const from = lowerBound(this.#keys, toMapKey(range.gte));
    const to = lowerBound(this.#keys, toMapKey(range.lt));
    const keys = this.#keys.slice(from, to);
    if (range.reverse === true) keys.reverse();
    // As with RocksDB's iterators, the scan sees the store as it was when the scan began.
    const found = keys.slice(0, range.limit).flatMap((key): Page => {
      const value = this.#values.get(key);
      return value === undefined ? [] : [[fromMapKey(key), value]];
    });
    for (let at = 0; at < found.length; at += pageRecords) {
      await this.#unlessCrashed(() => undefined);
      yield found.slice(at, at + pageRecords);
    }
  }

  async clear(keep: readonly Put[]): Promise<void> {
    if (this.#crashed) return never();
    const { volume } = this.#options;
    this.#refusal = volume?.refusalOf(bytesOf(keep));
    if (this.#refusal !== undefined) return this.#refuse(this.#refusal);
    const deletions = this.#keys.map((key): WriteOp => ({ type: 'del', key: fromMapKey(key) }));
    this.#beforeLost = undefined;
    this.#highWater = undefined;
    this.#durableHighWater = undefined;
    await this.#write([...deletions, ...keep], true);
    this.#files.clear();
    this.#durableFiles.clear();
    volume?.storeEmptied();
  }

  async close(): Promise<void> {
    await this.#last;
    this.#makeAllDurable();
  }

  #makeAllDurable(): void {
    this.#makeDurable(this.#madeDurable + this.#unsynced.length);
    this.#durableFiles = new Map(this.#files);
  }

  readHighWater(): Promise<Uint8Array | undefined> {
    return this.#unlessCrashed(() => this.#highWater);
  }

  writeHighWater(value: Uint8Array): void {
    if (!this.#crashed) this.#highWater = new Uint8Array(value);
  }

  /**
   * The process is gone: its pending calls never resolve. Without `power` the page cache survives, as after SIGKILL; with `power`
   * only synced data does.
   */
  crash(options: { readonly power: boolean }): MemoryEngine {
    this.#crashed = true;
    // Some unsynced batches got to the disk before the power went; the high-water file did not.
    const left = options.power ? this.#options.survivors?.(this.#unsynced.length) : 0;
    for (const batch of this.#unsynced.slice(0, left ?? 0)) this.#store(batch);
    const next = new MemoryEngine(this.#options, options.power ? this.#durable : this.#values);
    next.#highWater = options.power ? this.#durableHighWater : this.#highWater;
    next.#durableHighWater = next.#highWater;
    next.#extraSyncMs = this.#extraSyncMs;
    next.#files = new Map(options.power ? this.#durableFiles : this.#files);
    next.#durableFiles = new Map(next.#files);
    next.removedFiles = this.removedFiles;
    return next;
  }

  /** A disk with the same content, synced or not; without options its reads and writes take no time. */
  copy(options: MemoryEngineOptions = {}): MemoryEngine {
    const copy = new MemoryEngine(options, this.#values);
    copy.#highWater = this.#highWater;
    copy.#durableHighWater = this.#highWater;
    copy.#files = new Map(this.#files);
    copy.#durableFiles = new Map(this.#files);
    return copy;
  }

  /** From now on each sync takes so many milliseconds longer. */
  slowSyncs(milliseconds: number): void {
    this.#extraSyncMs = milliseconds;
  }

  space(): DiskSpace | undefined {
    return this.#options.volume?.space();
  }

  /** Of all records and blob files. */
  get bytes(): number {
    let bytes = this.#bytes;
    for (const { length } of this.#files.values()) bytes += length;
    return bytes;
  }

  /** From now on every synced write rejects. */
  failSyncs(error: Error): void {
    this.#failure = error;
  }

  /** From now on every write rejects, as on a full disk. */
  failWrites(error: Error): void {
    this.#failure = error;
    this.#failsAll = true;
  }

  /** True: from now on the disk reports syncs that it doesn't make. False: it syncs again, and all that it owes is on the disk. */
  ignoreSyncs(lies: boolean): void {
    this.#lies = lies;
    if (!lies) this.#makeAllDurable();
  }

  get isLying(): boolean {
    return this.#lies;
  }

  get isFailing(): boolean {
    return (this.#failure ?? this.#refusal) !== undefined;
  }

  /** Keys that a crash would leave, in order. */
  get durableKeys(): readonly Uint8Array[] {
    return [...this.#durable.keys()].sort().map(fromMapKey);
  }

  /** Damage: changes one byte of a stored value; false if there is no value. */
  flipByte(key: Uint8Array, at: number): boolean {
    const value = this.peek(key);
    if (value === undefined) return false;
    const damaged = new Uint8Array(value);
    damaged[at] = (damaged[at] ?? 0) ^ 0xff;
    this.replace(key, damaged);
    return true;
  }

  /** Damage that no checksum sees: another value, synced. A value in a blob file changes there, if it keeps its size. */
  replace(key: Uint8Array, value: Uint8Array): void {
    const reference = referenceIn(key, this.#values.get(toMapKey(key)) ?? noBytes);
    const file = reference && this.#files.get(reference.file);
    if (file !== undefined && reference?.length === value.length) {
      const changed = Buffer.from(file);
      changed.set(value, reference.offset);
      for (const files of [this.#files, this.#durableFiles]) files.set(reference.file, changed);
    } else this.#set(key, value);
  }

  #set(key: Uint8Array, value: Uint8Array): void {
    this.#apply({ key: toMapKey(key), value });
    this.#durable.set(toMapKey(key), value);
  }

  /** The present value, synced or not. */
  peek(key: Uint8Array): Uint8Array | undefined {
    const stored = this.#values.get(toMapKey(key));
    const reference = stored && referenceIn(key, stored);
    if (reference === undefined) return stored;
    const { file, offset, length } = reference;
    return this.#files.get(file)?.subarray(offset, offset + length);
  }

  /** Chooses the next batch of a log as the write that `withoutLostWrite` leaves out. */
  loseNextWrite(): void {
    this.#beforeLost = 'next';
  }

  #noteForLoss(changes: readonly Change[]): void {
    if (this.#beforeLost === 'next') {
      // A write outside of a log has no receipt.
      if (!changes.some(({ key }) => key.startsWith(toMapKey(receiptPrefix)))) return;
      this.#beforeLost = new Map(changes.map(({ key }) => [key, this.#values.get(key)]));
    } else for (const { key } of changes) this.#beforeLost?.delete(key);
  }

  /** Damage: the disk as a start finds it if the write-ahead log has lost the chosen write, and has all later ones. */
  withoutLostWrite(): MemoryEngine {
    const next = this.crash({ power: false });
    for (const [key, value] of this.#beforeLost instanceof Map ? this.#beforeLost : []) {
      if (value === undefined) next.lose(fromMapKey(key));
      else next.#set(fromMapKey(key), value);
    }
    return next;
  }

  /** Damage: a hole in synced data. */
  lose(key: Uint8Array): void {
    this.#apply({ key: toMapKey(key), value: undefined });
    this.#durable.delete(toMapKey(key));
  }

  #apply({ key, value }: Change): void {
    const before = this.#values.get(key);
    if (before !== undefined) this.#bytes -= key.length + before.length;
    if (value !== undefined) this.#bytes += key.length + value.length;
    if (value === undefined) {
      if (!this.#values.delete(key)) return;
      this.#keys.splice(lowerBound(this.#keys, key), 1);
    } else {
      if (!this.#values.has(key)) this.#keys.splice(lowerBound(this.#keys, key), 0, key);
      this.#values.set(key, value);
    }
  }

  #store(batch: readonly Change[]): void {
    for (const { key, value } of batch) {
      if (value === undefined) this.#durable.delete(key);
      else this.#durable.set(key, value);
    }
  }

  /** Makes everything durable through batch number `upTo`, counted from the start. */
  #makeDurable(upTo: number): void {
    const count = upTo - this.#madeDurable;
    if (count <= 0) return;
    this.#madeDurable = upTo;
    for (const batch of this.#unsynced.splice(0, count)) this.#store(batch);
    this.#durableHighWater = this.#highWater;
  }

  #delay(milliseconds: number): Promise<void> {
    const { clock } = this.#options;
    return clock === undefined ? Promise.resolve() : pause(clock, milliseconds);
  }

  #unlessCrashed<T>(answer: () => T): Promise<T> {
    return this.#crashed ? never() : Promise.resolve(answer());
  }
}

function never<T>(): Promise<T> {
  return new Promise(() => undefined);
}

function lowerBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((keys[middle] ?? '') < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
