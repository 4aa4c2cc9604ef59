import { readShareDefault } from '../backup/copy.js';
import { type Clock, nextTurn } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { encoded } from '../base/message-writer.js';
import { Pace } from '../base/pace.js';
import type { Random } from '../base/random.js';
import { holds } from '../chain/ledger/epoch-ranges.js';
import { hasReadLease } from '../chain/protocol/read-lease.js';
import { fillOf } from '../chain/protocol/retention.js';
import { isTight } from '../chain/protocol/space.js';
import type { NodeHandle } from '../chain/runtime.js';
import { ArchiveSegment, ArchiveSnapshotEnd } from '../gen/keychaindb/v1/backup.js';
import type { ShippingStatus } from '../gen/keychaindb/v1/coordinator.js';
import type { EntryId, Envelope } from '../gen/keychaindb/v1/log.js';
import { BlocksDropped, type EventLog, isDamage, leaveDamage } from '../log/event-log.js';
import type { Archive } from './archive.js';
import { Backlog } from './backlog.js';
import {
  endMarkerOf,
  type Link,
  linkOf,
  pointOf,
  sameLink,
  segmentOf,
  snapshotFolder,
} from './layout.js';
import { lastEntryOf, readSegment } from './segments.js';
import { committedParts, piecesFrom, readSnapshotLink } from './snapshots.js';
import { Timeline } from './timeline.js';

/*
 * R37: copies the committed log and snapshots of one tail to the archive. It takes no lock. Committed blocks are equal at all
 * nodes, so a former tail that still ships only writes entries twice.
 *
 * Two loops run, each with at most one call under way: one for the log, one for snapshots and retention. The chain waits for
 * neither. Their only effect on it is `heldRevision`.
 */

export interface ShippingLimits {
  /** Every state of this period stays restorable. */
  readonly keepMs: number;
  /** Between two segments, unless one is full. */
  readonly segmentMs: number;
  /** Of a segment, and of a piece of a snapshot, about. */
  readonly objectBytes: number;
  /** A snapshot is due after this time, or after so many entries if there are fewer keys. */
  readonly snapshotMs: number;
  readonly snapshotEntries: number;
  /** Between two passes that look for missing objects and delete expired ones. */
  readonly retentionMs: number;
}

const hourMs = 3_600_000;

export function shippingLimits(keepMs = 7 * 24 * hourMs): ShippingLimits {
  return {
    keepMs,
    segmentMs: 1_000,
    objectBytes: 4 << 20,
    snapshotMs: Math.min(6 * hourMs, keepMs),
    snapshotEntries: 1_000_000,
    retentionMs: Math.min(hourMs, keepMs),
  };
}

export interface ShipperOptions {
  readonly archive: Archive;
  readonly limits: ShippingLimits;
  readonly timeline: string;
  readonly node: Pick<NodeHandle, 'state' | 'versions'>;
  readonly log: EventLog;
  readonly clock: Clock;
  readonly random: Random;
  /** Called for each failure and each gap. */
  readonly failed: (message: string) => void;
}

/** The entry after which the next segment begins. */
interface Position extends Link {
  readonly revision: number;
  /** No segment ends here. */
  readonly beginsRun: boolean;
}

type Loop = 'log' | 'snapshots';

/** The pause after a failure doubles within these bounds. */
const backoff = { firstMs: 250, lastMs: 5_000 };
/** One failed request does not waste a large snapshot. */
const pieceTries = 5;

export class Shipper {
  readonly #options: ShipperOptions;
  readonly #stopping = new AbortController();
  readonly #timeline: Timeline;
  readonly #backlog: Backlog;
  readonly #pace: Pace;
  readonly #loops: Promise<unknown>;
  readonly #errors = { log: '', snapshots: '', retention: '' };
  /** The loops that wait, each with the condition that ends its wait. */
  readonly #waiting = new Map<() => boolean, () => void>();
  /** Undefined until the end of the archive is known to fit this log. Nothing is written or deleted before. */
  #position: Position | undefined;
  #lastSegment = { at: Number.NEGATIVE_INFINITY, ledgerBytes: 0 };
  #listedAt = Number.NEGATIVE_INFINITY;
  /** Of the snapshot that is being read. */
  #snapshotRevision = Infinity;
  #isFlushing = false;

