import { fromMapKey } from '../../base/bytes.js';
import type { PrefixUsage } from '../../gen/keychaindb/v1/kv.js';
import type { FolderSize } from './state-read.js';

/** Folders of one prefix in an answer. */
export const foldersMax = 1_000;
/** Bytes that a folder takes in an answer besides its name, about. */
const figuresBytes = 24;

/** Keeps the heaviest of any number of folders. Among equals the earlier one wins. */
export class TopFolders {
  /** All folders that were offered. */
  count = 0;
  readonly #limit: number;
  readonly #weigh: (folder: FolderSize) => number;
  readonly #kept: FolderSize[] = [];
  /** A folder must be heavier to get in. */
  #floor = Number.NEGATIVE_INFINITY;

  constructor(limit: number, weigh: (folder: FolderSize) => number) {
    this.#limit = Math.min(limit, foldersMax);
    this.#weigh = weigh;
  }

  offer(folder: FolderSize): void {
    this.count += 1;
    if (this.#weigh(folder) <= this.#floor) return;
    if (this.#kept.push(folder) >= 2 * this.#limit) this.#trim();
  }

  /** Heaviest first. The list ends once it has so many bytes. */
  list(bytesMax: number): readonly PrefixUsage[] {
    this.#trim();
    const listed: PrefixUsage[] = [];
    let bytesLeft = bytesMax;
    for (const { name, keys, bytes } of this.#kept) {
      listed.push({ prefix: fromMapKey(name), keys, bytes });
      bytesLeft -= name.length + figuresBytes;
      if (bytesLeft <= 0) break;
    }
    return listed;
  }

  #trim(): void {
    const weigh = this.#weigh;
    const [dropped] = this.#kept.sort((a, b) => weigh(b) - weigh(a)).splice(this.#limit);
    if (dropped !== undefined) this.#floor = weigh(dropped);
  }
}
