import { promiseMs } from '../../src/base/timing.js';
import type { LogBounds } from '../../src/chain/ledger/log-range.js';
import { comparePaceDefault } from '../../src/chain/protocol/divergence/comparison.js';
import type { ChainEvent } from '../../src/chain/protocol/events.js';
import type { ChainInput } from '../../src/chain/protocol/inputs.js';
import { logBoundsDefault } from '../../src/chain/protocol/limits.js';
import type { ReadRequest, WriteRequest } from '../../src/chain/protocol/messages.js';
import { startState } from '../../src/chain/protocol/start.js';
import type { View } from '../../src/gen/keychaindb/v1/coordinator.js';
import type { LeaseStatus } from '../../src/gen/keychaindb/v1/kv.js';
import type { RequestId } from '../../src/gen/keychaindb/v1/log.js';
import type { Claim } from '../../src/model/auth/claim.js';
import { type Needs, toKey } from '../../src/model/auth/need.js';
import type { Ticket } from '../../src/model/auth/token.js';
import { needsOf } from '../../src/model/operations/lookup.js';
import type { AskedWrite } from '../../src/model/operations/operation.js';
import { checkNode } from '../../tools/lab/chain/invariants.js';
import {
  type Answer,
  identityOf,
  type Packet,
  PureNode,
  type ReadAnswer,
  type Surroundings,
  type WriteAnswer,
} from '../../tools/lab/chain/pure-node.js';
import { writeAt } from '../../tools/lab/chain/requests.js';

export type { Packet };

export const timing = { heartbeatMs: 50, detectionMs: 250, readLeaseMs: 400, drift: 0.01 };
export const promise = promiseMs(timing.readLeaseMs, timing.drift);

/** An acknowledgment on a link, or the tail's commit notice (R15). */
export function tellsCommit({ text }: Pick<Packet, 'text'>): boolean {
  return text === 'ack' || text === 'committed';
}

/** Milliseconds that a client waits for an answer. */
const timeoutMs = 5_000;

/** Nodes with disks that sync at once, and messages that arrive in order unless a test holds or drops them. */
export class PureCluster implements Surroundings {
  now = 1_000;
  /** The wall clocks are this much ahead of the monotonic ones. */
  wallAheadMs = 0;
  readonly nodes = new Map<string, PureNode>();
  readonly reads = new Map<number, ReadAnswer>();
  readonly writes = new Map<number, WriteAnswer>();
  /** The revisions of the states that nodes have shown. */
  readonly states = new Map<number, number>();
  /** The leases that heads have shown. */
  readonly leases = new Map<number, readonly LeaseStatus[]>();
  readonly held: Packet[] = [];
  /** Packets for which this is true are kept in `held`. */
  hold: (packet: Packet) => boolean = () => false;
  /** Nodes send empty messages on idle links. */
  beats = true;
  /** The user of all requests from here on; undefined: none has logged in. */
  ticket: Ticket | undefined;
  /** Nodes with a disk that doesn't sync until `sync` is called. */
  readonly slowDisks = new Set<string>();
  /** The pace of comparisons at nodes that are started from here on. */
  pace = comparePaceDefault;
  /** How much history those nodes keep. */
  bounds: LogBounds = logBoundsDefault;
  readonly #together = new Map<number, readonly number[]>();
  #packets: Packet[] = [];
  #token = 1;
  #seq = 1;
  #beatAt = 0;

  get wall(): number {
    return Math.floor(this.now) + this.wallAheadMs;
  }

  /** Starts a node that has never promised anything, so that it need not wait (R5). */
  start(id: string, incarnation = 1): PureNode {
    const identity = identityOf(id, incarnation);
    const { pace, bounds } = this;
    const state = startState(identity, 1, timing, this.now - promise, {}, { pace, bounds });
    const node = new PureNode(state);
    this.nodes.set(id, node);
    return node;
  }

  /** Starts the next incarnation of a node on its disk. */
  restart(id: string): PureNode {
    const node = this.node(id).restarted(this.now);
    this.nodes.set(id, node);
    return node;
  }

  node(id: string): PureNode {
    const node = this.nodes.get(id);
    if (node === undefined) throw new Error(`no node ${id}`);
    return node;
  }

  show(shown: View, ...ids: string[]): void {
    for (const id of ids) this.give(id, { type: 'ViewPersisted', view: shown, now: this.now });
    this.run();
  }

