import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { takeOver } from '../frames/shared-reads.js';
import { type ConnectionPort, Http2Connection } from './connection.js';
import type { RequestHead } from './request-head.js';
import type { Http2Stream, StreamOwner } from './stream.js';

/** Streams that one connection may have open at a time, also those with an unfetched answer; clients let further requests wait. */
const limits = { streamsMax: 4_096, headerBytesMax: 64 << 10, headersMax: 128 };
/** While more bytes wait in a socket, messages wait in their streams. */
const unsentBytesMax = 64 << 10;
/** A client that takes nothing is not read any more when so many bytes wait for it. */
const ignoredBytesMax = 1 << 20;
/** Milliseconds for which an ended connection may make no progress with its last bytes. */
const lingerMs = 2_000;
/** Milliseconds between two looks at silent connections; the looks after which one is asked for a sign, and ended. */
const lookMs = 10_000;
const askedAfter = 6;
const endedAfter = 8;
const sign = Buffer.from('are you?');

/** Serves a new stream. */
export type OpenStream = (stream: Http2Stream, head: RequestHead, socket: Socket) => StreamOwner;

/** Serves HTTP/2 on the connections that it is given. */
export class Http2Server {
  readonly #open: OpenStream;
  readonly #connections = new Set<ServedSocket>();
  readonly #timer: NodeJS.Timeout;
  #emptied: () => void = () => undefined;

  constructor(open: OpenStream) {
    this.#open = open;
    // If a peer's machine is gone, no reset arrives, and this process may never send anything that would fail.
    this.#timer = setInterval(() => {
      for (const connection of [...this.#connections]) connection.look();
    }, lookMs).unref();
  }

  /** Takes a connection; its first bytes can still be read. */
  take(socket: Socket): void {
    const connection = new ServedSocket(socket, this.#open, () => {
      this.#connections.delete(connection);
      if (this.#connections.size === 0) this.#emptied();
    });
    this.#connections.add(connection);
  }

  /** Refuses new requests, and resolves when the open ones are answered. Those that take longer are cut. */
  async close(withinMs: number): Promise<void> {
    clearInterval(this.#timer);
    if (this.#connections.size === 0) return;
    const emptied = new Promise<void>((resolve) => {
      this.#emptied = resolve;
    });
    const cut = setTimeout(() => {
      for (const connection of [...this.#connections]) connection.destroy();
    }, withinMs);
    for (const connection of this.#connections) connection.drain();
    await emptied;
    clearTimeout(cut);
  }
}

/** Connections with output that has not left yet. */
let waiting: ServedSocket[] = [];

/** All answers of one turn leave in one write. */
function flushAll(): void {
  const all = waiting;
  waiting = [];
  for (const each of all) each.flush();
}

class ServedSocket implements ConnectionPort {
  readonly #socket: Socket;
  readonly #connection: Http2Connection;
  readonly #open: OpenStream;
  #silentLooks = 0;
  #isWaiting = false;
  #isEnding = false;
  #isIgnored = false;

  /** @param closed called when the socket is closed */
  constructor(given: Socket, open: OpenStream, closed: () => void) {
    this.#open = open;
    const socket = takeOver(given, (chunk) => this.#arrived(chunk));
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.on('error', () => undefined);
    socket.on('end', () => socket.destroy());
    socket.on('close', () => {
      this.#connection.lost();
      closed();
    });
    this.#connection = new Http2Connection(this, limits);
  }

  wake(): void {
    if (this.#isWaiting) return;
    this.#isWaiting = true;
    waiting.push(this);
    if (waiting.length === 1) setImmediate(flushAll);
  }

  over(): void {
    this.#isEnding = true;
    this.wake();
  }

  opened(stream: Http2Stream, head: RequestHead): StreamOwner {
    return this.#open(stream, head, this.#socket);
  }

  /** Sends the output of this turn. */
  flush(): void {
    this.#isWaiting = false;
    const socket = this.#socket;
    const { sender } = this.#connection;
    const { output } = sender;
    if (output.byteLength > 0 && !socket.destroyed) {
      // TLS encrypts at once, and tells later. Only bytes behind an earlier write wait as they are.
      const isEncrypted = socket instanceof TLSSocket && socket.writableLength === 0;
      socket.write(output.take(), this.#written);
      // Unless bytes are left, the kernel has copied them.
      output.reuse(isEncrypted || socket.writableLength === 0);
      sender.isBlocked = socket.writableLength > unsentBytesMax;
      if (socket.writableLength > ignoredBytesMax) this.#ignore(true);
    }
    sender.flushed();
    if (this.#isEnding) this.#end();
    else sender.pump();
  }

  drain(): void {
    this.#connection.drain();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /** Called again and again: notices a client that is gone. */
  look(): void {
    this.#silentLooks += 1;
    if (this.#silentLooks === askedAfter) this.#connection.ping(sign);
    else if (this.#silentLooks >= endedAfter) this.#socket.destroy();
  }

  #arrived(chunk: Buffer): void {
    this.#silentLooks = 0;
    this.#connection.receive(chunk, performance.now());
    // Short requests may have large answers: more of them must not be read before the socket has taken these.
    if (this.#connection.sender.output.byteLength > ignoredBytesMax) this.flush();
  }

  readonly #written = (): void => {
    const { sender } = this.#connection;
    if (!sender.isBlocked) return;
    // The client takes its answers.
    this.#silentLooks = 0;
    if (this.#socket.writableLength > unsentBytesMax) return;
    this.#ignore(false);
    sender.isBlocked = false;
    sender.pump();
  };

  #ignore(isIgnored: boolean): void {
    if (this.#isIgnored === isIgnored) return;
    this.#isIgnored = isIgnored;
    if (isIgnored) this.#socket.pause();
    else this.#socket.resume();
  }

  /** What still arrives is read and dropped: closing a socket with unread bytes may take back what the client has not read. */
  #end(): void {
    this.#socket.end();
    this.#socket.setTimeout(lingerMs, () => this.#socket.destroy());
  }
}
