import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { syncFile } from './open-database.js';
import { statusOf } from './rocks-status.js';

/*
 * RocksDB syncs a new table once, at its end, and the log's syncs then wait for up to 64 MB. The binding lacks the option
 * `bytes_per_sync`, so we sync a table while it grows (decision 69). Durability does not depend on this.
 */

const intervalMs = 50;
/** Fewer new bytes are not worth a sync. */
const growthBytesMin = 1 << 20;
/** A flush and a compaction write at the same time, and a few flushes may end during one table of the compaction. */
const newestTables = 4;

export class TableSync {
  readonly #location: string;
  readonly #isWritingTables: () => boolean;
  #syncedBytes = new Map<string, number>();
  #notBefore = 0;

  constructor(location: string, isWritingTables: () => boolean) {
    this.#location = location;
    this.#isWritingTables = isWritingTables;
  }

  /**
   * Starts a pass if one is due. It rejects if a sync fails: the kernel may report that error only once, so RocksDB could miss it.
   * @param now monotonic milliseconds
   */
  poll(now: number): Promise<void> | undefined {
    if (now < this.#notBefore) return undefined;
    this.#notBefore = now + intervalMs;
    if (!this.#isWritingTables()) return undefined;
    this.#notBefore = Infinity;
    return this.#syncGrown()
      .catch((error: NodeJS.ErrnoException) => {
        // Other errors lose nothing: a table was removed meanwhile, or file handles are short.
        if (error.syscall === 'fsync') throw statusOf(error);
      })
      .finally(() => {
        this.#notBefore = now + intervalMs;
      });
  }

  async #syncGrown(): Promise<void> {
    const names = (await readdir(this.#location))
      .filter((name) => name.endsWith('.sst'))
      .sort((a, b) => Number.parseInt(a, 10) - Number.parseInt(b, 10))
      .slice(-newestTables);
    this.#syncedBytes = new Map(names.map((name) => [name, this.#syncedBytes.get(name) ?? 0]));
    for (const [name, syncedBytes] of this.#syncedBytes) {
      const path = join(this.#location, name);
      const { size } = await stat(path);
      if (size - syncedBytes < growthBytesMin) continue;
      await syncFile(path);
      this.#syncedBytes.set(name, size);
    }
  }
}
