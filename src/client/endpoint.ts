import type { Cancel, Clock } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import type { Random } from '../base/random.js';
import type { SessionRequest, SessionResponse } from '../gen/keychaindb/v1/kv.js';
import { Backoff } from '../rpc/retry/backoff.js';
import type { LastCluster } from '../rpc/retry/watches.js';
import type { Channel, ChannelHandler } from '../rpc/streams/channel.js';
import { ConnectionCheck } from './connection-check.js';
import { connectMs, idleMs, retiredMax } from './limits.js';
import { OperationStream, refusedWith, type SessionCall, unsent } from './operation-stream.js';

/** The connection to one proxy. */
export interface Connection {
  /** False: there is no connection, or the proxy wants new streams on another one. */
  readonly isReady: boolean;
  /** Why this client does not trust the proxy. */
  readonly trouble?: KeychainError | undefined;
  /** Connects if necessary. False: the proxy can't be reached now, or the time is up. Never rejects. */
  ready(timeoutMs: number): Promise<boolean>;
  dial(handler: ChannelHandler<SessionResponse>): Channel<SessionRequest>;
  /** Asks the proxy for a sign of life, and calls `heard` when one comes. */
  ask(heard: () => void): Cancel;
  /** The connection is open and dead: later streams and calls get a new one. */
  replace(): void;
}

export interface EndpointOptions {
  readonly connection: Connection;
  readonly lastCluster?: LastCluster;
  readonly clock: Clock;
  readonly random: Random;
  /** Of the user; absent: the client has none. */
  readonly token?: (() => string | undefined) | undefined;
}

/**
 * One proxy, with an open stream while operations need it. If a stream fell silent, or its connection is about to close,
 * the stream is retired: it gets no new operations, but its answers still count.
 */
export class Endpoint {
  readonly #options: EndpointOptions;
  /** Calls that wait for the stream, or for room on it, in order; the client limits their number. */
  readonly #queue = new Set<SessionCall>();
  #stream: OperationStream | undefined;
  readonly #retired = new Set<OperationStream>();
  readonly #check: ConnectionCheck;
  #isConnecting = false;
  #isClosed = false;
  /** Earliest time to dial again, after a stream closed without a message. */
  #dialAfter = Number.NEGATIVE_INFINITY;
  readonly #backoff = new Backoff();
  /** Was the stream used since the last check for idleness? */
  #wasUsed = false;
  #cancelIdle: Cancel = () => undefined;

  constructor(options: EndpointOptions) {
    this.#options = options;
    const { connection, clock } = options;
    this.#check = new ConnectionCheck({
      clock,
      ask: (heard) => connection.ask(heard),
      dead: () => this.#replace(),
    });
  }

  send(call: SessionCall): void {
    if (this.#isClosed) {
      queueMicrotask(() => call.ended({ type: 'closed', hasLeft: false }));
      return;
    }
    if (this.#stream !== undefined && !this.#options.connection.isReady) this.#retire(this.#stream);
    const stream = this.#stream;
    if (stream !== undefined && this.#queue.size === 0 && !stream.isFull) {
      this.#wasUsed = true;
      stream.send(call);
      return;
    }
    this.#queue.add(call);
    if (stream === undefined) void this.#connect();
  }

  /** True: the call never left, and never will. */
  abandon(call: SessionCall): boolean {
    if (this.#queue.delete(call)) return true;
    return call.stream?.abandon(call) ?? false;
  }

  /** A call takes long: if its stream is silent, later calls go on another stream. */
  doubt(call: SessionCall): void {
    const stream = this.#stream;
    if (stream?.isSilent(call) !== true) return;
    this.#check.begin();
    if (this.#retired.size < retiredMax) this.#retire(stream);
  }

  /** Closes the endpoint for good. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#cancelIdle();
    this.#check.end();
    const streams = [...this.#retired];
    if (this.#stream !== undefined) streams.push(this.#stream);
    const queue = this.#emptyQueue();
    for (const stream of streams) stream.close('the client was closed');
    for (const call of queue) call.ended({ type: 'closed', hasLeft: false });
  }

  async #connect(): Promise<void> {
    if (this.#isConnecting) return;
    this.#isConnecting = true;
    const { connection, clock } = this.#options;
    const isPaused = clock.monotonic() < this.#dialAfter;
    const isReady = await (isPaused ? false : connection.ready(connectMs));
    this.#isConnecting = false;
    if (this.#isClosed) return;
    if (isReady) this.#dial();
    else {
      const error = connection.trouble;
      const end = error === undefined ? unsent : refusedWith(error);
      for (const call of this.#emptyQueue()) call.ended(end);
    }
  }

  #dial(): void {
    // All waiting calls may have been abandoned meanwhile.
    if (this.#queue.size === 0) return;
    const { connection, clock } = this.#options;
    this.#stream = new OperationStream({
      clock,
      token: this.#options.token,
      lastCluster: this.#options.lastCluster,
      dial: (handler) => connection.dial(handler),
      onDrain: (stream) => this.#onDrain(stream),
      lost: (stream) => this.#lost(stream),
    });
    this.#watchIdle();
    this.#pump();
  }

  #pump(): void {
    const stream = this.#stream;
    if (stream === undefined) return;
    for (const call of this.#queue) {
      if (stream.isFull) return;
      this.#queue.delete(call);
      this.#wasUsed = true;
      stream.send(call);
    }
  }

  #onDrain(stream: OperationStream): void {
    if (stream === this.#stream) {
      if (this.#queue.size > 0) this.#pump();
    } else if (!stream.isAwaited && this.#retired.delete(stream)) {
      stream.close('it is replaced by another');
    }
  }

  #retire(stream: OperationStream): void {
    this.#stream = undefined;
    this.#cancelIdle();
    this.#retired.add(stream);
    this.#onDrain(stream);
    if (this.#queue.size > 0) void this.#connect();
  }

  /** The connection is dead: the endpoint gets a new one, and waiting operations are sent again. */
  #replace(): void {
    if (this.#retired.size >= retiredMax) return;
    this.#options.connection.replace();
    if (this.#stream !== undefined) this.#retire(this.#stream);
    for (const stream of [...this.#retired]) stream.giveUp();
  }

  #lost(stream: OperationStream): void {
    this.#retired.delete(stream);
    const { clock, random } = this.#options;
    if (stream.hasHeard) this.#backoff.reset();
    else this.#dialAfter = clock.monotonic() + this.#backoff.next(random);
    if (stream !== this.#stream) return;
    this.#stream = undefined;
    this.#cancelIdle();
    if (this.#queue.size > 0) void this.#connect();
  }

  /**
   * Ends an idle stream, since an open stream keeps the process alive. Checks the connection if operations wait and the
   * stream is silent. One timer serves all operations.
   */
  #watchIdle(): void {
    this.#cancelIdle = this.#options.clock.after(idleMs, () => {
      const stream = this.#stream;
      if (stream === undefined) return;
      if (this.#wasUsed || stream.isAwaited) {
        this.#wasUsed = false;
        if (stream.isQuietFor(idleMs) && this.#check.isDue) this.#check.begin();
        this.#watchIdle();
        return;
      }
      this.#stream = undefined;
      stream.close('nothing was asked for a while');
    });
  }

  #emptyQueue(): readonly SessionCall[] {
    const calls = [...this.#queue];
    this.#queue.clear();
    return calls;
  }
}
