import { KeychainError } from '../../base/errors.js';
import type { EntryId, Envelope } from '../../gen/keychaindb/v1/log.js';
import type { EventLog } from '../../log/event-log.js';
import { revisionBefore } from '../ledger/fold.js';
import type { Ledger } from '../ledger/ledger.js';
import type { NodeState } from '../protocol/state.js';
import { firstEntryFrom } from '../store/entry-of-revision.js';
import type { ClientWatch, Feed } from './feed.js';

export interface CatchUpOptions {
  readonly state: Pick<NodeState, 'ledger'>;
  readonly log: EventLog;
  feedFrom(after: EntryId, revision: number): Feed;
  /** Tells the watches of a feed of the next blocks. */
  advance(feed: Feed): Promise<void>;
  /** At a replica the live feed may begin at an entry that the disk does not have yet. */
  isBehindLive(feed: Feed): boolean;
  /** The feed has told of everything that is committed: its watches need no feed of their own any more. */
  caughtUp(feed: Feed): void;
  /** The log begins later by now: watches that need older changes end. */
  beginAgain(watches: readonly ClientWatch[]): void;
  failed(error: unknown): void;
}

/** Watches that need older changes. They share a feed, which reads the log until it has caught up. */
export class CatchUp {
  readonly #options: CatchUpOptions;
  /** These have no feed yet. */
  readonly #late = new Set<ClientWatch>();
  #feed: Feed | undefined;
  #isRunning = false;

  constructor(options: CatchUpOptions) {
    this.#options = options;
  }

  get count(): number {
    return this.#late.size + (this.#feed?.watches.all.size ?? 0);
  }

  has(watch: ClientWatch): boolean {
    return this.#late.has(watch) || this.#feed?.watches.all.has(watch) === true;
  }

  add(watch: ClientWatch): void {
    this.#late.add(watch);
    void this.#run();
  }

  delete(watch: ClientWatch): void {
    this.#late.delete(watch);
    this.#feed?.watches.delete(watch);
  }

  async #run(): Promise<void> {
    if (this.#isRunning) return;
    this.#isRunning = true;
    // Watches that come in one turn share the first feed: else the first of them would fill the stream again and again.
    await Promise.resolve();
    while (this.#late.size > 0) {
      const feed = await this.#nextFeed();
      if (feed === undefined) continue;
      this.#feed = feed;
      do {
        for (const watch of this.#late) {
          if (watch.next <= feed.revision) continue;
          this.#late.delete(watch);
          feed.watches.add(watch);
        }
        await this.#options.advance(feed);
      } while (feed.watches.all.size > 0 && (feed.isBehind || this.#options.isBehindLive(feed)));
      this.#feed = undefined;
      this.#options.caughtUp(feed);
    }
    this.#isRunning = false;
  }

  /** A feed that begins with the oldest change that a late watch needs. Undefined: the late watches are to be looked at again. */
  async #nextFeed(): Promise<Feed | undefined> {
    const { log, state, feedFrom, beginAgain, failed } = this.#options;
    const { start } = log;
    let next = Number.POSITIVE_INFINITY;
    for (const watch of this.#late) next = Math.min(next, watch.next);
    for (const { postponed } of this.#late) {
      if (postponed?.revision === next && postponed.after.index >= start.index)
        return feedFrom(postponed.after, next - 1);
    }
    const recent = this.#recentEntryBefore(next);
    if (recent !== undefined) return feedFrom(recent, next - 1);
    try {
      const { watermark, synced, committedRevision } = state.ledger;
      // A replica commits before it syncs, and the search reads the disk.
      if (synced.index < watermark.index) await log.settled();
      const entry = await firstEntryFrom(log, watermark.index, next);
      // While these watches waited, a compaction may have dropped the log through this revision.
      const ofEmptyLog = log.start.index >= watermark.index ? committedRevision : 0;
      const dropped = entry === undefined ? ofEmptyLog : revisionBefore(entry);
      if (dropped >= next) {
        this.#refuseBefore(dropped + 1);
        return undefined;
      }
      const block = entry && (await log.blockOf(entry.index));
      if (block !== undefined) return feedFrom(block.previous, next - 1);
      if (log.start.index === start.index)
        throw new KeychainError('INTERNAL', `no entry of the log has revision ${next}`);
      beginAgain([...this.#late]);
    } catch (error) {
      failed(error);
    }
    return undefined;
  }

  /** The end of a block shortly before the entry of this revision, if memory has the blocks from there on. */
  #recentEntryBefore(revision: number): EntryId | undefined {
    const { log, state } = this.#options;
    const { watermark, synced, committedRevision } = state.ledger;
    // An entry raises the revision by one at most (R19), so the entry is no later than this one.
    const latest = watermark.index - Math.max(0, committedRevision - revision);
    let block = latest <= synced.index ? log.recentBlockOf(latest) : undefined;
    while (block !== undefined && revisionBefore(block.entries[0] as Envelope) >= revision)
      block = log.recentBlockOf(block.previous.index);
    return block?.previous;
  }

  #refuseBefore(revision: number): void {
    const { ledger } = this.#options.state;
    for (const watch of this.#late) {
      if (watch.next >= revision) continue;
      this.#late.delete(watch);
      const first = Math.max(revision, ledger.historyFrom);
      watch.reader.refuse(watch.id, compacted(ledger, watch.next, first));
    }
  }
}

/** The error for a watch that needs revision `next`, while history begins at `first`. */
export function compacted(ledger: Ledger, next: number, first: number): KeychainError {
  // An entry raises the revision by one at most (R19), so only a leap (R27) explains a longer distance.
  const hasLeapt = ledger.committedRevision - next > ledger.watermark.index;
  const message = hasLeapt
    ? `revision ${next} is from before a restore, an import or a recovery of this cluster, and changes may be lost: history begins at revision ${first}; read the keys again`
    : `the changes of revision ${next} can't be read any more: history begins at revision ${first}`;
  return new KeychainError('COMPACTED', message, { historyFrom: String(first) });
}
