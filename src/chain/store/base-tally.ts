import type { EntryId, SnapshotRecord } from '../../gen/keychaindb/v1/log.js';
import { leasePrefix, objectPrefix, sessionPrefix, tokenPrefix, usersKey } from '../../log/keys.js';
import { emptyLedger } from '../ledger/fold.js';
import { rememberRecord } from './node-store.js';
import { decodeObject } from './objects.js';
import { objectDigest, StateHash } from './state-hash.js';

/** Counts and hashes the records of a base as they are written, or arrive. */
export class BaseTally {
  readonly #hash = new StateHash();
  readonly #ledger = emptyLedger();
  objects = 0;

  /** False: a base can't have this record. */
  take({ key, value }: SnapshotRecord): boolean {
    if (key[0] === objectPrefix[0]) {
      this.#hash.add(objectDigest(key.subarray(objectPrefix.byteLength), decodeObject(value)));
      this.objects += 1;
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
