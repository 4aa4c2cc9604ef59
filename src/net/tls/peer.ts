import type { Socket } from 'node:net';
import { checkServerIdentity, type PeerCertificate, TLSSocket } from 'node:tls';
import { addressOf } from '../../base/address.js';
import {
  anyServer,
  type CertifiedName,
  certifiedNames,
  type Identity,
  type Peer,
} from '../../rpc/identity.js';

/** The roles that a common name gives at one address, beside those of the certificate's URIs. */
export interface Naming {
  /** Their holders may act as any server. */
  readonly serverNames?: readonly string[] | undefined;
  readonly operatorNames?: readonly string[] | undefined;
  /**
   * Set if the servers' certificates have no URI, as kubeadm's. A certificate for both directions is then the server that its common name
   * names. Many CAs give clients both usages, too, so it must also be valid for one of these addresses. Undefined: for any.
   */
  readonly addressesOf?: ((id: string) => readonly string[] | undefined) | undefined;
}

const peers = new WeakMap<Socket, Peer>();

/** The other end of a connection. Its certificate is read once, by the code that shook hands: that passes `naming`. */
export function peerOf(socket: Socket, naming: Naming = {}): Peer {
  const peer = peers.get(socket) ?? readPeer(socket, naming);
  peers.set(socket, peer);
  return peer;
}

/** For a connection whose other end has proved itself without a certificate. */
export function setIdentity(socket: Socket, identity: Identity): void {
  peers.set(socket, { ...readPeer(socket, {}), identity });
}

function readPeer(socket: Socket, naming: Naming): Peer {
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
  return { address, hasTls: true, identity: identityOf(certificate, naming) };
}

export function identityOf(certificate: PeerCertificate, naming: Naming): Identity {
  const { subject, subjectaltname = '' } = certificate;
  const { serverNames = [], operatorNames = [], addressesOf } = naming;
  // A subject may have several common names: Node then gives a list. A CA may have checked only one of them, so they give no role.
  const [commonName, ...more] = [subject?.CN].flat();
  const names = certifiedNames(subjectaltname);
  if (commonName === undefined || more.length > 0) return { commonName, names };
  if (serverNames.includes(commonName)) return { commonName, names: [anyServer] };
  if (operatorNames.includes(commonName))
    return { commonName, names: [...names, { role: 'operator', id: commonName }] };
  if (addressesOf === undefined || names.length > 0 || !isTwoWay(certificate.ext_key_usage))
    return { commonName, names };
  let proven: readonly CertifiedName[] | undefined;
  return {
    commonName,
    // A new server may connect before this one has seen its MemberAdd.
    get names(): readonly CertifiedName[] {
      if (proven !== undefined) return proven;
      if (addressesOf(commonName)?.some((at) => isValidAt(certificate, at)) === false) return [];
      proven = [{ role: 'server', id: commonName }];
      return proven;
    },
  };
}

/** Does it name the extended key usages serverAuth and clientAuth? */
export function isTwoWay(usages: readonly string[] = []): boolean {
  return ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'].every((usage) => usages.includes(usage));
}

/** Without alternative names Node would compare the host with the common name, which proves nothing here. */
function isValidAt(certificate: PeerCertificate, address: string): boolean {
  const named = { ...certificate, subject: { ...certificate.subject, CN: '' } };
  return checkServerIdentity(addressOf(address).host, named) === undefined;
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
