import type { Socket } from 'node:net';
import { createServer, type Server, type TLSSocket } from 'node:tls';
import { KeychainError } from '../base/errors.js';
import type { Access } from '../rpc/access.js';
import { Refusals } from './refusals.js';
import type { Protocols, TakeConnection, TlsConnections } from './shared-port.js';
import type { Certificates } from './tls/certificates.js';
import { peerOf } from './tls/peer.js';

/** Milliseconds that a client may take to shake hands. */
const handshakeMs = 10_000;

/** How an address is secured. */
export interface PortSecurity {
  readonly certificates: Certificates;
  readonly access: Access;
  /** Connections without TLS are served, too: for a cluster that changes to TLS while it runs. */
  readonly acceptsPlain: boolean;
}

/** The protocols of an address behind TLS. */
export function secured(protocols: Protocols, security: PortSecurity): Protocols {
  const tls = new TlsTermination(security.certificates, protocols);
  return { ...(security.acceptsPlain ? protocols : refusePlain()), tls };
}

function refusePlain(): Protocols {
  const message =
    'this address speaks TLS only: connect with TLS and the CA of the cluster (keychaindb: --cacert FILE; over HTTP: https://)';
  return new Refusals(new KeychainError('TLS_NEEDED', message));
}

class TlsTermination implements TlsConnections {
  readonly inside: Protocols;
  readonly #server: Server;
  /** Connections that are shaking hands, by the address of the client. */
  readonly #opening = new Map<string, TakeConnection>();

  constructor(certificates: Certificates, inside: Protocols) {
    this.inside = inside;
    const { contents } = certificates;
    this.#server = createServer(
      {
        ...contents,
        // Clients that speak both, such as curl, want HTTP and not gRPC. Clients of gRPC offer h2 alone.
        ALPNProtocols: ['http/1.1', 'h2'],
        handshakeTimeout: handshakeMs,
        requestCert: contents.ca !== undefined,
        // `Access` refuses a wrong certificate with a reason: a client would learn nothing from a handshake that fails.
        rejectUnauthorized: false,
      },
      (opened) => this.#opened(opened),
    );
    this.#server.on('tlsClientError', (_error, socket) => socket.destroy());
    certificates.whenChanged(() => this.#server.setSecureContext(certificates.contents));
  }

  open(socket: Socket, opened: TakeConnection): void {
    const client = addressOf(socket);
    this.#opening.set(client, opened);
    socket.once('close', () => this.#opening.delete(client));
    this.#server.emit('connection', socket);
  }

  #opened(socket: TLSSocket): void {
    const take = this.#opening.get(addressOf(socket));
    // Read now: this also clears the error that OpenSSL keeps of an untrusted certificate, which would fail the first read.
    peerOf(socket);
    if (take === undefined) socket.destroy();
    else take(socket);
  }
}

function addressOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}
