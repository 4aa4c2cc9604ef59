import type { KeyValue } from '../../data/key-value.js';
import type { EntryId, SnapshotRecord } from '../../gen/keychaindb/v1/log.js';
import { leasePrefix, sessionPrefix, tokenPrefix, usersKey } from '../../log/keys.js';
import { emptyLedger } from '../ledger/fold.js';
import { rememberRecord } from './node-store.js';
import { objectDigest, StateHash } from './state-hash.js';
import { objectIn } from './version-record.js';

/** Counts and hashes the records of a whole state. */
export class BaseTally {
  readonly #hash = new StateHash();
  readonly #ledger = emptyLedger();
  objects = 0;

  takeObject(key: Uint8Array, object: KeyValue): void {
    this.#hash.add(objectDigest(key, object));
    this.objects += 1;
  }

  /** False: a state can't have this record. */
  take({ key, value }: SnapshotRecord): boolean {
    const found = objectIn({ key, value });
    if (found !== undefined) {
      this.takeObject(...found);
      return true;
    }
    const isOther = [usersKey, tokenPrefix, leasePrefix, sessionPrefix].some(
      ([first]) => first === key[0],
    );
    if (!isOther) return false;
    rememberRecord(this.#ledger, key, value);
    return true;
  }

  get sessions(): number {
    return this.#ledger.sessions.size;
  }

  /** The hash of the whole state, at the revision of the base. */
  hashAt(watermark: EntryId): string {
    return this.#hash.with({ ...this.#ledger, watermark });
  }
}
