import { assert } from '../../base/assert.js';
import { noBytes } from '../../base/bytes.js';
import { type Clock, nextTurn } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { revisionBytesMax } from '../../base/memory-bounds.js';
import type { MemoryUsage } from '../../base/process-usage.js';
import type { KeyChange } from '../../gen/keychaindb/v1/kv.js';
import type { DeletedRange, EntryId, Envelope } from '../../gen/keychaindb/v1/log.js';
import { type EventLog, type LogBlock, refuseDropped } from '../../log/event-log.js';
import { authorOf, type Origin } from '../../model/operations/author.js';
import { namesOf } from '../../model/operations/key-range.js';
import { type KeyValue, shownObject } from '../../model/operations/key-value.js';
import type { WatchPart } from '../../rpc/streams/watch-parts.js';
import { revisionOf } from '../ledger/fold.js';
import { wallOf } from '../ledger/log-time.js';
import type { NodeState } from '../protocol/state.js';
import type { Figures } from '../store/version-figures.js';
import type { VersionStore } from '../store/version-store.js';
import { KeyWatches } from './key-watches.js';
import { eventBytes, RevisionSize } from './revision-size.js';
import { type Change, changesIn, type Share, Shares, type Watch } from './shares.js';

/** The client of some watches. */
export interface Reader {
  /** The client doesn't keep up: it gets nothing more for now. */
  readonly isFull: boolean;
  /** Tells one watch how far it has come. */
  mark(id: number, revision: number): void;
  send(ids: readonly number[], part: WatchPart): void;
  /** The watch has left its feed, and goes on from its next revision when the client has caught up. */
  postpone(watch: ClientWatch): void;
  /** The watch is over. */
  refuse(id: number, error: KeychainError): void;
}

export type ClientWatch = Watch<Reader>;

export interface FeedOptions {
  readonly state: Pick<NodeState, 'ledger'>;
  readonly log: Pick<EventLog, 'read' | 'start'>;
  readonly history: Pick<VersionStore, 'index' | 'holds' | 'replacedObject' | 'whyUnreadable'>;
  readonly clock: Pick<Clock, 'soon' | 'monotonic'>;
  readonly meter: WatchMeter;
  /** A4. Absent: no watch does. */
  readonly seesAuthors?: (watch: ClientWatch) => boolean;
  /** Absent: a revision may have any size. */
  readonly usage?: MemoryUsage | undefined;
  /** Absent: no spans are recorded. */
  readonly traces?: WatchTraces | undefined;
}

/** Follows recorded writes on their way to the watches. */
export interface WatchTraces {
  /** The context that goes with the changes of an entry. Undefined: the write is not recorded. */
  contextOf(entry: Envelope): Uint8Array | undefined;
  /** So many changes and watches have met: each change counts once for each watch. */
  told(entry: Envelope, events: number): void;
}

/** Counted since the node began. */
export interface WatchMeter {
  /** Changes that watches were told of: each counts once for each watch. */
  events: number;
}

/** Blocks that are read without a pause for other work. */
const blocksMax = 64;
/** Messages to watches without a pause for other work. */
const messagesMax = 256;
/** Previous values that are loaded at a time. */
const previousAtOnce = 256;
/** Keys of a deleted range that are looked up at a time. */
const deletionsAtOnce = 8_192;
/** Changes that are looked up for sets of watches without such a pause; one revision may exceed this. */
const matchesMax = 65_536;
/** Bytes of previous values that are sent together; one revision may exceed this. Larger revisions are measured first. */
const previousBytesMax = 2 << 20;
/** Beyond so many bytes, previous values are deferred even if they fit: a proxy encodes a whole revision in one turn. */
const wholeBytesMax = 16 << 20;
/** Clients of gRPC take no message of 2 GiB. */
const deferredBytesMax = 2_000 << 20;

/**
 * One reader of the log for many watches. It stands at the end of a committed block, never behind a staged one: a cut may give the
 * place of that block to another (R24).
 */
