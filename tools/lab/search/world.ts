import { promiseMs } from '../../../src/base/timing.js';
import { comparePaceDefault } from '../../../src/chain/protocol/divergence/comparison.js';
import type { ChainEvent } from '../../../src/chain/protocol/events.js';
import type { ChainInput } from '../../../src/chain/protocol/inputs.js';
import { checkpointMsMin, leaseLookMs } from '../../../src/chain/protocol/limits.js';
import { joinReport } from '../../../src/chain/protocol/links/report.js';
import type { ReadRequest } from '../../../src/chain/protocol/messages.js';
import { startState } from '../../../src/chain/protocol/start.js';
import type { NodeTiming } from '../../../src/chain/protocol/state.js';
import type { JoinReport } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { keepLeaseAlive } from '../../../src/model/operations/lease-operations.js';
import { txnRequestOf } from '../../../src/model/operations/transaction.js';
import { everyoneIn, type Name, sameName } from '../../../src/model/view.js';
import {
  type Answer,
  identityOf,
  type Packet,
  PureNode,
  type Surroundings,
} from '../chain/pure-node.js';
import { writeAt } from '../chain/requests.js';
import { Ghost } from './ghost.js';
import { type FirstView, Membership } from './membership.js';

/** A read lease lasts two ticks and a promise three: W = L(1+ρ)/(1−ρ) with a wide ρ. Milliseconds. */
export const tickMs = 50;
const timing: NodeTiming = {
  heartbeatMs: 25,
  detectionMs: 50,
  readLeaseMs: 2 * tickMs,
  drift: 1 / 5,
};
/** The stores are not compared: the search looks at them from outside. */
const pace = { ...comparePaceDefault, compareShare: 0 };

/** The one key that is written and read. */
const key = new TextEncoder().encode('k');

/** The one lease. Its client has the slowest clock, and relies on it for so many milliseconds after it has sent a request. */
const lease = { id: '7', ttlSeconds: 1 };
const reliedOnMs = promiseMs(lease.ttlSeconds * 1_000, timing.drift);

export interface FirstWorld extends FirstView {
  /** Commit notices arrive while acknowledgments are held (R15). Otherwise they are lost then. */
  readonly noticesOvertake?: boolean;
}

/** One state of a chain: real cores, the real registry, messages on channels that can be held. */
export class World implements Surroundings {
  now: number;
  readonly membership: Membership;
  readonly ghost: Ghost;
  readonly processes: Map<string, PureNode>;
  /** Packets under way, oldest first. Each waits until its channel lets it through. */
  readonly packets: Packet[];
  readonly held: Set<string>;
  /** How often each action was taken. */
  readonly spent: Map<string, number>;
  /** Processes that no other world shares, so that this one may change them in place. */
  readonly #own = new Set<string>();

  readonly #noticesOvertake: boolean;

  private constructor(membership: Membership, noticesOvertake: boolean, from?: World) {
    this.#noticesOvertake = noticesOvertake;
    this.now = from?.now ?? 1_000;
    this.membership = membership;
    this.ghost = new Ghost(from?.ghost);
    this.processes = new Map(from?.processes);
    this.packets = [...(from?.packets ?? [])];
    this.held = new Set(from?.held);
    this.spent = new Map(from?.spent);
  }

  static start(first: FirstWorld): World {
    const world = new World(Membership.of(first), first.noticesOvertake === true);
    for (const { id } of everyoneIn(world.membership.view)) {
      const state = startState(identityOf(id), 1, timing, world.now, {}, { pace });
      world.processes.set(id, new PureNode(state));
    }
    world.now += 3 * tickMs;
    world.settle();
    return world;
  }

  /** The copy shares all processes with this world, until one of the two changes them. */
  copy(): World {
    this.#own.clear();
    return new World(this.membership.copy(), this.#noticesOvertake, this);
  }

  process(id: string): PureNode {
    const process = this.processes.get(id);
    if (process === undefined) throw new Error(`no process ${id}`);
    return process;
  }

  /** The process, copied if another world may share it. */
  #owned(id: string): PureNode {
    const process = this.process(id);
    if (this.#own.has(id)) return process;
    const copy = process.copy();
    this.#replace(id, copy);
    return copy;
  }

  #replace(id: string, process: PureNode): void {
    this.processes.set(id, process);
    this.#own.add(id);
  }