  /** A chain that serves: every member active, leased, the tail with authority. */
  serve(shown: View): void {
    for (const m of shown.members) if (!this.nodes.has(m.id)) this.start(m.id, m.incarnation);
    this.show(shown, ...shown.members.map((m) => m.id));
    this.pass(timing.heartbeatMs * 2);
  }

  give(id: string, input: ChainInput): void {
    this.node(id).take(input, this);
  }

  /** The disk of a node syncs everything that it was given. */
  sync(id: string): void {
    this.node(id).sync(this);
  }

  run(): void {
    for (let steps = 0; this.#packets.length > 0; steps += 1) {
      if (steps > 100_000) throw new Error('messages without end');
      const packet = this.#packets.shift();
      if (packet === undefined) return;
      if (this.hold(packet)) this.held.push(packet);
      else this.arrive(packet);
    }
  }

  /** These packets arrive now. The messages that they cause wait for `run`. */
  arrive(...packets: readonly Packet[]): void {
    for (const { to, input } of packets) {
      const node = this.nodes.get(to);
      if (node?.alive === true) node.take(input(node, this.now), this);
    }
  }

  /** Delivers what was held. */
  release(): void {
    this.hold = () => false;
    this.#packets.push(...this.held.splice(0));
    this.run();
  }

  /** Time passes, with ticks. */
  pass(milliseconds: number): void {
    const until = this.now + milliseconds;
    while (this.now < until) {
      this.now += Math.min(10, until - this.now);
      for (const id of this.nodes.keys()) {
        this.give(id, { type: 'Ticked', now: this.now, wall: this.wall });
      }
      if (this.beats && this.now >= this.#beatAt) this.#beat();
      this.run();
    }
  }

  /** Empty messages on every link that is open, both ways; a link that is held loses them too. */
  #beat(): void {
    this.#beatAt = this.now + timing.heartbeatMs;
    for (const { alive, state } of this.nodes.values()) {
      const { up, self } = state;
      const predecessor = up === undefined ? undefined : this.nodes.get(up.to.id);
      if (up === undefined || !alive || predecessor?.alive !== true) continue;
      const { dial } = up;
      const [above, below] = [predecessor.state.self, self];
      const down = { from: above.id, to: below.id, incarnation: below.incarnation, text: 'header' };
      this.send({ ...down, input: (_, now) => ({ type: 'UpLinkBeat', dial, now }) });
      const back = { from: below.id, to: above.id, incarnation: above.incarnation, text: 'ack' };
      this.send({
        ...back,
        input: (node, now) => ({ type: 'DownLinkBeat', link: node.linkFrom(self), now }),
      });
    }
  }

  /** The node has a base of its committed entries, so the log may be dropped through them. */
  base(id: string): void {
    const { ledger } = this.node(id).state;
    const { watermark, bytes, stagedBytes, committedRevision } = ledger;
    // As after a compaction, but without its entry, so that indexes stay easy to count.
    ledger.historyFrom = committedRevision;
    const base = { id: watermark, bytes: bytes - stagedBytes, revision: committedRevision };
    this.give(id, { type: 'BaseWritten', base, now: this.now });
  }

  crash(id: string): void {
    this.node(id).alive = false;
  }

  put(id: string, key: string, value: string, request?: RequestId): number {
    const entry = { key: encoded(key), value: encoded(value), request: undefined };
    return this.write(id, { $case: 'put', value: entry }, request);
  }

  write(id: string, asked: AskedWrite, request = this.request()): number {
    const write = this.#writeAt(id, asked, request);
    this.give(id, { type: 'WritesReceived', writes: [write], now: this.now, wall: this.wall });
    this.run();
    return write.token;
  }

  /** Writes that share a block. */
  writeTogether(id: string, ...all: readonly AskedWrite[]): readonly number[] {
    const writes = all.map((asked) => this.#writeAt(id, asked, this.request()));
    this.give(id, { type: 'WritesReceived', writes, now: this.now, wall: this.wall });
    this.run();
    return writes.map(({ token }) => token);
  }

  #writeAt(id: string, asked: AskedWrite, request: RequestId): WriteRequest {
    const waiting = { token: this.#token++, request, deadline: this.now + timeoutMs };
    const claim = this.#claim(needsOf(asked));
    return { ...writeAt(this.node(id).disk, { ...waiting, asked }), claim };
  }

  #claim(needs: Needs): Claim {
    return { needs, ticket: this.ticket };
  }

