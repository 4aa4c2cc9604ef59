import { assert } from '../../base/assert.js';
import { equalBytes } from '../../base/bytes.js';
import { type Clock, nextTurn, pause } from '../../base/clock.js';
import { isDamage, KeychainError, overloaded } from '../../base/errors.js';
import { watchesMax } from '../../base/memory-bounds.js';
import { clientSilenceMs } from '../../base/timing.js';
import type { WatchRequest, WatchResponse } from '../../gen/keychaindb/v1/kv.js';
import type { EntryId } from '../../gen/keychaindb/v1/log.js';
import { BlocksDropped, type EventLog } from '../../log/event-log.js';
import { type Claim, callerOf } from '../../model/auth/claim.js';
import type { Need } from '../../model/auth/need.js';
import type { Tickets } from '../../model/auth/tickets.js';
import type { Users } from '../../model/auth/users.js';
import { seesAuthors } from '../../model/operations/author.js';
import { needOfWatch } from '../../model/operations/watch.js';
import type { Acceptor, Channel } from '../../rpc/streams/channel.js';
import { Keepalive } from '../../rpc/streams/keepalive.js';
import { pings } from '../../rpc/streams/pings.js';
import { WatchMemory } from '../../rpc/streams/send-window.js';
import { emptyRevision } from '../ledger/fold.js';
import type { ChainInput } from '../protocol/inputs.js';
import { awaitsLossEntry } from '../protocol/reads/loss.js';
import { isConfirmed, isReplica, isUpToDate, nextTicket } from '../protocol/reads/replica-reads.js';
import type { NodeState } from '../protocol/state.js';
import { whyNotPermitted } from '../protocol/writes/permission.js';
import { hasMissedNothing } from './before-snapshot.js';
import { CatchUp, compacted } from './catch-up.js';
import { type ClientWatch, Feed, type FeedOptions, type Reader, type WatchMeter } from './feed.js';
import { ProgressRequests } from './progress.js';
import { WatchStream } from './watch-stream.js';

/** Milliseconds after which watches hear how far they have come, if nothing changed for them. */
export const markMs = 5_000;
/** A watch that lacks fewer revisions than this waits for no watch that lacks more. */
export const nearRevisions = 10_000;
/** Open watches renew their tokens at least this often, in milliseconds. */
const keepTokensMsMax = 1_000;
/** Milliseconds after which a feed looks again that waits for the read lease, or for the disk. */
const pauseMs = 10;

export interface WatchesOptions extends Omit<FeedOptions, 'meter'> {
  readonly state: NodeState;
  readonly log: EventLog;
  readonly clock: Clock;
  readonly tickets: Tickets;
  give(input: ChainInput): void;
}

/**
 * The watches of a node (R24). One feed follows the commits for all watches that are up to date. Those that begin in the past, or
 * that have slow clients, share other feeds, which read the log until they have caught up.
 */
export class Watches {
  readonly accept: Acceptor<WatchResponse, WatchRequest>;
  readonly meter: WatchMeter = { events: 0 };
  readonly #options: WatchesOptions;
  readonly #clients: Keepalive;
  readonly #streams = new Set<WatchStream>();
  /** Streams that came while this node had lost its read lease. They get the committed past, and then end, even if the lease returns. */
  readonly #replaying = new Set<Reader>();
  readonly #memory = new WatchMemory();
  #count = 0;
  /** Undefined while no watch is up to date. */
  #live: Feed | undefined;
  /** Those that lack a few changes do not wait for those that lack millions. */
  readonly #near: CatchUp;
  readonly #far: CatchUp;
  readonly #progress: ProgressRequests;
  /** New watches at a replica, which begin when their ticket is confirmed (R33). */
  readonly #held = new Map<ClientWatch, number>();
  /** Of the watches that began while users were needed. */
  readonly #claims = new Map<ClientWatch, Claim>();
  /** The users for which the watches were looked at. */
  #users: Users | undefined;
  #isClosed = false;
  #wake: () => void = () => undefined;
  #markAt = 0;
  #keepTokensAt = 0;
  #markedRevision = 0;
  /** Where history began at the last mark. */
  #markedHistory = emptyRevision;
  /** When this node last had a read lease. */
  #leasedAt = Number.NEGATIVE_INFINITY;
  /** Streams that had no room for the last mark. */
  readonly #unmarked = new WeakSet<Reader>();

  constructor(options: WatchesOptions) {
    this.#options = options;
    const { clock, state } = options;
    this.#progress = new ProgressRequests(state, clock);
    this.#near = this.#newCatchUp();
    this.#far = this.#newCatchUp();
    const { heartbeatMs: everyMs, detectionMs: silenceMs } = state.timing;
    this.#clients = new Keepalive({ clock, everyMs, silenceMs, patientMs: clientSilenceMs });
    this.accept = this.#clients.acceptor((channel) => this.#accept(channel), pings.watch);
  }

