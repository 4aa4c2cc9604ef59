import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { getHeapStatistics } from 'node:v8';
import { heapBudgetBytes, memoryBounds, streamPoolBytes } from '../../base/memory-bounds.js';
import { memoryLimitBytes } from '../../base/process-usage.js';
import { endGently, OpenConnections, takeOver, write } from '../socket/sockets.js';
import { streamPool, usedBytes } from './call-slots.js';
import { type ConnectionPort, Http2Connection } from './connection.js';
import { frameBytesDefault } from './frames.js';
import { sparesMax } from './output.js';
import type { RequestHead } from './request-head.js';
import type { Http2Stream, StreamOwner } from './stream.js';

/** Like etcd, the server names no limit of streams: memory bounds them (call-slots.ts). */
const limits = { slots: 4_096, headerBytesMax: 64 << 10, headersMax: 128 };
const heapBytes = Math.min(
  getHeapStatistics().heap_size_limit,
  heapBudgetBytes(memoryLimitBytes()),
);
const wholePool = streamPool(streamPoolBytes(heapBytes));
/** All connections of the process share it. */
const pool = { ...wholePool };
/** The connections of the process whose output waits for the end of this turn. */
let unflushed = 0;
/** Those that have more to send in the next turn. */
let resuming = 0;
/** A connection whose bytes took so many milliseconds is not read for as long again, up to a limit. Node would read it 32 times in a row. */
const readMsMax = 4;
const yieldMsMax = 50;
/** While more bytes wait in a socket, messages wait in their streams. */
const unsentBytesMax = 64 << 10;
/** A client that takes nothing is not read any more when so many bytes wait for it. */
const ignoredBytesMax = memoryBounds.unsentFrames.each;
/** Idle connections are checked at this interval. One gets a ping after `pingTicks` checks, and is closed after `closeTicks`. */
const tickMs = 10_000;
const pingTicks = 6;
const closeTicks = 8;
const sign = Buffer.from('are you?');

/** The heap that all open streams of this process take, about. */
export function streamHeapBytes(): number {
  return usedBytes(pool, wholePool);
}

/** Serves a new stream. */
export type OpenStream = (stream: Http2Stream, head: RequestHead, socket: Socket) => StreamOwner;

/** Serves HTTP/2 on the connections that it is given. */
export class Http2Server {
  readonly #open: OpenStream;
  readonly #connections = new OpenConnections<ServedSocket>();
  readonly #timer: NodeJS.Timeout;
  readonly #lifeMs: number | undefined;

