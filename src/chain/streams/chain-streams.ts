import type { Clock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { Pace } from '../../base/pace.js';
import { RareNotice } from '../../base/rare-notice.js';
import type { OfKind, Subscribers } from '../../flow/subscribers.js';
import type { FollowAck, FollowDown, FollowUp } from '../../gen/keychaindb/v1/chain.js';
import type { EntryId, SnapshotChunk } from '../../gen/keychaindb/v1/log.js';
import { decodeBlock } from '../../log/block.js';
import {
  BlocksDropped,
  type EventLog,
  isDamage,
  type LogBlock,
  origin,
  sameEntry,
} from '../../log/event-log.js';
import type { Channel, ChannelHandler, Dialer } from '../../wire/channel.js';
import { emptyMessages } from '../../wire/empty-messages.js';
import { downMessage, feedEnd } from '../protocol/downstream.js';
import type { ChainEffect, ChainInput } from '../protocol/inputs.js';
import type { NodeState } from '../protocol/state.js';
import { upMessage } from '../protocol/upstream.js';
import { countsIn, servingOf } from '../protocol/views.js';

import { FeedFaults } from './feed-faults.js';
import { Forwarder } from './forwarder.js';
import { SnapshotFeed, type SnapshotSource } from './snapshot-feed.js';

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

/** Milliseconds before the link to a follower that can't be fed is closed: fewer than the follower waits before it reports this node. */
const feedRetryMs = 200;

/** The streams to the predecessor (dialed) and from successors and spares (accepted); the core knows them by number. */
export class Links {
  readonly #state: NodeState;
  readonly #log: EventLog;
  readonly #dialer: Dialer<FollowUp, FollowDown>;
  readonly #clock: Clock;
  readonly #give: (input: ChainInput) => void;
  readonly #times: BlockTimes;
  readonly #catchUpShare: number;
  readonly #snapshots: Pick<SnapshotSource, 'versions' | 'chunkBytes'>;
  readonly #notice: RareNotice;
  readonly #faults = new FeedFaults();
  readonly #accepted = new Map<number, Channel<FollowDown>>();
  readonly meter = { messages: 0, entries: 0 };
  readonly effects: Subscribers<LinkEffect> = {
    dialPredecessor: ({ address, dial, hello }) => this.#dial(address, dial, hello),
    hangUpPredecessor: ({ dial, why }) => this.#hangUp(dial, why),
    acknowledge: () => {
      this.#unacknowledged = true;
      this.#acknowledge();
    },
    feed: ({ link, first, common }) => this.#feed(link, first, common),
    feedSnapshot: ({ link, first }) => this.#feed(link, first, undefined),
    snapshotAcked: ({ link, chunks }) => this.#feeds.get(link)?.forwarder.chunksAcked(chunks),
    keepWaiting: ({ link, message }) => this.#accepted.get(link)?.send(message),
    refreshFollower: ({ link }) => this.#feeds.get(link)?.forwarder.refresh(),
    hangUpFollower: ({ link, why }) => this.#dropFollower(link, why),
  };
  #nextLink = 1;
  #up: { readonly dial: number; readonly channel: Channel<FollowUp> } | undefined;
  #acknowledging = false;
  #unacknowledged = false;
  /** The last acknowledgment on this link. */
  #acknowledged: FollowAck | undefined;
  /** Of the successor and of the spares, by link. */
  readonly #feeds = new Map<
    number,
    { readonly forwarder: Forwarder; readonly pace: Pace | undefined }
  >();
  /** The link of the successor that was fed last. */
  #down = 0;

  constructor(
    state: NodeState,
    log: EventLog,
    dialer: Dialer<FollowUp, FollowDown>,
    clock: Clock,
    give: (input: ChainInput) => void,
    times: BlockTimes,
    options: {
      /** Share of the time for feeding a follower that catches up. */
      readonly catchUpShare: number;
      readonly snapshots: Pick<SnapshotSource, 'versions' | 'chunkBytes'>;
      readonly notice?: (text: string) => void;
    },
  ) {
    this.#catchUpShare = options.catchUpShare;
    this.#snapshots = options.snapshots;
    this.#notice = new RareNotice(options.notice);
    this.#times = times;
    this.#state = state;
    this.#log = log;
    this.#dialer = dialer;
    this.#clock = clock;
    this.#give = give;
  }

  /** Bytes on the link to the follower that it hasn't acknowledged, or that wait to be sent. */
  get windowBytes(): number {
    return this.#feeds.get(this.#down)?.forwarder.windowBytes ?? 0;
  }

  /** A successor has dialed. */
  accept(channel: Channel<FollowDown>): ChannelHandler<FollowUp> {
    const link = this.#nextLink;
    this.#nextLink += 1;
    this.#accepted.set(link, channel);
    return {
      message: (message) => {
        const now = this.#clock.monotonic();
        const isEmpty = emptyMessages.follow.up.isEmpty(message);
        this.#give(
          isEmpty
            ? { type: 'DownLinkBeat', link, now }
            : { type: 'SuccessorSaid', link, message, now },
        );
      },
      closed: () => {
        this.#dropFollower(link, 'closed by the follower');
        this.#give({ type: 'DownLinkClosed', link, now: this.#clock.monotonic() });
      },
    };
  }

  /** A follower, by default the successor, has synced through here: there may be room in its window. */
  acked(index: number, link = this.#down): void {
    this.#feeds.get(link)?.forwarder.acked(index);
  }

  #dial(address: string, dial: number, hello: FollowUp): void {
    this.#up?.channel.close('a newer dial');
    const channel: Channel<FollowUp> = this.#dialer.dial(address, {
      message: (message) => this.#predecessorSaid(dial, message),
      closed: () => {
        if (this.#up?.dial === dial) this.#up = undefined;
        this.#give({ type: 'UpLinkClosed', dial, now: this.#clock.monotonic() });
      },
    });
    this.#up = { dial, channel };
    this.#acknowledging = false;
    this.#acknowledged = undefined;
    channel.send(hello);
  }

  #predecessorSaid(dial: number, message: FollowDown): void {
    if (this.#up?.dial !== dial) return;
    if (emptyMessages.follow.down.isEmpty(message)) {
      this.#give({ type: 'UpLinkBeat', dial, now: this.#clock.monotonic() });
      return;
    }
    const blocks: LogBlock[] = [];
    const chunks: SnapshotChunk[] = [];
    try {
      for (const { item } of message.items) {
        if (item?.$case === 'block') blocks.push(decodeBlock(item.value));
        else if (item?.$case === 'snapshot') chunks.push(item.value);
      }
    } catch (error) {
      this.#hangUp(dial, `a block came damaged: ${String(error)}`);
      this.#give({ type: 'UpLinkClosed', dial, now: this.#clock.monotonic() });
      return;
    }
    this.#give({ type: 'PredecessorSaid', message, blocks, chunks, now: this.#clock.monotonic() });
  }

  #hangUp(dial: number, why: string): void {
    if (this.#up?.dial !== dial) return;
    this.#up.channel.close(why);
    this.#up = undefined;
  }

  /** Sends one acknowledgment at a time: changes meanwhile go with the next one. */
  #acknowledge(): void {
    const up = this.#up;
    if (up === undefined || this.#acknowledging || !this.#unacknowledged) return;
    const message = this.#state.up?.dial === up.dial ? upMessage(this.#state) : undefined;
    if (message === undefined || up.channel.isClosed) return;
    this.#unacknowledged = false;
    const ack = message.message?.$case === 'ack' ? message.message.value : undefined;
    // One step may sync and commit: one message says both.
    if (ack !== undefined && isSameAck(ack, this.#acknowledged)) return;
    this.#acknowledged = ack;
    this.#acknowledging = true;
    up.channel.send(message);
    if (ack !== undefined) {
      this.#times.acknowledge(ack.watermark?.index ?? 0, this.#clock.monotonic());
    }
    void up.channel.drained().then(() => {
      if (this.#up !== up) return;
      this.#acknowledging = false;
      this.#acknowledge();
    });
  }

  /** @param common undefined: the follower needs a snapshot first */
  #feed(link: number, first: FollowDown, common: EntryId | undefined): void {
    const channel = this.#accepted.get(link);
    if (channel === undefined) return;
    const { active, down, spares } = this.#state;
    const isSpare = spares.has(link);
    if (!isSpare) {
      this.#stopFeeding(this.#down);
      this.#down = link;
    }
    const forwarder = this.#newForwarder(link, channel, first, isSpare);
    const follower = spares.get(link)?.from ?? down?.from;
    // Commits wait for a follower that counts in the chain, so it is fed without rests. So is a follower that will hold the
    // second copy of the data. A snapshot is always fed with rests.
    const counts = active !== undefined && follower !== undefined && countsIn(active, follower);
    const isAwaited = active === undefined || !follower || counts || servingOf(active).length < 2;
    const paced = new Pace(this.#clock, this.#catchUpShare);
    const pace = isAwaited && common !== undefined ? undefined : paced;
    this.#feeds.set(link, { forwarder, pace });
    const { epochRanges } = this.#state.ledger;
    const source = { ...this.#snapshots, log: this.#log, clock: this.#clock, epochRanges };
    const fed =
      common === undefined
        ? new SnapshotFeed(forwarder, source, paced).run(first)
        : forwarder.run(this.#log, first, common, pace);
    fed.catch((error: unknown) => {
      const { message: what, reason } = KeychainError.from(error);
      const now = this.#clock.monotonic();
      if (reason === 'INTERNAL' && !(error instanceof BlocksDropped)) {
        if (counts) this.#faults.failed(now);
        this.#notice.say(`a follower can't catch up: ${what}`, now);
        // The follower would ask again at once, and each failure may leave something behind.
        this.#clock.after(feedRetryMs, () => this.#failFollower(link, what));
        return;
      }
      this.#failFollower(link, what);
      // The follower asks again for ever, so the damage is reported.
      if (!isDamage(error)) return;
      this.#give({ type: 'DamageFound', what, now });
    });
    this.#clock.after(2 * feedRetryMs, () => {
      if (this.#down === link && this.#feeds.has(link)) this.#faults.over();
    });
  }

  #newForwarder(
    link: number,
    channel: Channel<FollowDown>,
    first: FollowDown,
    isSpare: boolean,
  ): Forwarder {
    const state = this.#state;
    const header = (): FollowDown => {
      const isOpen = isSpare ? state.spares.has(link) : state.down?.link === link;
      return isOpen ? downMessage(state, link) : { ...first, common: undefined };
    };
    const sent = (through: number): void => {
      if (!isSpare) this.#times.forward(through, this.#clock.monotonic());
    };
    const reach = { ahead: () => feedEnd(state, link), isBounded: isSpare };
    return new Forwarder(channel, header, this.meter, sent, this.#clock, reach);
  }

  #failFollower(link: number, what: string): void {
    if (!this.#accepted.has(link)) return;
    this.#dropFollower(link, `its log can't be read: ${what}`);
    this.#give({ type: 'DownLinkClosed', link, now: this.#clock.monotonic() });
  }

  /** Milliseconds for which a follower that the chain waits for could not be fed; 0: feeds go well. */
  faultMs(now: number): number {
    return this.#faults.lastedMs(now);
  }

  #dropFollower(link: number, why: string): void {
    this.#stopFeeding(link);
    this.#accepted.get(link)?.close(why);
    this.#accepted.delete(link);
  }

  #stopFeeding(link: number): void {
    const feed = this.#feeds.get(link);
    feed?.forwarder.stop();
    feed?.pace?.stop();
    this.#feeds.delete(link);
  }

  close(): void {
    for (const link of this.#feeds.keys()) this.#stopFeeding(link);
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
