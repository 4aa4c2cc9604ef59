import { afterTurn, type Clock } from '../../base/clock.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import { Pace } from '../../base/pace.js';
import { RareNotice } from '../../base/rare-notice.js';
import type { FollowAck, FollowDown, FollowUp } from '../../gen/keychaindb/v1/chain.js';
import type { EntryId, SnapshotChunk, TransferProgress } from '../../gen/keychaindb/v1/log.js';
import { decodeBlock } from '../../log/block.js';
import {
  BlocksDropped,
  type EventLog,
  type LogBlock,
  origin,
  sameEntry,
} from '../../log/event-log.js';
import type { OfKind, Subscribers } from '../../log/loop/subscribers.js';
import type { Records } from '../../log/records.js';
import { countsIn, servingOf } from '../../model/view.js';
import type { Channel, ChannelHandler, Dialer } from '../../rpc/streams/channel.js';
import { pings } from '../../rpc/streams/pings.js';
import type { ChainEffect, ChainInput } from '../protocol/inputs.js';
import { downMessage, feedEnd } from '../protocol/links/downstream.js';
import { upMessage } from '../protocol/links/upstream.js';
import type { NodeState } from '../protocol/state.js';
import type { VersionStore } from '../store/version-store.js';
import { FeedFaults } from './feed-faults.js';
import { Forwarder } from './forwarder.js';
import { SnapshotFeed } from './snapshot-feed.js';
import type { Backlog } from './time-left.js';

type LinkEffect = OfKind<
  ChainEffect,
  | 'dialPredecessor'
  | 'hangUpPredecessor'
  | 'acknowledge'
  | 'feed'
  | 'feedSnapshot'
  | 'snapshotAcked'
  | 'keepWaiting'
  | 'refreshFollower'
  | 'hangUpFollower'
>;

/** Notes when blocks left for the successor, and when the predecessor was told of their commit. Monotonic milliseconds. */
interface BlockTimes {
  forward(through: number, now: number): void;
  acknowledge(through: number, now: number): void;
}

interface UpStream {
  readonly dial: number;
  readonly channel: Channel<FollowUp>;
  /** The last acknowledgment on this stream. */
  acknowledged: FollowAck | undefined;
  awaitsChannel: boolean;
  /** The index through which the predecessor has committed, as far as it has said. */
  committed: number;
}

/** Milliseconds before the link to a follower that can't be fed is closed: fewer than the follower waits before it reports this node. */
const feedRetryMs = 200;

export interface LinkParts {
  readonly state: NodeState;
  readonly log: EventLog;
  readonly records: Pick<Records, 'scan' | 'sealedPages'>;
  readonly clock: Clock;
  readonly versions: VersionStore;
  readonly notice?: ((text: string) => void) | undefined;
  /** `share` of the time for feeding a follower that catches up. */
  readonly pace: { readonly compactionShare: number; readonly chunkBytes: number };
  give(input: ChainInput): void;
}

/** The streams to the predecessor (dialed) and from successors and spares (accepted); the core knows them by number. */
export class Links {
  /** Messages and entries sent to followers. */
  readonly meter = { messages: 0, entries: 0 };
  readonly faults = new FeedFaults();
  readonly effects: Subscribers<LinkEffect> = {
    dialPredecessor: ({ address, dial, hello }) => this.#dial(address, dial, hello),
    hangUpPredecessor: ({ dial, why }) => this.#hangUp(dial, why),
    acknowledge: () => this.#acknowledge(),
    feed: ({ link, first, common }) => this.#feed(link, first, common),
    feedSnapshot: ({ link, first, transferred }) => this.#feed(link, first, undefined, transferred),
    snapshotAcked: ({ link, chunks }) => this.#feeds.get(link)?.forwarder.chunksAcked(chunks),
    keepWaiting: ({ link, message }) => this.#accepted.get(link)?.send(message),
    refreshFollower: ({ link }) => {
      this.#feeds.get(link)?.forwarder.noteNews();
      // Blocks that are appended in this turn of the event loop take the header along.
      this.#parts.clock.soon(this.#pump);
    },
    hangUpFollower: ({ link, why }) => this.#dropFollower(link, why),
  };
  readonly #parts: LinkParts;
  readonly #dialer: Dialer<FollowUp, FollowDown>;
  readonly #times: BlockTimes;
  readonly #notice: RareNotice;
  readonly #accepted = new Map<number, Channel<FollowDown>>();
  /** Of the successor and of the spares, by link. */
  readonly #feeds = new Map<number, { readonly forwarder: Forwarder; readonly pace: Pace }>();
  #nextLink = 1;
  #up: UpStream | undefined;
  /** The link of the successor that was fed last. */
  #down = 0;