  #newCatchUp(): CatchUp {
    const { state, log } = this.#options;
    return new CatchUp({
      ...{ state, log },
      feedFrom: (after, revision) => this.#feed(after, revision),
      advance: (feed) => this.#advance(feed),
      isBehindLive: (feed) => feed.revision < (this.#live?.revision ?? 0),
      caughtUp: (feed) => this.#caughtUp(feed),
      beginAgain: (watches) => this.#beginAgain(watches),
      failed: (error) => this.#failed(error),
    });
  }

  #accept(channel: Channel<WatchResponse>): WatchStream {
    const stream = new WatchStream(channel, {
      limits: this.#options.state.limits,
      isOfProxy: channel.isOfProxy === true,
      memory: this.#memory,
      open: () => this.#open(),
      begin: (watch) => {
        if (watch.hasBegun || !this.#options.state.replica.isCurrent) this.#begin(watch);
        else this.#held.set(watch, this.#takeTicket());
      },
      forget: (watch) => {
        this.#count -= 1;
        this.#progress.forget(watch);
        this.#claims.delete(watch);
        this.#held.delete(watch);
        this.#forget(watch);
      },
      ask: (watch) => {
        this.#progress.ask(watch, isReplica(this.#options.state) ? this.#takeTicket() : undefined);
        this.#wake();
      },
      onDrain: () => {
        if (!this.#unmarked.delete(stream)) return;
        [this.#markAt, this.#markedRevision] = [0, 0];
        this.#wake();
      },
      closed: () => {
        this.#streams.delete(stream);
        this.#replaying.delete(stream);
      },
    });
    this.#streams.add(stream);
    if (this.#isCutOff() && this.#knowsPast) this.#replaying.add(stream);
    this.look();
    return stream;
  }

  /** Watches that are open. */
  get count(): number {
    return this.#count;
  }

  /** The first key of each watch. */
  *keys(): Iterable<string> {
    for (const stream of this.#streams)
      for (const { keys } of stream.watches)
        yield keys.type === 'key' ? keys.name : keys.type === 'prefix' ? keys.prefix : keys.from;
  }

  /** Watches that lack changes which others were told of: they began in the past, or their clients do not keep up. */
  get behind(): number {
    let count = this.#near.count + this.#far.count;
    for (const { postponed } of this.#streams) count += postponed;
    return count;
  }

  #open(): KeychainError | undefined {
    if (this.#count < watchesMax) {
      this.#count += 1;
      return undefined;
    }
    return overloaded(`a node has at most ${watchesMax} watches`, this.#count, watchesMax);
  }

  #takeTicket(): number {
    const { state, clock, give } = this.#options;
    const ticket = nextTicket(state);
    give({ type: 'TicketTaken', now: clock.monotonic() });
    return ticket;
  }

  /** A ticket is confirmed, or this node is no current replica any more. */
  release(): void {
    const { state } = this.#options;
    if (!state.replica.isCurrent && isReplica(state)) this.leave();
    for (const [watch, ticket] of this.#held) {
      if (state.replica.isCurrent && !isConfirmed(state, ticket)) break;
      this.#held.delete(watch);
      this.#begin(watch);
    }
    if (!this.#progress.isEmpty) this.#wake();
  }

  /** Sends the clients to another node. */
  leave(): void {
    this.#leasedAt = Number.NEGATIVE_INFINITY;
    this.#endAll(this.#notServing());
    this.#wake();
  }

  #notServing(): KeychainError {
    const message = `${this.#options.state.self.id} does not serve in the chain: watch at another node`;
    return new KeychainError('NOT_SERVING', message);
  }

  /** Something was committed, or synced. */
  committed(): void {
    this.#wake();
  }

  /** Ends watches after a change of rights: the log has the change before it is acknowledged. */
  appended(): void {
    const { users } = this.#options.state.ledger;
    if (this.#users === users) return;
    // A claim does not keep the signature of its token.
    const isRotated =
      this.#users?.enabled === true && !equalBytes(this.#users.tokenKey, users.tokenKey);
    this.#users = users;
    if (!users.enabled) return;
    for (const stream of this.#streams) {
      if (isRotated) for (const watch of stream.watches) this.#claims.delete(watch);
      stream.refuseSome((watch) => (watch.hasBegun ? this.#whyNotPermitted(watch) : undefined));
    }
  }

  #whyNotPermitted(watch: ClientWatch): KeychainError | undefined {
    const { state, tickets } = this.#options;
    if (!state.ledger.users.enabled) return undefined;
    const needs = (): readonly Need[] => [needOfWatch(watch.keys)];
    const { token, isResumed } = watch;
    const claim = this.#claims.get(watch) ?? tickets.claimOf(token, needs, isResumed);
    if (claim !== undefined) this.#claims.set(watch, claim);
    const refusal = whyNotPermitted(state, claim);
    return refusal && new KeychainError(refusal.reason, refusal.message);
  }

  /** A node without a read lease may lack the newest change of the users: it tells nothing until it knows. */
  get #knowsUsers(): boolean {
    const { state, clock } = this.#options;
    return !state.ledger.users.enabled || isUpToDate(state, clock.monotonic());
  }

  /** Call this now and then. A node that was cut off would let its watches wait for ever. */
  look(): void {
    const now = this.#options.clock.monotonic();
    if (now >= this.#keepTokensAt) this.#keepTokens(now);
    const isCutOff = this.#isCutOff();
    const isBehind = (watch: ClientWatch): boolean => this.#near.has(watch) || this.#far.has(watch);
    for (const stream of isCutOff || this.#replaying.size > 0 ? this.#streams : []) {
      const isOver = this.#replaying.has(stream)
        ? !this.#knowsPast || stream.isDone(isBehind)
        : isCutOff;
      if (isOver) stream.close(this.#notServing());
    }
    if (!isCutOff && (this.#isMarkDue(now) || !this.#progress.isEmpty)) this.#wake();
  }

  #isCutOff(): boolean {
    const { state, clock } = this.#options;
    const now = clock.monotonic();
    // A watch that began now would take the next revisions for those that follow its own (R27).
    if (isUpToDate(state, now) && !awaitsLossEntry(state)) this.#leasedAt = now;
    return now - this.#leasedAt > state.timing.readLeaseMs;
  }

  /** This incarnation has served, so its committed entries are the chain's. Without a read lease it may not know the users, though. */
  get #knowsPast(): boolean {
    const { state } = this.#options;
    const hasServed = this.#leasedAt > Number.NEGATIVE_INFINITY;
    return hasServed && !state.removed && !awaitsLossEntry(state) && !state.ledger.users.enabled;
  }

  /** An open watch counts as use of its token (R29). */
  #keepTokens(now: number): void {
    this.#keepTokensAt = now + Math.min(this.#options.tickets.ttlMs / 8, keepTokensMsMax);
    const tokens = new Set(Array.from(this.#claims.keys(), ({ token }) => token));
    for (const token of tokens) if (token !== undefined) this.#options.tickets.keep(token);
  }

  close(): void {
    this.#isClosed = true;
    this.#clients.close();
    this.#endAll(new KeychainError('SHUTTING_DOWN', `${this.#options.state.self.id} stops`));
    this.#wake();
  }

  #endAll(error: KeychainError): void {
    for (const stream of this.#streams) stream.close(error);
  }

  #begin(watch: ClientWatch): void {
    const { ledger } = this.#options.state;
    if (hasMissedNothing(ledger, this.#options.history.index, watch))
      watch.next = ledger.historyFrom + 1;
    const isPast = watch.next > 0 && watch.next <= ledger.committedRevision;
    if (!isPast && this.#replaying.has(watch.reader)) return;
    const error = this.#refusal(watch);
    if (error !== undefined) {
      watch.reader.refuse(watch.id, error);
      return;
    }
    // "From now on" is after the watermark: every write that is acknowledged later comes later.
    if (watch.next === 0) watch.next = ledger.committedRevision + 1;
    // No entry made the empty state.
    watch.next = Math.max(watch.next, emptyRevision + 1);
    // A watch that goes on hears with the next mark how far it has come.
    if (watch.hasBegun) this.#markedRevision = 0;
    else watch.reader.mark(watch.id, watch.next - 1);
    watch.hasBegun = true;
    const told = this.#live?.revision ?? ledger.committedRevision;
    if (watch.next <= told) {
      (told - watch.next < nearRevisions ? this.#near : this.#far).add(watch);
      return;
    }
    const live = this.#live ?? this.#feed(ledger.watermark, ledger.committedRevision);
    live.watches.add(watch);
    void this.#follow(live);
  }

  #refusal(watch: ClientWatch): KeychainError | undefined {
    const { self, ledger, kept } = this.#options.state;
    if (!this.#knowsUsers) {
      return new KeychainError(
        'NOT_SERVING',
        `${self.id} does not serve now: watch at another node`,
      );
    }
    const refusal = this.#whyNotPermitted(watch);
    if (refusal !== undefined) return refusal;
    const { next } = watch;
    const isWhole = kept.start.id.index === 0;
    const first = Math.max(ledger.historyFrom, isWhole ? 0 : kept.start.revision + 1);
    if (next === 0 || next >= first) return undefined;
    if ((watch.hasBegun || watch.isResumed) && this.#logHas(next)) return undefined;
    return compacted(ledger, next, first);
  }

  /** Does the log still have every change from this revision on, without a leap (R27)? An entry raises the revision by one at most (R19). */
  #logHas(revision: number): boolean {
    const { ledger, kept } = this.#options.state;
    const entries = ledger.watermark.index - kept.base.id.index;
    return revision > kept.base.revision && ledger.committedRevision - revision < entries;
  }

  #forget(watch: ClientWatch): void {
    this.#live?.watches.delete(watch);
    this.#near.delete(watch);
    this.#far.delete(watch);
  }

  #feed(after: EntryId, revision: number): Feed {
    const maySee = (watch: ClientWatch): boolean =>
      seesAuthors(this.#options.state.ledger.users, callerOf(this.#claims.get(watch)));
    return new Feed({ ...this.#options, meter: this.meter, seesAuthors: maySee }, after, revision);
  }

  /** Tells the watches of a feed of every commit, until none is left. */
  async #follow(live: Feed): Promise<void> {
    if (this.#live === live) {
      // A watch that has just joined may have asked for its progress.
      this.#wake();
      return;
    }
    assert(this.#live === undefined, 'one feed follows the commits');
    this.#live = live;
    live.isLive = true;
    while (this.#live === live && live.watches.all.size > 0) {
      this.#progress.answer(live);
      if (this.#isMarkDue(this.#options.clock.monotonic())) this.#mark(live);
      else if (live.isBehind) await this.#advance(live);
      else {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    }
    if (this.#live === live) this.#live = undefined;
  }

  /** After a compaction, quiet watches hear at once how far they have come: they could not go on elsewhere from the last mark. */
  #isMarkDue(now: number): boolean {
    const { historyFrom } = this.#options.state.ledger;
    const isCompacted = historyFrom > this.#markedHistory;
    return now >= this.#markAt || (isCompacted && (this.#live?.revision ?? 0) >= historyFrom);
  }

  #mark(live: Feed): void {
    this.#markedHistory = this.#options.state.ledger.historyFrom;
    this.#markAt = this.#options.clock.monotonic() + markMs;
    if (live.revision === this.#markedRevision) return;
    this.#markedRevision = live.revision;
    this.#tellProgress(live);
  }

  /** Tells how far the watches have come, so that they need no old changes if they go on at another node. */
  #tellProgress({ watches, revision }: Feed): void {
    const readers = new Map<Reader, number[]>();
    for (const { id, reader, next } of watches.all) {
      // A watch may begin in the future.
      if (next > revision + 1) continue;
      const ids = readers.get(reader);
      if (ids === undefined) readers.set(reader, [id]);
      else ids.push(id);
    }
    for (const [reader, ids] of readers) {
      if (!reader.isFull) reader.send(ids, { changes: [], revision });
      else this.#unmarked.add(reader);
    }
  }

  /** The feed has told of everything that is committed: its watches need no feed of their own any more. */
  #caughtUp(feed: Feed): void {
    const { watches, revision } = feed;
    if (watches.all.size === 0) return;
    const live = this.#live ?? feed;
    assert(revision >= live.revision, 'a feed that has caught up is not behind the live one');
    this.#tellProgress(feed);
    for (const watch of watches.all) {
      watch.next = Math.max(watch.next, revision + 1);
      if (live !== feed) live.watches.add(watch);
    }
    void this.#follow(live);
  }

  async #advance(feed: Feed): Promise<void> {
    if (!this.#knowsUsers || !feed.isBehind) {
      await pause(this.#options.clock, pauseMs);
      return;
    }
    try {
      await feed.advance();
    } catch (error) {
      if (!(error instanceof BlocksDropped)) this.#failed(error);
      else {
        if (this.#live === feed) this.#live = undefined;
        const watches = [...feed.watches.all];
        for (const watch of watches) watch.next = Math.max(watch.next, feed.revision + 1);
        this.#beginAgain(watches);
      }
    }
    // A long way through the log leaves time for other work.
    if (feed.isBehind) await nextTurn(this.#options.clock);
  }

  /** The log begins later by now: watches that need older changes end. */
  #beginAgain(watches: readonly ClientWatch[]): void {
    for (const watch of watches) {
      this.#forget(watch);
      this.#begin(watch);
    }
  }

  #failed(thrown: unknown): void {
    const error = KeychainError.from(thrown);
    // A feed may have been reading when a snapshot began to replace the store.
    if (this.#isClosed || this.#options.state.incomplete) return;
    const { give, clock } = this.#options;
    if (isDamage(error)) give({ type: 'DamageFound', what: error.message, now: clock.monotonic() });
    this.#endAll(error);
  }
}