  isHeard(member: Name): boolean {
    const { alive, state } = this.process(member.id);
    return alive && sameName(state.self, member);
  }

  // The inputs of the world: `settle` lets everything happen that follows from them.

  tick(): void {
    this.now += tickMs;
  }

  wait(): void {
    const until = this.now + checkpointMsMin + leaseLookMs;
    while (this.now < until) {
      this.tick();
      this.settle();
    }
  }

  crash(id: string): void {
    this.#owned(id).alive = false;
    const { reads } = this.ghost;
    for (const [token, { node }] of reads) if (node === id) reads.delete(token);
  }

  /** Starts the next incarnation on the contents of the disk; the registry learns of it at once. */
  restart(id: string): void {
    const process = this.process(id).restarted(this.now);
    this.#replace(id, process);
    const { self } = process.state;
    const keepsPlace = !this.membership.servingBut(id).some((m) => this.isHeard(m));
    this.membership.register(self, self.address, self.storeId, keepsPlace);
  }

  recover(id: string): void {
    this.membership.recover(id);
    this.ghost.recoveredFrom(this.process(id));
  }

  /** The news of a tail that the fed member may go on to its next state; undefined: there is none. */
  get report(): JoinReport | undefined {
    const { epoch } = this.membership.view;
    for (const { state, alive } of this.processes.values()) {
      const report = alive ? joinReport(state) : undefined;
      if (report?.epoch === epoch) return report;
    }
    return undefined;
  }

  write(id: string, isRetry = false): void {
    const { ghost } = this;
    if (!isRetry) ghost.seq += 1;
    const { seq } = ghost;
    const request = { clientId: new Uint8Array(16), seq, answeredBelow: 1 };
    const text = `v${seq}`;
    // Every second write is a transaction, which shows the value before it.
    const transaction = txnRequestOf({ success: [{ get: key }, { put: key, value: text }] });
    const write = writeAt(this.process(id).disk, {
      token: ghost.writeOf(seq),
      asked:
        seq % 2 === 1
          ? { $case: 'txn', value: { ...transaction, request } }
          : { $case: 'put', value: { key, value: Buffer.from(text), request } },
      request,
      deadline: Number.POSITIVE_INFINITY,
    });
    const writes = [{ ...write, acceptsStaged: true }];
    this.give(id, { type: 'WritesReceived', writes, now: this.now, wall: 1 });
  }

  grant(id: string): void {
    const { ghost } = this;
    ghost.seq += 1;
    ghost.leaseUntil = this.now + reliedOnMs;
    const request = { clientId: new Uint8Array(16), seq: ghost.seq, answeredBelow: 1 };
    const write = writeAt(this.process(id).disk, {
      token: ghost.writeOf(ghost.seq),
      asked: { $case: 'grantLease', value: { ...lease, request } },
      request,
      deadline: Number.POSITIVE_INFINITY,
    });
    this.give(id, { type: 'WritesReceived', writes: [write], now: this.now, wall: 1 });
  }

  keepalive(id: string): void {
    const token = this.ghost.keepaliveUntil(this.now + reliedOnMs);
    const read = keepLeaseAlive.plan(lease);
    const asked =
      read.type === 'leases' ? [{ token, read, deadline: Number.POSITIVE_INFINITY }] : [];
    this.give(id, { type: 'LeasesAsked', asked, now: this.now });
  }

  /** A stale proxy may ask any node at any time. */
  read(id: string): void {
    this.#read(id, { key: 'k' });
  }

  /** Names a key that is never written: only the revision counts. */
  newest(id: string): void {
    this.#read(id, { key: 'absent', withRevision: true });
  }

