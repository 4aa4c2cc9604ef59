import { isDamage, KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import { recordLevelKnown } from '../../base/record-level.js';
import { holds, idAt } from '../../chain/ledger/epoch-ranges.js';
import type { TimelineSummary } from '../../gen/keychaindb/v1/archive.js';
import { ArchiveSegment } from '../../gen/keychaindb/v1/backup.js';
import type { ShippingStatus } from '../../gen/keychaindb/v1/coordinator.js';
import type { Envelope } from '../../gen/keychaindb/v1/log.js';
import { BlocksDropped } from '../../log/event-log.js';
import { type Archive, markerMissing } from './archive.js';
import { Backlog } from './backlog.js';
import {
  endMarkerOf,
  type Link,
  linkOf,
  markerOf,
  type Point,
  pointOf,
  sameLink,
  segmentOf,
} from './layout.js';
import { Loops } from './loops.js';
import { Maintenance } from './maintenance.js';
import { MarkerWriter } from './marker.js';
import { plain } from './object-format.js';
import { lastEntryOf, readSegment } from './segments.js';
import { commitBoundOf, linkAt, logTimeOf, mayShip, type ShippingParts } from './shipping.js';
import { readSnapshotLink } from './snapshots.js';
import { Timeline } from './timeline.js';

/*
 * R37: copies the committed log and snapshots of one member to the archive. It takes no lock. Committed blocks are equal at all
 * nodes, so a former shipper that still ships only writes entries twice.
 *
 * Three loops run: for the log, for the marker, and for the maintenance. The chain waits for none of them.
 */

/** The entry after which the next segment begins. */
interface Position extends Link {
  readonly revision: number;
  /** No segment ends here. */
  readonly beginsRun: boolean;
}

/** A drill that runs for longer than this beside its parent is known to be one. */
const pollMs = 900;
/** The marker confirms a pause in the writes after this time, and again whenever the pause has tripled. */
const quietMsMin = 3_000;

export class Shipper {
  readonly timeline: Timeline;
  readonly #options: ShippingParts;
  readonly #loops: Loops;
  /** For the calls that come before the marker. */
  readonly #unguarded: Archive;
  readonly #marker: MarkerWriter;
  readonly #maintenance: Maintenance;
  readonly #backlog: Backlog;
  /** Undefined until the end of the archive is known to fit this log. Nothing is written or deleted before. */
  #position: Position | undefined;
  #lastSegment = { at: Number.NEGATIVE_INFINITY, ledgerBytes: 0 };
  #lastSegmentName = '';
  #markedAt = Number.NEGATIVE_INFINITY;
  #isFlushing = false;

  constructor(options: ShippingParts, name: string) {
    const loops = new Loops(options.clock, options.failed);
    this.#unguarded = options.archive.with({ tries: 1, concurrency: 4, signal: loops.signal });
    const timeline = new Timeline(this.#unguarded.with({ marker: markerOf(name) }), name);
    const hasGap = (): boolean => this.#restorable < (this.#position?.index ?? 0);
    this.timeline = timeline;
    this.#options = options;
    this.#loops = loops;
    this.#marker = new MarkerWriter(timeline, this.#unguarded, options.memory);
    this.#maintenance = new Maintenance({ ...options, timeline, loops, put: this.#put, hasGap });
    this.#backlog = new Backlog(this.#committed, loops.now);
    const begun = (): Promise<void> => loops.until(() => this.#position !== undefined);
    loops.start('log', () => this.#shipLog());
    loops.start('marker', () => begun().then(() => this.#pollMarker()));
    loops.start('snapshots', () => begun().then(() => this.#maintenance.step()));
  }

  /** The timeline, without states to restore if the archive has not been read back lately. */
  get summary(): TimelineSummary {
    const { summary } = this.timeline;
    return this.status.revision === undefined ? { ...summary, spans: [], snapshots: [] } : summary;
  }

  get status(): ShippingStatus {
    const { timeline } = this;
    const { name, snapshots, gaps, unreadable } = timeline;
    const unreadMs = this.#now - this.#maintenance.readAt;
    const isUnknown = this.#marker.isMissing || unreadMs > 3 * this.#options.limits.readBackMs;
    const [newest, snapshot] = isUnknown
      ? []
      : [this.#maintenance.promisedThrough, snapshots.at(-1)];
    const lagMs = this.#backlog.lagMs(this.#restorable, this.#now);
    const [error = ''] = this.#loops.errors.values();
    return {
      timeline: name,
      revision: newest?.revision,
      newestAt: newest && timeline.dated(newest).time,
      snapshotAt: snapshot && timeline.dated(snapshot).time,
      lagMs: Math.ceil(Math.max(lagMs, isUnknown ? unreadMs : 0)),
      // A snapshot may arrive before the log that leads to it.
      gaps: gaps.filter(({ after }) => after.index < (this.#position?.index ?? 0)).length,
      error,
      missingKey: [...unreadable.values()].find(Boolean),
    };
  }

  /** As in `ArchiveVitals`. */
  get unreadable(): string | undefined {
    return this.#marker.isMissing ? markerMissing(this.#unguarded.url).message : undefined;
  }

  /** The end of the archived log; undefined: it is not known yet. */
  get archived(): Pick<Point, 'index' | 'revision'> | undefined {
    return this.#position;
  }

  get snapshotRevision(): number {
    return this.#maintenance.snapshotRevision;
  }

  /** The last object of a restore to the end, as far as this shipper knows it by name. */
  get newestObject(): string {
    const snapshot = this.timeline.snapshots.at(-1);
    if (snapshot === undefined) return '';
    return (snapshot.index < this.#restorable && this.#lastSegmentName) || endMarkerOf(snapshot);
  }

  /** Call this several times a second. */
  tick(): void {
    this.#backlog.commit(this.#committed, this.#now);
    this.#loops.tick();
  }

  /** Resolves when all that is committed by now can be restored, or after this time. */
  flush(timeoutMs: number): Promise<void> {
    const [through, deadline] = [this.#committed, this.#now + timeoutMs];
    this.#isFlushing = true;
    this.tick();
    return this.#loops.until(() => this.#restorable >= through || this.#now >= deadline);
  }

  /** @param init as in `TakeSnapshotRequest` */
  async takeSnapshot(init: boolean, timeoutMs: number): Promise<Point> {
    const deadline = this.#now + timeoutMs;
    if (init) [this.#marker.mayInit, this.#markedAt] = [true, Number.NEGATIVE_INFINITY];
    const stored = await this.#marker.read();
    if (init && stored === undefined) this.#maintenance.giveUpBefore(this.#committed);
    const snapshot = await this.#maintenance.takeSnapshot(() => this.#now >= deadline);
    if (snapshot !== undefined) return this.timeline.dated(snapshot);
    const why = this.status.error || 'raise --wait, or watch `archive status`';
    throw new KeychainError(
      'OUTCOME_UNKNOWN',
      `no new snapshot was read back yet, and the server goes on: ${why}`,
    );
  }

  /** R42: gives up all states before a new snapshot. Resolves with what is left, for people. */
  async erase(timeoutMs: number): Promise<readonly string[]> {
    const [through, deadline] = [this.#committed, this.#now + timeoutMs];
    const givesUp = (): boolean => this.#now >= deadline;
    // Otherwise a segment could hold entries from both sides of the snapshot.
    await this.#loops.until(() => (this.#position?.index ?? -1) >= through || givesUp());
    const archivedIndex = this.#position?.index ?? 0;
    const left = givesUp() ? undefined : await this.#maintenance.erase(archivedIndex, givesUp);
    return left ?? [`it is not done yet: ${this.status.error || 'raise --wait'}`];
  }

  /** Resolves when the loops no longer read the store. It does not wait for the archive. */
  stop(): Promise<void> {
    return this.#loops.stop();
  }

  get #now(): number {
    return this.#loops.now;
  }

  get #committed(): number {
    return this.#options.node.state.ledger.watermark.index;
  }

  get #restorable(): number {
    return this.timeline.spans.at(-1)?.to.index ?? -1;
  }

  readonly #put = (name: string, body: Uint8Array): Promise<void> => {
    const recordLevel = Math.min(recordLevelKnown, this.#options.node.state.seen?.records ?? 0);
    return this.timeline.archive.put({ name, recordLevel, body });
  };

  async #pollMarker(): Promise<void> {
    const { node, limits } = this.#options;
    const due = this.#now + pollMs;
    const isOutdated = (): boolean =>
      this.#now - this.#markedAt >= limits.readBackMs ||
      this.timeline.clockOffsetMs !== (node.state.ledger.clockOffsetMs ?? 0) ||
      this.#isPauseUnconfirmed() ||
      this.#maintenance.promisedFrom?.index !== this.timeline.marker?.promisedFrom?.index ||
      this.#maintenance.keptIndex > (this.timeline.marker?.keptFrom ?? 0);
    await this.#loops.until(() => mayShip(this.#options) && (this.#now >= due || isOutdated()));
    if ((await this.#marker.hasNews()) || isOutdated()) await this.#writeMarker();
  }

  /** Only the marker tells a cluster that has stopped writing from one that has lost its archive. */
  #isPauseUnconfirmed(): boolean {
    const quietMs = logTimeOf(this.#options) - this.#options.node.state.ledger.lastAt;
    return quietMs >= quietMsMin && this.#now - this.#markedAt >= (2 / 3) * quietMs;
  }

  async #writeMarker(): Promise<void> {
    const { node, limits } = this.#options;
    const { keptIndex, promisedFrom } = this.#maintenance;
    const index = this.#restorable;
    this.#markedAt = Number.NEGATIVE_INFINITY;
    await this.#marker.write({
      clockOffsetMs: node.state.ledger.clockOffsetMs ?? 0,
      keepMs: limits.keepMs,
      ...(index >= 0 && { index }),
      ...(index >= commitBoundOf(this.#options) && { completeAt: logTimeOf(this.#options) }),
      keptFrom: keptIndex,
      promisedFrom,
    });
    // The first marker comes before the listing, so it can't say how far the archive is.
    this.#markedAt = this.#now - (index < 0 ? 0.9 * limits.readBackMs : 0);
  }

  async #shipLog(): Promise<void> {
    const position = this.#position;
    if (position === undefined) {
      await this.#marker.read();
      const end = await this.#findEnd();
      // The mount may have gone meanwhile. A full archive takes no write before the retention has run.
      if ((await this.#marker.read()) === undefined) await this.#writeMarker();
      this.#position = end;
      return this.tick();
    }
    await this.#loops.until(() => this.#isSegmentDue(position));
    try {
      await this.#shipSegment(position);
    } catch (error) {
      // If the log is damaged, the next shipper has the block (R18). A lone member has no successor.
      const isLost = isDamage(error) && this.#options.node.state.active?.members.length === 1;
      if (!(error instanceof BlocksDropped || isLost)) throw error;
      this.#loops.report(error);
      // No snapshot leads to this position, so one is due.
      this.#position = await this.#atWatermark();
    }
  }

  async #atWatermark(): Promise<Position> {
    const { watermark, committedRevision: revision } = this.#options.node.state.ledger;
    return { ...(await linkAt(this.#options.log, watermark)), revision, beginsRun: true };
  }

  /** Rejects unless the end of the archive is an entry that this node has committed. */
  async #findEnd(): Promise<Position> {
    const { archive, name } = this.timeline;
    const end = await this.#archivedEnd(new Timeline(this.#unguarded, name));
    const { log } = this.#options;
    const { initial } = this.#maintenance;
    if (end === undefined && initial !== undefined && initial.watermark.index >= log.start.index)
      return {
        ...(await linkAt(log, initial.watermark)),
        revision: initial.revision,
        beginsRun: true,
      };
    this.#maintenance.initial = undefined;
    if (end === undefined) return this.#atWatermark();
    // A member before the tail may not have heard yet of the commits that the former shipper has archived.
    await this.#loops.until(
      () => this.#committed >= Math.min(end.index, commitBoundOf(this.#options)),
    );
    const isAhead = end.index > this.#committed;
    const isKnown = !isAhead && holds(this.#options.node.state.ledger.epochRanges, end);
    if (isKnown && sameLink(end, await linkAt(this.#options.log, end))) return end;
    const how = isAhead ? 'is ahead of' : 'differs from';
    const message = `timeline ${name} in ${archive.url} ${how} this cluster's log at entry ${end.index}, so nothing is archived. If this cluster is a clone or was rolled back, give it another --archive`;
    throw new KeychainError('BAD_REQUEST', message);
  }

  async #archivedEnd(timeline: Timeline): Promise<Position | undefined> {
    const { archive } = timeline;
    const segment = await timeline.lastSegment();
    const index = segment?.last.index ?? -1;
    const canGoOn = index >= this.#options.log.start.index;
    const snapshot = canGoOn ? undefined : (await timeline.listSnapshots()).complete.at(-1);
    if (snapshot !== undefined && snapshot.index > index) {
      const link = await readSnapshotLink(archive, snapshot).catch(this.#linkByName(snapshot));
      return { ...link, revision: snapshot.revision, beginsRun: true };
    }
    if (segment === undefined) return undefined;
    const link = await readSegment(archive, segment).then(
      ({ end }) => end,
      this.#linkByName(segment.last),
    );
    return { ...link, revision: segment.last.revision, beginsRun: false };
  }

  /** The log goes on after an object that is damaged, or whose key is gone. The read-back then asks for a snapshot. */
  #linkByName({ index }: Point): (error: unknown) => Link {
    return (error) => {
      const { key = plain } = KeychainError.from(error).metadata;
      // One archive is encrypted or plain, never both.
      const lacksKey = key !== plain && !this.#unguarded.keyIds.includes(plain);
      if (!isDamage(error) && !lacksKey) throw error;
      const { generation } = idAt(
        this.#options.node.state.ledger.epochRanges,
        Math.min(index, this.#committed),
      );
      return { generation, index, fingerprint: undefined };
    };
  }

  #isSegmentDue({ index }: Position): boolean {
    const { node, log, limits } = this.#options;
    if (index >= Math.min(this.#committed, log.synced.index)) return false;
    const { at, ledgerBytes } = this.#lastSegment;
    const isFull = node.state.ledger.bytes - ledgerBytes >= limits.objectBytes;
    return isFull || this.#isFlushing || this.#now - at >= limits.segmentMs;
  }

  async #shipSegment(after: Position): Promise<void> {
    const { node, log, limits } = this.#options;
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
    this.#backlog.inherit(this.#now - Math.max(0, logTimeOf(this.#options) - first.at));
    const segment = segmentOf(this.timeline.name, pointOf(first), pointOf(last));
    const { fingerprint: previousFingerprint, beginsRun } = after;
    const body = encoded(ArchiveSegment, { previousFingerprint, beginsRun, blocks });
    await this.#loops.retried('log', Infinity, () => this.#put(segment.name, body));
    this.timeline.addSegment(segment, first.at);
    this.#lastSegmentName = segment.name;
    this.#position = { ...linkOf(last), revision: segment.last.revision, beginsRun: false };
    // After a full segment the next one follows at once.
    if (bytes < limits.objectBytes) this.#lastSegment = began;
  }
}
