import { cutAfter } from '../../../src/chain/ledger/epoch-ranges.js';
import { cutSuffix, emptyLedger } from '../../../src/chain/ledger/fold.js';
import { step } from '../../../src/chain/protocol/core.js';
import type { RangeHash } from '../../../src/chain/protocol/divergence/comparison.js';
import { storedOf } from '../../../src/chain/protocol/divergence/findings.js';
import type { ChainEvent } from '../../../src/chain/protocol/events.js';
import type { ChainEffect, ChainInput } from '../../../src/chain/protocol/inputs.js';
import { downMessage, feedEnd } from '../../../src/chain/protocol/links/downstream.js';
import { upMessage } from '../../../src/chain/protocol/links/upstream.js';
import type { Refusal } from '../../../src/chain/protocol/messages.js';
import { isConfirmed, nextTicket } from '../../../src/chain/protocol/reads/replica-reads.js';
import { startState } from '../../../src/chain/protocol/start.js';
import type { NodeIdentity, NodeState } from '../../../src/chain/protocol/state.js';
import { followsIn, syncsFrom } from '../../../src/chain/protocol/views.js';
import { revisionOfBase } from '../../../src/chain/store/base.js';
import type { FollowDown } from '../../../src/gen/keychaindb/v1/chain.js';
import type { LeaseStatus } from '../../../src/gen/keychaindb/v1/kv.js';
import type { EntryId, SnapshotChunk } from '../../../src/gen/keychaindb/v1/log.js';
import type { LogBlock } from '../../../src/log/event-log.js';
import type { Kinds } from '../../../src/log/loop/subscribers.js';
import type { KeyValue } from '../../../src/model/operations/key-value.js';
import { type Name, sameName } from '../../../src/model/view.js';
import { memberOf } from '../samples/views.js';
import { cloneLedger, cloneNode } from './clone.js';
import { PureDisk } from './pure-disk.js';

/** A message between two nodes, or work that a node has given to itself. */
export interface Packet {
  readonly from: string;
  readonly to: string;
  /** The incarnation that the packet is for. */
  readonly incarnation: number;
  /** The kind of message, e.g. `blocks`. */
  readonly text: string;
  /** Makes the input when the packet arrives, and changes nothing. It does not look at the sender, which has gone on since. */
  readonly input: (receiver: PureNode, now: number) => ChainInput;
}

type EffectOf<T extends ChainEffect['type']> = Extract<ChainEffect, { readonly type: T }>;

type Refused = { readonly type: 'refused' } & Refusal;
export type WriteAnswer =
  Refused | ({ readonly type: 'committed' } & Omit<EffectOf<'answerWrite'>, 'type'>);
/** `revision`: of the state that was read, if the answer names it. */
export type ReadAnswer =
  | Refused
  | {
      readonly type: 'value';
      readonly found: KeyValue | undefined;
      readonly askedTail: boolean;
      readonly revision: number | undefined;
    };

/** What the shell would tell a client. */
export type Answer = { readonly token: number } & Kinds<{
  refuse: { answer: Refused };
  answerWrite: { answer: WriteAnswer };
  answerRead: { answer: ReadAnswer };
  showState: { revision: number; watermark: number };
  showLeases: { leases: readonly LeaseStatus[] };
}>;

/** The surroundings of a node: they carry its packets and hear its decisions and answers, in order. */
export interface Surroundings {
  readonly now: number;
  /** Does the disk of this node sync at once? */
  syncs(node: PureNode): boolean;
  send(packet: Packet): void;
  decided(node: PureNode, events: readonly ChainEvent[]): void;
  answered(node: PureNode, answer: Answer): void;
}

/** The blocks that a follower gets. */
interface Feed {
  readonly link: number;
  readonly after: EntryId;
  /** A snapshot ends at `after`: blocks come when the follower has acknowledged it. */
  readonly isSnapshot: boolean;
}

/** A process that has opened a link, and its own number for that link. */
interface Dialer extends Name {
  readonly dial: number;
}

type Read = Extract<ChainInput, { readonly type: 'ReadsReceived' }>;

/** A strong read that waits at a replica. */
interface Held {
  readonly ticket: number;
  readonly read: Read;
}

const emptyBase = { objects: 0, sessions: 0, time: 0, stateHash: '', revision: 0 };

export function identityOf(id: string, incarnation = 1): NodeIdentity {
  const { address, storeId } = memberOf(id);
  return { id, incarnation, address, storeId };
}

/**
 * A chain node without a shell: the real core, a disk and links in memory. It performs the effects of the core as the shell
 * does (`src/chain/runtime.ts`).
 */
