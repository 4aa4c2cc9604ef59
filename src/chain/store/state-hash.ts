import { createHash } from 'node:crypto';
import { equalBytes, fromMapKey } from '../../base/bytes.js';
import { encoded } from '../../base/message-writer.js';
import { AuthState } from '../../gen/keychaindb/v1/auth.js';
import { type EntryId, type SnapshotRecord, StoredWatermark } from '../../gen/keychaindb/v1/log.js';
import { metaPrefix, sessionPrefix, usersKey } from '../../log/engine/keys.js';
import { BlocksDropped, origin, refuseDropped } from '../../log/event-log.js';
import type { Store } from '../../log/open-log.js';
import { noUsers, toState } from '../../model/auth/users.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import { emptyLedger } from '../ledger/fold.js';
import type { Ledger } from '../ledger/ledger.js';
import { rememberRecord, watermarkKey } from './node-store.js';
import { pagesOfState, StoredState } from './stored-state.js';
import { objectIn } from './version-record.js';
import type { VersionStore } from './version-store.js';

/** SHA-256 of one object: 32 characters, a byte each. */
export type ObjectDigest = string;

export function objectDigest(key: Uint8Array, found: KeyValue): ObjectDigest {
  const { createRevision, modRevision, version, value, lease } = found;
  const ofLease = lease === undefined ? '' : `${lease} `;
  return createHash('sha256')
    .update(`o ${key.byteLength} ${value.byteLength} ${createRevision} ${modRevision} ${version} `)
    .update(ofLease)
    .update(key)
    .update(value)
    .digest('binary');
}

type HashedLedger = Pick<Ledger, 'watermark' | 'sessions' | 'leases' | 'committedUsers' | 'tokens'>;

/**
 * The hash of a node's replayable state: committed objects, watermark, leases, the sessions' outcomes. Equal at two
 * nodes with the same watermark, and at the replay of their log. Objects are summed by their digests, so
 * that their order doesn't matter and a change costs one digest, not all (a multiset hash by addition:
 * Clarke et al. 2003, §5; it detects faults, but does not withstand an attacker).
 */
export class StateHash {
  readonly #sum = new Uint32Array(8);

  /** @param sign -1 takes the object out */
  add(digest: ObjectDigest, sign: 1 | -1 = 1): void {
    const words = Buffer.from(digest, 'latin1');
    this.#sum.forEach((sum, lane) => {
      this.#sum[lane] = sum + sign * words.readUInt32LE(lane * 4);
    });
  }

  /** Hex, of the objects that were added and the ledger's watermark, leases, sessions, users and tokens. */
  with({ watermark, sessions, leases, committedUsers, tokens }: HashedLedger): string {
    const hash = createHash('sha256');
    for (const word of this.#sum) hash.update(`${word} `);
    hash.update(`w ${watermark.generation} ${watermark.index} `);
    for (const id of [...leases.granted.keys()].sort()) {
      const { ttlSeconds = 0, checkpointMs, keys = [] } = leases.granted.get(id) ?? {};
      hash.update(`r ${id} ${ttlSeconds} `);
      if (checkpointMs !== undefined) hash.update(`checkpoint ${checkpointMs} `);
      for (const name of [...keys].sort()) {
        hash.update(`${name.length} `).update(fromMapKey(name));
        hash.update(` ${leases.attached.get(name)?.revision} `);
      }
    }
    for (const client of [...sessions.keys()].sort()) {
      const session = sessions.get(client);
      if (session === undefined || session.lastAt === 0) continue;
      hash.update('s ').update(fromMapKey(client)).update(` ${session.answeredBelow} `);
      for (const seq of [...session.outcomes.keys()].sort((a, b) => a - b)) {
        const outcome = session.outcomes.get(seq);
        if (seq < session.answeredBelow || outcome === undefined) continue;
        hash.update(`${seq} ${outcome.generation} ${outcome.revision} ${outcome.existed} `);
        if (outcome.succeeded !== undefined) hash.update(`${outcome.succeeded} `);
        if (outcome.refused === true) hash.update('refused ');
        if (outcome.lease !== undefined) hash.update(`lease ${outcome.lease} `);
      }
    }
    // A program that knows no users makes the same hash while there are none.
    if (committedUsers !== noUsers) {
      hash.update('p ').update(encoded(AuthState, toState(committedUsers)));
    }
    for (const id of [...tokens.keys()].sort()) hash.update(`q ${id} ${tokens.get(id)} `);
    return hash.digest('hex');
  }
}

/** Hashes the records of a whole state, and keeps no object. */
export class BaseTally {
  readonly #hash = new StateHash();
  readonly #ledger = emptyLedger();

  takeObject(key: Uint8Array, object: KeyValue): void {
    this.#hash.add(objectDigest(key, object));
  }

  /** False: a state can't have this record. */
  take(record: SnapshotRecord): boolean {
    const found = objectIn(record);
    if (found !== undefined) this.takeObject(...found);
    else if (isOfLedger(record.key)) rememberRecord(this.#ledger, record.key, record.value);
    else return false;
    return true;
  }

  get sessions(): number {
    return this.#ledger.sessions.size;
  }

  hashAt(watermark: EntryId): string {
    return this.#hash.with({ ...this.#ledger, watermark });
  }
}

/** Users, tokens, leases and sessions have consecutive prefixes. */
function isOfLedger([prefix = 0]: Uint8Array): boolean {
  return prefix >= (usersKey[0] as number) && prefix <= (sessionPrefix[0] as number);
}

export interface StoredHash {
  readonly hash: string;
  /** The stored watermark: the hash is that of the state at this entry. */
  readonly watermark: EntryId;
}

/** Hashes a node's store. There is one scan at a time: callers that come meanwhile share its result. */
export class StoreHasher {
  readonly #store: Store;
  readonly #versions: VersionStore;
  readonly #stored: () => Promise<void>;
  #running: Promise<StoredHash> | undefined;

  /** @param stored resolves when everything that is committed by now is in the store */
  constructor(store: Store, versions: VersionStore, stored: () => Promise<void>) {
    this.#store = store;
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
        return await hashStored(this.#store, this.#versions);
      } catch (error) {
        if (!(error instanceof BlocksDropped)) throw error;
      }
    }
  }
}

/** Throws BlocksDropped if a compaction overtakes the scan. */
export async function hashStored(
  { log, records }: Store,
  versions: VersionStore,
): Promise<StoredHash> {
  const tally = new BaseTally();
  let [watermark, revision] = [origin, 0];
  for await (const [key, value] of records.scan(metaPrefix, sessionPrefix)) {
    if (equalBytes(key, watermarkKey)) {
      const stored = StoredWatermark.decode(value);
      watermark = { generation: stored.generation, index: stored.index };
      // At record level 0 the revision is the index.
      revision = stored.revision || stored.index;
    } else if (isOfLedger(key)) tally.take({ key, value });
  }
  const state = new StoredState(versions, revision);
  const check = (): void => refuseDropped(log, watermark);
  for await (const page of pagesOfState(state, { purpose: 'comparison' }, check)) {
    for (const [key, object] of page) tally.takeObject(key, object);
  }
  return { hash: tally.hashAt(watermark), watermark };
}
