import { equalBytes } from '../../base/bytes.js';
import { type EntryId, StoredWatermark } from '../../gen/keychaindb/v1/log.js';
import { BlocksDropped, type EventLog, origin, refuseDropped } from '../../log/event-log.js';
import { metaPrefix, objectPrefix, sessionPrefix } from '../../log/keys.js';
import { BaseTally } from './base-tally.js';
import { watermarkKey } from './node-store.js';
import { pagesOfState, StoredState } from './stored-state.js';
import type { VersionStore } from './version-store.js';

export interface StoredHash {
  readonly hash: string;
  /** The stored watermark: the hash is that of the state at this entry. */
  readonly watermark: EntryId;
}

/** Hashes a node's store. There is one scan at a time: callers that come meanwhile share its result. */
export class StoreHasher {
  readonly #log: EventLog;
  readonly #versions: VersionStore;
  readonly #stored: () => Promise<void>;
  #running: Promise<StoredHash> | undefined;

  /** @param stored resolves when everything that is committed by now is in the store */
  constructor(log: EventLog, versions: VersionStore, stored: () => Promise<void>) {
    this.#log = log;
    this.#versions = versions;
    this.#stored = stored;
  }

  hash(): Promise<StoredHash> {
    this.#running ??= this.#run().finally(() => {
      this.#running = undefined;
    });
    return this.#running;
  }

  async #run(): Promise<StoredHash> {
    for (;;) {
      await this.#stored();
      try {
        return await hashStored(this.#log, this.#versions);
      } catch (error) {
        if (!(error instanceof BlocksDropped)) throw error;
      }
    }
  }
}

/** Throws BlocksDropped if a compaction overtakes the scan. */
export async function hashStored(log: EventLog, versions: VersionStore): Promise<StoredHash> {
  const tally = new BaseTally();
  let [watermark, revision] = [origin, 0];
  for await (const [key, value] of log.scan(metaPrefix, sessionPrefix)) {
    if (equalBytes(key, watermarkKey)) {
      const stored = StoredWatermark.decode(value);
      watermark = { generation: stored.generation, index: stored.index };
      // 0.1.0 names no revision: there it was the index.
      revision = stored.revision || stored.index;
    } else if (key[0] !== objectPrefix[0]) tally.take({ key, value });
  }
  const state = new StoredState(versions, revision);
  const check = (): void => refuseDropped(log, watermark);
  for await (const page of pagesOfState(state, { isFromDisk: true }, check)) {
    for (const [key, object] of page) tally.takeObject(key, object);
  }
  return { hash: tally.hashAt(watermark), watermark };
}