  constructor(parts: LinkParts, dialer: Dialer<FollowUp, FollowDown>, times: BlockTimes) {
    this.#parts = parts;
    this.#dialer = dialer;
    this.#times = times;
    this.#notice = new RareNotice(parts.notice);
  }

  /** Bytes on the link to the successor that it hasn't acknowledged. */
  get windowBytes(): number {
    return this.#feeds.get(this.#down)?.forwarder.windowBytes ?? 0;
  }

  /** What the predecessor has committed, and this node lacks. */
  get backlog(): Backlog | undefined {
    const { up, ledger } = this.#parts.state;
    if (up === undefined || this.#up?.dial !== up.dial) return undefined;
    const { dial, install } = up;
    return install === undefined
      ? { dial, unit: 'entries', count: this.#up.committed - ledger.last.index }
      : { dial, unit: 'chunks', count: install.chunks - install.stored };
  }

  /** The followers get their next blocks after the present turn of the core, and not at all if that turn fails. */
  forward(): void {
    if (this.#feeds.size > 0) afterTurn(this.#pump);
  }

  readonly #pump = (): void => {
    for (const { forwarder } of this.#feeds.values()) forwarder.pump();
  };

  /** A successor has dialed. */
  accept(channel: Channel<FollowDown>): ChannelHandler<FollowUp> {
    const link = this.#nextLink;
    this.#nextLink += 1;
    this.#accepted.set(link, channel);
    return {
      message: (message) => {
        const now = this.#now();
        const isEmpty = pings.follow.up.isEmpty(message);
        this.#parts.give(
          isEmpty
            ? { type: 'DownLinkBeat', link, now }
            : { type: 'SuccessorSaid', link, message, now },
        );
      },
      closed: () => {
        this.#dropFollower(link, 'closed by the follower');
        this.#parts.give({ type: 'DownLinkClosed', link, now: this.#now() });
      },
    };
  }

  /** A follower, by default the successor, has synced through here: there may be room in its window. */
  acked(index: number, link = this.#down): void {
    if (this.#feeds.get(link)?.forwarder.acked(index)) this.forward();
  }

  #dial(address: string, dial: number, hello: FollowUp): void {
    this.#up?.channel.close('a newer dial');
    const { active, self } = this.#parts.state;
    const isAwaited = active !== undefined && countsIn(active, self);
    const arriving = (): void =>
      this.#parts.give({ type: 'UpLinkArriving', dial, now: this.#now() });
    const channel: Channel<FollowUp> = this.#dialer.dial(address, {
      message: (message) => this.#predecessorSaid(dial, message),
      arriving: isAwaited ? undefined : arriving,
      closed: () => {
        if (this.#up?.dial === dial) this.#up = undefined;
        this.#parts.give({ type: 'UpLinkClosed', dial, now: this.#now() });
      },
    });
    this.#up = { dial, channel, acknowledged: undefined, awaitsChannel: false, committed: 0 };
    channel.send(hello);
  }

  #predecessorSaid(dial: number, message: FollowDown): void {
    if (this.#up?.dial !== dial) return;
    if (pings.follow.down.isEmpty(message)) {
      this.#parts.give({ type: 'UpLinkBeat', dial, now: this.#now() });
      return;
    }
    this.#up.committed = message.watermark?.index ?? this.#up.committed;
    const blocks: LogBlock[] = [];
    const chunks: SnapshotChunk[] = [];
    try {
      for (const { item } of message.items) {
        if (item?.$case === 'block') blocks.push(decodeBlock(item.value));
        else if (item?.$case === 'snapshot') chunks.push(item.value);
      }
    } catch (error) {
      this.#hangUp(dial, `a block came damaged: ${String(error)}`);
      this.#parts.give({ type: 'UpLinkClosed', dial, now: this.#now() });
      return;
    }
    this.#parts.give({ type: 'PredecessorSaid', message, blocks, chunks, now: this.#now() });
  }

  #now(): number {
    return this.#parts.clock.monotonic();
  }

  #hangUp(dial: number, why: string): void {
    if (this.#up?.dial !== dial) return;
    this.#up.channel.close(why);
    this.#up = undefined;
  }