export class PureNode {
  state: NodeState;
  disk: PureDisk;
  alive = true;
  stopped: { readonly wipe: boolean; readonly why: string } | undefined;
  /** A text that stands for damage: the hash of the node's state contains it (R18). */
  altered = '';
  held: readonly Held[] = [];
  #feeds: readonly Feed[] = [];
  /** The follower must hear a new header, also without a new block. */
  #hasNews = false;
  /** The processes that have dialed this node. The number of a link is its place here, counted from 1. */
  #dialers: readonly Dialer[] = [];

  constructor(state: NodeState, disk = new PureDisk()) {
    this.state = state;
    this.disk = disk;
  }

  copy(): PureNode {
    const copy = new PureNode(cloneNode(this.state), this.disk.copy());
    copy.alive = this.alive;
    copy.stopped = this.stopped;
    copy.altered = this.altered;
    copy.held = this.held;
    copy.#feeds = this.#feeds;
    copy.#dialers = this.#dialers;
    return copy;
  }

  /** The next process on this disk. Entries that were not synced are lost. */
  restarted(now: number): PureNode {
    const { self, chainId, timing, seen, readLeaseMaxMs, comparison } = this.state;
    const next = { ...self, incarnation: self.incarnation + 1 };
    const ledger = cloneLedger(this.state.ledger);
    if (ledger.synced.index < ledger.last.index) cutSuffix(ledger, ledger.synced);
    const disk = this.disk.copy();
    disk.cutAfter(ledger.synced.index);
    const findings = storedOf(this.state.findings, comparison.passesUntilVote > 0);
    const remembered = { ledger, seen, readLeaseMaxMs, findings };
    const { pace } = comparison;
    return new PureNode(startState(next, chainId, timing, now, remembered, { pace }), disk);
  }

  /** Takes an input, and does everything that follows from it here and now. */
  take(input: ChainInput, around: Surroundings): void {
    if (!this.alive) return;
    if (input.type === 'SuccessorSaid' && input.link > this.#dialers.length) {
      const { header, dial } = input.message;
      if (header?.from !== undefined) this.#dialers = [...this.#dialers, { ...header.from, dial }];
    }
    const { events, effects } = step(this.state, input, this.disk);
    for (const event of events) this.#apply(event);
    around.decided(this, events);
    for (const effect of effects) this.#perform(effect, around);
    const { last, synced } = this.state.ledger;
    if (last.index > synced.index && around.syncs(this)) this.sync(around);
    else this.#feedFollowers(around);
  }

  /** Takes a strong read. A replica holds it until its ticket is confirmed. */
  read(read: Read, around: Surroundings): void {
    if (!this.state.replica.isCurrent) {
      this.take(read, around);
      return;
    }
    this.held = [...this.held, { ticket: nextTicket(this.state), read }];
    this.take({ type: 'TicketTaken', now: read.now }, around);
  }

