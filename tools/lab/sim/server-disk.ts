import { basename } from 'node:path';
import type { Random } from '../../../src/base/random.js';
import { DataFolder, readIdentity } from '../../../src/log/data-folder.js';
import { isBlankStore } from '../../../src/server/admission.js';
import type { Directories } from '../../../src/server/host.js';
import { MemoryEngine, type MemoryEngineOptions } from '../base/memory-engine.js';
import { copiesOn, FileSystem } from './file-system.js';

/** The stores of a server on a disk that is never damaged. */
export class ServerDisk {
  readonly #stores = new Map<string, MemoryEngine>();
  readonly fileSystem = new FileSystem('the server', () =>
    [...this.#stores.values()].reduce((sum, { bytes }) => sum + bytes, 0),
  );
  readonly #options: MemoryEngineOptions;

  constructor(options: MemoryEngineOptions = {}) {
    this.#options = { ...options, volume: this.fileSystem };
  }

  /** Its process has ended. */
  crash(power: boolean): void {
    for (const [kind, store] of this.#stores) this.#stores.set(kind, store.crash({ power }));
  }

  directories(random: Random): Directories {
    const storeIn = (dir: string): MemoryEngine => {
      const store = this.#stores.get(basename(dir)) ?? new MemoryEngine(this.#options);
      this.#stores.set(basename(dir), store);
      return store;
    };
    return {
      open: (kind, dir, id, keepsId) =>
        DataFolder.open({ dir, kind, id, keepsId, random, openEngine: async () => storeIn(dir) }),
      hasStore: async (dir) => (await readIdentity(storeIn(dir))) !== undefined,
      ownerOf: async () => undefined,
      watch: () => () => undefined,
      ...copiesOn(() => this.fileSystem),
      storeBytes: () => 0,
      dropBlank: async (dir) => {
        if (await isBlankStore(storeIn(dir))) this.#stores.delete(basename(dir));
      },
      emptyAtNextOpen: (dir, keep) => storeIn(dir).clear(keep),
      checkRoomForCopy: async () => undefined,
    };
  }
}
