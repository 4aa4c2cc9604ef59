import { AwakeClock } from '../../base/awake-clock.js';
import { noBytes } from '../../base/bytes.js';
import type { Clock } from '../../base/clock.js';
import { plain } from '../../base/terminal-text.js';
import type { ProbeRequest, ProbeResponse } from '../../gen/keychaindb/v1/chain.js';
import {
  type LinkReports,
  LinkSymptom,
  type Member,
  MemberState,
  type View,
} from '../../gen/keychaindb/v1/coordinator.js';
import { everyoneIn, fedOf, isFed, isServing, nameKey, servesIn } from '../../model/view.js';
import type { Acceptor, Channel, Dialer } from '../../rpc/streams/channel.js';
import { LinkHealth } from '../protocol/links/link-health.js';
import type { NodeState } from '../protocol/state.js';

/** Fills a packet of any usual network, also a jumbo frame. */
const padding = new Uint8Array(9_100);
/** Characters of a failure that a heartbeat carries. */
const failureMax = 200;

/** Outlasts the incarnations of a node, because a bad link ends one. */
export interface LinkMemory {
  /** By `nameKey`: a peer that has restarted begins without a past. */
  readonly health: Map<string, LinkHealth>;
  clock: AwakeClock | undefined;
}

export interface ProbeParts {
  readonly state: NodeState;
  readonly clock: Clock;
  readonly dialer: Dialer<ProbeRequest, ProbeResponse>;
  readonly memory: LinkMemory;
  /** The longest recent pause of this process, and for how long commits have stood still. */
  readonly vitals: { readonly gapMs: number; readonly stalledMs: number };
}

interface Link {
  peer: Member;
  readonly health: LinkHealth;
  channel: Channel<ProbeRequest> | undefined;
  /** Why the last stream has ended. */
  failure?: string;
}

/**
 * Sends and answers the probes of `link-health.ts`. Every node probes the serving members. These also probe the nodes that may join
 * next, which they must be able to dial (N2). So `status` can tell a cut link from a dead server, too.
 */
export class LinkProbes {
  readonly #parts: ProbeParts;
  readonly #awake: AwakeClock;
  readonly #links = new Map<string, Link>();
  #view: View | undefined;

  constructor(parts: ProbeParts) {
    const { memory, clock, state } = parts;
    this.#parts = parts;
    memory.clock ??= new AwakeClock(clock, 2 * state.timing.heartbeatMs);
    this.#awake = memory.clock;
  }

  readonly accept: Acceptor<ProbeResponse, ProbeRequest> = (channel) => ({
    message: ({ wantsPadding }) => {
      const answer = { padding: wantsPadding ? padding : noBytes, gapMs: this.#parts.vitals.gapMs };
      if (!channel.send(answer)) channel.close('the prober reads no answers');
    },
    closed: () => undefined,
  });

  tick(): void {
    this.#followView();
    const now = this.#awake.monotonic();
    for (const link of this.#links.values()) {
      if (link.health.timesOut(now, this.#parts.vitals.gapMs)) hangUp(link, 'no answer in time');
      this.#send(link, now);
    }
  }

  report(): LinkReports | undefined {
    this.#followView();
    if (this.#view === undefined) return undefined;
    const now = this.#awake.monotonic();
    const peers = [...this.#links.values()].flatMap(({ peer, health, failure }) => {
      const report = health.report(peer.id, now);
      return report?.symptom === LinkSymptom.SILENT ? { ...report, failure } : (report ?? []);
    });
    return { peers };
  }

  close(): void {
    for (const link of this.#links.values()) hangUp(link, 'this incarnation is over');
  }

  #followView(): void {
    const { state, memory } = this.#parts;
    const { seen, self, timing } = state;
    if (seen === this.#view || seen === undefined) return;
    this.#view = seen;
    const mayJoin = (m: Member): boolean => isFed(m) || !(m.spare || m.drained);
    const isProbed = (m: Member): boolean =>
      m.id !== self.id && (isServing(m) || (servesIn(seen, self) && mayJoin(m)));
    const peers = new Map(
      everyoneIn(seen)
        .filter(isProbed)
        .map((m) => [nameKey(m), m]),
    );
    for (const key of memory.health.keys()) {
      if (peers.has(key)) continue;
      const link = this.#links.get(key);
      if (link !== undefined) hangUp(link, 'the view has changed');
      this.#links.delete(key);
      memory.health.delete(key);
    }
    for (const [key, peer] of peers) {
      const health = memory.health.get(key) ?? new LinkHealth(timing);
      const link = this.#links.get(key) ?? { peer, health, channel: undefined };
      link.peer = peer;
      memory.health.set(key, health);
      this.#links.set(key, link);
    }
  }

  #send(link: Link, now: number): void {
    const pace = this.#isUrgent ? 'urgent' : 'usual';
    const isCatchingUp = sharesCatchUp(this.#parts.state, link.peer);
    const probe = link.health.next(now, isServing(link.peer) ? pace : 'rare', isCatchingUp);
    if (probe === undefined) return;
    link.channel ??= this.#dial(link);
    link.channel.send({
      from: this.#parts.state.self.id,
      padding: probe === 'out' ? padding : noBytes,
      wantsPadding: probe === 'in',
    });
  }

  /** A promise or a commit is late. The node may be evicted soon, and must know by then whether its links were the cause. */
  get #isUrgent(): boolean {
    const { state, clock, vitals } = this.#parts;
    const { active, self, readLeaseUntil, timing } = state;
    if (active === undefined || !servesIn(active, self)) return false;
    const renewedMs = clock.monotonic() + timing.readLeaseMs - readLeaseUntil;
    return Math.max(renewedMs, vitals.stalledMs) > 2 * timing.heartbeatMs;
  }

  #dial(link: Link): Channel<ProbeRequest> {
    const channel: Channel<ProbeRequest> = this.#parts.dialer.dial(link.peer.address, {
      message: ({ gapMs: peerGapMs }) => {
        if (link.channel !== channel) return;
        const now = this.#awake.monotonic();
        const { state, vitals } = this.#parts;
        const serves = state.seen !== undefined && servesIn(state.seen, state.self);
        link.health.answered(
          now,
          { gapMs: vitals.gapMs, peerGapMs },
          serves && isServing(link.peer),
        );
        this.#send(link, now);
      },
      closed: (reason) => {
        if (link.channel?.isClosed) hangUp(link, reason);
      },
    });
    return channel;
  }
}

/** Does a backlog flow to this node, or from it to the peer? */
function sharesCatchUp({ seen, self, up, replica, spares }: NodeState, peer: Member): boolean {
  const fed = seen && fedOf(seen);
  if (fed?.state === MemberState.SYNCING && [peer.id, self.id].includes(fed.id)) return true;
  if (up?.isSpare === true && up.heard && !replica.isCurrent) return true;
  return [...spares.values()].some(({ from }) => from.id === peer.id);
}

function hangUp(link: Link, why: string): void {
  const { channel } = link;
  link.channel = undefined;
  link.failure = plain(why).slice(0, failureMax).toWellFormed();
  link.health.streamClosed();
  channel?.close(why);
}
