import type { Server } from 'node:http';
import type { Socket } from 'node:net';
import { addressOf } from '../base/address.js';
import { bindError } from './bind-error.js';
import { type PortSecurity, secured } from './secure-port.js';
import { SharedPort } from './shared-port.js';

/** Serves HTTP/1.1 on connections of the shared port, and at an address of its own if it has one. */
export class Http1Server {
  /** host:port; undefined: it has no address of its own. */
  readonly address: string | undefined;
  readonly #server: Server;
  /** The own address, if it has TLS. */
  #port: SharedPort | undefined;
  readonly #taken = new Set<Socket>();
  #changed: () => void = () => undefined;

  /**
   * Rejects with ADDRESS_IN_USE if the port is taken.
   * @param own host:port of its own; port 0: any free one
   * @param security of its own address
   */
  static async start(
    server: Server,
    own: string | undefined,
    security?: PortSecurity,
  ): Promise<Http1Server> {
    if (own === undefined) {
      // Node looks for slow requests and idle connections from this event on.
      server.emit('listening');
      return new Http1Server(server, undefined);
    }
    if (security !== undefined) return Http1Server.#startSecure(server, own, security);
    const { host, port } = addressOf(own);
    await new Promise<void>((resolve, reject) => {
      server.once('error', (error) => reject(bindError(error, own, '--http')));
      server.listen(port, host, resolve);
    });
    const bound = server.address();
    const actual = typeof bound === 'object' && bound !== null ? bound.port : port;
    return new Http1Server(server, `${own.slice(0, own.lastIndexOf(':'))}:${actual}`);
  }

  static async #startSecure(
    server: Server,
    own: string,
    security: PortSecurity,
  ): Promise<Http1Server> {
    const drop = (socket: Socket): void => void socket.destroy();
    let started: Http1Server | undefined;
    const http1 = (socket: Socket): void => started?.take(socket);
    const protocols = secured({ http1, http2: drop, frames: drop }, security);
    const port = await SharedPort.listen(own, '--http', protocols);
    server.emit('listening');
    started = new Http1Server(server, port.address);
    started.#port = port;
    return started;
  }

  private constructor(server: Server, address: string | undefined) {
    this.#server = server;
    this.address = address;
  }

  /** Takes a connection of the shared port. */
  readonly take = (socket: Socket): void => {
    this.#taken.add(socket);
    socket.once('close', () => {
      this.#taken.delete(socket);
      this.#changed();
    });
    this.#server.emit('connection', socket);
  };

  /** Takes no new connections at its own address, and ends idle ones. Resolves when all connections have ended. */
  async close(): Promise<void> {
    await this.#port?.stop();
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.#server.closeIdleConnections();
    await closed;
    while (this.#taken.size > 0) {
      await new Promise<void>((resolve) => {
        this.#changed = resolve;
      });
    }
  }
}