  /** Sends one acknowledgment at a time: changes meanwhile go with the next one. */
  #acknowledge(): void {
    const { state, clock } = this.#parts;
    const up = this.#up;
    if (up === undefined || up.awaitsChannel || up.channel.isClosed) return;
    if (up.channel.queued > 0) {
      up.awaitsChannel = true;
      void up.channel.drained().then(() => {
        up.awaitsChannel = false;
        if (this.#up === up) this.#acknowledge();
      });
      return;
    }
    const message = state.up?.dial === up.dial ? upMessage(state) : undefined;
    const ack = message?.message?.$case === 'ack' ? message.message.value : undefined;
    // One step may sync and commit: one message says both.
    if (message === undefined || ack === undefined || isSameAck(ack, up.acknowledged)) return;
    up.acknowledged = ack;
    up.channel.send(message);
    this.#times.acknowledge(ack.watermark?.index ?? 0, clock.monotonic());
  }

  /** @param common undefined: the follower needs a snapshot first */
  #feed(
    link: number,
    first: FollowDown,
    common: EntryId | undefined,
    transferred?: TransferProgress,
  ): void {
    const { state, log, records, clock, versions, pace: options } = this.#parts;
    const channel = this.#accepted.get(link);
    if (channel === undefined) return;
    const { active, down, spares } = state;
    const isSpare = spares.has(link);
    if (!isSpare) {
      this.#stopFeeding(this.#down);
      this.#down = link;
    }
    const name = spares.get(link)?.from ?? down?.from;
    const counts = active !== undefined && name !== undefined && countsIn(active, name);
    const failed = (error: unknown): void => this.#feedFailed(link, error, counts);
    const forwarder = new Forwarder({
      channel,
      header: () => {
        const isOpen = isSpare ? spares.has(link) : state.down?.link === link;
        return isOpen ? downMessage(state, link) : { ...first, common: undefined };
      },
      reach: () => feedEnd(state, link),
      sent: (entries, through) => {
        this.meter.messages += 1;
        this.meter.entries += entries;
        if (!isSpare && through > 0) this.#times.forward(through, clock.monotonic());
      },
      failed,
    });
    const pace = new Pace(clock, options.compactionShare);
    this.#feeds.set(link, { forwarder, pace });
    if (common === undefined) {
      const { epochRanges } = state.ledger;
      const source = { log, records, clock, versions, epochRanges, chunkBytes: options.chunkBytes };
      new SnapshotFeed(forwarder, source, pace).run(first, transferred).catch(failed);
    } else {
      // Commits wait for a follower that counts, and the second copy of the data is urgent: these are fed without rests.
      const isAwaited = counts || active === undefined || servingOf(active).length < 2;
      forwarder.say(first);
      forwarder.follow(log, common, isAwaited ? undefined : pace);
    }
    clock.after(2 * feedRetryMs, () => {
      if (this.#down === link && this.#feeds.has(link)) this.faults.over();
    });
  }

  /** @param counts the chain waits for this follower */
  #feedFailed(link: number, error: unknown, counts: boolean): void {
    const { clock, give } = this.#parts;
    const { message: what, reason } = KeychainError.from(error);
    const now = clock.monotonic();
    const hangUp = (): void => {
      if (!this.#accepted.has(link)) return;
      this.#dropFollower(link, `its log can't be read: ${what}`);
      give({ type: 'DownLinkClosed', link, now: clock.monotonic() });
    };
    if (reason === 'INTERNAL' && !(error instanceof BlocksDropped)) {
      if (counts) this.faults.failed(now);
      this.#notice.say(`a follower can't catch up: ${what}`, now);
      // The follower would ask again at once, and each failure may leave something behind.
      clock.after(feedRetryMs, hangUp);
      return;
    }
    hangUp();
    // The follower asks again for ever, so the damage is reported.
    if (isDamage(error)) give({ type: 'DamageFound', what, now });
  }

  #dropFollower(link: number, why: string): void {
    this.#stopFeeding(link);
    this.#accepted.get(link)?.close(why);
    this.#accepted.delete(link);
  }

  #stopFeeding(link: number): void {
    const feed = this.#feeds.get(link);
    feed?.forwarder.stop();
    feed?.pace.stop();
    this.#feeds.delete(link);
  }

  /** Also called when a turn has failed: its blocks must not leave. */
  stopFeeds(): void {
    for (const link of this.#feeds.keys()) this.#stopFeeding(link);
  }

  close(): void {
    this.stopFeeds();
    this.#up?.channel.close('shutting down');
    this.#up = undefined;
    for (const channel of this.#accepted.values()) channel.close('shutting down');
    this.#accepted.clear();
  }
}

function isSameAck(ack: FollowAck, other: FollowAck | undefined): boolean {
  return (
    other !== undefined &&
    sameEntry(ack.synced ?? origin, other.synced ?? origin) &&
    sameEntry(ack.watermark ?? origin, other.watermark ?? origin) &&
    ack.snapshotChunks === other.snapshotChunks
  );
}
