import { afterChange, fromState, noUsers, toState, type Users } from '../auth/users.js';
import { assert } from '../base/assert.js';
import { toMapKey } from '../base/bytes.js';
import { revisionOf } from '../chain/ledger/fold.js';
import { deletedRangesOf, existedBefore, type LogRecord, writesOf } from '../data/records.js';
import type { SavedKeys, SavedOthers, SnapshotEnd } from '../gen/keychaindb/v1/backup.js';
import type { RangeEntry } from '../gen/keychaindb/v1/kv.js';
import { ChainRecord, type DeletedRange, type Envelope } from '../gen/keychaindb/v1/log.js';

export type KeysPart =
  | { readonly $case: 'keys'; readonly value: SavedKeys }
  | { readonly $case: 'deletedRange'; readonly value: DeletedRange };

/**
 * Turns the entries that follow a backup into further parts of the backup. Leases and users were saved a little later than the keys,
 * so the backup may have their first changes already.
 */
export class ContinuedState {
  /** Seconds to live, by id. */
  readonly #leases: Map<string, number>;
  readonly #at: number;
  #users: Users;
  #revision: number;
  #keys: number;

  constructor({ leases, users }: SavedOthers, { revision, keys, at }: SnapshotEnd) {
    this.#leases = new Map(leases.map(({ id, ttlSeconds }) => [id, ttlSeconds]));
    this.#users = users === undefined ? noUsers : fromState(users);
    this.#revision = revision;
    this.#keys = keys;
    this.#at = at;
  }

  get others(): SavedOthers {
    const leases = [...this.#leases].map(([id, ttlSeconds]) => ({ id, ttlSeconds }));
    return { leases, users: toState(this.#users) };
  }

  get end(): SnapshotEnd {
    const counts = { keys: this.#keys, leases: this.#leases.size, users: this.#users.users.size };
    return { revision: this.#revision, at: this.#at, ...counts };
  }

  /** Takes the next entries. Yields the last change of each key, and the large deletions in their places. */
  *take(entries: readonly Envelope[]): Iterable<KeysPart> {
    const put = new Map<string, RangeEntry>();
    const deleted = new Map<string, Uint8Array>();
    const keys = (): KeysPart => {
      const value = { put: [...put.values()], deleted: [...deleted.values()] };
      put.clear();
      deleted.clear();
      return { $case: 'keys', value };
    };
    for (const entry of entries) {
      const [record, revision] = [recordIn(entry), revisionOf(entry)];
      this.#takeOthers(record);
      if (revision === this.#revision) continue;
      this.#revision = revision;
      for (const value of deletedRangesOf(record)) {
        this.#keys -= value.keys;
        yield keys();
        yield { $case: 'deletedRange', value };
      }
      for (const write of writesOf(record)) {
        const name = toMapKey(write.key);
        if (write.value === undefined) {
          if (write.existed) this.#keys -= 1;
          put.delete(name);
          deleted.set(name, write.key);
        } else {
          if (!existedBefore(write)) this.#keys += 1;
          deleted.delete(name);
          const { key, value, createRevision, version, lease } = write;
          put.set(name, { key, value, revision, createRevision, version, lease });
        }
      }
    }
    yield keys();
  }

  #takeOthers({ $case, value }: LogRecord): void {
    if ($case === 'leaseGranted') this.#leases.set(value.id, value.ttlSeconds);
    else if ($case === 'leaseEnded') this.#leases.delete(value.id);
    else if ($case === 'authChanged' && value.revision > this.#users.revision) {
      this.#users = afterChange(this.#users, value);
    }
  }
}

function recordIn({ payload }: Envelope): LogRecord {
  const { record } = ChainRecord.decode(payload);
  assert(record !== undefined, 'this program knows every record in a folder that it opens');
  return record;
}
