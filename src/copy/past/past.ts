import { fromMapKey } from '../../base/bytes.js';
import { type Clock, pause } from '../../base/clock.js';
import { isUnanswered, KeychainError } from '../../base/errors.js';
import { compareKeys } from '../../base/key-order.js';
import type { Changes, KeychainClient, ReadOptions } from '../../client/keychain-client.js';
import type { ChainStatusResponse } from '../../gen/keychaindb/v1/coordinator.js';
import type { KeyVersion, RangeEntry } from '../../gen/keychaindb/v1/kv.js';
import type { KeySelection } from '../../model/operations/key-selection.js';
import type { ArchivedPast } from './archived.js';
import {
  keysIn,
  type Moment,
  readState,
  revisionAt,
  type StateAt,
  watchedSoon,
} from './cluster.js';

/*
 * The one reader of the past, for `watch`, `history` and `undo`. It asks the cluster first, and reads the archive where the cluster
 * answers COMPACTED. Without an archive that this machine can read, that error stands.
 */

export interface PastOptions {
  readonly client: KeychainClient;
  readonly clock: Clock;
  readonly notice: (text: string) => void;
  /** Where this machine finds the archive. By default it is where the servers have it. */
  readonly archive?: string | undefined;
  readonly archiveKeyFile?: string | undefined;
}

export interface WantedChanges {
  readonly keys: KeySelection;
  /** The changes after this revision; undefined: from now on. */
  readonly after: number | undefined;
  /** Undefined: this is a feed. It has no end, waits through any outage, and also fails at a restore that went back. */
  readonly through?: number | undefined;
  /** As for a watch. The archive has no previous values. */
  readonly previous?: boolean | undefined;
  readonly withAuthor?: boolean | undefined;
  /** Read only the archive, up to the end of this timeline. */
  readonly timeline?: string | undefined;
}

export interface WantedVersions extends ReadOptions {
  /** Read the compacted versions from this timeline. */
  readonly timeline?: string | undefined;
}

/** A new leader of the coordinators has heard from the nodes after so many questions, a second apart. */
const statusTries = 5;
/** A read with `local` works without a quorum, so the coordinators may be down. */
const localStatusMs = 1_000;

export class Past {
  readonly #options: PastOptions;
  /** One command says only once that it reads the archive. A feed says it each time. */
  #hasSaid = false;

  constructor(options: PastOptions) {
    this.#options = options;
  }

  /** The oldest revision that the cluster itself has. */
  async historyFrom({ span }: KeySelection): Promise<number> {
    const key = fromMapKey(span.from || '/');
    const { historyFrom } = await this.#options.client.history(key, { limit: 1, before: 1 });
    return Math.max(1, historyFrom);
  }