export class Feed {
  readonly watches = new KeyWatches<ClientWatch>();
  /** This feed follows the commits. Another one tells of old writes, and their traces are over. */
  isLive = false;
  readonly #options: FeedOptions;
  #after: EntryId;
  /** The entry before the block that is being told. */
  #before: EntryId;
  #revision: number;

  /** @param revision of the data after that entry, or any later revision that no watch of this feed needs */
  constructor(options: FeedOptions, after: EntryId, revision: number) {
    this.#options = options;
    this.#after = after;
    this.#before = after;
    this.#revision = revision;
  }

  /** Its watches have all changes through this revision, or are getting them in this call of `advance`. */
  get revision(): number {
    return this.#revision;
  }

  /** Is something committed that its watches were not told of? */
  get isBehind(): boolean {
    const { watermark, synced } = this.#options.state.ledger;
    return this.#after.index < Math.min(watermark.index, synced.index);
  }

  /** Do its watches have everything through this entry, or is `advance` telling them? A cut may have taken the entry back. */
  hasTold(index: number | undefined): boolean {
    const { last } = this.#options.state.ledger;
    return index !== undefined && this.#after.index >= Math.min(index, last.index);
  }

  /** Tells the watches of the next blocks. Throws as a reader of the log. */
  async advance(): Promise<void> {
    const { log, state } = this.#options;
    if (!this.isBehind) return;
    let blocks = 0;
    for await (const block of log.read(this.#after)) {
      const { watermark } = state.ledger;
      assert(block.end.index <= watermark.index, 'watches hear of committed entries only');
      this.#before = block.previous;
      this.#after = block.end;
      await this.#tell(block);
      blocks += 1;
      // The next block may be staged: a cut may delete it while it is read.
      if (!this.isBehind || blocks >= blocksMax) return;
    }
  }

  async #tell({ entries }: LogBlock): Promise<void> {
    // Watches that come from now on are not told of this block.
    for (const entry of entries) this.#revision = Math.max(this.#revision, revisionOf(entry));
    if (this.watches.all.size === 0) return;
    const revision = this.#revision;
    const { seesAuthors } = this.#options;
    let shares = new Shares(this.watches);
    let [last, sharedBytes] = [0, 0];
    let deferred: ReadonlySet<ClientWatch> | undefined;
    for (const entry of entries) {
      const { changes, deletedRanges } = changesIn(entry);
      const bytes = this.#previousBytesOf(changes);
      const isLarge = deletedRanges.length > 0 || bytes > previousBytesMax;
      const isFull = shares.matches >= matchesMax || sharedBytes > previousBytesMax;
      if (last > 0 && (isFull || isLarge || deferred !== undefined)) {
        await this.#send(shares.all(deferred, seesAuthors), last);
        await nextTurn(this.#options.clock);
        shares = new Shares(this.watches);
        [last, sharedBytes] = [0, 0];
      }
      deferred = isLarge ? await this.#fit(entry, changes, deletedRanges) : undefined;
      sharedBytes += bytes;
      for (const range of deletedRanges) await this.#addDeletions(shares, entry, range);
      for (const change of changes) shares.add(change);
      if (changes.length + deletedRanges.length > 0) last = revisionOf(entry);
    }
    await this.#send(shares.all(deferred, seesAuthors), revision);
  }

  /** Bytes of the values that these changes have replaced, if any watch may want them. */
  #previousBytesOf(changes: readonly Change[]): number {
    if (this.watches.withPrevious === 0) return 0;
    let bytes = 0;
    for (const change of changes) {
      if (this.watches.of(change.name).length > 0)
        bytes += this.#replacedVersion(change)?.valueBytes ?? 0;
    }
    return bytes;
  }