  #release(around: Surroundings): void {
    const { state } = this;
    const free = this.held.filter((h) => !state.replica.isCurrent || isConfirmed(state, h.ticket));
    this.held = this.held.filter((held) => !free.includes(held));
    for (const { ticket, read } of free) {
      const reads = read.reads.map((each) => ({ ...each, ticket }));
      this.#later(around, 'read', (_, now) => ({ ...read, now, reads }));
    }
  }

  /** The disk syncs everything that it was given. */
  sync(around: Surroundings): void {
    const { last: through } = this.state.ledger;
    this.take({ type: 'LogSynced', through, blocks: [], now: around.now }, around);
  }

  /** Describes the feeds of the followers. */
  get feedText(): string {
    return this.#feeds.map(({ link, after }) => `${this.#dialer(link)?.id}${after.index}`).join();
  }

  #setFeed(feed: Feed): void {
    const others = this.#feeds.filter(({ link }) => link !== feed.link);
    this.#feeds = [...others, feed].sort((a, b) => a.link - b.link);
  }

  #dialer(link: number): Dialer | undefined {
    return this.#dialers[link - 1];
  }

  /** The newest link from a process; 0: it has never dialed. */
  linkFrom(dialer: Name): number {
    return this.#dialers.findLastIndex((name) => sameName(name, dialer)) + 1;
  }

  #apply(event: ChainEvent): void {
    this.disk.apply(event);
    if (event.type !== 'DownAcked' && event.type !== 'SpareAcked') return;
    const link = event.type === 'SpareAcked' ? event.link : this.state.down?.link;
    const feed = this.#feeds.find((each) => each.link === link && each.isSnapshot);
    if (feed) this.#setFeed({ ...feed, isSnapshot: event.synced.index < feed.after.index });
  }

  #perform(effect: ChainEffect, around: Surroundings): void {
    switch (effect.type) {
      case 'say':
        this.#say(effect, around);
        break;
      case 'refuse':
      case 'answerWrite':
      case 'showRead':
      case 'showLeases':
        around.answered(this, this.#answerOf(effect));
        break;
      case 'releaseReads':
        this.#release(around);
        break;
      case 'hangUpFollower':
        this.#hangUpFollower(effect.link, around);
        break;
      case 'stop':
        this.stopped = effect;
        break;
      case 'dialPredecessor':
      case 'acknowledge':
      case 'storeChunk':
      case 'completeInstall':
        this.#follow(effect, around);
        break;
      case 'keepWaiting':
      case 'feed':
      case 'feedSnapshot':
      case 'refreshFollower':
        this.#lead(effect, around);
        break;
      case 'readRange':
      case 'hashRange':
      case 'rollRange':
        this.#compare(effect, around);
        break;
      default:
    }
  }

  #answerOf(effect: EffectOf<'refuse' | 'answerWrite' | 'showRead' | 'showLeases'>): Answer {
    switch (effect.type) {
      case 'refuse':
        return { type: 'refuse', token: effect.token, answer: { ...effect, type: 'refused' } };
      case 'answerWrite':
        return {
          type: 'answerWrite',
          token: effect.token,
          answer: { ...effect, type: 'committed' },
        };
      case 'showLeases':
        return { type: 'showLeases', token: effect.request.token, leases: effect.leases };
      case 'showRead': {
        const { ledger } = this.state;
        const { read, revision, askedTail } = effect;
        const { token, key, isLocal, withRevision } = read;
        const watermark = ledger.watermark.index;
        if (key === undefined) return { type: 'showState', token, revision, watermark };
        const found = this.disk.objects.get(key);
        const named = isLocal || withRevision ? revision : undefined;
        const answer = { type: 'value', found, askedTail, revision: named } as const;
        return { type: 'answerRead', token, answer };
      }
    }
  }

  #send(around: Surroundings, to: Name, text: string, input: Packet['input']): void {
    around.send({ from: this.state.self.id, to: to.id, incarnation: to.incarnation, text, input });
  }

  /** Work of this node: the result comes back as an input. */
  #later(around: Surroundings, text: string, input: Packet['input']): void {
    this.#send(around, this.state.self, text, input);
  }

  #say({ message, to }: EffectOf<'say'>, around: Surroundings): void {
    const said = message.message;
    this.#send(around, to, said?.$case ?? 'nothing', (_, now) =>
      said?.$case === 'view'
        ? { type: 'ViewPersisted', view: said.value, now }
        : { type: 'PeerSaid', message, now },
    );
  }

  /** Notifies a follower whose link outlasts epochs. Other followers dial again in each epoch. */
  #hangUpFollower(link: number, around: Surroundings): void {
    const { self, seen } = this.state;
    const follower = this.#dialer(link);
    if (follower === undefined || seen === undefined || this.linkFrom(follower) !== link) return;
    if (!followsIn(seen, follower) && !syncsFrom(seen, follower, self)) return;
    const { dial } = follower;
    this.#send(around, follower, 'closed', (_, now) => ({ type: 'UpLinkClosed', dial, now }));
  }

  /** Effects on the link to the predecessor. */
  #follow(
    effect: EffectOf<'dialPredecessor' | 'acknowledge' | 'storeChunk' | 'completeInstall'>,
    around: Surroundings,
  ): void {
    const { self, up } = this.state;
    if (up === undefined) return;
    const { dial } = effect;
    switch (effect.type) {
      case 'dialPredecessor': {
        const message = effect.hello;
        this.#send(around, up.to, 'hello', (receiver, now) => {
          return { type: 'SuccessorSaid', link: receiver.#dialers.length + 1, message, now };
        });
        break;
      }
      case 'acknowledge': {
        const message = upMessage(this.state);
        if (message === undefined) break;
        this.#send(around, up.to, 'ack', (receiver, now) => {
          return { type: 'SuccessorSaid', link: receiver.linkFrom(self), message, now };
        });
        break;
      }
      case 'storeChunk': {
        this.disk.install(effect.chunk.records);
        const chunks = effect.chunk.sequence + 1;
        this.#later(around, 'stored', (_, now) => ({ type: 'ChunksStored', dial, chunks, now }));
        break;
      }
      case 'completeInstall': {
        const { at, epochRanges } = this.disk.base;
        const revision = revisionOfBase({ ...emptyBase, ...this.disk.base, chunks: 2 });
        const ledger = {
          ...emptyLedger(),
          last: at,
          synced: at,
          watermark: at,
          epochRanges: [...epochRanges],
          revision,
          committedRevision: revision,
          historyFrom: revision,
        };
        this.#later(around, 'installed', (_, now) => {
          return { type: 'SnapshotInstalled', dial, ledger, now };
        });
        break;
      }
    }
  }

  /** Effects on the link from the follower. */
  #lead(
    effect: EffectOf<'keepWaiting' | 'feed' | 'feedSnapshot' | 'refreshFollower'>,
    around: Surroundings,
  ): void {
    switch (effect.type) {
      case 'refreshFollower':
        this.#hasNews = true;
        break;
      case 'keepWaiting':
        this.#tell(around, effect.link, 'keepWaiting', effect.message);
        break;
      case 'feed':
        this.#setFeed({ link: effect.link, after: effect.common, isSnapshot: false });
        this.#tell(around, effect.link, 'reconcile', effect.first);
        break;
      case 'feedSnapshot':
        this.#sendSnapshot(effect, around);
        break;
    }
  }

  #tell(
    around: Surroundings,
    link: number,
    text: string,
    message: FollowDown,
    carried: {
      readonly blocks?: readonly LogBlock[];
      readonly chunks?: readonly SnapshotChunk[];
    } = {},
  ): void {
    const follower = this.#dialer(link);
    if (follower === undefined) return;
    const { blocks = [], chunks = [] } = carried;
    this.#send(around, follower, text, (_, now) => {
      return { type: 'PredecessorSaid', message, blocks, chunks, now };
    });
  }

  /** The base has two chunks: one with all objects, and an empty one. */
  #sendSnapshot({ link, first }: EffectOf<'feedSnapshot'>, around: Surroundings): void {
    const { kept, ledger } = this.state;
    const at = kept.base.id;
    this.#setFeed({ link, after: at, isSnapshot: true });
    const snapshot = {
      ...emptyBase,
      at,
      chunks: 2,
      epochRanges: cutAfter(ledger.epochRanges, at.index),
      revision: kept.base.revision,
    };
    this.#tell(around, link, 'snapshot', { ...first, snapshot });
    for (const records of [this.disk.records(), []]) {
      const sequence = records.length > 0 ? 0 : 1;
      const chunk = { at, sequence, last: sequence === 1, records, checksum: 0 };
      this.#tell(around, link, 'chunk', downMessage(this.state, link), { chunks: [chunk] });
    }
  }

  /** Sends the news and the blocks that each follower lacks, also those that are not synced yet. */
  #feedFollowers(around: Surroundings): void {
    const { state } = this;
    const hasNews = this.#hasNews;
    this.#hasNews = false;
    this.#feeds = this.#feeds.filter(
      ({ link }) => state.down?.link === link || state.spares.has(link),
    );
    for (const feed of this.#feeds) {
      const { link, after, isSnapshot } = feed;
      const through = isSnapshot ? 0 : feedEnd(state, link);
      const blocks = this.disk.log.filter(
        ({ end }) => end.index > after.index && end.index <= through,
      );
      const end = blocks.at(-1)?.end;
      if (end !== undefined) this.#setFeed({ ...feed, after: end });
      if (end === undefined && !(hasNews && state.down?.link === link)) continue;
      const text = end === undefined ? 'header' : 'blocks';
      this.#tell(around, link, text, downMessage(state, link), { blocks });
    }
  }

  /** The state is one range. Its hash tells the entry at which the state was read. */
  #compare(effect: EffectOf<'readRange' | 'hashRange' | 'rollRange'>, around: Surroundings): void {
    const { watermark } = this.state.ledger;
    const hashed = (at: EntryId, to: Uint8Array): RangeHash => {
      return { at, to, hash: `${this.altered} ${at.index}` };
    };
    switch (effect.type) {
      case 'readRange': {
        const { nonce, from, to } = effect;
        const range = { from, to, through: watermark };
        this.#later(around, 'range', (_, now) => ({ type: 'RangeRead', nonce, range, now }));
        break;
      }
      case 'hashRange': {
        const { asked } = effect;
        const at = watermark.index > asked.atLeast.index ? watermark : asked.atLeast;
        const hash = hashed(at, asked.to);
        this.#later(around, 'hash', (_, now) => ({ type: 'RangeHashed', asked, hash, now }));
        break;
      }
      case 'rollRange': {
        const { nonce, theirs } = effect;
        const own = hashed(theirs.at, theirs.to);
        this.#later(around, 'roll', (_, now) => ({ type: 'RangeRolled', nonce, theirs, own, now }));
        break;
      }
    }
  }
}
