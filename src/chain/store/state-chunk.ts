import { noUsers } from '../../auth/users.js';
import { fromMapKey, noBytes, toMapKey } from '../../base/bytes.js';
import { isIn } from '../../data/key-range.js';
import { EntryId } from '../../gen/keychaindb/v1/log.js';
import { type EventLog, type LogBlock, origin, sameEntry } from '../../log/event-log.js';
import {
  endOfPrefix,
  leaseKey,
  objectKey,
  objectPrefix,
  ownerOf,
  sessionPrefix,
  tokenRecordKey,
  usersKey,
} from '../../log/keys.js';
import {
  commitThrough,
  emptyLedger,
  revisionBefore,
  type StoreChanges,
  stageBlock,
} from '../ledger/fold.js';
import type { Ledger } from '../ledger/ledger.js';
import type { RangeHash, StateRange } from '../protocol/comparison.js';
import { rememberRecord, watermarkKey } from './node-store.js';
import { type ObjectDigest, objectDigest, StateHash } from './state-hash.js';
import type { StoredState } from './stored-state.js';

/** The end of the keys that hold a node's state: objects, then users, leases and sessions. */
export const stateEnd = endOfPrefix(sessionPrefix);

type StoredRecord = readonly [key: Uint8Array, value: Uint8Array];

/**
 * A part of the state, read while commits went on. It has every write through `base`, no write after `range.through`, and any of
 * the writes in between. An entry names the resulting value, so these writes can be applied again: the log brings the part to the
 * state after any entry from `range.through` on.
 */
export class StateChunk {
  readonly range: StateRange;
  readonly #base: EntryId;
  readonly #objects: ReadonlyMap<string, ObjectDigest>;
  /** Of users, leases and sessions. */
  readonly #others: readonly StoredRecord[];

  private constructor(
    range: StateRange,
    base: EntryId,
    objects: ReadonlyMap<string, ObjectDigest>,
    others: readonly StoredRecord[],
  ) {
    this.range = range;
    this.#base = base;
    this.#objects = objects;
    this.#others = others;
  }

  /**
   * Throws KeychainError CORRUPT if a record is damaged.
   * @param limits how much is read, about, if the part doesn't end at `to` before; a part never ends within a lease or a session
   */
  static async read(
    log: EventLog,
    from: Uint8Array,
    to: Uint8Array,
    limits: { readonly records: number; readonly bytes: number },
    committed: { watermark(): EntryId; state(): StoredState },
  ): Promise<StateChunk> {
    const stored = await log.get(watermarkKey);
    const base = stored === undefined ? origin : EntryId.decode(stored);
    const objects = new Map<string, ObjectDigest>();
    const others: StoredRecord[] = [];
    let bytes = 0;
    let end: Uint8Array | undefined;
    if (from[0] === objectPrefix[0]) {
      const keys = {
        from: from.subarray(1),
        to: to[0] === objectPrefix[0] ? to.subarray(1) : undefined,
      };
      const options = { limit: limits.records, bytesMax: limits.bytes };
      const { found, next } = await committed.state().page(keys, options, true);
      for (const [key, object] of found) {
        objects.set(toMapKey(key), objectDigest(key, object));
        bytes += key.length + object.value.length;
      }
      end = next && objectKey(next);
    }
    let owner = '';
    const first = Buffer.compare(from, usersKey) > 0 ? from : usersKey;
    for await (const [key, value] of end === undefined ? log.scan(first, sessionPrefix) : []) {
      if (Buffer.compare(key, to) >= 0) break;
      const isFull = objects.size + others.length >= limits.records || bytes >= limits.bytes;
      const of = ownerOf(key);
      if (isFull && toMapKey(of) !== owner) {
        end = new Uint8Array(of);
        break;
      }
      others.push([key, value]);
      owner = toMapKey(of);
      bytes += key.byteLength + value.byteLength;
    }
    const range = {
      from,
      to: end ?? to,
      isLast: end === undefined && Buffer.compare(to, stateEnd) === 0,
      through: committed.watermark(),
    };
    return new StateChunk(range, base, objects, others);
  }