  /**
   * Makes the events of this entry fit into memory. Returns the watches that will read their previous values themselves. Other watches
   * with too many bytes end: as after a compaction, their clients read the keys again.
   */
  async #fit(
    entry: Envelope,
    changes: readonly Change[],
    ranges: readonly DeletedRange[],
  ): Promise<ReadonlySet<ClientWatch> | undefined> {
    const { usage, history, state, clock } = this.#options;
    if (usage === undefined) return undefined;
    const bytesMax = revisionBytesMax(usage);
    const wholeBytes = Math.min(bytesMax, wholeBytesMax);
    const events = ranges.reduce((sum, { keys }) => sum + keys, changes.length);
    if (events * eventBytes + history.index.bytes <= wholeBytes) return undefined;
    const revision = revisionOf(entry);
    const size = new RevisionSize(this.watches, revision);
    for (const change of changes) size.add(change.name, this.#previousBytesOf([change]));
    for (const range of ranges) {
      await this.#visitDeleted(entry, range, (name, { valueBytes }) => size.add(name, valueBytes));
    }
    const deferred = new Set<ClientWatch>();
    const isReadable =
      revision > state.ledger.historyFrom && history.whyUnreadable(revision - 1) === undefined;
    for (const { watch, bytes } of isReadable ? size.beyond(wholeBytes) : []) {
      if (watch.deferPrevious === true && bytes <= deferredBytesMax) deferred.add(watch);
    }
    for (const { watch, bytes, fitsWithoutValues } of size.beyond(bytesMax)) {
      // A client may have ended the watch meanwhile, and may use its id again.
      if (!this.watches.all.has(watch) || (fitsWithoutValues && deferred.has(watch))) continue;
      watch.reader.refuse(watch.id, oversized(revision, bytes, bytesMax));
    }
    if (deferred.size === 0) return undefined;
    history.holds.add(revision - 1, clock.monotonic());
    return deferred;
  }

  #addDeletions(shares: Shares<Reader>, entry: Envelope, range: DeletedRange): Promise<void> {
    const revision = revisionOf(entry);
    const wanting = new Map<ReadonlySet<ClientWatch>, boolean>();
    const wants = (same: ReadonlySet<ClientWatch>): boolean => {
      const known =
        wanting.get(same) ?? [...same].some((w) => w.next <= revision && !w.noDeletions);
      wanting.set(same, known);
      return known;
    };
    return this.#visitDeleted(entry, range, (name, version) => {
      if (!this.watches.of(name).some(wants)) return;
      const replaced = { revision: version.revision, index: version.entry };
      const write = { key: Buffer.from(name, 'latin1'), existed: true, replaced };
      shares.add({ revision, name, write, entry });
    });
  }

  /** Looks the keys of a large deletion up in the state before it, in slices. Throws BlocksDropped if a compaction takes that state. */
  async #visitDeleted(
    entry: Envelope,
    range: DeletedRange,
    visit: (name: string, version: Figures) => void,
  ): Promise<void> {
    const { history, log } = this.#options;
    const revision = revisionOf(entry);
    let { from, to } = namesOf(range);
    for (let left = range.keys; left > 0; left -= deletionsAtOnce) {
      if (left < range.keys) await nextTurn(this.#options.clock);
      if (log.start.index >= entry.index) this.#revision = revision - 1;
      refuseDropped(log, { ...entry, index: entry.index - 1 });
      let visited = 0;
      history.index.scan({ from, to }, revision - 1, false, ({ name, version }) => {
        visit(name, version);
        from = `${name}\0`;
        visited += 1;
        return visited < deletionsAtOnce;
      });
    }
  }

  get #traces(): WatchTraces | undefined {
    return this.isLive ? this.#options.traces : undefined;
  }

  /** @param revision the newest one that is whole with these changes */
  async #send(shares: readonly Share<Reader>[], revision: number): Promise<void> {
    /** Readers share the messages' changes, too. */
    const shown = new Map<readonly Change[], readonly KeyChange[]>();
    const shownWithPrevious: typeof shown = new Map();
    const shownDeferred: typeof shown = new Map();
    const traces = this.#traces;
    /** Of recorded writes. */
    const events = new Map<Envelope, number>();
    for (const [place, share] of shares.entries()) {
      const { reader, watches, changes } = share;
      if (place % messagesMax === messagesMax - 1) await nextTurn(this.#options.clock);
      if (reader.isFull) {
        for (const watch of watches) this.#postpone(watch, changes);
        continue;
      }
      const known = share.isDeferred ? shownDeferred : share.previous ? shownWithPrevious : shown;
      const told =
        known.get(changes) ??
        (share.previous
          ? await this.#withPrevious(share)
          : changes.map((change) => shownChange(change, traces)));
      known.set(changes, told);
      // A client may have ended a watch meanwhile, and may use its id again.
      const ids = watches.filter((watch) => this.watches.all.has(watch)).map(({ id }) => id);
      if (ids.length === 0) continue;
      this.#options.meter.events += ids.length * told.length;
      reader.send(ids, {
        changes: share.origin === '' ? told : withOrigins(told, share),
        revision,
      });
      if (traces === undefined) continue;
      for (const [place, { trace }] of told.entries()) {
        const entry = trace && changes[place]?.entry;
        if (entry !== undefined) events.set(entry, (events.get(entry) ?? 0) + ids.length);
      }
    }
    for (const [entry, count] of events) traces?.told(entry, count);
  }

  #postpone(watch: ClientWatch, [first]: readonly Change[]): void {
    this.watches.delete(watch);
    watch.next = first?.revision ?? watch.next;
    if (first !== undefined) watch.postponed = { revision: first.revision, after: this.#before };
    watch.reader.postpone(watch);
  }

  async #withPrevious({ changes, isDeferred }: Share): Promise<readonly KeyChange[]> {
    const shown: KeyChange[] = [];
    for (let at = 0; at < changes.length; at += previousAtOnce) {
      if (at > 0) await nextTurn(this.#options.clock);
      const some = changes.slice(at, at + previousAtOnce);
      if (isDeferred) {
        shown.push(...some.map((change) => this.#withPreviousSize(change)));
        continue;
      }
      const found = some.map(
        ({ name, write }) =>
          write.replaced && this.#options.history.replacedObject(name, write.replaced),
      );
      const previous = found.every(isLoaded) ? found : await Promise.all(found);
      shown.push(...some.map((change, i) => shownChange(change, this.#traces, previous[i])));
    }
    return shown;
  }

  #withPreviousSize(change: Change): KeyChange {
    const replaced = this.#replacedVersion(change);
    const shown = shownChange(change, this.#traces, replaced?.describe());
    return replaced === undefined ? shown : { ...shown, previousBytes: replaced.valueBytes };
  }

  #replacedVersion({ name, write: { replaced } }: Change): Figures | undefined {
    return replaced && this.#options.history.index.writtenBy(name, replaced.index);
  }
}

/** @param shown the changes of the share, as other watches get them */
function withOrigins(
  shown: readonly KeyChange[],
  { changes, origin }: Share,
): readonly KeyChange[] {
  let last: { readonly entry: Envelope; readonly origin: Origin } | undefined;
  return changes.map(({ entry }, place) => {
    if (last?.entry !== entry) {
      const author = origin === 'author' ? authorOf(entry) : undefined;
      last = { entry, origin: { time: wallOf(entry), author } };
    }
    return { ...(shown[place] as KeyChange), ...last.origin };
  });
}

function oversized(revision: number, bytes: number, limit: number): KeychainError {
  const message = `the events of revision ${revision} have about ${bytes} bytes, and the free memory of this server allows ${limit}: read the keys again, and watch from a later revision. To avoid this, delete less at once, or give the server more memory`;
  const metadata = { historyFrom: `${revision + 1}`, actual: `${bytes}`, limit: `${limit}` };
  return new KeychainError('COMPACTED', message, metadata);
}

function isLoaded<Value>(found: Value): found is Exclude<Value, Promise<unknown>> {
  return !(found instanceof Promise);
}

function shownChange(
  { revision, write, entry }: Change,
  traces?: WatchTraces,
  replaced?: KeyValue,
): KeyChange {
  const { key, value = noBytes, createRevision = 0, version = 0, lease } = write;
  const deleted = write.value === undefined;
  const previous = replaced && shownObject(replaced);
  const change = { key, revision, deleted, value, createRevision, version, lease, previous };
  const trace = traces?.contextOf(entry);
  return trace === undefined ? change : { ...change, trace };
}