  request(): RequestId {
    return { clientId: new Uint8Array(16), seq: this.#seq++, answeredBelow: 1 };
  }

  /** Reads keys at the same moment; the token stands for all of these reads. */
  get(id: string, ...names: readonly string[]): number {
    const reads = names.map((key) => this.#readOf({ key }));
    const tokens = reads.map(({ token }) => token);
    this.#together.set(tokens[0] ?? 0, tokens);
    return this.#read(id, reads);
  }

  /** Reads a key, and asks for the newest revision of the data, too (R21). */
  newest(id: string, key: string): number {
    return this.#read(id, [this.#readOf({ key, withRevision: true })]);
  }

  /** Reads a key of the committed state of this node, however old. */
  getLocally(id: string, key: string): number {
    const read = this.#readOf({ key, isLocal: true });
    this.give(id, { type: 'ReadsReceived', reads: [read], now: this.now });
    return read.token;
  }

  /** Asks for a whole state; 0: the newest one. */
  ask(id: string, revision = 0, isLocal = false): number {
    return this.#read(id, [this.#readOf({ revision, isLocal })]);
  }

  #readOf(asked: Partial<ReadRequest>): ReadRequest {
    const all = { to: 'read', keys: { from: new Uint8Array(0), to: undefined } } as const;
    const claim = this.#claim([asked.key === undefined ? all : toKey('read', encoded(asked.key))]);
    return { token: this.#token++, deadline: this.now + timeoutMs, revision: 0, claim, ...asked };
  }

  #read(id: string, reads: readonly ReadRequest[]): number {
    const input = { type: 'ReadsReceived', reads, now: this.now } as const;
    if (reads[0]?.isLocal) this.give(id, input);
    else this.node(id).read(input, this);
    this.run();
    return reads[0]?.token ?? 0;
  }

  /** Asks for a lease, or for all; with `renews` it is a keepalive. */
  askLease(node: string, id: string | undefined, renews = false): number {
    const token = this.#token++;
    const read = { type: 'leases', id, renews, withKeys: false, answer: noAnswer } as const;
    const claim = this.#claim([]);
    const asked = [{ token, read, claim, deadline: this.now + timeoutMs }];
    this.give(node, { type: 'LeasesAsked', asked, now: this.now });
    this.run();
    return token;
  }

  /** 'lasts' if the head showed it, or as `readOf`. */
  leaseOf(token: number): string {
    return this.leases.has(token) ? 'lasts' : this.readOf(token);
  }

  /** The revision of the state that was shown, the reason of a refusal, or 'waits'. */
  stateOf(token: number): number | string {
    const refused = this.reads.get(token);
    return this.states.get(token) ?? (refused?.type === 'refused' ? refused.reason : 'waits');
  }

  /** The result of a read: the values, each 'absent' if there is none, the reason of its refusal, or 'waits'. */
  readOf(token: number): string {
    const values: string[] = [];
    for (const each of this.#together.get(token) ?? [token]) {
      const answer = this.reads.get(each);
      if (answer === undefined) return 'waits';
      if (answer.type === 'refused') return answer.reason;
      values.push(answer.found ? new TextDecoder().decode(answer.found.value) : 'absent');
    }
    return values.join(' ');
  }

  writeOf(token: number): string {
    const answer = this.writes.get(token);
    if (answer === undefined) return 'waits';
    if (answer.type === 'refused') return answer.reason;
    const { revision, refused } = answer.outcome;
    return refused === true ? 'refused' : `committed ${revision}`;
  }

  syncs({ state }: PureNode): boolean {
    return !this.slowDisks.has(state.self.id);
  }

  decided({ state }: PureNode, _events: readonly ChainEvent[]): void {
    checkNode(state);
  }

  answered(_: PureNode, effect: Answer): void {
    if (effect.type === 'refuse') this.reads.set(effect.token, effect.answer);
    if (effect.type === 'answerRead') this.reads.set(effect.token, effect.answer);
    else if (effect.type === 'showState') this.states.set(effect.token, effect.revision);
    else if (effect.type === 'showLeases') this.leases.set(effect.token, effect.leases);
    else this.writes.set(effect.token, effect.answer);
  }

  send(packet: Packet): void {
    this.#packets.push(packet);
  }
}

function noAnswer(): never {
  throw new Error('no shell asks for the answer');
}

function encoded(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}
