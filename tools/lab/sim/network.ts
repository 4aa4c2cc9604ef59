import { addressOf } from '../../../src/base/address.js';
import { KeychainError } from '../../../src/base/errors.js';
import { ChainService } from '../../../src/gen/keychaindb/v1/chain.js';
import { CoordinatorService } from '../../../src/gen/keychaindb/v1/coordinator.js';
import { RaftService } from '../../../src/gen/keychaindb/v1/raft.js';
import type { Resolve } from '../../../src/rpc/address-book.js';
import type { OpenStream } from '../../../src/rpc/handshake.js';
import {
  type Channel,
  type ChannelHandler,
  channelQueueMax,
  connectMs,
  type Dialer,
} from '../../../src/rpc/streams/channel.js';
import type { ProbeAnswer, Prober } from '../../../src/rpc/streams/probe.js';
import type { SeededRandom } from '../base/seeded-random.js';
import { LinkFaults, retransmissionMs } from './link-faults.js';
import { Names } from './names.js';
import type { SimProcess } from './process.js';
import type { Schedule } from './schedule.js';

type Headers = Readonly<Record<string, string>>;

/** Refuses the stream if it throws KeychainError. @param from the name of the process that dials */
type SimAcceptor<Out, In> = (
  channel: Channel<Out>,
  headers: Headers,
  from: string,
) => ChannelHandler<In>;

export interface SimDialer<Out, In> extends Dialer<Out, In> {
  /** `wasConnected`: messages may have left. */
  dial(
    address: string,
    handler: ChannelHandler<In>,
  ): Channel<Out> & { readonly wasConnected: boolean };
}

/** How a process of the cluster dials. A client knows the right addresses, and takes any answer. */
export interface Dialing {
  readonly resolve: Resolve;
  /** The handshake of a stream: does the dialer hang up? */
  refuses?(answer: Headers, address: string, ip: string, stream: OpenStream): boolean;
  refused?(error: KeychainError, address: string): void;
}

interface Listener {
  readonly process: SimProcess;
  /** What it says in a handshake. */
  headers(): Headers;
  // The network carries any message; the types meet again at the acceptor.
  readonly accept: SimAcceptor<never, never>;
}

/** Milliseconds that one message occupies the sender's transport. */
const transportMs = 0.05;

/** Milliseconds after which a kernel gives up a stream that carries nothing, and tells both ends. */
const silentMs = 15_000;

/** Services that tolerate reordered and repeated messages: a stream that is dialed anew may bring them too. */
const unordered = new Set<string>([
  ChainService.peer.path,
  RaftService.messages.path,
  CoordinatorService.heartbeat.path,
]);

/** Number of messages that each kind of weather hit. */
export interface NetworkCounters {
  broken: number;
  clogged: number;
  duplicated: number;
  lost: number;
  reordered: number;
}

/**
 * Streams between simulated processes. Messages of one stream arrive in order or the stream breaks, as with TCP; there
 * is no order between streams. Cut links lose messages and break after a while; clogged links hold messages and deliver
 * them later. Messages that need no order are also lost, doubled and overtaken.
 */
export class Network {
  readonly #schedule: Schedule;
  readonly #random: SeededRandom;
  readonly #listeners = new Map<string, Listener>();
  /** Directed: "from>to" by place, which outlives a process. */
  readonly #cut = new Set<string>();
  readonly #streams = new Set<Stream>();
  /** Places without power. */
  readonly #dark = new Set<string>();
  /** Places that refused a probe. */
  readonly refused = new Set<string>();
  /** Places that lose a tenth of their packets: TCP sends them again, and later messages wait. */
  readonly lossy = new Set<string>();
  /** Places that can dial the others, but whose own address leads nowhere, as behind a stale name. */
  readonly undiallable = new Set<string>();
  readonly linkFaults = new LinkFaults();
  readonly names: Names;
  /** The chance that a stream breaks at a message. */
  breakChance = 0;
  /** The most milliseconds that are added to a message. */
  slowMs = 0;
  /** Milliseconds that are added to each message between two places. */
  distanceMs = 0;
  /** Chances for each message that needs no order. */
  lossChance = 0;
  duplicateChance = 0;
  reorderChance = 0;
  readonly counters: NetworkCounters = {
    broken: 0,
    clogged: 0,
    duplicated: 0,
    lost: 0,
    reordered: 0,
  };
  /** Directed: deliveries held back while the link is clogged, in order of sending. */
  readonly #clogged = new Map<string, (() => void)[]>();