  /** The revision at a wall time; 0: all that is known is later. */
  async revisionAt(keys: KeySelection, time: number, timeline?: string): Promise<number> {
    const inArchive = (cause?: KeychainError) =>
      this.#ask(cause, (archive) => archive.revisionAt(time, timeline));
    if (timeline !== undefined) return inArchive();
    return revisionAt(this.#options.client, keys, time).catch(async (thrown: unknown) => {
      const cause = compaction(thrown);
      return (await this.historyFrom(keys)) === 1 ? 0 : inArchive(cause);
    });
  }

  /** Revision 0 is the newest. @param timeline read this one: its revisions may be other states than the cluster's */
  async stateAt(keys: KeySelection, moment: Moment, timeline?: string): Promise<StateAt> {
    const inArchive = (at: Moment, cause?: KeychainError) =>
      this.#ask(cause, (archive) => archive.stateAt(keys, at, timeline));
    if (timeline !== undefined) return inArchive(moment);
    try {
      const state = await readState(this.#options.client, keys, moment);
      const rest = (cause: KeychainError) => inArchive({ revision: state.revision }, cause);
      return { ...state, entries: continued(state, rest) };
    } catch (thrown) {
      return inArchive(moment, compaction(thrown));
    }
  }

  /**
   * The revisions that change a selected key, oldest first, and each once. It never skips: it throws COMPACTED, whose `historyFrom`
   * is the revision at which a reader can go on.
   */
  async *changes(wanted: WantedChanges): AsyncIterable<Changes> {
    for await (const { revision, changes } of this.#revisions(wanted)) {
      const selected = changes.filter(({ key }) => wanted.keys.has(key));
      if (selected.length === 0) continue;
      const hasOrigin = !wanted.withAuthor && selected[0]?.time !== undefined;
      const plain = hasOrigin && selected.map(({ time: _, author: __, ...change }) => change);
      yield { revision, changes: plain || selected };
    }
  }

  /** The versions of a key in pages, newest first. Throws COMPACTED after the cluster's versions if the archive can't be read. */
  async *versions(
    key: Uint8Array,
    { timeline, ...read }: WantedVersions = {},
  ): AsyncIterable<readonly KeyVersion[]> {
    const { client } = this.#options;
    const options = { ...read, withTime: true, withAuthor: true };
    let page = await client.history(key, options);
    // The cluster may have the version at the beginning of history without its log entry, and so without its author.
    const isWhole = ({ revision }: KeyVersion) =>
      page.historyFrom <= 1 || revision > page.historyFrom;
    let oldest = Infinity;
    for (;;) {
      const whole = page.versions.filter(isWhole);
      oldest = whole.at(-1)?.revision ?? oldest;
      yield whole;
      if (!page.more || whole.length < page.versions.length) break;
      page = await client.history(key, { ...options, before: oldest });
    }
    if (page.historyFrom <= 1) return;
    let bare = page.versions.filter((version) => !isWhole(version));
    const through = Math.min(bare[0]?.revision ?? page.historyFrom, oldest - 1);
    const cause = new KeychainError('COMPACTED', `history begins at revision ${page.historyFrom}`);
    try {
      const archived = (archive: ArchivedPast) => archive.versions(key, through, timeline);
      for await (const version of this.#read(cause, archived, read.local)) {
        yield [...bare.filter(({ revision }) => revision > version.revision), version];
        bare = bare.filter(({ revision }) => revision < version.revision);
      }
    } catch (thrown) {
      yield bare;
      const { reason, message } = KeychainError.from(thrown);
      throw reason === 'COMPACTED' ? thrown : explained(cause, message);
    }
    yield bare;
  }

  /** Also the revisions without changes that show how far the reader has come. */
  async *#revisions(wanted: WantedChanges): AsyncIterable<Changes> {
    const { keys, timeline, through = Infinity } = wanted;
    let { after } = wanted;
    if (timeline !== undefined) {
      const named = { keys, after: after ?? 0 };
      return yield* this.#read(undefined, (archive) => archive.changesOfTimeline(timeline, named));
    }
    const isFeed = through === Infinity;
    let gap: { readonly cause: KeychainError; readonly through: number } | undefined;
    while ((after ?? 0) < through) {
      const period = gap && { keys, after: after ?? 0, through: gap.through, isAudit: isFeed };
      try {
        const source = period
          ? this.#read(gap?.cause, (archive) => archive.changes(period))
          : this.#watch({ ...wanted, after });
        for await (const told of source) {
          if (told.revision <= through) yield told;
          // A watch that begins in the future reports the present revision.
          after = Math.max(after ?? 0, told.revision);
          if (after >= through) return;
        }
        // Only a closed client ends a watch.
        if (gap === undefined) return;
        gap = undefined;
        this.#hasSaid &&= !isFeed;
      } catch (thrown) {
        if (gap === undefined) gap = gapOf(thrown, { ...wanted, after });
        else if (!isFeed || !isOutage(thrown)) throw thrown;
        else {
          this.#options.notice(`${KeychainError.from(thrown).message}; trying again`);
          await pause(this.#options.clock, 1_000);
        }
      }
    }
  }

  #watch({ keys, after, through, previous, withAuthor }: WantedChanges): AsyncIterable<Changes> {
    const { client, clock } = this.#options;
    const [key] = keys.keys;
    const isOneKey = key !== undefined && keys.span.to === `${keys.span.from}\0`;
    const options = {
      ...(isOneKey ? { key } : keysIn(keys.span)),
      revision: after === undefined ? 0 : after + 1,
      previous: previous === true,
      withAuthor: withAuthor === true,
      progress: true,
    };
    return through === undefined ? client.watch(options) : watchedSoon(client, clock, options);
  }

  async #ask<Result>(
    cause: KeychainError | undefined,
    question: (archive: ArchivedPast) => Promise<Result>,
  ): Promise<Result> {
    const answers = this.#read(cause, async function* (archive) {
      yield await question(archive);
    });
    return (await Array.fromAsync(answers))[0] as Result;
  }

  /** @param cause the cluster's refusal; undefined: a timeline was named */
  async *#read<Item>(
    cause: KeychainError | undefined,
    read: (archive: ArchivedPast) => AsyncIterable<Item>,
    isLocal = false,
  ): AsyncIterable<Item> {
    const { clock, notice, archive: named, archiveKeyFile } = this.#options;
    const { view, nodes } = await this.#status(isLocal);
    const url = named ?? nodes.find(({ vitals }) => vitals?.archive)?.vitals?.archive?.url;
    if (url === undefined || view === undefined) {
      const remedy = 'the servers name no archive; if there is one, give it with --archive';
      throw cause ? explained(cause, remedy) : new KeychainError('BAD_REQUEST', remedy);
    }
    if (cause !== undefined && !this.#hasSaid)
      notice(`${cause.message}; reading the archive ${url}`);
    this.#hasSaid = true;
    let archive: ArchivedPast | undefined;
    try {
      const { ArchivedPast } = await import('./archived.js');
      archive = await ArchivedPast.open({ archive: url, archiveKeyFile }, { clock, notice, view });
      yield* read(archive);
    } catch (thrown) {
      const { reason, message } = KeychainError.from(thrown);
      // An outage passes, so it must not look like lost revisions.
      const isOfAccess = reason === 'BAD_REQUEST' || reason === 'NOT_PERMITTED';
      if (cause === undefined || named !== undefined || !isOfAccess) throw thrown;
      const remedy = `the servers' archive did not help: ${message}. --archive says where this machine finds it`;
      throw explained(cause, remedy);
    } finally {
      archive?.close();
    }
  }

  async #status(isLocal: boolean): Promise<ChainStatusResponse> {
    const { client, clock } = this.#options;
    for (let tries = 1; ; tries += 1) {
      const status = await client.chainStatus(isLocal ? { timeoutMs: localStatusMs } : {});
      if (tries === statusTries || status.nodes.some(({ vitals }) => vitals)) return status;
      await pause(clock, 1_000);
    }
  }
}

