import { constants, read } from 'node:fs';
import { type FileHandle, open, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { lengthOf, noBytes } from '../../base/bytes.js';
import { descriptorReserve, descriptorsMax } from '../../base/process-usage.js';
import { type BlobFiles, blobFileName, blobFileNumber } from './engine.js';
import { syncFolder } from './open-database.js';
import { isLoss, readError, statusOf } from './rocks-status.js';

/** A read opens any further file. */
const openFilesMax = Math.floor(0.15 * descriptorReserve(descriptorsMax()));
/** Other syncs on the same disk wait for a whole write. */
const writeBytesMax = 2 << 20;
/** The kernel copies one piece of an append while the disk takes another. */
const writesAtOnce = 2;
/** With O_DSYNC one call writes and syncs. */
const forWriter = constants.O_RDWR | constants.O_DSYNC;
const forNewFile = forWriter | constants.O_CREAT | constants.O_EXCL;

/** Runs a write of so many bytes under the rules of the store: its reserve, its timeout and its errors. */
export type RunWrite = (bytes: number, write: () => Promise<void>) => Promise<void>;

interface OpenFile {
  readonly opening: Promise<FileHandle>;
  handle: FileHandle | undefined;
  /** Calls under way, and who waits for their end. */
  users: number;
  unused: (() => void) | undefined;
}

/** The blob files in the directory of a store. */
export class BlobFolder implements BlobFiles {
  readonly #location: string;
  readonly #runWrite: RunWrite | undefined;
  /** In the order in which they were opened. */
  readonly #files = new Map<number, OpenFile>();
  #isClosed = false;

  /** @param runWrite absent: the store is only read */
  constructor(location: string, runWrite?: RunWrite) {
    this.#location = location;
    this.#runWrite = runWrite;
  }

  get isReadOnly(): boolean {
    return this.#runWrite === undefined;
  }

  async list(): Promise<readonly number[]> {
    const names = await readdir(this.#location).catch(unlessLost<string[]>([]));
    return names.flatMap((name) => blobFileNumber(name) ?? []);
  }

  /** For a reader beside the process that writes the store: an open file can be read after that process has removed it. */
  async openAll(): Promise<void> {
    for (const file of await this.list()) {
      await this.#withFile(file, false, async () => undefined).catch(unlessLost(undefined));
    }
  }

  async sizeOf(file: number): Promise<number> {
    const held = this.isReadOnly ? this.#files.get(file) : undefined;
    const stats = held?.handle?.stat() ?? stat(this.#pathOf(file));
    return stats.then(({ size }) => size, unlessLost(0));
  }

  /** Reads by the descriptor: `FileHandle.read` takes twice the CPU. */
  read(file: number, offset: number, length: number): Promise<Uint8Array> {
    const bytes = Buffer.allocUnsafeSlow(length);
    const reading = new Promise<Uint8Array>((resolve, reject) => {
      const held = this.#use(file, false);
      const done = (error: Error | null, bytesRead = 0): void => {
        this.#endUse(held);
        if (error) reject(error);
        else resolve(bytesRead === length ? bytes : bytes.subarray(0, bytesRead));
      };
      const begin = ({ fd }: FileHandle): void => read(fd, bytes, 0, length, offset, done);
      if (held.handle === undefined) held.opening.then(begin, done);
      else begin(held.handle);
    });
    return reading.catch(orNoBytes);
  }

  append(file: number, offset: number, values: readonly Uint8Array[]): Promise<void> {
    const bytes = lengthOf(values);
    return this.#write(bytes, async () => {
      await this.#withFile(file, offset === 0, (handle) => writeAll(handle, offset, values, bytes));
      if (offset === 0) await syncFolder(this.#location);
    });
  }

  remove(file: number): Promise<void> {
    return this.#write(0, async () => {
      await this.#release(file);
      await rm(this.#pathOf(file), { force: true });
    });
  }

  /** Waits for the calls that are under way. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#files.keys()].map((file) => this.#release(file)));
  }

  /** Call this after `close` if the store was emptied. */
  reopen(): void {
    this.#isClosed = false;
  }

  #write(bytes: number, write: () => Promise<void>): Promise<void> {
    const worded = (): Promise<void> => write().catch((error) => Promise.reject(statusOf(error)));
    return this.#runWrite?.(bytes, worded) ?? Promise.reject(new Error('the store is read-only'));
  }

  async #withFile<T>(
    file: number,
    isNew: boolean,
    work: (handle: FileHandle) => Promise<T>,
  ): Promise<T> {
    const held = this.#use(file, isNew);
    return held.opening.then(work).finally(() => this.#endUse(held));
  }

  /** The file stays open until `#endUse`. */
  #use(file: number, isNew: boolean): OpenFile {
    const held = this.#files.get(file) ?? this.#open(file, isNew);
    held.users += 1;
    return held;
  }

  #endUse(held: OpenFile): void {
    held.users -= 1;
    if (held.users === 0) held.unused?.();
  }

  #open(file: number, isNew: boolean): OpenFile {
    if (this.#isClosed) throw new Error('the store is closed');
    const { isReadOnly } = this;
    const [oldest = 0] = this.#files.keys();
    if (!isReadOnly && this.#files.size >= openFilesMax) void this.#release(oldest);
    const opening = open(this.#pathOf(file), isReadOnly ? 'r' : isNew ? forNewFile : forWriter);
    const held: OpenFile = { opening, handle: undefined, users: 0, unused: undefined };
    this.#files.set(file, held);
    opening.then(
      (handle) => (held.handle = handle),
      () => this.#files.get(file) === held && this.#files.delete(file),
    );
    return held;
  }

  /** Every write was synced, so an error of `close` loses nothing. */
  async #release(file: number): Promise<void> {
    const held = this.#files.get(file);
    if (held === undefined) return;
    this.#files.delete(file);
    if (held.users > 0) await new Promise<void>((resolve) => (held.unused = resolve));
    await held.handle?.close().catch(() => undefined);
  }

  #pathOf(file: number): string {
    return join(this.#location, blobFileName(file));
  }
}

/** Also after a failure, it settles only when all its writes have ended. */
async function writeAll(
  handle: FileHandle,
  offset: number,
  values: readonly Uint8Array[],
  bytes: number,
): Promise<void> {
  let next = 0;
  const writePieces = async (): Promise<void> => {
    while (next < bytes) {
      let at = next;
      const end = Math.min(bytes, at + writeBytesMax);
      next = end;
      // After a short write, the next one names the cause, such as a full disk.
      while (at < end)
        at += (await handle.writev(bytesIn(values, at, end), offset + at)).bytesWritten;
    }
  };
  const writing = Array.from({ length: writesAtOnce }, writePieces);
  await Promise.allSettled(writing);
  await Promise.all(writing);
}

/** Views of the bytes between two offsets in a sequence of values. */
function bytesIn(values: readonly Uint8Array[], from: number, to: number): Uint8Array[] {
  const parts: Uint8Array[] = [];
  let start = 0;
  for (const value of values) {
    const end = start + value.length;
    if (start >= from && end <= to) parts.push(value);
    else if (end > from && start < to)
      parts.push(value.subarray(Math.max(0, from - start), to - start));
    start = end;
  }
  return parts;
}

/** Returns this value if the file is gone, or the disk can't read it. After any other error the next try may succeed. */
function unlessLost<T>(value: T): (error: Error) => T {
  return (error) => {
    const status = statusOf(error);
    if (isLoss(status.message)) return value;
    throw readError(status);
  };
}

const orNoBytes = unlessLost(noBytes);
