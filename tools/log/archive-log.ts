import { assert } from '../../src/base/assert.js';
import { noBytes, toMapKey } from '../../src/base/bytes.js';
import { isDamage, KeychainError } from '../../src/base/errors.js';
import type { Replay } from '../../src/chain/store/replay.js';
import { objectRecordOf } from '../../src/chain/store/version-record.js';
import type { Segment, Snapshot } from '../../src/copy/archive/layout.js';
import {
  endOf,
  listTimelines,
  locate,
  onlyTimeline,
  timelinesNamed,
} from '../../src/copy/archive/locate.js';
import { openArchive } from '../../src/copy/archive/open.js';
import { readSegment, SegmentChain } from '../../src/copy/archive/segments.js';
import { readSnapshotLink, readSnapshotParts } from '../../src/copy/archive/snapshots.js';
import type { Timeline } from '../../src/copy/archive/timeline.js';
import { type Leased, leaseRecords } from '../../src/copy/backup/restored-node.js';
import { AuthState } from '../../src/gen/keychaindb/v1/auth.js';
import {
  type EntryId,
  SnapshotBase,
  type SnapshotRecord,
} from '../../src/gen/keychaindb/v1/log.js';
import { usersKey } from '../../src/log/engine/keys.js';
import type { LogBlock } from '../../src/log/event-log.js';
import type { FilterFlags } from './filter.js';
import type { LogDamage, LogSource } from './folder.js';

export interface ArchiveLogFlags extends Pick<FilterFlags, 'since' | 'before' | 'until'> {
  readonly archiveKeyFile?: string;
  readonly timeline?: string;
}

/** The log of one timeline of an archive. All of its entries are committed. */
export class ArchiveLog implements LogSource {
  readonly identity: LogSource['identity'];
  readonly name: string;
  start: EntryId;
  base: SnapshotBase | undefined;
  readonly #timeline: Timeline;
  readonly #flags: ArchiveLogFlags;
  /** Set for a replay, which begins with this snapshot and tolerates no gap. */
  #snapshot: Snapshot | undefined;
  #chain = new SegmentChain();

  private constructor(timeline: Timeline, flags: ArchiveLogFlags) {
    this.identity = { id: timeline.name, kind: 'node' };
    this.name = `timeline ${timeline.name}`;
    const first = timeline.runs[0]?.first ?? (timeline.end?.index ?? 0) + 1;
    this.start = { generation: 0, index: first - 1 };
    this.#timeline = timeline;
    this.#flags = flags;
  }

  /** All entries that the archive has. Says where it has gaps. */
  static async open(
    url: string,
    flags: ArchiveLogFlags,
    say: (text: string) => void,
  ): Promise<ArchiveLog> {
    const all = await timelinesAt(url, flags);
    const { since = 0, before: until = Infinity } = flags;
    const ofPeriod = all.filter(
      (each) => (each.snapshots[0]?.time ?? 0) + each.clockOffsetMs < until && endOf(each) >= since,
    );
    const timeline = onlyTimeline(ofPeriod.length > 0 ? ofPeriod : all);
    for (const { after, before } of timeline.gaps)
      say(`the archive has a gap between ${timeline.textOf(after)} and ${timeline.textOf(before)}`);
    return new ArchiveLog(timeline, flags);
  }

  /** From a snapshot that leads to `until`: the oldest one if each step is shown, else the newest. */
  static async forReplay(
    url: string,
    flags: ArchiveLogFlags & {
      readonly step: boolean;
      readonly toRevision?: number;
      readonly toTime?: number;
    },
  ): Promise<ArchiveLog> {
    const { timeline, snapshots } = locate(await timelinesAt(url, flags), {
      index: flags.until,
      revision: flags.toRevision,
      time: flags.toTime,
    });
    const snapshot = (flags.step && snapshots.at(-1)) || snapshots[0];
    const link = await readSnapshotLink(timeline.archive, snapshot);
    const { generation, index } = link;
    const { revision, time } = snapshot;
    const log = new ArchiveLog(timeline, flags);
    const epochRanges = [{ generation, first: index, last: index }];
    log.start = { generation, index };
    log.base = { ...SnapshotBase.decode(noBytes), at: log.start, revision, time, epochRanges };
    log.#snapshot = snapshot;
    log.#chain = new SegmentChain(link);
    return log;
  }

  tellStart(say: (text: string) => void): void {
    const [first] = this.#timeline.snapshots;
    const snapshot =
      first === undefined ? '' : `, and its oldest snapshot has ${this.#timeline.textOf(first)}`;
    if (this.start.index > 0)
      say(`the archived log begins after entry ${this.start.index}${snapshot}`);
  }

  async lastIndex(): Promise<number> {
    return this.#timeline.end?.index ?? 0;
  }

  /** An archive has none of the other records of a store, such as a watermark. */
  async get(): Promise<undefined> {
    return undefined;
  }

  beginReplay(replay: Replay, base: SnapshotBase): Promise<void> {
    return replay.beginWith(base, this.#records());
  }

  /** Call this once. It fetches only the segments of the wanted time. */
  async *blocks(from = 1, skipped?: (damage: LogDamage) => void): AsyncIterable<LogBlock> {
    const { archive, clockOffsetMs } = this.#timeline;
    const { since = 0, before = Infinity, until = Infinity } = this.#flags;
    if (from > until) return;
    const read = (segment: Segment) =>
      readSegment(archive, segment).catch((error: unknown) => {
        if (skipped === undefined || !isDamage(error)) throw error;
        const { name: record, first, last } = segment;
        const { message } = KeychainError.from(error);
        skipped({ record, kind: 'checksum', first, last: last.index, message });
      });
    for await (const segment of archive.prefetch(
      this.#timeline.segments(from, since - clockOffsetMs),
      read,
    )) {
      if (!segment) continue;
      if (this.#snapshot !== undefined && segment.first > this.#chain.index + 1)
        throw new KeychainError('CORRUPT', `the archive has lost entry ${this.#chain.index + 1}`);
      yield* this.#chain.add(segment);
      if (segment.last.time + clockOffsetMs >= before) return;
    }
  }

  async close(): Promise<void> {
    this.#timeline.archive.close();
  }

  async *#records(): AsyncIterable<SnapshotRecord> {
    const snapshot = this.#snapshot;
    assert(snapshot !== undefined, 'a replay begins with a snapshot');
    const leased: Leased = new Map();
    for await (const { $case, value } of readSnapshotParts(this.#timeline.archive, snapshot)) {
      for (const entry of $case === 'keys' ? value.put : []) {
        const { key, lease, revision } = entry;
        if (lease !== undefined)
          leased.set(toMapKey(key), { key: new Uint8Array(key), lease, revision });
        yield objectRecordOf(key, { ...entry, modRevision: revision, index: snapshot.index });
      }
      if ($case !== 'others') continue;
      yield* [...leaseRecords(value, leased)].sort((a, b) => Buffer.compare(a.key, b.key));
      if (value.users) yield { key: usersKey, value: AuthState.encode(value.users).finish() };
    }
  }
}

async function timelinesAt(url: string, flags: ArchiveLogFlags): Promise<readonly Timeline[]> {
  const archive = await openArchive({ archive: url, archiveKeyFile: flags.archiveKeyFile });
  return timelinesNamed(await listTimelines(archive), flags.timeline);
}
