import { assert } from '../../base/assert.js';
import { fromMapKey, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { RenewingMap } from '../../base/renewing-map.js';
import type {
  EntryId,
  Envelope,
  SnapshotBase,
  SnapshotRecord,
} from '../../gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../log/block.js';
import { parseVersionKey, versionPrefix } from '../../log/engine/keys.js';
import type { Records } from '../../log/records.js';
import { isIn, type NameRange } from '../../model/operations/key-range.js';
import type { KeyValue } from '../../model/operations/key-value.js';
import { commitThrough, emptyLedger, objectOf, sortExpired, stageBlock } from '../ledger/fold.js';
import { entryOf, readWholeBase } from './base.js';
import { ledgerAt, rememberRecord } from './node-store.js';
import { type ObjectDigest, objectDigest, StateHash } from './state-hash.js';
import { decodeRangeDeletion, decodeVersion, objectIn } from './version-record.js';

/** An object of a replayed state. */
export interface ReplayedObject extends Omit<KeyValue, 'value'> {
  readonly valueBytes: number;
  readonly digest: ObjectDigest;
  /** A copy; undefined if values are not kept. */
  readonly value: Uint8Array | undefined;
}

/** The change that a commit made to one key. */
interface ObjectChange {
  readonly before: ReplayedObject | undefined;
  readonly after: ReplayedObject | undefined;
}

interface ReplayOptions {
  readonly keepsValues?: boolean;
  /** The replay ignores the objects of other keys. */
  readonly covers?: (name: string) => boolean;
}

/**
 * A node's state, folded from its log alone with the production `fold`. Without values it holds a few
 * hundred bytes a key, however large the log is.
 */
export class Replay {
  ledger = emptyLedger();
  /** Committed objects by map key. */
  readonly objects = new Map<string, ReplayedObject>();
  readonly #hash = new StateHash();
  readonly #options: ReplayOptions;

  constructor(options: ReplayOptions = {}) {
    this.#options = options;
  }

  /** The hash of the state at the watermark. */
  get hash(): string {
    return this.#hash.with(this.ledger);
  }

  stage(block: LogBlock): void {
    stageBlock(this.ledger, block);
    this.ledger.synced = this.ledger.last;
  }

  /** Commits the staged blocks through a block's end. Returns the changes, in order. */
  commit(through: EntryId): readonly ObjectChange[] {
    const changes: ObjectChange[][] = [];
    commitThrough(this.ledger, through, {
      object: (key, version) => changes.push([this.write(key, objectOf(version))]),
      deleteRange: (range) => changes.push(this.#deleteRange(range)),
    });
    return changes.flat();
  }

  /** Stages and commits one entry of a block, so that a fold can stop at any entry. */
  apply({ chainId }: LogBlock, entry: Envelope): readonly ObjectChange[] {
    const end = { generation: entry.generation, index: entry.index };
    this.stage({
      bytes: entry.payload,
      chainId,
      previous: this.ledger.last,
      end,
      entries: [entry],
    });
    return this.commit(end);
  }

  /** An independent copy of the state; nothing may be staged. */
  copy(options = this.#options): Replay {
    assert(this.ledger.staged.length === 0, 'what is staged is not copied');
    const copy = new Replay(options);
    // Users never change in place, and `noUsers` is known by its identity.
    const { users, committedUsers, dirty, sessions, ...rest } = this.ledger;
    copy.ledger = { ...copy.ledger, ...structuredClone(rest), users, committedUsers };
    for (const [client, session] of sessions) {
      const outcomes = new RenewingMap(session.outcomes);
      copy.ledger.sessions.set(client, { ...session, outcomes, staged: new RenewingMap() });
    }
    for (const [name, object] of this.objects) {
      if (options.covers?.(name) !== false) copy.#set(name, object);
    }
    return copy;
  }

  /** Begins with the base of a store, which replaces the dropped part of the log. Call this first. Throws CORRUPT. */
  async begin(store: Pick<Records, 'scan'>): Promise<void> {
    const whole = await readWholeBase(store);
    if (whole === undefined) return;
    await this.beginWith(whole.base, whole.records);
    for await (const [key, record] of store.scan(versionPrefix)) {
      const { entry, name, isDeletion, isRange } = parseVersionKey(key);
      if (entry > entryOf(whole.base).index) break;
      if (isRange) this.#deleteRange(decodeRangeDeletion(record, entry));
      else this.write(fromMapKey(name), isDeletion ? undefined : decodeVersion(record, entry));
    }
  }

  /** As `begin`, with the records of a base. Only a base of the old layout has objects, and a hash. */
  async beginWith(
    base: SnapshotBase,
    records: Iterable<SnapshotRecord> | AsyncIterable<SnapshotRecord>,
  ): Promise<void> {
    assert(this.ledger.last.index === 0, 'a base is where a replay begins');
    this.ledger = ledgerAt(base);
    for await (const record of records) {
      const found = objectIn(record);
      if (found === undefined) rememberRecord(this.ledger, record.key, record.value);
      else this.write(...found);
    }
    sortExpired(this.ledger);
    if (base.stateHash === '' || this.hash === base.stateHash) return;
    const what = `has hash ${this.hash}; it was made with ${base.stateHash}`;
    throw new KeychainError('CORRUPT', `the base at entry ${entryOf(base).index} ${what}`);
  }

  /** Gives a key its object; undefined deletes the key. */
  write(key: Uint8Array, object: KeyValue | undefined): ObjectChange {
    const { keepsValues, covers } = this.#options;
    const name = toMapKey(key);
    if (object === undefined || covers?.(name) === false) return this.#set(name, undefined);
    // The value is a view of its block: without a copy the whole block would stay in memory.
    const value = keepsValues ? new Uint8Array(object.value) : undefined;
    const digest = objectDigest(key, object);
    const { createRevision, modRevision, version, index, lease } = object;
    const valueBytes = object.value.length;
    return this.#set(name, {
      createRevision,
      modRevision,
      version,
      index,
      lease,
      value,
      valueBytes,
      digest,
    });
  }

  #deleteRange(range: NameRange): ObjectChange[] {
    const names = [...this.objects.keys()].filter((name) => isIn(range, name));
    return names.sort().map((name) => this.#set(name, undefined));
  }

  #set(name: string, after: ReplayedObject | undefined): ObjectChange {
    const before = this.objects.get(name);
    if (before !== undefined) this.#hash.add(before.digest, -1);
    if (after === undefined) this.objects.delete(name);
    else {
      this.#hash.add(after.digest);
      this.objects.set(name, after);
    }
    return { before, after };
  }
}
