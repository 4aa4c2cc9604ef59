import type { Subscription } from 'rxjs';
import { noBytes } from '../base/bytes.js';
import type {
  FollowDown,
  FollowUp,
  PeerMessage,
  ProbeRequest,
  ProbeResponse,
} from '../gen/keychaindb/v1/chain.js';
import type {
  CoordinatorPush,
  NodeHeartbeat,
  NodeVitals,
  View,
} from '../gen/keychaindb/v1/coordinator.js';
import type { DurableBatch } from '../log/event-log.js';
import type { OfKind, Subscribers } from '../log/loop/subscribers.js';
import type { Acceptor, ChannelHandler, Dialer } from '../rpc/streams/channel.js';
import { Keepalive } from '../rpc/streams/keepalive.js';
import { pings } from '../rpc/streams/pings.js';
import type { NodeContext, SharedOptions } from './context.js';
import type { ChainEffect } from './protocol/inputs.js';
import { heartbeatOf } from './protocol/links/report.js';
import { mayPeerShow } from './protocol/views.js';
import type { SpaceReport } from './protocol/writes/space.js';
import { SeenViews } from './store/node-log.js';
import { Links } from './streams/chain-streams.js';
import { Heartbeats } from './streams/heartbeats.js';
import { LinkProbes } from './streams/link-probes.js';
import { Peers } from './streams/peers.js';
import { TimeLeft } from './streams/time-left.js';
import { Hops } from './telemetry/hops.js';
import { NodeTracing } from './telemetry/tracing.js';
import { needsProbes, Vitals } from './vitals.js';

export interface ReplicationOptions extends SharedOptions {
  /** Ask to be a member. */
  readonly join: boolean;
  /** Ask to be added as a spare, even if the chain is not full. */
  readonly spare?: boolean | undefined;
  /** Of its server. */
  readonly memberId?: string | undefined;
  /** Version of the program, for people. */
  readonly version?: string;
  /** The newest level of records that this node reads; by default that of this program. */
  readonly recordLevel?: number | undefined;
  readonly peers: Dialer<PeerMessage, PeerMessage>;
  readonly links: Dialer<FollowUp, FollowDown>;
  readonly probes: Dialer<ProbeRequest, ProbeResponse>;
  readonly coordinators: {
    /** host:port. Asked before each heartbeat. */
    addresses(): readonly string[];
    readonly dialer: Dialer<NodeHeartbeat, CoordinatorPush>;
  };
  /** Views of a cluster for which this is false are ignored (R34). */
  readonly isOwnCluster?: (clusterId: Uint8Array) => boolean;
  /** For the heartbeats of an emptied store. A foreign coordinator that knows no cluster yet would admit a node that names none. */
  readonly ownClusterId?: () => Uint8Array;
}

type ReplicationEffect = OfKind<ChainEffect, keyof Links['effects'] | 'say' | 'beat'>;

/** The part of a node that talks to other nodes and to the coordinators, and measures how blocks pass through it. */
export class Replication {
  readonly links: Links;
  readonly peers: Peers;
  readonly vitals: Vitals;
  readonly hops: Hops;
  readonly tracing: NodeTracing;
  readonly effects: Subscribers<ReplicationEffect>;
  readonly acceptPeer: Acceptor<PeerMessage, PeerMessage>;
  readonly acceptFollow: Acceptor<FollowDown, FollowUp>;
  readonly acceptProbe: Acceptor<ProbeResponse, ProbeRequest>;
  readonly #context: NodeContext;
  readonly #options: ReplicationOptions;
  readonly #keepalive: Keepalive;
  readonly #probes: LinkProbes;
  readonly #views: SeenViews;
  readonly #timeLeft = new TimeLeft();
  readonly #synced: Subscription;
  #heartbeats: Heartbeats | undefined;

