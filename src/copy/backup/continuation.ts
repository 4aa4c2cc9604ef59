import { assert } from '../../base/assert.js';
import { toHex, toMapKey } from '../../base/bytes.js';
import { KeychainError } from '../../base/errors.js';
import { revisionBefore, revisionOf } from '../../chain/ledger/fold.js';
import { firstEntryFrom, type SearchedLog } from '../../chain/store/entry-of-revision.js';
import { watermarkKey } from '../../chain/store/node-store.js';
import type { SavedOthers, SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import { ChainRecord, EntryId, type Envelope } from '../../gen/keychaindb/v1/log.js';
import type { Identity } from '../../log/directory/data-folder.js';
import type { LogBlock } from '../../log/event-log.js';
import type { Records } from '../../log/records.js';
import { afterChange, fromState, noUsers, toState, type Users } from '../../model/auth/users.js';
import {
  deletedRangesOf,
  existedBefore,
  type LogRecord,
  writesOf,
} from '../../model/operations/records.js';
import { type RestoredPart, restoredEntry } from './restored-node.js';

/** The folder of a node of the old cluster, as the log tools open it. */
export interface SurvivingLog extends SearchedLog, Pick<Records, 'get'> {
  readonly dir: string;
  readonly identity: Pick<Identity, 'kind'>;
  /** Hex. */
  readonly clusterId: string;
  lastIndex(): Promise<number>;
  /** Says how the store falls short of its last sync; undefined: nothing is missing. */
  loss(): Promise<string | undefined>;
  /** Begins with the block that holds this entry. Throws CORRUPT. */
  blocks(from: number): AsyncIterable<LogBlock>;
}

/** The committed entries of a log that follow a backup (decision 60). */
export interface Continuation {
  readonly log: SurvivingLog;
  /** The restored data is that of this revision. */
  readonly toRevision: number;
  /** Log index of the newest entry that the folder knows to be committed. */
  readonly committed: number;
  /** The number of later entries. The restore leaves them out. */
  readonly uncertain: number;
  /** Of the newest entry. Clients may know this revision. */
  readonly lastRevision: number;
}

/** Bytes of entries that make one part, about. A restore syncs once for each part. */
const partBytes = 1 << 20;

/** Without `wanted` all committed entries count. Throws BAD_REQUEST. */
export async function continuationOf(log: SurvivingLog, wanted?: number): Promise<Continuation> {
  if (log.identity.kind !== 'node') refuse(log, 'is the log of a coordinator, which has no keys');
  const watermark = await log.get(watermarkKey);
  const committed = watermark === undefined ? 0 : EntryId.decode(watermark).index;
  const newest = await revisionAt(log, committed);
  // The engine drops the end of a damaged write-ahead log without an error, and the watermark with it.
  const loss = wanted === undefined ? await log.loss() : undefined;
  if (loss !== undefined) {
    refuse(
      log,
      `has lost data: ${loss}. Take another node, or accept the loss with --to-revision ${newest}`,
    );
  }
  const toRevision = wanted ?? newest;
  if (toRevision > newest) {
    refuse(log, `is committed through revision ${newest}, not through ${toRevision}`);
  }
  const last = await log.lastIndex();
  const lastRevision = await revisionAt(log, last);
  return { log, toRevision, committed, uncertain: last - committed, lastRevision };
}

/** The parts of a backup, as if it had been saved at the later revision. Throws BAD_REQUEST if the log does not fit the backup. */
export function continued(
  parts: AsyncIterable<RestoredPart>,
  by: Continuation,
): AsyncIterable<RestoredPart> {
  const checked = async function* (): AsyncIterable<RestoredPart> {
    for await (const part of parts) {
      if (part.$case === 'begin') checkCluster(by.log, toHex(part.value.clusterId));
      yield part;
    }
  };
  return extended(checked(), async ({ revision }) => ({
    entries: entriesFrom(by, await firstIndex(by, revision)),
    savedRevision: revision,
  }));
}

/** The same for a snapshot of one exact entry. The caller checks that the entries follow it without a gap. */
export function followedBy(
  parts: AsyncIterable<RestoredPart>,
  entries: AsyncIterable<Envelope>,
): AsyncIterable<RestoredPart> {
  return extended(parts, async () => ({ entries }));
}

interface LaterEntries {
  readonly entries: AsyncIterable<Envelope>;
  /** The entries begin with those of this revision, whose keys the backup has already. */
  readonly savedRevision?: number;
}

async function* extended(
  parts: AsyncIterable<RestoredPart>,
  after: (end: SnapshotEnd) => Promise<LaterEntries>,
): AsyncIterable<RestoredPart> {
  let others: SavedOthers = { leases: [], users: undefined };
  for await (const part of parts) {
    if (part.$case === 'others') others = part.value;
    else if (part.$case === 'end') yield* laterParts(await after(part.value), others, part.value);
    else yield part;
  }
}

async function* laterParts(
  later: LaterEntries,
  others: SavedOthers,
  end: SnapshotEnd,
): AsyncIterable<RestoredPart> {
  const state = new ContinuedState(others, end, later.savedRevision);
  const entries: Envelope[] = [];
  let bytes = 0;
  for await (const entry of later.entries) {
    entries.push(entry);
    bytes += entry.payload.byteLength;
    if (bytes < partBytes) continue;
    bytes = 0;
    yield* state.take(entries.splice(0));
  }
  yield* state.take(entries);
  yield { $case: 'others', value: state.others };
  yield { $case: 'end', value: state.end };
}

/** Throws BAD_REQUEST if an entry is missing: the later ones would make a state that never existed. */
async function* entriesFrom(
  { log, committed, toRevision }: Continuation,
  first: number,
): AsyncIterable<Envelope> {
  let next = first;
  const refuseGap = (): never =>
    refuse(log, `has lost the committed entry ${next}: take another node`);
  for await (const { entries } of log.blocks(first)) {
    for (const entry of entries) {
      if (entry.index < first) continue;
      if (next > committed) return;
      if (entry.index !== next) refuseGap();
      if (revisionOf(entry) > toRevision) return;
      yield entry;
      next += 1;
    }
  }
  if (next <= committed) refuseGap();
}

/** The log must have every entry of the saved revision: changes of leases and users make no revision of their own. */
async function firstIndex(
  { log, committed, toRevision }: Continuation,
  saved: number,
): Promise<number> {
  const backup = `revision ${saved} of the backup`;
  const first = await firstEntryFrom(log, committed, saved);
  if (first === undefined) refuse(log, `ends before ${backup}: restore the backup alone`);
  if (toRevision < saved) refuse(log, `can't lead back from ${backup}: take an older backup`);
  const revision = revisionOf(first);
  const before = revisionBefore(first);
  const followsDropped =
    first.index === log.start.index + 1 && log.start.index > restoredEntry.index;
  if (followsDropped && before >= saved) {
    refuse(
      log,
      `begins at revision ${revision}, with a gap after ${backup}: take a newer backup, or another node`,
    );
  }
  if (revision !== saved && before !== saved) {
    refuse(
      log,
      `lacks ${backup}: the cluster gave that revision up in a recovery. Take another backup`,
    );
  }
  return first.index;
}

async function revisionAt(log: SurvivingLog, index: number): Promise<number> {
  const entry = (await log.blockOf(index))?.entries.find((each) => each.index === index);
  if (entry !== undefined) return revisionOf(entry);
  if (index > log.start.index)
    refuse(log, `has lost the committed entry ${index}: take another node`);
  return refuse(log, 'has no committed entries: take another node, or restore the backup alone');
}

function checkCluster(log: SurvivingLog, saved: string): void {
  if (log.clusterId === saved) return;
  refuse(log, `belongs to cluster ${log.clusterId}, and the backup to cluster ${saved}`);
}

function refuse({ dir }: SurvivingLog, why: string): never {
  throw new KeychainError('BAD_REQUEST', `the log in ${dir} ${why}`, { dir });
}

/**
 * Turns the entries that follow a backup into further parts of the backup. Leases and users were saved a little later than the keys,
 * so the backup may have their first changes already.
 */
class ContinuedState {
  /** Seconds to live, by id. */
  readonly #leases: Map<string, number>;
  readonly #savedRevision: number | undefined;
  /** The history of the restored cluster begins here: it gives the restored state for every later time. */
  #at: number;
  #users: Users;
  #revision: number;
  #keys: number;

  constructor(
    { leases, users }: SavedOthers,
    { revision, keys, at }: SnapshotEnd,
    savedRevision: number | undefined,
  ) {
    this.#savedRevision = savedRevision;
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
  *take(entries: readonly Envelope[]): Iterable<RestoredPart> {
    const put = new Map<string, RangeEntry>();
    const deleted = new Map<string, Uint8Array>();
    const keys = (): RestoredPart => {
      const value = { put: [...put.values()], deleted: [...deleted.values()] };
      put.clear();
      deleted.clear();
      return { $case: 'keys', value };
    };
    for (const entry of entries) {
      const [record, revision] = [recordIn(entry), revisionOf(entry)];
      this.#takeOthers(record);
      if (revision === this.#savedRevision) continue;
      this.#revision = revision;
      this.#at = Math.max(this.#at, entry.at);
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
