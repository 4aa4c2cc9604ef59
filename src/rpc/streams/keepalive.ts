import { AwakeClock } from '../../base/awake-clock.js';
import { type Cancel, type Clock, every } from '../../base/clock.js';
import type { KeychainError } from '../../base/errors.js';
import { Lateness } from '../../base/lateness.js';
import { catchUpDetections, patienceMs, patienceMsMax } from '../../base/timing.js';
import type { Acceptor, Channel, ChannelHandler, CloseReason, Dialer } from './channel.js';

/** A message without content: it shows that its direction of a stream still works. Every receiver ignores it. */
export interface Ping<Message> {
  /** Undefined: there is no need to send one, since this direction is never idle or carries answers. */
  readonly message: Message | undefined;
  /** This direction carries only answers: one to each message of the other direction. */
  readonly isAnswer?: boolean;
  isEmpty(message: Message): boolean;
}

/** The pings of one kind of stream: `up` comes from the process that dials. */
export interface Pings<Up, Down> {
  readonly up: Ping<Up>;
  readonly down: Ping<Down>;
}

export interface KeepaliveOptions {
  readonly clock: Clock;
  /** Milliseconds between two ticks at the streams. */
  readonly everyMs: number;
  /** Milliseconds without a message after which a stream is dead; several times `everyMs`. */
  readonly silenceMs: number;
  /** The same for this end alone, if closing a stream that is only late does harm. */
  readonly patientMs?: number;
}

/** An idle stream carries at least this many pings in `silenceMs`. */
export const beatsPerSilence = 3;
/** How late a tick may be, as a part of `everyMs`, before the delay counts as a pause of this process. */
const lateness = 0.1;
/** A peer gets at most this many times `silenceMs`, after its streams fell silent again and again. */
const factorMax = 8;
/** Milliseconds without a dead stream after which the timeout for a peer is halved. */
const calmMs = 5_000;
/** Stands for the address of processes that have dialed this one. */
const accepted = '';

/**
 * Notices streams that are open and dead: an open connection may carry nothing any more. Both ends send a ping on
 * an idle stream, and close a stream on which nothing arrives. The owner of the stream dials again.
 *
 * The accepting end begins. An end that has received a ping sends its own, and expects more. So a peer without pings
 * gets no message that it would misunderstand, and is not blamed for its silence.
 */
export class Keepalive {
  readonly #options: KeepaliveOptions;
  /** A clock that stops while this process is paused or late, so that this time does not count as silence of its peers. */
  readonly #awake: AwakeClock;
  readonly #tickMs: number;
  /** While this process is late, its peers on the same machine probably are, too (decision 21). */
  #lateness: Lateness;
  /** Runs while there are streams. */
  #stop: Cancel | undefined;
  readonly #streams = new Set<Watched>();
  #isClosed = false;
  /** Addresses of peers with streams that fell silent. */
  readonly #lost = new Map<string, { readonly at: number; readonly factor: number }>();

  constructor(options: KeepaliveOptions) {
    const { clock, everyMs } = options;
    this.#options = options;
    this.#tickMs = (1 + lateness) * everyMs;
    this.#awake = new AwakeClock(clock, this.#tickMs);
    this.#lateness = new Lateness(clock, everyMs);
  }

  dialer<Up, Down>(dialer: Dialer<Up, Down>, { up, down }: Pings<Up, Down>): Dialer<Up, Down> {
    return {
      dial: (address, handler) => {
        const stream = this.#watched(address, up, down);
        stream.handler = handler;
        stream.channel = dialer.dial(address, stream);
        this.#add(stream);
        return stream;
      },
    };
  }

  acceptor<Up, Down>(
    accept: Acceptor<Down, Up>,
    { up, down }: Pings<Up, Down>,
  ): Acceptor<Down, Up> {
    return (channel) => {
      const stream = this.#watched(accepted, down, up);
      stream.channel = channel;
      stream.handler = accept(stream);
      this.#add(stream);
      if (channel.isWithinProcess !== true) stream.speak();
      return {
        message: (message) => stream.message(message),
        closed: (reason) => stream.closed(reason),
      };
    };
  }

