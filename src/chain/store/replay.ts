import { assert } from '../../base/assert.js';
import { fromMapKey, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { isIn, type NameRange } from '../../data/key-range.js';
import type { KeyValue } from '../../data/key-value.js';
import type {
  EntryId,
  Envelope,
  SnapshotBase,
  SnapshotRecord,
} from '../../gen/keychaindb/v1/log.js';
import type { EventLog, LogBlock } from '../../log/event-log.js';
import { parseVersionKey, versionPrefix } from '../../log/keys.js';
import {
  commitThrough,
  emptyLedger,
  type StoreChanges,
  sortExpired,
  stageBlock,
  tombstone,
} from '../ledger/fold.js';
import { copyOfLeases } from '../ledger/leases.js';
import type { StagedVersion } from '../ledger/ledger.js';
import { entryOf, type Records, readWholeBase } from './base.js';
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
export interface ObjectChange {
  readonly key: Uint8Array;
  readonly before: ReplayedObject | undefined;
  readonly after: ReplayedObject | undefined;
}

/**
 * A node's state, folded from its log alone with the production `fold`. Without values it holds a few
 * hundred bytes a key, however large the log is.
 */
export class Replay {
  readonly ledger = emptyLedger();
  /** Committed objects by map key. */
  readonly objects = new Map<string, ReplayedObject>();
  readonly #hash = new StateHash();
  readonly #keepsValues: boolean;
  #changes: ObjectChange[] = [];
  readonly #store: StoreChanges = {
    object: (key, version) => this.#write(key, version),
    deleteRange: (range) => this.#deleteRange(range),
    outcome: () => undefined,
    session: () => undefined,
  };

  constructor({ keepsValues = false }: { readonly keepsValues?: boolean } = {}) {
    this.#keepsValues = keepsValues;
  }

  stage(block: LogBlock): void {
    stageBlock(this.ledger, block);
    this.ledger.synced = this.ledger.last;
  }

  /** Commits the staged blocks through a block's end. Returns the changes, in order. */
  commit(through: EntryId): readonly ObjectChange[] {
    this.#changes = [];
    commitThrough(this.ledger, through, this.#store);
    return this.#changes;
  }

  /** An independent copy of the state; nothing may be staged. */
  copy(): Replay {
    assert(this.ledger.staged.length === 0, 'what is staged is not copied');
    const copy = new Replay({ keepsValues: this.#keepsValues });
    const { sessions, expired, epochRanges, ...rest } = this.ledger;
    const own = {
      epochRanges: [...epochRanges],
      staged: [],
      dirty: new Map(),
      expiring: new Set(),
      leases: copyOfLeases(this.ledger.leases),
      tokens: new Map(this.ledger.tokens),
    };
    Object.assign(copy.ledger, rest, own);
    for (const [client, session] of sessions) {
      const outcomes = new Map(session.outcomes);
      copy.ledger.sessions.set(client, { ...session, outcomes, staged: new Map() });
    }
    for (const [client, at] of expired) copy.ledger.expired.set(client, at);
    for (const [key, object] of this.objects) copy.objects.set(key, object);
    copy.#hash.addAll(this.#hash);
    return copy;
  }

  /** Begins with the base of a store, which replaces the dropped part of the log. Call this first. Throws KeychainError CORRUPT. */
  async begin(store: Pick<Records, 'scan'>): Promise<void> {
    const whole = await readWholeBase(store);
    if (whole === undefined) return;
    await this.beginWith(whole.base, whole.records);
    for await (const [key, record] of store.scan(versionPrefix)) {
      const { entry, name, isDeletion, isRange } = parseVersionKey(key);
      if (entry > entryOf(whole.base).index) break;
      if (isRange) this.#deleteRange(decodeRangeDeletion(record, entry));
      else this.#take(fromMapKey(name), decodeVersion(record, entry), isDeletion);
    }
  }

  /** As `begin`, with the records of a base. Only a base of the old layout has objects, and a hash. */
  async beginWith(
    base: SnapshotBase,
    records: Iterable<SnapshotRecord> | AsyncIterable<SnapshotRecord>,
  ): Promise<void> {
    const { ledger } = this;
    assert(ledger.last.index === 0, 'a base is where a replay begins');
    Object.assign(ledger, ledgerAt(base));
    for await (const record of records) {
      const found = objectIn(record);
      if (found === undefined) rememberRecord(ledger, record.key, record.value);
      else this.#take(found[0], found[1], false);
    }
    sortExpired(ledger);
    if (base.stateHash === '' || this.hash === base.stateHash) return;
    throw new KeychainError(
      'CORRUPT',
      `the base at entry ${entryOf(base).index} has hash ${this.hash}; it was made with ${base.stateHash}`,
    );
  }

  #take(key: Uint8Array, found: KeyValue, isDeletion: boolean): void {
    const { modRevision: revision, index = revision } = found;
    const value = isDeletion ? undefined : found.value;
    this.#write(key, { ...found, value, revision, index, replaced: undefined });
    this.#changes = [];
  }

  /** The hash of the state at the watermark. */
  get hash(): string {
    return this.#hash.with(this.ledger);
  }

  #deleteRange(range: NameRange): void {
    for (const name of [...this.objects.keys()].filter((each) => isIn(range, each)).sort()) {
      this.#write(fromMapKey(name), { ...tombstone, revision: 0, index: 0 });
    }
  }

  #write(key: Uint8Array, staged: StagedVersion): void {
    const { revision, value, createRevision, version, index, replaced, lease } = staged;
    const name = toMapKey(key);
    const before = this.objects.get(name);
    if (before !== undefined) this.#hash.remove(before.digest);
    if (value === undefined) {
      this.objects.delete(name);
      this.#changes.push({ key, before, after: undefined });
      return;
    }
    const found = { value, createRevision, modRevision: revision, version, lease };
    const digest = objectDigest(key, found);
    const after: ReplayedObject = {
      createRevision,
      modRevision: revision,
      version,
      index,
      replaced,
      lease,
      valueBytes: value.byteLength,
      digest,
      // The value is a view of its block: without a copy the whole block would stay in memory.
      value: this.#keepsValues ? new Uint8Array(value) : undefined,
    };
    this.#hash.add(digest);
    this.objects.set(name, after);
    this.#changes.push({ key, before, after });
  }
}

/** A block of one entry, so that a fold can stop at any entry. */
export function entryBlock(block: LogBlock, entry: Envelope, previous: EntryId): LogBlock {
  const end = { generation: entry.generation, index: entry.index };
  return { bytes: entry.payload, chainId: block.chainId, previous, end, entries: [entry] };
}

/** Folds the whole kept log, from the base on if the log has lost its beginning, and commits through `watermark`. */
export async function replay(log: EventLog, watermark: EntryId): Promise<Replay> {
  const replayed = new Replay({ keepsValues: true });
  if (log.start.index > 0) await replayed.begin(log);
  for await (const block of log.read(replayed.ledger.last)) {
    replayed.stage(block);
    if (block.end.index <= watermark.index) replayed.commit(block.end);
  }
  return replayed;
}