  constructor(schedule: Schedule, random: SeededRandom) {
    this.#schedule = schedule;
    this.#random = random;
    this.names = new Names(schedule);
  }

  listen<Out, In>(
    process: SimProcess,
    address: string,
    service: string,
    accept: SimAcceptor<Out, In>,
    headers: () => Headers = () => ({}),
  ): void {
    this.#listeners.set(`${address}/${service}`, {
      process,
      headers,
      accept: accept as unknown as SimAcceptor<never, never>,
    });
  }

  /** The address refuses from now on. Its open streams go on. */
  unlisten(address: string): void {
    for (const at of this.#listeners.keys())
      if (at.startsWith(`${address}/`)) this.#listeners.delete(at);
  }

  dialer<Out, In>(
    process: SimProcess,
    service: string,
    headers: Headers = {},
    dialing?: Dialing,
  ): SimDialer<Out, In> {
    return {
      dial: (address, handler) => {
        const stream = new Stream(this, this.#schedule, process, address, service);
        this.#streams.add(stream);
        return stream.open(handler as unknown as ChannelHandler<never>, headers, dialing);
      },
    };
  }

  /** A kernel accepts for a process that is paused, and refuses for one that is gone; over a cut the probe stays unanswered. */
  prober(process: SimProcess, resolve?: Resolve): Prober {
    return {
      probe: (address, timeoutMs) =>
        new Promise((give) => {
          const answerIn = (milliseconds: number, answer: ProbeAnswer): (() => void) =>
            this.#schedule.after(milliseconds, () => process.run(() => give(answer)));
          const cancel = answerIn(timeoutMs, 'silent');
          const ask = (reached: string | undefined): void => {
            const answer = reached === undefined ? 'silent' : this.#kernelAt(process.name, reached);
            if (answer === 'silent') return;
            cancel();
            answerIn(this.delay(), answer);
          };
          this.route(address, resolve, (to) =>
            this.#schedule.after(this.delay(), () => ask(to?.reached)),
          );
        }),
    };
  }

  /** Looks the name up, and tries its IP addresses in order. `reached`: the address, by name, at which the connection ends. */
  route(
    address: string,
    resolve: Resolve | undefined,
    then: (to: { readonly ip: string; readonly reached: string } | undefined) => void,
  ): void {
    const { host, port } = addressOf(address);
    const choose = (ips: readonly string[]): void => {
      const routes = ips.flatMap((ip) => {
        const name = this.names.nameAt(ip);
        return name === undefined ? [] : { ip, reached: `${name}:${port}` };
      });
      then(routes.find(({ reached }) => routes.length === 1 || this.#listensAt(reached)));
    };
    if (resolve === undefined) choose([this.names.ipOf(host)]);
    else resolve(host).then(choose, () => then(undefined));
  }

  #listensAt(address: string): boolean {
    return [...this.#listeners].some(
      ([at, listener]) => at.startsWith(`${address}/`) && !listener.process.isDead,
    );
  }

  #kernelAt(from: string, address: string): ProbeAnswer {
    const place = address.slice(0, address.lastIndexOf(':'));
    if (!this.isOpen(from, place) || this.#dark.has(place) || this.undiallable.has(place))
      return 'silent';
    const isThere = this.#listensAt(address);
    if (!isThere) this.refused.add(place);
    return isThere ? 'accepted' : 'refused';
  }

  /** Does the link work, in both directions? */
  isOpen(a: string, b: string): boolean {
    const isOpen = (from: string, to: string): boolean =>
      !this.isCut(from, to) && !this.#clogged.has(`${from}>${to}`);
    return isOpen(a, b) && isOpen(b, a) && this.handshakeMs(a, b) < retransmissionMs;
  }

  /** The milliseconds that link faults add to a new connection. */
  handshakeMs(from: string, to: string): number {
    const { now } = this.#schedule;
    const thereMs = this.linkFaults.delayMs(from, to, now);
    return thereMs + this.linkFaults.delayMs(to, from, now + thereMs);
  }

  listenerAt(at: string): Listener | undefined {
    return this.#listeners.get(at);
  }

  delay(): number {
    const base = this.#random.between(0.05, 0.6);
    const slow = this.slowMs > 0 ? this.#random.between(0, this.slowMs) : 0;
    return base + slow + (this.#random.chance(0.01) ? this.#random.between(0, 20) : 0);
  }

  /** Milliseconds that a message between two places waits for retransmissions. */
  retransmissionMs(from: string, to: string): number {
    const isLossy = this.lossy.has(from) || this.lossy.has(to);
    return isLossy && this.#random.chance(0.1) ? retransmissionMs : 0;
  }

  breaks(): boolean {
    return this.breakChance > 0 && this.#random.chance(this.breakChance);
  }

  isSilent(): boolean {
    return this.#random.chance(0.5);
  }

  breakDelay(): number {
    return this.#random.between(1, 400);
  }

  isCut(from: string, to: string): boolean {
    return this.#cut.has(`${from}>${to}`);
  }

  /** Does a fault hold up or lose the messages on a link of this place? */
  isImpaired(id: string): boolean {
    const links = [...this.#cut, ...this.#clogged.keys()];
    return (
      links.some((link) => link.split('>').includes(id)) ||
      this.linkFaults.isAny(this.#schedule.now) ||
      this.names.isImpaired
    );
  }

  cut(from: string, to: string): void {
    this.#cut.add(`${from}>${to}`);
  }

  heal(from: string, to: string): void {
    this.#cut.delete(`${from}>${to}`);
  }

  clog(from: string, to: string): void {
    const link = `${from}>${to}`;
    if (!this.#clogged.has(link)) this.#clogged.set(link, []);
  }

  /** Delivers the held messages, those of each stream in their order. */
  unclog(from: string, to: string): void {
    const held = this.#clogged.get(`${from}>${to}`) ?? [];
    this.#clogged.delete(`${from}>${to}`);
    for (const carry of held) carry();
  }

  /** True: the link is clogged, and `carry` runs once it is free. */
  holds(from: string, to: string, carry: () => void): boolean {
    const held = this.#clogged.get(`${from}>${to}`);
    if (held === undefined) return false;
    held.push(carry);
    this.counters.clogged += 1;
    return true;
  }

  healAll(): void {
    this.#cut.clear();
    this.lossy.clear();
    this.linkFaults.clear();
    this.names.heal();
    for (const link of [...this.#clogged.keys()]) {
      const [from = '', to = ''] = link.split('>');
      this.unclog(from, to);
    }
    this.calm();
  }

  /** No more weather. */
  calm(): void {
    this.breakChance = 0;
    this.slowMs = 0;
    this.lossChance = 0;
    this.duplicateChance = 0;
    this.reorderChance = 0;
  }

  /** How often a message that needs no order arrives, and whether it may overtake others. */
  fate(): { readonly copies: number; readonly overtakes: boolean } {
    const { counters } = this;
    if (this.lossChance > 0 && this.#random.chance(this.lossChance)) {
      counters.lost += 1;
      return { copies: 0, overtakes: false };
    }
    const copies = this.duplicateChance > 0 && this.#random.chance(this.duplicateChance) ? 2 : 1;
    const overtakes = this.reorderChance > 0 && this.#random.chance(this.reorderChance);
    if (copies > 1) counters.duplicated += 1;
    if (overtakes) counters.reordered += 1;
    return { copies, overtakes };
  }

  /**
   * A process is gone. Its kernel ends its streams at once and refuses its port from then on. Without power there is no
   * kernel, and the other ends notice after a while.
   */
  dropProcess(process: SimProcess, hasPower = true): void {
    for (const stream of [...this.#streams]) stream.lost(process, hasPower);
    for (const [at, listener] of [...this.#listeners]) {
      if (listener.process === process) this.#listeners.delete(at);
    }
    if (!hasPower) this.#dark.add(process.name);
  }

  /** A machine has power again. */
  lit(place: string): void {
    this.#dark.delete(place);
  }

  /** Every open stream, to help a person find one that hangs. */
  describe(): readonly string[] {
    return [...this.#streams].map((stream) => stream.describe());
  }

  /** Silences one stream without telling its ends. Returns its description; undefined if no stream is open. */
  silenceOne(): string | undefined {
    const open = [...this.#streams].filter((stream) => stream.isConnected);
    if (open.length === 0) return undefined;
    const stream = this.#random.pick(open);
    stream.silence(this.#random.pick(['up', 'down', 'both']));
    return stream.describe();
  }

  forget(stream: Stream): void {
    this.#streams.delete(stream);
  }
}

/** Milliseconds between two parts of a message on a thin link. */
const partMs = 200;

/** Both ends of one stream. */
class Stream {
  readonly #network: Network;
  readonly #schedule: Schedule;
  readonly #address: string;
  readonly #service: string;
  readonly #isOrdered: boolean;
  readonly #dialer: End;
  readonly #server: End;
  #isBroken = false;
  /** Ends that lose their messages without a sign. */
  readonly #silenced = new Set<End>();

  constructor(
    network: Network,
    schedule: Schedule,
    process: SimProcess,
    address: string,
    service: string,
  ) {
    this.#network = network;
    this.#schedule = schedule;
    this.#address = address;
    this.#service = service;
    this.#isOrdered = !unordered.has(service);
    this.#dialer = new End(this, schedule, process);
    this.#server = new End(this, schedule, undefined);
  }

  open(handler: ChannelHandler<never>, headers: Headers, dialing: Dialing | undefined): End {
    this.#dialer.handler = handler;
    const cancel = this.#schedule.after(connectMs, () => this.break(0));
    this.#network.route(this.#address, dialing?.resolve, (to) => {
      const at = `${to?.reached}/${this.#service}`;
      const answerer = this.#network.listenerAt(at)?.process.name ?? '';
      const lateMs = this.#network.handshakeMs(this.#dialer.process?.name ?? '', answerer);
      const refuses = (answer: Headers): boolean =>
        dialing?.refuses?.(answer, this.#address, to?.ip ?? '', this.#dialer) === true;
      // An address that no machine has may be silent, or a router says that it is unreachable.
      if (to === undefined && this.#network.isSilent()) return;
      this.#schedule.after(this.#network.delay() + lateMs, () => {
        cancel();
        this.#connect(this.#network.listenerAt(at), headers, refuses, dialing);
      });
    });
    return this.#dialer;
  }

  #connect(
    listener: Listener | undefined,
    headers: Headers,
    refuses: (answer: Headers) => boolean,
    dialing: Dialing | undefined,
  ): void {
    const from = this.#dialer.process?.name ?? '';
    const isReachable =
      listener !== undefined &&
      !listener.process.isDead &&
      !this.#network.undiallable.has(listener.process.name) &&
      !this.#network.isCut(from, listener.process.name) &&
      !this.#network.isCut(listener.process.name, from);
    if (!isReachable || this.#isBroken) {
      this.break(this.#network.breakDelay());
      return;
    }
    // From here on the stream ends with the process, even with a paused one that never answers.
    this.#server.process = listener.process;
    listener.process.run(() => {
      if (this.#isBroken) return;
      if (refuses(listener.headers())) {
        this.break(this.#network.delay());
        return;
      }
      try {
        this.#server.handler = listener.accept(this.#server as never, headers, from);
      } catch (error) {
        if (!(error instanceof KeychainError)) throw error;
        dialing?.refused?.(error, this.#address);
        this.break(this.#network.delay());
        return;
      }
      this.#server.connected();
      this.#dialer.connected();
    });
  }

  get isConnected(): boolean {
    return this.#server.handler !== undefined && !this.#isBroken;
  }

  /** As when a firewall forgets a connection. */
  silence(direction: 'up' | 'down' | 'both'): void {
    if (direction !== 'down') this.#silenced.add(this.#dialer);
    if (direction !== 'up') this.#silenced.add(this.#server);
    this.#schedule.after(silentMs, () => this.break(0));
  }

  /** Carries a message to the other end. */
  carry(from: End, message: unknown): void {
    if (this.#silenced.has(from)) return;
    const to = from === this.#dialer ? this.#server : this.#dialer;
    const [sender, receiver] = [from.process?.name ?? '', to.process?.name ?? ''];
    if (this.#network.isCut(sender, receiver) || this.#network.breaks()) {
      this.#network.counters.broken += 1;
      this.break(this.#network.breakDelay());
      return;
    }
    const distanceMs = sender === receiver ? 0 : this.#network.distanceMs;
    const { now } = this.#schedule;
    const faultMs = this.#network.linkFaults.delayMs(
      sender,
      receiver,
      now,
      message,
      to.lastArrival - now,
    );
    const deliver = (): void =>
      this.#deliver(
        to,
        message,
        faultMs + distanceMs + this.#network.retransmissionMs(sender, receiver),
      );
    if (this.#network.holds(sender, receiver, deliver)) return;
    if (to === this.#dialer && this.#network.linkFaults.isThin(sender, receiver, now))
      this.#trickle(to, now + faultMs);
    deliver();
  }

  /** Parts of a message arrive until it is whole. */
  #trickle(to: End, until: number): void {
    const from = Math.max(to.lastArrival, this.#schedule.now);
    for (let at = from + partMs; at < until; at += partMs)
      this.#schedule.at(at, () => to.process?.run(() => to.isClosed || to.handler?.arriving?.()));
  }

  #deliver(to: End, message: unknown, lateMs: number): void {
    if (this.#isBroken) return;
    const arrive = (at: number): void => {
      this.#schedule.at(at, () => {
        to.process?.run(() => to.arrived(message));
      });
    };
    const { copies, overtakes } = this.#isOrdered
      ? { copies: 1, overtakes: false }
      : this.#network.fate();
    for (let copy = 0; copy < copies; copy += 1) {
      const soonest = this.#schedule.now + this.#network.delay() + lateMs;
      if (overtakes || copy > 0) {
        arrive(soonest + this.#network.breakDelay() / 4);
        continue;
      }
      to.lastArrival = Math.max(to.lastArrival, soonest);
      arrive(to.lastArrival);
    }
  }

  /** Nothing arrives any more; the ends notice after a while. */
  break(after: number): void {
    if (this.#isBroken) return;
    this.#isBroken = true;
    this.#network.forget(this);
    for (const end of [this.#dialer, this.#server]) {
      this.#schedule.after(after, () => end.process?.run(() => end.ended('broken')));
    }
  }

  /** One end closed the stream: messages on their way to the other end still arrive. */
  closedBy(end: End): void {
    if (this.#isBroken || this.#silenced.has(end)) return;
    const other = end === this.#dialer ? this.#server : this.#dialer;
    const at = Math.max(other.lastArrival, this.#schedule.now + this.#network.delay());
    this.#schedule.at(at, () => {
      this.#isBroken = true;
      this.#network.forget(this);
      other.process?.run(() => other.ended('closed by the peer'));
    });
  }

  lost(process: SimProcess, hasPower: boolean): void {
    if (this.#dialer.process !== process && this.#server.process !== process) return;
    const ends = [this.#dialer.process?.name ?? '', this.#server.process?.name ?? ''] as const;
    const isSeen = hasPower && this.#network.isOpen(...ends);
    this.break(isSeen ? this.#network.delay() : this.#network.breakDelay());
  }

  describe(): string {
    const end = (e: End): string =>
      `${e.process?.name ?? '?'}${e.process?.isDead === true ? ' dead' : ''} queued ${e.queued}${e.isClosed ? ' closed' : ''}`;
    return `${this.#address}/${this.#service}: ${end(this.#dialer)} > ${end(this.#server)}`;
  }

  get isBroken(): boolean {
    return this.#isBroken;
  }
}

class End implements Channel<unknown> {
  readonly #stream: Stream;
  readonly #schedule: Schedule;
  process: SimProcess | undefined;
  handler: ChannelHandler<never> | undefined;
  lastArrival = 0;
  #isConnected = false;
  readonly #waiting: unknown[] = [];
  #isSending = false;
  #isClosed = false;
  #drained: (() => void)[] = [];

  constructor(stream: Stream, schedule: Schedule, process: SimProcess | undefined) {
    this.#stream = stream;
    this.#schedule = schedule;
    this.process = process;
  }

  get queued(): number {
    return this.#waiting.length + (this.#isSending ? 1 : 0);
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get wasConnected(): boolean {
    return this.#isConnected;
  }

  connected(): void {
    this.#isConnected = true;
    this.#pump();
  }

  send(message: unknown): boolean {
    if (this.#isClosed || this.#waiting.length >= channelQueueMax) return false;
    this.#waiting.push(message);
    this.#pump();
    return true;
  }

  drained(): Promise<void> {
    if (this.queued === 0 || this.#isClosed) return Promise.resolve();
    return new Promise((resolve) => this.#drained.push(resolve));
  }

  close(reason: string): void {
    if (this.#isClosed) return;
    for (const message of this.#waiting.splice(0)) {
      if (this.#isConnected) this.#stream.carry(this, message);
    }
    this.#stream.closedBy(this);
    this.ended(reason);
  }

  arrived(message: unknown): void {
    if (!this.#isClosed) this.handler?.message(message as never);
  }

  ended(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#waiting.length = 0;
    this.#wake();
    queueMicrotask(() => this.process?.run(() => this.handler?.closed(reason)));
  }

  #pump(): void {
    if (!this.#isConnected || this.#isSending || this.#isClosed) return;
    if (this.#waiting.length === 0) return;
    this.#isSending = true;
    const message = this.#waiting.shift();
    if (!this.#stream.isBroken) this.#stream.carry(this, message);
    this.#schedule.after(transportMs, () =>
      this.process?.run(() => {
        this.#isSending = false;
        if (this.#waiting.length === 0) this.#wake();
        this.#pump();
      }),
    );
  }

  #wake(): void {
    for (const resolve of this.#drained.splice(0)) resolve();
  }
}
