import type { Socket } from 'node:net';
import { type PeerCertificate, TLSSocket } from 'node:tls';
import { anyServer, certifiedNames, type Identity, type Peer } from '../../rpc/identity.js';

const peers = new WeakMap<Socket, Peer>();

/** The other end of a connection. Its certificate is read once, by the code that shook hands: that passes `serverNames`. */
export function peerOf(socket: Socket, serverNames: readonly string[] = []): Peer {
  const peer = peers.get(socket) ?? readPeer(socket, serverNames);
  peers.set(socket, peer);
  return peer;
}

function readPeer(socket: Socket, serverNames: readonly string[]): Peer {
  // A Unix socket has no remote address.
  const { remoteAddress = 'unix', remotePort = 0 } = socket;
  const address = `${remoteAddress}:${remotePort}`;
  if (!(socket instanceof TLSSocket)) return { address, hasTls: false };
  const certificate = socket.getPeerCertificate();
  // Node gives an empty object if there is none.
  if (certificate?.raw === undefined) return { address, hasTls: true };
  if (!socket.authorized) {
    const untrusted = whyUntrusted(socket.authorizationError, certificate);
    return { address, hasTls: true, untrusted };
  }
  return { address, hasTls: true, identity: identityOf(certificate, serverNames) };
}

/** @param serverNames common names whose holders may act as any server */
export function identityOf(certificate: PeerCertificate, serverNames: readonly string[]): Identity {
  const { subject, subjectaltname = '' } = certificate;
  // A subject may have several common names: Node then gives a list.
  const [commonName] = [subject?.CN].flat();
  // A CA may have checked only one of several common names.
  const isShared = serverNames.some((name) => name === subject?.CN);
  return { commonName, names: isShared ? [anyServer] : certifiedNames(subjectaltname) };
}

/** Says in words why a certificate does not count. @param error as Node gives it: an error, or only its code */
export function whyUntrusted(error: unknown, certificate: PeerCertificate): string {
  const code = codeOf(error);
  const { valid_from: from, valid_to: to } = certificate;
  switch (code) {
    case 'CERT_HAS_EXPIRED':
      return `it has expired: it was valid until ${to}`;
    case 'CERT_NOT_YET_VALID':
      return `it is not valid before ${from}: compare the clocks of both machines`;
    case 'ERR_TLS_CERT_ALTNAME_INVALID':
      return `it is made for other names: ${certificate.subjectaltname ?? 'none'}`;
    case 'INVALID_PURPOSE':
      return 'it is made for another purpose: a server needs "serverAuth", a client "clientAuth"';
    default:
      return ofOtherCa.has(code) ? 'it is signed by another CA than the trusted ones' : code;
  }
}

const ofOtherCa: ReadonlySet<string> = new Set([
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  'CERT_SIGNATURE_FAILURE',
]);

function codeOf(error: unknown): string {
  if (typeof error === 'object' && error !== null && 'code' in error) return String(error.code);
  return String(error);
}
