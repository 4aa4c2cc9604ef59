import { randomBytes } from 'node:crypto';
import { readdirSync, rmSync, statfsSync, statSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { systemClock } from '../../base/clock.js';
import type { DiskSpace } from './engine.js';

/** The kernel answers from counters in memory. Undefined: it can't tell, e.g. because the directory is gone. */
export function spaceOf(dir: string): DiskSpace | undefined {
  try {
    const { bavail, blocks, bsize } = statfsSync(dir);
    // Some network file systems report no size, and others one that no number can hold.
    const totalBytes = blocks * bsize;
    if (totalBytes === 0 || !Number.isSafeInteger(totalBytes)) return undefined;
    return { freeBytes: Math.min(bavail * bsize, totalBytes), totalBytes };
  } catch {
    return undefined;
  }
}

/** The size of the files of the store in a data directory. Files that a compaction deletes meanwhile count as empty. */
export function storeBytes(dataDir: string): number {
  const store = join(dataDir, 'store');
  if (statSync(store, { throwIfNoEntry: false }) === undefined) return 0;
  return readdirSync(store)
    .map((name) => statSync(join(store, name), { throwIfNoEntry: false })?.size ?? 0)
    .reduce((sum, bytes) => sum + bytes, 0);
}

/** All reserves of a server together have at most so many bytes, and at most a tenth of the file system. */
const reserveBytesMax = 64 << 20;
/** A small store needs little for its repair: its reserve has this size, and twice that of the store. */
const reserveBytesMin = 1 << 20;
/** Bytes that are added at a time, so that the syncs of the store hardly notice. */
const stepBytesMax = 8 << 20;
/** With so many free bytes, a reading is trusted for so many milliseconds: before a write, and otherwise. */
const plentyBytes = 2 ** 30;
const trustedForWriteMs = 100;
const trustedMsDefault = 1_000;

/** Frees the reserve of a store if its disk is nearly full. */
export function releaseReserve(dir: string): void {
  if ((spaceOf(dir)?.freeBytes ?? Infinity) < reserveBytesMin)
    rmSync(join(dir, 'reserve'), { force: true });
}

/**
 * A file beside a store that holds space for the day on which another program fills the disk. The file is deleted just before a
 * write would fail, because the other program would take any space that is freed earlier. The store can then still open, and take
 * deletions. The file grows back when the disk has room.
 */
export class Reserve {
  readonly #dir: string;
  readonly #file: string;
  readonly #share: number;
  #reading: DiskSpace | undefined;
  /** When the reading was taken, if it shows plenty of room. */
  #plentyAt = Number.NEGATIVE_INFINITY;
  #growing: Promise<void> | undefined;
  /** The file has the size for this store, which has not written since. */
  #isWhole = false;

  /** @param share this store's part of the server's reserve */
  constructor(dir: string, share: number) {
    this.#dir = dir;
    this.#file = join(dir, 'reserve');
    this.#share = share;
  }

  /** As `spaceOf`. Each tick and each write asks, so they share their readings. */
  space(trustedMs = trustedMsDefault): DiskSpace | undefined {
    const now = systemClock.monotonic();
    if (now - this.#plentyAt < trustedMs) return this.#reading;
    this.#reading = spaceOf(this.#dir);
    const isPlenty = (this.#reading?.freeBytes ?? Infinity) > plentyBytes;
    this.#plentyAt = isPlenty ? now : Number.NEGATIVE_INFINITY;
    return this.#reading;
  }

  /** Call this before the store writes about so many bytes. */
  releaseFor(bytes: number): void {
    this.#isWhole = false;
    const free = this.space(trustedForWriteMs)?.freeBytes ?? Infinity;
    if (free < bytes + reserveBytesMin) rmSync(this.#file, { force: true });
  }

  /** Adds one step, if the disk can spare it. Never rejects: after a failure the next call tries again. */
  grow(): Promise<void> {
    this.#growing ??= this.#addStep()
      .catch(() => undefined)
      .finally(() => {
        this.#growing = undefined;
      });
    return this.#growing;
  }

  async settled(): Promise<void> {
    await this.#growing;
  }

  async #addStep(): Promise<void> {
    if (this.#isWhole) return;
    const { freeBytes = 0, totalBytes = 0 } = spaceOf(this.#dir) ?? {};
    const ofServer = Math.min(reserveBytesMax, totalBytes / 10);
    const most = Math.floor(ofServer * this.#share);
    const size = statSync(this.#file, { throwIfNoEntry: false })?.size ?? 0;
    const wanted =
      size >= most ? most : Math.min(most, reserveBytesMin + 2 * storeBytes(this.#dir));
    const step = Math.min(wanted - size, stepBytesMax);
    this.#isWhole = step <= 0 && totalBytes > 0;
    if (step <= 0 || freeBytes - step < 2 * ofServer) return;
    // A file system that compresses would keep no space for zeros.
    await appendFile(this.#file, await promisify(randomBytes)(step));
  }
}
