import { constants } from 'node:crypto';
import type { Socket } from 'node:net';
import { createServer as createTlsServer, type SecureVersion, type TlsOptions } from 'node:tls';
import { noBytes } from '../base/bytes.js';
import { httpNumber, KeychainError } from '../base/errors.js';
import type { Access } from '../rpc/access.js';
import type { KeyRing } from '../rpc/key-ring.js';
import { closingOf, FrameConnection } from './frames/connection.js';
import { firstHeaders } from './grpc/call.js';
import { errorHeaders } from './grpc/errors.js';
import { answered, isGrpc } from './grpc/server.js';
import { encodedHeaders } from './hpack/header-encoder.js';
import { lastResponse } from './http/malformed.js';
import { errorJson } from './http/route.js';
import { headerOf } from './http2/request-head.js';
import type { OpenStream } from './http2/server.js';
import type { Protocols, TakeConnection, TlsConnections } from './shared-port.js';
import { endGently } from './socket/sockets.js';
import type { Certificates } from './tls/certificates.js';
import { admitKeyed, keyedOptions } from './tls/keyed.js';
import { peerOf } from './tls/peer.js';

/** Milliseconds that a client may take to shake hands. */
const handshakeMs = 10_000;

/** How an address is secured. */
export interface PortSecurity {
  readonly certificates: Certificates;
  readonly access: Access;
  /** Connections without TLS are served, too: for a cluster that changes to TLS while it runs. */
  readonly acceptsPlain: boolean;
  /** Of TLS 1.2, as OpenSSL lists them; by default those of Node. */
  readonly ciphers?: string | undefined;
  readonly maxVersion?: SecureVersion | undefined;
  /** By default both versions of HTTP. */
  readonly alpn?: string[] | undefined;
}

/** The protocols of an address, behind TLS if it has certificates or may get a key. */
export function secured(
  inside: Protocols,
  refusals: Protocols,
  security: PortSecurity | undefined,
  keys: KeyRing | undefined,
): Protocols {
  if (security === undefined && keys === undefined) return inside;
  const tls = { inside, open: terminator(security ?? {}, keys) };
  return { ...(security?.acceptsPlain === false ? refusals : inside), tls };
}

function terminator(
  { certificates, ciphers, maxVersion, alpn }: Partial<PortSecurity>,
  keys: KeyRing | undefined,
): TlsConnections['open'] {
  const context = (): TlsOptions => ({
    ...certificates?.contents,
    // A resumed session does not show the CAs above its certificate, which may be revoked.
    ...(certificates?.hasList && { secureOptions: constants.SSL_OP_NO_TICKET }),
    ...(keys && keyedOptions(keys)),
    ciphers,
    maxVersion,
  });
  /** Connections that are shaking hands, by the address of the client. */
  const opening = new Map<string, TakeConnection>();
  const addressOf = (socket: Socket): string => `${socket.remoteAddress} ${socket.remotePort}`;
  const server = createTlsServer({
    ...context(),
    // A proxy that offers both may carry gRPC, which needs h2. The routes work over both.
    ALPNProtocols: alpn ?? ['h2', 'http/1.1'],
    handshakeTimeout: handshakeMs,
    requestCert: certificates?.contents.ca !== undefined,
    // `Access` refuses a wrong certificate with a reason: a client would learn nothing from a handshake that fails.
    rejectUnauthorized: false,
  });
  server.on('secureConnection', (socket) => {
    const take = opening.get(addressOf(socket));
    // Read now: this also clears the error that OpenSSL keeps of an untrusted certificate, which would fail the first read.
    peerOf(socket, certificates?.naming, certificates?.admit(socket));
    const isKeyed = keys !== undefined && admitKeyed(socket);
    if (take === undefined || (!isKeyed && certificates === undefined)) socket.destroy();
    else take(socket);
  });
  server.on('tlsClientError', (_error, socket) => socket.destroy());
  certificates?.whenChanged(() => server.setSecureContext(context()));
  return (socket, opened) => {
    const client = addressOf(socket);
    const ca = certificates?.contents.ca;
    // A handshake that outlasts a change of the CAs has checked the former ones.
    opening.set(client, (secure) =>
      ca === certificates?.contents.ca ? opened(secure) : void secure.destroy(),
    );
    socket.once('close', () => opening.delete(client));
    server.emit('connection', socket);
  };
}

function tlsNeeded(): KeychainError {
  return new KeychainError(
    'TLS_NEEDED',
    'this address speaks TLS only: connect with TLS and the CA of the cluster (keychaindb: --cacert FILE; over HTTP: https://)',
  );
}

/** Answers an HTTP/2 request that came without TLS. The rest of the request is not read. */
export const refusePlainStream: OpenStream = (stream, head) => {
  const error = tlsNeeded();
  if (isGrpc(headerOf(head, 'content-type'))) {
    stream.end(encodedHeaders([...firstHeaders, ...Object.entries(errorHeaders(error))]));
    return answered;
  }
  const headers = { ':status': `${httpNumber[error.status]}`, 'content-type': 'application/json' };
  stream.begin(encodedHeaders(Object.entries(headers)));
  if (head.method !== 'HEAD') stream.send(Buffer.from(errorJson(error)));
  stream.end(noBytes);
  return answered;
};

/** Answers every request without TLS with the same error, in the words of each protocol. @param http2 serves `refusePlainStream` */
export function plainRefusals(http2: TakeConnection): Protocols {
  const error = tlsNeeded();
  const ignore = (): void => undefined;
  return {
    http2,
    http1: (socket) => {
      socket.on('error', ignore).resume();
      socket.write(lastResponse(`${httpNumber[error.status]} ${error.status}`, error));
      endGently(socket);
    },
    frames: (socket) => {
      const handler = { frame: ignore, closed: ignore, lost: ignore };
      const connection = new FrameConnection(socket, handler);
      connection.close(closingOf(error.message, error));
    },
  };
}
