import { lookup } from 'node:dns/promises';
import { createServer, type Server, type Socket } from 'node:net';
import { addressOf } from '../base/address.js';
import { afterArrivals, systemClock } from '../base/clock.js';
import { bindError } from './bind-error.js';
import { isFrameKind } from './frames/frame.js';

/** Serves the connections of one protocol. The bytes that told the protocol can be read again. */
export type TakeConnection = (socket: Socket) => void;

export interface Protocols {
  readonly http2: TakeConnection;
  /** Gets all connections that speak neither of the others. */
  readonly http1: TakeConnection;
  readonly frames: TakeConnection;
  /** Without it such a connection counts as HTTP/1.1: the answer tells the client that this address has no TLS. */
  readonly tls?: TlsConnections;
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
  readonly address: string;
  readonly #servers: readonly Server[];
  readonly #silent: Set<Socket>;

  /**
   * Listens at every address that the host name has. Rejects with ADDRESS_IN_USE, naming the flag.
   * @param address host:port; port 0: any free one
   */
  static async listen(
    address: string,
    flag: string,
    protocols: Protocols,
    limits = silenceLimits,
  ): Promise<SharedPort> {
    const { host, port } = addressOf(address);
    const silent = new Set<Socket>();
    const servers: Server[] = [];
    let bound = port;
    let absent: unknown;
    try {
      for (const each of await addressesOf(host)) {
        const server = newServer(silent, protocols, limits);
        try {
          bound = await bind(server, each, bound);
          servers.push(server);
        } catch (error) {
          if (!absentAddress.has(String((error as NodeJS.ErrnoException).code))) throw error;
          absent = error;
        }
      }
      if (servers.length === 0) throw absent;
    } catch (error) {
      for (const server of servers) server.close();
      throw bindError(error as Error, address, flag);
    }
    const name = address.slice(0, address.lastIndexOf(':'));
    return new SharedPort(`${name}:${bound}`, servers, silent);
  }

  private constructor(address: string, servers: readonly Server[], silent: Set<Socket>) {
    this.address = address;
    this.#servers = servers;
    this.#silent = silent;
  }

  /** Takes no new connections. Resolves when every connection that has arrived by now was given to its protocol. */
  async stop(): Promise<void> {
    await arrived();
    for (const server of this.#servers) server.close();
    // The first bytes of the last connections are read in the next turns.
    await arrived();
    for (const socket of this.#silent) socket.destroy();
  }
}

function arrived(): Promise<void> {
  return new Promise((resolve) => afterArrivals(systemClock, resolve));
}

async function addressesOf(host: string): Promise<readonly string[]> {
  const all = await lookup(host, { all: true });
  return [...new Set(all.map(({ address }) => address))];
}

function bind(server: Server, host: string, port: number): Promise<number> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen({ host, port }, () => {
      server.off('error', reject);
      const bound = server.address();
      resolve(typeof bound === 'object' && bound !== null ? bound.port : port);
    });
  });
}

function newServer(silent: Set<Socket>, protocols: Protocols, limits: SilenceLimits): Server {
  // A client of HTTP/1.1 may end its side after the request, and still wait for the answer.
  return createServer({ allowHalfOpen: true, noDelay: true, keepAlive: true }, (socket) => {
    const [oldest] = silent;
    if (oldest !== undefined && silent.size >= limits.silentMax) oldest.destroy();
    hear(socket, silent, protocols, limits);
  });
}

/** Gives the connection to its protocol as soon as its first bytes tell it. */
function hear(
  socket: Socket,
  silent: Set<Socket>,
  protocols: Protocols,
  limits: SilenceLimits,
): void {
  silent.add(socket);
  let begin = noBytes;
  const heard = (): void => {
    const chunk: Buffer | null = socket.read();
    if (chunk === null) return;
    begin = Buffer.concat([begin, chunk]);
    const take = protocolOf(begin, protocols);
    if (take === undefined) return;
    over();
    socket.unshift(begin);
    if (take === 'tls') {
      openTls(socket, silent, protocols, limits);
      return;
    }
    socket.allowHalfOpen = take === protocols.http1;
    take(socket);
  };
  const ended = (): void => void socket.destroy();
  // If this process was late itself, the first bytes may wait in the kernel: they are read first.
  const late = (): void => void setImmediate(() => silent.has(socket) && socket.destroy());
  const events = {
    readable: heard,
    end: ended,
    error: ended,
    timeout: late,
    close: () => over(),
  };
  const over = (): void => {
    silent.delete(socket);
    socket.setTimeout(0);
    for (const [event, listener] of Object.entries(events)) socket.off(event, listener);
  };
  for (const [event, listener] of Object.entries(events)) socket.on(event, listener);
  socket.setTimeout(limits.silentMs);
}

/** The connection counts as silent until both ends have shaken hands. */
function openTls(
  socket: Socket,
  silent: Set<Socket>,
  { tls }: Protocols,
  limits: SilenceLimits,
): void {
  const over = (): void => void silent.delete(socket);
  silent.add(socket);
  socket.once('close', over);
  tls?.open(socket, (opened) => {
    over();
    hear(opened, silent, tls.inside, limits);
  });
}

/** Undefined while more bytes are needed. */
function protocolOf(begin: Buffer, protocols: Protocols): TakeConnection | 'tls' | undefined {
  if (begin[0] === tlsBegin && protocols.tls !== undefined) return 'tls';
  if (isFrameKind(begin[0])) return protocols.frames;
  const known = Math.min(begin.byteLength, http2Begin.byteLength);
  if (begin.compare(http2Begin, 0, known, 0, known) !== 0) return protocols.http1;
  return known < http2Begin.byteLength ? undefined : protocols.http2;
}
