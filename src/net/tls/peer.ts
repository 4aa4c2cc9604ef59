import { isIP, type Socket } from 'node:net';
import { checkServerIdentity, type PeerCertificate, TLSSocket } from 'node:tls';
import { addressOf, isLoopback } from '../../base/address.js';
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
  /** Set if the servers' certificates have no URI, as kubeadm's. */
  readonly unnamed?: UnnamedRule | undefined;
}

/** A certificate for both directions is the server that its common name names. */
export interface UnnamedRule {
  /** It is any server instead, and may also name no usage. */
  readonly ignoresNames: boolean;
  /** Many CAs give clients both usages, too, so it must also be valid for one of these addresses. Undefined: for any. */
  addressesOf(id: string): readonly string[] | undefined;
  /** Is it this server's certificate? The server and its workers call it, too. */
  isOwn?(certificate: PeerCertificate): boolean;
}

const peers = new WeakMap<Socket, Peer>();

/** The other end of a connection. Its certificate is read once, by the code that shook hands: that passes `naming` and `refusal`. */
export function peerOf(socket: Socket, naming: Naming = {}, refusal?: string): Peer {
  const peer = peers.get(socket) ?? readPeer(socket, naming, refusal);
  peers.set(socket, peer);
  return peer;
}

/** For a connection whose other end has proved itself without a certificate. */
export function setIdentity(socket: Socket, identity: Identity): void {
  peers.set(socket, { ...readPeer(socket, {}), identity });
}

function readPeer(socket: Socket, naming: Naming, refusal?: string): Peer {
  // A Unix socket has no remote address.
  const { remoteAddress = 'unix', remotePort = 0 } = socket;
  const address = `${remoteAddress}:${remotePort}`;
  if (!(socket instanceof TLSSocket)) return { address, hasTls: false };
  const certificate = socket.getPeerCertificate();
  // Node gives an empty object if there is none.
  if (certificate?.raw === undefined) return { address, hasTls: true };
  if (!socket.authorized || refusal !== undefined) {
    const untrusted = refusal ?? whyUntrusted(socket.authorizationError, certificate);
    return { address, hasTls: true, untrusted };
  }
  const isHere = remoteAddress === socket.localAddress || isLoopback(remoteAddress);
  const from = isHere ? undefined : remoteAddress.replace(/^::ffff:(?=\d+\.)/, '');
  return { address, hasTls: true, identity: identityOf(certificate, naming, from) };
}

/** @param from the IP address of the other end; undefined: it is on this machine */
export function identityOf(certificate: PeerCertificate, naming: Naming, from?: string): Identity {
  const { subject, subjectaltname = '' } = certificate;
  const { serverNames = [], operatorNames = [], unnamed } = naming;
  // A subject may have several common names: Node then gives a list. A CA may have checked only one of them, so they give no role.
  const [commonName, ...more] = [subject?.CN].flat();
  const id = more.length === 0 ? commonName : undefined;
  const names = certifiedNames(subjectaltname);
  if (id !== undefined && serverNames.includes(id)) return { commonName, names: [anyServer] };
  if (id !== undefined && operatorNames.includes(id))
    return { commonName, names: [...names, { role: 'operator', id }] };
  if (from === undefined && unnamed?.isOwn?.(certificate))
    return { commonName, names: [anyServer] };
  const claimed = unnamed && names.length === 0 ? serverOf(certificate, id, unnamed) : undefined;
  if (unnamed === undefined || claimed === undefined) return { commonName, names };
  // As in etcd, the caller must come from an address in its certificate. Its DNS names are not looked up.
  const isAway = claimed === anyServer && from !== undefined && !isValidFor(certificate, from);
  const admits = (host: string): boolean =>
    isValidFor(certificate, host) && !(isAway && isIP(host) !== 0);
  let proven: readonly CertifiedName[] | undefined;
  return {
    commonName,
    // A new server may connect before this one has seen its MemberAdd.
    get names(): readonly CertifiedName[] {
      if (proven !== undefined) return proven;
      if (unnamed.addressesOf(claimed.id)?.some((at) => admits(addressOf(at).host)) === false)
        return [];
      proven = [claimed];
      return proven;
    },
  };
}

/** The server that a certificate without a URI may stand for. */
function serverOf(
  { ext_key_usage: usages }: PeerCertificate,
  id: string | undefined,
  { ignoresNames }: UnnamedRule,
): CertifiedName | undefined {
  if (ignoresNames) return usages === undefined || isTwoWay(usages) ? anyServer : undefined;
  return id !== undefined && isTwoWay(usages) ? { role: 'server', id } : undefined;
}

/** Does it name the extended key usages serverAuth and clientAuth? */
export function isTwoWay(usages: readonly string[] = []): boolean {
  return ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'].every((usage) => usages.includes(usage));
}

/** Without alternative names Node would compare the host with the common name, which proves nothing here. */
function isValidFor(certificate: PeerCertificate, host: string): boolean {
  const named = { ...certificate, subject: { ...certificate.subject, CN: '' } };
  return checkServerIdentity(host, named) === undefined;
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