  /**
   * The hash of the part, or of its beginning up to `to`, as of the entry `at`: a committed block's end, at or after
   * `range.through`. Undefined if the log lacks blocks for it. Throws KeychainError CORRUPT if the log is damaged.
   */
  async hashAt(
    log: EventLog,
    at: EntryId,
    to: Uint8Array = this.range.to,
  ): Promise<RangeHash | undefined> {
    const blocks = await blocksBetween(log, this.#base, at);
    if (blocks === undefined) return undefined;
    const covers = this.#covering(to);
    const objects = new Map<string, ObjectDigest>();
    for (const [name, digest] of this.#objects) {
      if (covers(objectPrefix, fromMapKey(name))) objects.set(name, digest);
    }
    const ledger = this.#ledgerAtBase(blocks);
    const store: StoreChanges = {
      object: (key, { value, revision, createRevision, version, lease }) => {
        const name = toMapKey(key);
        if (!covers(objectPrefix, key)) return;
        if (value === undefined) objects.delete(name);
        else {
          const found = { value, createRevision, modRevision: revision, version, lease };
          objects.set(name, objectDigest(key, found));
        }
      },
      deleteRange: (range) => {
        for (const name of objects.keys()) if (isIn(range, name)) objects.delete(name);
      },
      outcome: () => undefined,
      session: () => undefined,
    };
    for (const block of blocks) stageBlock(ledger, block);
    if (blocks.length > 0) commitThrough(ledger, at, store);
    const sessions = new Map(
      [...ledger.sessions].filter(([client]) => covers(sessionPrefix, fromMapKey(client))),
    );
    const granted = new Map(
      [...ledger.leases.granted].filter(([id]) => covers(noBytes, leaseKey(id))),
    );
    const hash = new StateHash();
    for (const digest of objects.values()) hash.add(digest);
    const leases = { ...ledger.leases, granted };
    const committedUsers = covers(noBytes, usersKey) ? ledger.committedUsers : noUsers;
    const tokens = new Map(
      [...ledger.tokens].filter(([id]) => covers(noBytes, tokenRecordKey(id))),
    );
    return { at, to, hash: hash.with({ watermark: at, sessions, leases, committedUsers, tokens }) };
  }

  /** Leases and sessions as they were at the base, or later: without the outcomes that these blocks record. */
  #ledgerAtBase(blocks: readonly LogBlock[]): Ledger {
    const ledger = emptyLedger();
    for (const [key, value] of this.#others) rememberRecord(ledger, key, value);
    for (const block of blocks) {
      for (const { request } of block.entries) {
        if (request === undefined) continue;
        const session = ledger.sessions.get(toMapKey(request.clientId));
        if (session?.outcomes.delete(request.seq) === true) ledger.outcomeCount -= 1;
      }
    }
    ledger.watermark = this.#base;
    ledger.last = this.#base;
    const [first] = blocks[0]?.entries ?? [];
    if (first !== undefined) ledger.revision = revisionBefore(first);
    return ledger;
  }

  #covering(to: Uint8Array): (prefix: Uint8Array, name: Uint8Array) => boolean {
    const { from } = this.range;
    return (prefix, name) => {
      const key = Buffer.concat([prefix, name]);
      return Buffer.compare(key, from) >= 0 && Buffer.compare(key, to) < 0;
    };
  }
}

/** The durable blocks after one entry through another; undefined if some of them are missing. */
async function blocksBetween(
  log: EventLog,
  after: EntryId,
  through: EntryId,
): Promise<readonly LogBlock[] | undefined> {
  if (after.index > through.index) return undefined;
  const blocks: LogBlock[] = [];
  let last = after;
  if (last.index < through.index) {
    for await (const block of log.read(after)) {
      blocks.push(block);
      last = block.end;
      if (last.index >= through.index) break;
    }
  }
  return sameEntry(last, through) ? blocks : undefined;
}
