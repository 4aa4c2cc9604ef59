import { lookup } from 'node:dns/promises';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net';
import { addressOf, socketFileOf } from '../base/address.js';
import { afterArrivals, systemClock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { isFrameKind } from './frames/connection.js';
import { removeStaleSocket } from './socket/stale-socket.js';

/** Serves the connections of one protocol. The bytes that told the protocol can be read again. */
export type TakeConnection = (socket: Socket) => void;

export interface Protocols {
  readonly http2: TakeConnection;
  /** Gets all connections that speak neither of the others. */
  readonly http1: TakeConnection;
  readonly frames: TakeConnection;
  /** Without it such a connection counts as HTTP/1.1: the answer tells the client that this address has no TLS. */
  readonly tls?: TlsConnections;
  /** Asked for each new connection, before a byte is read. False: the connection is closed. */
  readonly admits?: ((socket: Socket) => boolean) | undefined;
}

/** TLS, with one of the other protocols inside. */
export interface TlsConnections {
  /** Shakes hands, then passes the readable connection on. */
  open(socket: Socket, opened: TakeConnection): void;
  readonly inside: Protocols;
}

/** Bounds for connections that have sent nothing. */
export interface SilenceLimits {
  /** Milliseconds in which a connection must show its protocol. */
  readonly silentMs: number;
  /** Connections that may be silent at a time; beyond this number the oldest one is ended. */
  readonly silentMax: number;
}

const silenceLimits: SilenceLimits = { silentMs: 10_000, silentMax: 1_024 };
/** Every connection of HTTP/2 begins with `PRI * HTTP/2.0`; no request of HTTP/1.1 has a method that begins so. */
const http2Begin = Buffer.from('PRI');
/** The first byte of a TLS connection: the kind of its first record, a handshake. */
const tlsBegin = 0x16;
const noBytes: Buffer = Buffer.alloc(0);
/** Errors for an address that this machine doesn't have: `localhost` may name one of IPv6 where there is no IPv6. */
const absentAddress = new Set(['EADDRNOTAVAIL', 'EAFNOSUPPORT']);

/** One address for all protocols: the first bytes of a connection tell which protocol it speaks. */
export class SharedPort {
  /** host:port where it listens. */
  address = '';
  readonly #protocols: Protocols;
  readonly #limits: SilenceLimits;
  readonly #servers: Server[] = [];
  /** Oldest first. */
  readonly #silent = new Set<Socket>();

  /**
   * Listens at every address that the host name has. Rejects with ADDRESS_IN_USE, naming the flag.
   * @param address host:port, or unix://PATH; port 0: any free one
   */
  static async listen(
    address: string,
    flag: string,
    protocols: Protocols,
    limits = silenceLimits,
  ): Promise<SharedPort> {
    const shared = new SharedPort(protocols, limits);
    const { host, port } = addressOf(address);
    const path = socketFileOf(address);
    try {
      if (path !== undefined) {
        await shared.#bindFile(path);
        shared.address = address;
        return shared;
      }
      const bound = await shared.#bindAll(host, port);
      shared.address = `${address.slice(0, address.lastIndexOf(':'))}:${bound}`;
      return shared;
    } catch (error) {
      for (const server of shared.#servers) server.close();
      throw bindError(error as Error, address, flag);
    }
  }

  private constructor(protocols: Protocols, limits: SilenceLimits) {
    this.#protocols = protocols;
    this.#limits = limits;
  }

  /** Takes no new connections. Resolves when every connection that has arrived by now was given to its protocol. */
  async stop(): Promise<void> {
    await arrived();
    for (const server of this.#servers) server.close();
    // The first bytes of the last connections are read in the next turns.
    await arrived();
    for (const socket of this.#silent) socket.destroy();
  }

  #newServer(): Server {
    // A client of HTTP/1.1 may end its side after the request, and still wait for the answer.
    return createServer({ allowHalfOpen: true, noDelay: true, keepAlive: true }, (socket) => {
      if (this.#protocols.admits?.(socket) === false) {
        socket.destroy();
        return;
      }
      const [oldest] = this.#silent;
      if (this.#silent.size >= this.#limits.silentMax) oldest?.destroy();
      this.#hear(socket, this.#protocols);
    });
  }

  async #bindFile(path: string): Promise<void> {
    await removeStaleSocket(path);
    const server = this.#newServer();
    await once(server.listen({ path }), 'listening');
    this.#servers.push(server);
  }

  /** Returns the port. */
  async #bindAll(name: string, asked: number): Promise<number> {
    let port = asked;
    let absent: unknown;
    const named = new Set((await lookup(name, { all: true })).map(({ address }) => address));
    // As at etcd, 0.0.0.0 takes both families. IPv6 gets a socket of its own, so that IPv4 clients keep their usual addresses.
    for (const host of name === '0.0.0.0' ? [...named, '::'] : named) {
      const isImplied = !named.has(host);
      const server = this.#newServer();
      try {
        await once(server.listen({ host, port, ipv6Only: isImplied }), 'listening');
        port = (server.address() as AddressInfo).port;
        this.#servers.push(server);
      } catch (error) {
        if (isImplied) continue;
        if (!absentAddress.has(String((error as NodeJS.ErrnoException).code))) throw error;
        absent = error;
      }
    }
    if (this.#servers.length === 0) throw absent;
    return port;
  }

  /** Gives the connection to its protocol as soon as its first bytes tell it. */
  #hear(socket: Socket, protocols: Protocols): void {
    this.#silent.add(socket);
    let begin = noBytes;
    const heard = (): void => {
      const chunk: Buffer | null = socket.read();
      if (chunk === null) return;
      begin = Buffer.concat([begin, chunk]);
      const take = protocolOf(begin, protocols);
      if (take === undefined) return;
      over();
      socket.unshift(begin);
      if (typeof take !== 'function') this.#shakeHands(socket, take);
      else {
        socket.allowHalfOpen = take === protocols.http1;
        take(socket);
      }
    };
    const ended = (): void => void socket.destroy();
    // If this process was late itself, the first bytes may wait in the kernel: they are read first.
    const late = (): void => void setImmediate(() => this.#silent.has(socket) && socket.destroy());
    const events = {
      readable: heard,
      end: ended,
      error: ended,
      timeout: late,
      close: () => over(),
    };
    const over = (): void => {
      this.#silent.delete(socket);
      socket.setTimeout(0);
      for (const [event, listener] of Object.entries(events)) socket.off(event, listener);
    };
    for (const [event, listener] of Object.entries(events)) socket.on(event, listener);
    socket.setTimeout(this.#limits.silentMs);
  }

  /** The connection counts as silent until both ends have shaken hands. */
  #shakeHands(socket: Socket, tls: TlsConnections): void {
    this.#silent.add(socket);
    socket.once('close', () => this.#silent.delete(socket));
    tls.open(socket, (opened) => {
      this.#silent.delete(socket);
      this.#hear(opened, tls.inside);
    });
  }
}

function arrived(): Promise<void> {
  return new Promise((resolve) => afterArrivals(systemClock, resolve));
}

/** Undefined while more bytes are needed. */
function protocolOf(
  begin: Buffer,
  protocols: Protocols,
): TakeConnection | TlsConnections | undefined {
  if (begin[0] === tlsBegin && protocols.tls !== undefined) return protocols.tls;
  if (isFrameKind(begin[0])) return protocols.frames;
  const known = Math.min(begin.byteLength, http2Begin.byteLength);
  if (begin.compare(http2Begin, 0, known, 0, known) !== 0) return protocols.http1;
  return known < http2Begin.byteLength ? undefined : protocols.http2;
}

/** Says why a process can't listen, and which flag gives it another address. */
function bindError(error: Error, address: string, flag: string): KeychainError {
  const isInUse = /EADDRINUSE/.test(error.message);
  const message = isInUse
    ? `${address} is in use by another process: choose another address with ${flag}`
    : `can't listen on ${address} (${flag}): ${error.message}`;
  return new KeychainError(
    isInUse ? 'ADDRESS_IN_USE' : 'BAD_REQUEST',
    message,
    { flag, address },
    error,
  );
}