/** Throws any other error again. */
function compaction(thrown: unknown): KeychainError {
  const error = KeychainError.from(thrown);
  if (error.reason !== 'COMPACTED') throw thrown;
  return error;
}

/** SHUTTING_DOWN: the client was closed. */
function isOutage(thrown: unknown): boolean {
  return isUnanswered(thrown) && KeychainError.from(thrown).reason !== 'SHUTTING_DOWN';
}

/** The revisions that a watch was refused. Throws unless the archive can stand in. */
function gapOf(
  thrown: unknown,
  { after, through = Infinity, previous }: WantedChanges,
): { readonly cause: KeychainError; readonly through: number } {
  const cause = compaction(thrown);
  const lost = Math.min(Number(cause.metadata['historyFrom']) - 1, through);
  if (after === undefined || !(lost > after)) throw thrown;
  if (previous)
    throw explained(
      cause,
      'an archive has no previous values, so it is read only without --previous',
    );
  return { cause, through: lost };
}

function explained({ reason, message, metadata }: KeychainError, more: string): KeychainError {
  return new KeychainError(reason, `${message}; ${more}`, metadata);
}

/** A compaction may overtake a long read. The archive then has the remaining keys. */
async function* continued(
  { entries }: StateAt,
  inArchive: (cause: KeychainError) => Promise<StateAt>,
): AsyncIterable<RangeEntry> {
  let last: Uint8Array | undefined;
  try {
    for await (const entry of entries) {
      last = entry.key;
      yield entry;
    }
  } catch (thrown) {
    for await (const entry of (await inArchive(compaction(thrown))).entries)
      if (last === undefined || compareKeys(entry.key, last) > 0) yield entry;
  }
}