  constructor(context: NodeContext, options: ReplicationOptions) {
    const { state, clock, log, records, telemetry, give, now } = context;
    const { heartbeatMs: everyMs, detectionMs: silenceMs } = options.timing;
    const { pauses, links: memory } = telemetry.meter;
    const keepalive = new Keepalive({ clock, everyMs, silenceMs });
    const vitals = new Vitals(options, pauses);
    this.#context = context;
    this.#options = options;
    this.#keepalive = keepalive;
    this.vitals = vitals;
    this.hops = new Hops((slot, block, cut) => this.tracing.passed(slot, block, cut));
    this.tracing = new NodeTracing(state, context, clock, telemetry, this.hops);
    this.peers = new Peers(keepalive.dialer(options.peers, pings.peer));
    this.links = new Links(context, keepalive.dialer(options.links, pings.follow), this.hops);
    this.#probes = new LinkProbes({ state, clock, dialer: options.probes, memory, vitals });
    this.#views = new SeenViews(state, records, (view) => {
      give({ type: 'ViewPersisted', view, now: now() });
    });
    this.#synced = log.durable$.subscribe((batch) => this.#onSynced(batch));
    this.acceptPeer = keepalive.acceptor(() => this.#peer, pings.peer);
    this.acceptFollow = keepalive.acceptor((channel) => this.links.accept(channel), pings.follow);
    this.acceptProbe = this.#probes.accept;
    this.effects = {
      ...this.links.effects,
      say: ({ to, message }) => this.peers.say(to.address, message),
      beat: () => this.#heartbeats?.now(),
    };
  }

  /** Sends the first heartbeat at once, so all parts of the node must exist. */
  startHeartbeats(beat: (lateMs: number) => NodeHeartbeat): void {
    const { coordinators, clock, timing } = this.#options;
    this.#heartbeats = new Heartbeats(
      coordinators.addresses,
      this.#keepalive.dialer(coordinators.dialer, pings.heartbeat),
      clock,
      timing.heartbeatMs,
      beat,
      (push) => this.#onPush(push),
    );
  }

  /** The core acknowledges and commits only what is on the disk (R11). */
  #onSynced({ blocks, synced }: DurableBatch): void {
    const { log, give, now } = this.#context;
    this.vitals.synced();
    // A block that was cut while its batch was under way isn't in the log any more.
    const kept = blocks.filter((block) => block.end.index <= log.last.index);
    give({ type: 'LogSynced', through: synced, blocks: kept, now: now() });
  }

  readonly #peer: ChannelHandler<PeerMessage> = {
    message: (message) => {
      const { state, give, now } = this.#context;
      const view = message.message?.$case === 'view' ? message.message.value : undefined;
      // A ping only shows that the stream works.
      if (view === undefined && message.header !== undefined) {
        give({ type: 'PeerSaid', message, now: now() });
      } else if (view !== undefined && mayPeerShow(state.seen, view)) this.#showView(view);
    },
    closed: () => undefined,
  };

  #onPush(push: CoordinatorPush): void {
    const { clusterClock, log, notice, give, now, remove } = this.#context;
    if (push.notice !== '') notice?.(push.notice);
    if (push.view !== undefined) this.#showView(push.view);
    clusterClock.correct(push);
    if (push.chosen === true) give({ type: 'CopyChosen', now: now() });
    if (push.gone) {
      const why = 'the coordinators have given this incarnation up';
      const removal = { wipe: false, why, above: push.newestIncarnation };
      // A view that is on its way to the disk comes first: it may say that the store is to be emptied (R18).
      void log.settled().then(() => remove(removal));
    }
  }

  #showView(view: View): void {
    if (this.#options.isOwnCluster?.(view.clusterId) === false) return;
    this.#context.guarded(() => this.#views.show(view));
  }

  /** @param everyMs the present interval of the ticks */
  tick(now: number, everyMs: number): void {
    const { state } = this.#context;
    this.vitals.ticked(now, everyMs);
    this.vitals.noteCommits(state.ledger);
    this.#probes.tick();
    if (needsProbes(state)) this.vitals.probe();
  }

  /** A heartbeat without its vitals. @param lateMs how late the timers of this process are */
  heartbeat(now: number, lateMs: number): NodeHeartbeat {
    const { state, clusterClock } = this.#context;
    const { join, spare, memberId, version = '' } = this.#options;
    const stuckMs = Math.max(this.vitals.stuckMs, this.links.faults.lastedMs(now));
    const clusterId = state.seen?.clusterId ?? this.#options.ownClusterId?.() ?? noBytes;
    const beat = heartbeatOf(state, join, clusterId, now, stuckMs, lateMs);
    const { wall: wallMs, clockCorrectionMs } = clusterClock.read();
    const records = state.recordLevel;
    return Object.assign(beat, { spare, memberId, version, records, wallMs, clockCorrectionMs });
  }

  report(now: number): Omit<NodeVitals, keyof SpaceReport> {
    return Object.assign(this.vitals.report(now), {
      catchUpLeftMs: this.#timeLeft.estimate(this.links.backlog, now),
      links: this.#probes.report(),
    });
  }

  /** @param everyMs as in `tick` */
  close(everyMs: number): void {
    // A pause that ends this incarnation may do so before its first tick.
    this.vitals.ticked(this.#context.now(), everyMs);
    this.hops.close();
    this.tracing.close();
    this.#keepalive.close();
    this.#heartbeats?.close();
    this.links.close();
    this.peers.close();
    this.#probes.close();
    this.#synced.unsubscribe();
  }
}