  #read(id: string, asked: Pick<ReadRequest, 'key' | 'withRevision'>): void {
    const token = this.ghost.readAt(id);
    const reads = [{ token, revision: 0, deadline: Number.POSITIVE_INFINITY, ...asked }];
    this.#owned(id).read({ type: 'ReadsReceived', reads, now: this.now }, this);
  }

  /** An entry that changes no key, as a change of the users does: it raises no revision. */
  writeNothing(id: string): void {
    const { ghost } = this;
    ghost.seq += 1;
    const request = { clientId: new Uint8Array(16), seq: ghost.seq, answeredBelow: 1 };
    const write = writeAt(this.process(id).disk, {
      token: ghost.writeOf(ghost.seq),
      asked: { $case: 'delete', value: { key: Buffer.from('absent'), request } },
      request,
      deadline: Number.POSITIVE_INFINITY,
    });
    this.give(id, { type: 'WritesReceived', writes: [write], now: this.now, wall: 1 });
  }

  range(id: string): void {
    this.#read(id, {});
  }

  give(id: string, input: ChainInput): void {
    if (this.process(id).alive) this.#owned(id).take(input, this);
  }

  /** Delivers every message that isn't held, shows new views, and lets time pass. */
  settle(): void {
    for (let steps = 0; this.#showView() || this.#deliver() || this.#feel(); steps += 1) {
      if (steps > 10_000) throw new Error('messages without end');
    }
  }

  #showView(): boolean {
    const { view } = this.membership;
    for (const [id, { state, alive }] of this.processes) {
      if (!alive || state.removed || (state.seen?.epoch ?? 0) >= view.epoch) continue;
      if (this.held.has(`view ${id}`)) continue;
      this.give(id, { type: 'ViewPersisted', view, now: this.now });
      return true;
    }
    return false;
  }

  #deliver(): boolean {
    const index = this.packets.findIndex((packet) => !this.held.has(channelOf(packet)));
    const [packet] = index < 0 ? [] : this.packets.splice(index, 1);
    if (packet === undefined) return false;
    const { to: id, incarnation, input } = packet;
    if (this.isHeard({ id, incarnation })) this.give(id, input(this.#owned(id), this.now));
    return true;
  }

  /** Each process ticks once at each moment. */
  #feel(): boolean {
    for (const [id, { state, alive }] of this.processes) {
      if (!alive || state.removed || state.lastTick?.now === this.now) continue;
      this.give(id, { type: 'Ticked', now: this.now, wall: this.now });
      return true;
    }
    return false;
  }

  // The surroundings of the nodes.

  syncs({ state }: PureNode): boolean {
    return !this.held.has(`disk ${state.self.id}`);
  }

  decided(node: PureNode, events: readonly ChainEvent[]): void {
    for (const event of events) {
      if (event.type === 'Committed') this.ghost.commits(node, event.through, this.now);
    }
  }

  answered(node: PureNode, answer: Answer): void {
    this.ghost.answered(node, answer);
  }

  send(packet: Packet): void {
    if (unsent.has(packet.text) || !this.processes.has(packet.to)) return;
    // A late grant only makes a read lease shorter: so promises on a held channel are lost.
    if (promises.has(packet.text) && this.held.has(channelOf(packet))) return;
    const mayBeLost = packet.text === 'committed' && !this.#noticesOvertake;
    if (mayBeLost && [...this.held].some((channel) => channel.startsWith('ack'))) return;
    this.packets.push(packet);
  }
}

/** Only the coordinators send views here, and `keepWaiting` decides nothing. */
const unsent = new Set(['view', 'viewRequest', 'keepWaiting']);
const promises = new Set(['promiseRequest', 'promiseGrant']);
const toFollower = new Set(['reconcile', 'blocks', 'header', 'closed']);
const toPredecessor = new Set(['hello', 'ack']);

/** E.g. "data a>b": packets arrive in order within one channel. */
export function channelOf({ from, to, text }: Packet): string {
  if (from === to) return `self ${from}`;
  if (promises.has(text)) return from < to ? `promise ${from}-${to}` : `promise ${to}-${from}`;
  if (toFollower.has(text)) return `data ${from}>${to}`;
  return `${toPredecessor.has(text) ? 'ack' : text} ${from}>${to}`;
}