  constructor(options: ShipperOptions) {
    const { archive, timeline, clock } = options;
    const { signal } = this.#stopping;
    this.#options = options;
    this.#timeline = new Timeline(archive.with({ tries: 1, concurrency: 1, signal }), timeline);
    this.#backlog = new Backlog(this.#committed, clock.monotonic());
    this.#pace = new Pace(clock, readShareDefault);
    this.#loops = Promise.all([
      this.#repeat('log', () => this.#shipLog()),
      this.#repeat('snapshots', () => this.#maintain()),
    ]);
  }

  get status(): ShippingStatus {
    const { name, spans, snapshots, gaps } = this.#timeline;
    const newest = spans.at(-1)?.to;
    return {
      timeline: name,
      revision: newest?.revision,
      newestAt: newest?.time,
      snapshotAt: snapshots.at(-1)?.time,
      lagMs: Math.ceil(this.#backlog.lagMs(this.#restorable, this.#now)),
      // A snapshot may arrive before the log that leads to it.
      gaps: gaps.filter(({ after }) => after.index < (this.#position?.index ?? 0)).length,
      error: Object.values(this.#errors).find(Boolean) ?? '',
    };
  }

  /** Compaction keeps the states from this revision on. Long before that could cost a write, the archive gets a gap instead. */
  get heldRevision(): number {
    const { state, versions } = this.#options.node;
    const { diskRoomBytes = Infinity, reading } = state.space;
    const bytesMax = Math.min((state.bounds.quotaBytes ?? Infinity) / 2, diskRoomBytes);
    const isShort = isTight(state) || versions.index.bytes > bytesMax || reading.isHeapFull;
    if (isShort || fillOf(state) > 1) return Infinity;
    const { index = -1, revision = 0 } = this.#position ?? {};
    // Entries that change no key share the revision of the one before.
    return Math.min(index < this.#committed ? revision : Infinity, this.#snapshotRevision) - 1;
  }

  /** The loops have no timers: call this several times a second. */
  tick(): void {
    this.#backlog.commit(this.#committed, this.#now);
    for (const [isDue, wake] of this.#waiting) {
      if (!this.#stopping.signal.aborted && !isDue()) continue;
      this.#waiting.delete(isDue);
      wake();
    }
  }

  /** Resolves when all that is committed by now can be restored, or after this time. */
  flush(timeoutMs: number): Promise<void> {
    const [through, deadline] = [this.#committed, this.#now + timeoutMs];
    this.#isFlushing = true;
    this.tick();
    return this.#until(() => this.#restorable >= through || this.#now >= deadline);
  }

  /** Resolves when the loops no longer read the store. It does not wait for the archive. */
  async stop(): Promise<void> {
    this.#stopping.abort();
    this.#pace.stop();
    this.tick();
    await this.#loops;
  }

  get #now(): number {
    return this.#options.clock.monotonic();
  }

  get #committed(): number {
    return this.#options.node.state.ledger.watermark.index;
  }

  get #restorable(): number {
    return this.#timeline.spans.at(-1)?.to.index ?? -1;
  }

  /** Rejects when the shipper stops. */
  async #until(isDue: () => boolean): Promise<void> {
    const { signal } = this.#stopping;
    if (!signal.aborted && !isDue())
      await new Promise<void>((wake) => this.#waiting.set(isDue, wake));
    signal.throwIfAborted();
  }

  async #repeat(loop: Loop, step: () => Promise<void>): Promise<void> {
    const { signal } = this.#stopping;
    // `#retried` has reported every error but that of the stop.
    while (!signal.aborted) await this.#retried(loop, Infinity, step).catch(() => undefined);
  }

  async #retried(loop: Loop, tries: number, work: () => Promise<void>): Promise<void> {
    for (let tried = 1; ; tried += 1) {
      try {
        await work();
        this.#errors[loop] = '';
        return;
      } catch (error) {
        if (tried >= tries) throw error;
        this.#errors[loop] = this.#report(error);
        const due = this.#now + Math.min(backoff.firstMs * 2 ** (tried - 1), backoff.lastMs);
        await this.#until(() => this.#now >= due);
      }
    }
  }

  #report(error: unknown): string {
    this.#stopping.signal.throwIfAborted();
    const message =
      error instanceof BlocksDropped
        ? 'compaction has overtaken the archive, which goes on with a new snapshot: states in between may be missing'
        : KeychainError.from(error).message;
    this.#options.failed(message);
    return message;
  }

  #put(name: string, body: Uint8Array): Promise<void> {
    const recordLevel = this.#options.node.state.seen?.records ?? 0;
    return this.#timeline.archive.put({ name, recordLevel, body });
  }

  async #linkAt({ generation, index }: EntryId): Promise<Link> {
    const block = await this.#options.log.blockOf(index).catch(leaveDamage);
    return block ? linkOf(lastEntryOf(block)) : { generation, index, fingerprint: undefined };
  }

  async #shipLog(): Promise<void> {
    const position = this.#position;
    if (position === undefined) {
      this.#position = await this.#findEnd();
      return this.tick();
    }
    await this.#until(() => this.#isSegmentDue(position));
    try {
      await this.#shipSegment(position);
    } catch (error) {
      // If the log is damaged, the next tail has the block (R18). A lone member has no successor.
      const isLost = isDamage(error) && this.#options.node.state.active?.members.length === 1;
      if (!(error instanceof BlocksDropped || isLost)) throw error;
      this.#report(error);
      // No snapshot leads to this position, so one is due.
      this.#position = await this.#atWatermark();
    }
  }

  async #atWatermark(): Promise<Position> {
    const { watermark, committedRevision: revision } = this.#options.node.state.ledger;
    return { ...(await this.#linkAt(watermark)), revision, beginsRun: true };
  }

  /** Rejects unless the end of the archive is an entry that this node has committed. */
  async #findEnd(): Promise<Position> {
    const { archive, name } = this.#timeline;
    const end = await this.#archivedEnd().catch((error: unknown) => {
      leaveDamage(error);
      const remedy = 'delete it, and the archive goes on';
      throw new KeychainError('CORRUPT', `${KeychainError.from(error).message}: ${remedy}`);
    });
    if (end === undefined) return this.#atWatermark();
    const isAhead = end.index > this.#committed;
    const isKnown = !isAhead && holds(this.#options.node.state.ledger.epochRanges, end);
    if (isKnown && sameLink(end, await this.#linkAt(end))) return end;
    const how = isAhead ? 'is ahead of' : 'differs from';
    const message = `timeline ${name} in ${archive.url} ${how} this cluster's log at entry ${end.index}, so nothing is archived. If this cluster is a clone or was rolled back, give it another --archive`;
    throw new KeychainError('BAD_REQUEST', message);
  }

  async #archivedEnd(): Promise<Position | undefined> {
    const { archive } = this.#timeline;
    const segment = await this.#timeline.lastSegment();
    const index = segment?.last.index ?? -1;
    const canGoOn = index >= this.#options.log.start.index;
    const snapshot = canGoOn ? undefined : (await this.#timeline.listSnapshots()).complete.at(-1);
    if (snapshot !== undefined && snapshot.index > index) {
      const link = await readSnapshotLink(archive, snapshot);
      return { ...link, revision: snapshot.revision, beginsRun: true };
    }
    if (segment === undefined) return undefined;
    const { end } = await readSegment(archive, segment);
    return { ...end, revision: segment.last.revision, beginsRun: false };
  }

  #isSegmentDue({ index }: Position): boolean {
    const { node, log, limits } = this.#options;
    if (index >= Math.min(this.#committed, log.synced.index)) return false;
    const { at, ledgerBytes } = this.#lastSegment;
    const isFull = node.state.ledger.bytes - ledgerBytes >= limits.objectBytes;
    return isFull || this.#isFlushing || this.#now - at >= limits.segmentMs;
  }

  async #shipSegment(after: Position): Promise<void> {
    const { node, log, limits, clock } = this.#options;
    const began = { at: this.#now, ledgerBytes: node.state.ledger.bytes };
    const blocks: Uint8Array[] = [];
    let first: Envelope | undefined;
    let last: Envelope | undefined;
    let bytes = 0;
    for await (const block of log.read(after)) {
      if (block.end.index > this.#committed) break;
      blocks.push(block.bytes);
      first ??= block.entries[0];
      last = lastEntryOf(block);
      bytes += block.bytes.length;
      if (bytes >= limits.objectBytes) break;
    }
    if (first === undefined || last === undefined)
      throw new KeychainError('INTERNAL', `no committed block follows entry ${after.index}`);
    this.#backlog.inherit(this.#now - Math.max(0, clock.wall() - first.at));
    const segment = segmentOf(this.#timeline.name, pointOf(first), pointOf(last));
    const { fingerprint: previousFingerprint, beginsRun } = after;
    const body = encoded(ArchiveSegment, { previousFingerprint, beginsRun, blocks });
    await this.#retried('log', Infinity, () => this.#put(segment.name, body));
    this.#timeline.addSegment(segment);
    this.#position = { ...linkOf(last), revision: segment.last.revision, beginsRun: false };
    // After a full segment the next one follows at once.
    if (bytes < limits.objectBytes) this.#lastSegment = began;
  }

  async #maintain(): Promise<void> {
    const isListingDue = (): boolean =>
      this.#now - this.#listedAt >= this.#options.limits.retentionMs;
    await this.#until(() => this.#position !== undefined);
    await this.#until(() => isListingDue() || this.#isSnapshotDue());
    const isListed = isListingDue();
    const listedAt = isListed ? this.#now : this.#listedAt;
    // After a failure the next step lists again, and so deletes what this one has left.
    this.#listedAt = Number.NEGATIVE_INFINITY;
    if (isListed) await this.#timeline.listRecent();
    // A full archive takes no snapshot before the retention has made space.
    const hasFailed = this.#errors.snapshots !== '';
    if (hasFailed) await this.#expire(() => true);
    if (this.#isSnapshotDue()) await this.#saveSnapshot();
    if (isListed) {
      const goesOn = (): boolean => !this.#hasGap();
      await this.#timeline.listOlder(goesOn);
      if (!hasFailed) await this.#expire(goesOn);
    }
    this.#listedAt = listedAt;
  }

  /** An archive that refuses deletions still gets its snapshots. */
  async #expire(goesOn: () => boolean): Promise<void> {
    const { node, clock, limits } = this.#options;
    // Neither one clock that runs ahead nor an idle week may age the archive.
    const keptFrom = Math.min(clock.wall(), node.state.ledger.lastAt) - limits.keepMs;
    // A former tail would take the snapshot that its successor is writing for an abandoned one.
    const mayDelete = (): boolean =>
      node.state.authority && hasReadLease(node.state, this.#now) && goesOn();
    this.#errors.retention = await this.#timeline.expire(keptFrom, mayDelete).then(
      () => '',
      (error: unknown) => this.#report(error),
    );
  }

  /** No snapshot leads to the end of the archived log. */
  #hasGap(): boolean {
    return this.#restorable < (this.#position?.index ?? 0);
  }

  #isSnapshotDue(): boolean {
    const { node, clock, limits } = this.#options;
    const newest = this.#timeline.snapshots.at(-1);
    if (newest === undefined || this.#hasGap()) return true;
    // R18: the log has checksums from the head, but a suspect store may hold wrong values.
    const { damage, disputes } = node.state.findings;
    if (damage !== undefined || disputes.length > 0) return false;
    const entries = this.#committed - newest.index;
    if (entries >= Math.max(limits.snapshotEntries, node.versions.index.live.keys)) return true;
    const now = Math.max(clock.wall(), node.state.ledger.lastAt);
    return entries > 0 && now - newest.time >= limits.snapshotMs;
  }

  async #saveSnapshot(): Promise<void> {
    const { node, log, clock, random, limits } = this.#options;
    const { watermark, committedRevision: revision, lastAt } = node.state.ledger;
    const at = { index: watermark.index, revision, time: Math.max(clock.wall(), lastAt) };
    const parts = committedParts(node, log, at.time);
    const folder = snapshotFolder(this.#timeline.name, at, random.bytes(4));
    const put = (name: string, body: Uint8Array): Promise<void> =>
      this.#retried('snapshots', pieceTries, () => this.#put(name, body));
    let [pieces, restedAt] = [0, at.index];
    const rest = (): Promise<void> => {
      const writes = this.#committed - restedAt;
      restedAt = this.#committed;
      // Cached values are read without I/O, so the event loop needs a turn even if nobody has written.
      return writes > 0 ? this.#pace.rest(writes) : nextTurn(clock);
    };
    this.#snapshotRevision = revision;
    try {
      this.#pace.begin();
      for await (const piece of piecesFrom(parts, limits.objectBytes, rest)) {
        await put(`${folder}${pieces}`, piece);
        pieces += 1;
        this.#pace.begin();
      }
      const snapshot = { ...at, folder, pieces };
      await put(endMarkerOf(snapshot), encoded(ArchiveSnapshotEnd, await this.#linkAt(watermark)));
      this.#timeline.addSnapshot(snapshot);
    } finally {
      this.#snapshotRevision = Infinity;
    }
  }
}
