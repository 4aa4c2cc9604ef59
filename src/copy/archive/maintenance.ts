import { nextTurn } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import { Pace } from '../../base/pace.js';
import type { Stamp } from '../../chain/ledger/log-time.js';
import { ArchiveSnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { readShareDefault } from '../backup/copy.js';
import type { Part } from '../backup/snapshot-format.js';
import { type Erasure, eraseBefore } from './erase.js';
import {
  endMarkerOf,
  expired,
  keptFrom,
  type Point,
  type Snapshot,
  snapshotFolder,
} from './layout.js';
import type { Loops } from './loops.js';
import { ReadBack } from './read-back.js';
import { Retention } from './retention.js';
import { linkAt, logTimeOf, mayShip, type ShippingParts } from './shipping.js';
import { committedParts, piecesFrom } from './snapshots.js';
import type { Timeline } from './timeline.js';

/*
 * One loop of a shipper reads the archive back, takes snapshots, and deletes what has expired. These never overlap, so the retention
 * can't mistake a growing snapshot for an abandoned one. Long work stops in between for the next read-back.
 */

export interface MaintenanceParts extends ShippingParts {
  readonly timeline: Timeline;
  readonly loops: Loops;
  readonly put: (name: string, body: Uint8Array) => Promise<void>;
  /** No snapshot leads to the end of the archived log. */
  readonly hasGap: () => boolean;
}

/** The committed state at one moment. Its parts can be read later, until a compaction overtakes them. */
interface Capture extends Stamp {
  readonly watermark: EntryId;
  readonly revision: number;
  readonly parts: AsyncIterable<Part>;
}

/** One failed request does not waste a large snapshot. */
const pieceTries = 5;
/** A snapshot rests only until clients have written this part of the log's bound. From half of it on, a compaction may overtake it. */
const restingLogShare = 1 / 8;

export class Maintenance {
  /** Of the snapshot that is being read. */
  snapshotRevision = Infinity;
  /** When the last read-back that succeeded began. */
  readAt: number;
  /** A new timeline begins with the state at the start of its shipper, however long the first calls to the archive take. */
  initial: Capture | undefined;
  readonly #parts: MaintenanceParts;
  readonly #readBack: ReadBack;
  readonly #retention: Retention;
  readonly #pace: Pace;
  #keptIndex = 0;
  /** When the last read-back began that left nothing unread. */
  #caughtUpAt: number;
  readonly #due = { readBack: Number.NEGATIVE_INFINITY, retention: Number.NEGATIVE_INFINITY };
  /** Operators' requests for a snapshot: how many were made, and how many the last such snapshot has served. */
  #requests = 0;
  #served: { readonly requests: number; readonly snapshot?: Snapshot } = { requests: 0 };
  readonly #erasures: (Erasure & { left?: readonly string[] })[] = [];

  constructor(parts: MaintenanceParts) {
    this.#parts = parts;
    this.#readBack = new ReadBack(parts.timeline);
    this.#pace = new Pace(parts.clock, readShareDefault);
    this.#retention = new Retention(parts.timeline);
    this.readAt = parts.loops.now;
    this.#caughtUpAt = parts.loops.now;
    this.initial = this.#capture();
    parts.loops.signal.addEventListener('abort', () => this.#pace.stop());
  }

  /** The states before this entry are given up. */
  get keptIndex(): number {
    return Math.max(this.#keptIndex, this.#parts.timeline.marker?.keptFrom ?? 0);
  }

  giveUpBefore(index: number): void {
    this.#keptIndex = Math.max(this.#keptIndex, index);
  }

  /** As in `TimelineMarker`. */
  get promisedFrom(): Point | undefined {
    const { marker, complete } = this.#parts.timeline;
    return [marker?.promisedFrom, ...complete].find(
      (point) => point && point.index >= this.keptIndex,
    );
  }

  /** The newest state that `status` may call restorable. While the read-back is far behind, that is the last one it has checked. */
  get promisedThrough(): Point | undefined {
    const { loops, limits, timeline } = this.#parts;
    const isBehind = loops.now - this.#caughtUpAt > 3 * limits.readBackMs;
    return isBehind ? this.#readBack.checked : timeline.spans.at(-1)?.to;
  }

  /** Resolves with a snapshot that began after this call, and was read back; with undefined once `givesUp` holds. */
  async takeSnapshot(givesUp: () => boolean): Promise<Snapshot | undefined> {
    if (this.#isSuspect()) {
      const message =
        'the store of the server that writes the archive is damaged or differs from another: resolve what `status` shows first';
      throw new KeychainError('NOT_SERVING', message);
    }
    const request = ++this.#requests;
    await this.#parts.loops.until(() => this.#served.requests >= request || givesUp());
    return this.#served.requests >= request ? this.#served.snapshot : undefined;
  }

  /** Takes a snapshot, and then does as `eraseBefore`. Resolves with undefined once `givesUp` holds; the work goes on. */
  async erase(
    archivedIndex: number,
    givesUp: () => boolean,
  ): Promise<readonly string[] | undefined> {
    const earlier = this.#parts.timeline.complete.map(({ folder }) => folder);
    const snapshot = await this.takeSnapshot(givesUp);
    if (snapshot === undefined) return undefined;
    const queued: Erasure & { left?: readonly string[] } = {
      snapshot,
      archivedIndex,
      earlier: earlier.filter((folder) => folder !== snapshot.folder),
    };
    this.#erasures.push(queued);
    await this.#parts.loops.until(() => queued.left !== undefined || givesUp());
    return queued.left;
  }

  async step(): Promise<void> {
    const { loops, timeline } = this.#parts;
    const isDue = (work: 'readBack' | 'retention'): boolean => loops.now >= this.#due[work];
    // The listing after a failure finds what that step has left.
    const hasFailed = loops.errors.has('snapshots');
    await loops.until(
      () =>
        hasFailed ||
        this.#erasures.length > 0 ||
        isDue('readBack') ||
        isDue('retention') ||
        this.#isSnapshotDue(),
    );
    const expires = isDue('retention');
    if (hasFailed || expires || isDue('readBack')) await this.#read(expires);
    // A full archive takes no snapshot before the retention has made space.
    if (hasFailed) await this.#expire(() => !isDue('readBack'));
    if (this.#isSnapshotDue()) await this.#serveSnapshot();
    for (const erasure of this.#erasures.splice(0)) {
      await this.#announceLoss(erasure.snapshot.index);
      erasure.left = await eraseBefore(timeline, erasure).catch((error: unknown) => [
        loops.report(error),
      ]);
      await this.#read();
    }
    const goesOn = (): boolean => !this.#parts.hasGap() && !isDue('readBack');
    await timeline.listOlder(goesOn);
    if (expires && !hasFailed) await this.#expire(goesOn);
  }

  /** Returns whether all that a restore to the end needs was read. */
  async #read(isThorough = false): Promise<boolean> {
    const { loops, limits } = this.#parts;
    const began = loops.now;
    let deadline: number | undefined;
    const isDone = await this.#readBack.pass(isThorough, () => {
      deadline ??= loops.now + limits.readBackMs / 2;
      return loops.now < deadline;
    });
    this.readAt = began;
    if (this.#readBack.isCaughtUp) this.#caughtUpAt = began;
    this.#due.readBack = loops.now + limits.readBackMs / (isDone ? 1 : 4);
    return isDone;
  }

  /** An archive that refuses deletions still gets its snapshots. */
  async #expire(goesOn: () => boolean): Promise<void> {
    const { node, limits, loops, timeline } = this.#parts;
    const { complete, snapshots } = timeline;
    // R40: only log time ages the archive, so neither a wrong clock nor an idle week does.
    const time = keptFrom(complete, { ...limits, lastAt: node.state.ledger.lastAt });
    const readable = complete.findIndex(({ folder }) => folder === snapshots.at(-1)?.folder);
    const old = expired(complete, time).filter((_, at) => at < readable);
    const oldest = complete[old.length];
    if (oldest !== undefined && oldest.time <= time && oldest.index > this.keptIndex)
      await this.#announceLoss(oldest.index);
    const promised = this.promisedFrom?.index ?? Infinity;
    // A former shipper would take the snapshot that its successor is writing for an abandoned one.
    const mayDelete = (): boolean => mayShip(this.#parts) && !loops.signal.aborted && goesOn();
    await loops.attempt('retention', () => this.#retention.expire(old, promised, mayDelete));
    if (goesOn()) this.#due.retention = loops.now + limits.retentionMs;
  }

  /** Readers take a deletion for a loss until the marker announces it. A full archive takes no marker, so the wait is limited. */
  #announceLoss(keptIndex: number): Promise<void> {
    const { limits, loops, timeline } = this.#parts;
    const deadline = loops.now + limits.readBackMs / 4;
    this.giveUpBefore(keptIndex);
    return loops.until(() => timeline.marker?.keptFrom === this.keptIndex || loops.now >= deadline);
  }

  /** R18: the log has checksums from the head, but a suspect store may hold wrong values. */
  #isSuspect(): boolean {
    const { damage, disputes } = this.#parts.node.state.findings;
    return damage !== undefined || disputes.length > 0;
  }

  #isSnapshotDue(): boolean {
    const { node, limits, timeline, hasGap } = this.#parts;
    const { watermark, lastAt } = node.state.ledger;
    const newest = timeline.snapshots.at(-1);
    if (newest === undefined || hasGap()) return true;
    if (this.#isSuspect()) return false;
    if (this.#readBack.needsSnapshot || this.#requests > this.#served.requests) return true;
    const entries = watermark.index - newest.index;
    if (entries >= Math.max(limits.snapshotEntries, node.versions.index.live.keys)) return true;
    // A stored snapshot may be dated far ahead.
    return entries > 0 && Math.abs(lastAt - newest.time) >= limits.snapshotMs;
  }

  async #serveSnapshot(): Promise<void> {
    const { timeline } = this.#parts;
    const initial = timeline.complete.length === 0 ? this.initial : undefined;
    const requests = initial ? this.#served.requests : this.#requests;
    this.initial = undefined;
    const snapshot = await this.#saveSnapshot(initial ?? this.#capture()).finally(() => {
      this.snapshotRevision = Infinity;
    });
    timeline.addSnapshot(snapshot);
    this.#readBack.needsSnapshot = false;
    if (requests === this.#served.requests) return;
    while (!(await this.#read()) && !this.#readBack.hasRead(snapshot));
    const isReadable = timeline.snapshots.some(({ folder }) => folder === snapshot.folder);
    this.#served = isReadable ? { requests, snapshot } : { requests };
    if (!isReadable)
      throw new KeychainError(
        'CORRUPT',
        `the new snapshot ${snapshot.folder} can't be read back: check the archive's storage`,
      );
  }

  #capture(): Capture {
    const { node, log, timeline } = this.#parts;
    const { watermark, committedRevision: revision, lastAt, clockOffsetMs } = node.state.ledger;
    // A snapshot sorts after the one of the same entry that it replaces.
    const replaced = timeline.complete.findLast(({ index }) => index === watermark.index);
    const at = Math.floor(replaced ? replaced.time + 1 : lastAt || logTimeOf(this.#parts));
    return { watermark, revision, at, clockOffsetMs, parts: committedParts(node, log, at) };
  }

  async #saveSnapshot({
    watermark,
    revision,
    at: time,
    clockOffsetMs,
    parts,
  }: Capture): Promise<Snapshot> {
    const { node, log, clock, random, limits, loops, timeline } = this.#parts;
    const at = { index: watermark.index, revision, time };
    const folder = snapshotFolder(timeline.name, at, random.bytes(4));
    const put = (name: string, body: Uint8Array): Promise<void> =>
      loops.retried('snapshots', pieceTries, () => this.#parts.put(name, body));
    const { bytes } = node.state.ledger;
    let [pieces, restedAt] = [0, at.index];
    const rest = (): Promise<void> => {
      const writes = node.state.ledger.watermark.index - restedAt;
      restedAt += writes;
      const { ledger, bounds } = node.state;
      const written = Math.max(
        (ledger.bytes - bytes) / bounds.logBytesMax,
        (restedAt - at.index) / bounds.logEntriesMax,
      );
      const mayRest = writes > 0 && written < restingLogShare;
      // Cached values are read without I/O, so the event loop needs a turn in any case.
      return mayRest ? this.#pace.rest(writes) : nextTurn(clock);
    };
    this.snapshotRevision = revision;
    this.#pace.begin();
    let uploading = Promise.resolve();
    try {
      for await (const piece of piecesFrom(parts, limits.objectBytes, rest)) {
        // The next piece is read while this one is uploaded. It overwrites the previous one, whose upload must be over.
        await uploading;
        uploading = put(`${folder}${pieces}`, piece);
        uploading.catch(() => undefined);
        pieces += 1;
        if (loops.now >= this.#due.readBack)
          await this.#read().catch((error: unknown) => loops.report(error));
        this.#pace.begin();
      }
    } finally {
      // No upload outlasts a failed snapshot.
      await Promise.allSettled([uploading]);
    }
    await uploading;
    const snapshot = { ...at, folder, pieces };
    const end = { ...(await linkAt(log, watermark)), clockOffsetMs };
    await put(endMarkerOf(snapshot), encoded(ArchiveSnapshotEnd, end));
    return snapshot;
  }
}