  #watched<Out, In>(address: string, own: Ping<Out>, theirs: Ping<In>): WatchedStream<Out, In> {
    return new WatchedStream({
      address,
      factor: this.#factorOf(address),
      beatMs: this.#options.silenceMs / beatsPerSilence,
      own,
      theirs,
      now: this.#awake.monotonic(),
    });
  }

  /** Stops watching. The streams stay as they are. */
  close(): void {
    this.#isClosed = true;
    this.#stop?.();
    this.#streams.clear();
  }

  #add<Out, In>(stream: WatchedStream<Out, In>): void {
    if (this.#isClosed || stream.channel?.isWithinProcess === true) return;
    this.#streams.add(stream);
    if (this.#stop !== undefined) return;
    const { clock, everyMs } = this.#options;
    this.#lateness = new Lateness(clock, everyMs);
    this.#stop = every(clock, everyMs, () => {
      this.#lateness.ticked();
      this.#tick();
    });
  }

  #tick(): void {
    const { clock, everyMs, silenceMs, patientMs = silenceMs } = this.#options;
    const now = this.#awake.monotonic();
    const sentAt = clock.monotonic();
    for (const stream of this.#streams) {
      if (stream.isClosed) {
        this.#streams.delete(stream);
        continue;
      }
      const silentMs = stream.tick(now, sentAt);
      // The last message may have come just after the previous tick.
      if (silentMs < stream.factorMin * patientMs - everyMs) continue;
      // If another stream died after this one was opened, this one gets no more time: both may have used one connection.
      const factor = Math.min(stream.factor, this.#factorOf(stream.address));
      if (silentMs < this.#timeoutMs(patientMs * factor) - everyMs) continue;
      this.#noteLost(stream.address, factor);
      stream.close(`open and dead: nothing has arrived for ${Math.round(silentMs)} ms`);
    }
    if (this.#streams.size > 0) return;
    this.#stop?.();
    this.#stop = undefined;
  }

  /** The limit for silence: longer while this process is late, and never more than 10 s of real time because of that. */
  #timeoutMs(silenceMs: number): number {
    const mostMs = patienceMsMax * this.#lateness.awakeShare(this.#tickMs);
    return patienceMs(silenceMs, this.#lateness.ms, mostMs);
  }

  #factorOf(address: string): number {
    const lost = this.#lost.get(address);
    if (lost === undefined) return 1;
    const calmFor = this.#options.clock.monotonic() - lost.at;
    return Math.max(1, lost.factor / 2 ** Math.floor(calmFor / calmMs));
  }

  /**
   * Doubles the timeout for a peer: if the peer is late on a starved machine, new streams again and again would be more
   * work for it.
   * @param had the factor that the lost stream was given
   */
  #noteLost(address: string, had: number): void {
    const factor = Math.max(this.#factorOf(address), Math.min(2 * had, factorMax));
    for (const old of [...this.#lost.keys()]) {
      if (this.#factorOf(old) === 1) this.#lost.delete(old);
    }
    this.#lost.set(address, { at: this.#options.clock.monotonic(), factor });
  }
}

type Watched = Pick<
  WatchedStream<never, never>,
  'address' | 'factor' | 'factorMin' | 'isClosed' | 'tick' | 'close'
>;

interface WatchedStreamOptions<Out, In> {
  readonly address: string;
  readonly factor: number;
  /** Milliseconds after which an idle stream carries a ping. */
  readonly beatMs: number;
  readonly own: Ping<Out>;
  readonly theirs: Ping<In>;
  /** On the clock that stops while this process is paused. */
  readonly now: number;
}

class WatchedStream<Out, In> implements Channel<Out>, ChannelHandler<In> {
  readonly address: string;
  /** The timeout for the peer when the stream was opened: a multiple of `silenceMs`. */
  readonly factor: number;
  readonly #beatMs: number;
  readonly #own: Ping<Out>;
  readonly #theirs: Ping<In>;
  channel: Channel<Out> | undefined;
  handler: ChannelHandler<In> | undefined;
  /** Time awake at the first tick after the last message that arrived. */
  #heardAt: number;
  /** Time at the first tick after the last message that was sent. Pauses count here: the peers expect a message all the same. */
  #sentAt = Number.NEGATIVE_INFINITY;
  /** Since the last tick. */
  #hasHeard = false;
  #hasSent = false;
  #isInMessage = false;
  /** The peer knows pings: it gets them, and its silence counts. */
  #isKnowing = false;
  #speaks = false;

  constructor(options: WatchedStreamOptions<Out, In>) {
    this.address = options.address;
    this.factor = options.factor;
    this.#beatMs = options.beatMs;
    this.#own = options.own;
    this.#theirs = options.theirs;
    this.#heardAt = options.now;
  }

  get isOfProxy(): boolean {
    return this.channel?.isOfProxy === true || this.channel?.isWithinProcess === true;
  }

  get clientAddress(): string | undefined {
    return this.channel?.clientAddress;
  }

  get token(): string | undefined {
    return this.channel?.token;
  }

  get queued(): number {
    return this.channel?.queued ?? 0;
  }

  get isClosed(): boolean {
    return this.channel?.isClosed ?? false;
  }

  send(message: Out): boolean {
    this.#hasSent = true;
    return this.channel?.send(message) ?? false;
  }

  drained(): Promise<void> {
    return this.channel?.drained() ?? Promise.resolve();
  }

  close(reason: CloseReason, error?: KeychainError): void {
    this.channel?.close(reason, error);
  }

  arriving(): void {
    if (this.handler?.arriving === undefined) return;
    this.#hasHeard = true;
    this.#isInMessage = true;
    this.handler.arriving();
  }

  /** The least multiple of `silenceMs` for which the peer may be silent now. */
  get factorMin(): number {
    return this.#isInMessage ? catchUpDetections : 1;
  }

  message(message: In): void {
    this.#hasHeard = true;
    this.#isInMessage = false;
    if (!this.#isKnowing && this.#theirs.isEmpty(message)) {
      this.#isKnowing = true;
      this.#speaks = true;
    }
    this.handler?.message(message);
  }

  closed(reason: CloseReason): void {
    this.handler?.closed(reason);
  }

  /** Pings go out from now on. */
  speak(): void {
    this.#speaks = true;
    const { message } = this.#own;
    if (message !== undefined && this.queued === 0) this.channel?.send(message);
  }

  /** Returns the milliseconds for which the peer has been silent; 0 if its silence means nothing. */
  tick(awake: number, now: number): number {
    if (this.#hasHeard) this.#heardAt = awake;
    if (this.#hasSent) this.#sentAt = now;
    this.#hasHeard = false;
    this.#hasSent = false;
    // A peer that only answers has to be asked early enough for its answer.
    const isIdle =
      this.#theirs.isAnswer === true
        ? awake - this.#heardAt >= this.#beatMs / 2
        : now - this.#sentAt >= this.#beatMs;
    if (this.#speaks && isIdle) {
      this.#sentAt = now;
      this.speak();
    }
    return this.#isKnowing ? awake - this.#heardAt : 0;
  }
}