  /** @param lifeMs each connection gets a GOAWAY after half of this time, and is cut at its end */
  constructor(open: OpenStream, lifeMs?: number) {
    this.#lifeMs = lifeMs;
    this.#open = open;
    // If a peer's machine is gone, no reset arrives, and this process may never send anything that would fail.
    this.#timer = setInterval(() => {
      for (const served of this.#connections.values()) served.tick();
    }, tickMs).unref();
  }

  /** Takes a connection; its first bytes can still be read. */
  readonly take = (socket: Socket): void => {
    const served = new ServedSocket(socket, this.#open);
    this.#connections.keep(served.socket, served);
    if (this.#lifeMs === undefined) return;
    setTimeout(() => served.drain(), this.#lifeMs / 2).unref();
    setTimeout(() => served.socket.destroy(), this.#lifeMs).unref();
  };

  /** Refuses new requests, and resolves when the open ones are answered. Those that take longer are cut. */
  async close(withinMs: number): Promise<void> {
    clearInterval(this.#timer);
    const cut = setTimeout(() => {
      for (const socket of this.#connections.keys()) socket.destroy();
    }, withinMs);
    for (const served of this.#connections.values()) served.drain();
    await this.#connections.emptied();
    clearTimeout(cut);
  }
}

class ServedSocket implements ConnectionPort {
  readonly socket: Socket;
  readonly #connection: Http2Connection;
  readonly #open: OpenStream;
  #silentTicks = 0;
  #isWaiting = false;
  #isEnding = false;
  #isIgnored = false;
  #isYielding = false;
  #isResuming = false;

  constructor(given: Socket, open: OpenStream) {
    const socket = takeOver(given, (chunk) => this.#arrived(chunk));
    this.socket = socket;
    this.#open = open;
    this.#connection = new Http2Connection(this, { ...limits, pool });
    socket.setNoDelay(true);
    socket.on('error', () => undefined);
    socket.on('end', () => socket.destroy());
    socket.on('close', () => this.#connection.lost());
  }

  /** A tick that a promise schedules follows all promises that are due. So the answers to one event leave in one write, at once. */
  wake(): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    unflushed += 1;
    // The field is still unset while the connection's constructor sends the first frame.
    if (this.#connection !== undefined)
      this.#connection.sender.share(unflushed > sparesMax ? Infinity : resuming);
    process.nextTick(this.#flush);
  }

  over(): void {
    this.#isEnding = true;
    this.wake();
  }

  opened(stream: Http2Stream, head: RequestHead): StreamOwner {
    return this.#open(stream, head, this.socket);
  }

  readonly #flush = (): void => {
    if (this.#isWaiting) unflushed -= 1;
    this.#isWaiting = false;
    const { socket } = this;
    const { sender } = this.#connection;
    const { output } = sender;
    if (output.byteLength > 0 && !socket.destroyed) {
      // TLS encrypts at once, and tells later. Only bytes behind an earlier write wait as they are.
      const isEncrypted = socket instanceof TLSSocket && socket.writableLength === 0;
      // A callback costs a tick.
      const mayBlock = socket.writableLength + output.byteLength > unsentBytesMax;
      write(socket, [output.take()], mayBlock ? this.#written : undefined);
      // Unless bytes are left, the kernel has copied them.
      output.reuse(isEncrypted || socket.writableLength === 0);
      sender.isBlocked = socket.writableLength > unsentBytesMax;
      if (socket.writableLength > ignoredBytesMax) this.#ignore(true);
    }
    if (this.#isEnding) endGently(socket);
    // A stream that has more to send goes on in the next turn, so that it can't keep other sockets waiting.
    if (!sender.isWaiting || this.#isResuming) return;
    this.#isResuming = true;
    resuming += 1;
    setImmediate(this.#resume);
  };

  readonly #resume = (): void => {
    this.#isResuming = false;
    resuming -= 1;
    this.#connection.sender.flushed();
    this.#connection.sender.pump();
  };

  drain(): void {
    this.#connection.drain();
  }

  /** Called again and again: notices a client that is gone. */
  tick(): void {
    this.#silentTicks += 1;
    if (this.#silentTicks === pingTicks) this.#connection.ping(sign);
    else if (this.#silentTicks >= closeTicks) this.socket.destroy();
  }

  #arrived(chunk: Buffer): void {
    this.#silentTicks = 0;
    const now = performance.now();
    this.#connection.receive(chunk, now);
    const readMs = chunk.length < frameBytesDefault ? 0 : performance.now() - now;
    if (readMs > readMsMax) this.#yield(Math.min(readMs, yieldMsMax));
    // Short requests may have large answers: more of them must not be read before the socket has taken these.
    if (this.#connection.sender.output.byteLength > ignoredBytesMax) this.#flush();
  }

  #yield(ms: number): void {
    if (this.#isYielding) return;
    this.#isYielding = true;
    this.socket.pause();
    setTimeout(() => {
      this.#isYielding = false;
      if (!this.#isIgnored) this.socket.resume();
    }, ms);
  }

  readonly #written = (): void => {
    const { sender } = this.#connection;
    if (!sender.isBlocked) return;
    // The client takes its answers.
    this.#silentTicks = 0;
    if (this.socket.writableLength > unsentBytesMax) return;
    this.#ignore(false);
    sender.isBlocked = false;
    sender.pump();
  };

  #ignore(isIgnored: boolean): void {
    if (this.#isIgnored === isIgnored) return;
    this.#isIgnored = isIgnored;
    if (isIgnored) this.socket.pause();
    else this.socket.resume();
  }
}
