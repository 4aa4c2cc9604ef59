import type { Duplex } from 'node:stream';
import { type PeerCertificate, TLSSocket } from 'node:tls';
import { type CertifiedName, type CertifiedRole, certifiedNames } from './certified-name.js';

/** The holder of a certificate. */
export interface Identity {
  readonly commonName: string | undefined;
  /** Names that let it act as a process of the cluster, or as an operator. A client has none. */
  readonly names: readonly CertifiedName[];
}

/** A call that grpc-js serves. */
interface ServedCall {
  getAuthContext(): { readonly sslPeerCertificate?: PeerCertificate };
}

/**
 * A call that grpc-js serves; the `socket` of an HTTP/1.1 request; or `stream.session.socket` of an HTTP/2 stream.
 */
export type ClientConnection = ServedCall | Duplex | undefined;

const identities = new WeakMap<PeerCertificate, Identity>();

/** The common name of the certificate that a client has proved. Undefined: it has proved none. */
export function commonNameOf(connection: ClientConnection): string | undefined {
  return identityOf(connection)?.commonName;
}

/** Undefined if the other end has proved no certificate: it sent none, or none that is valid here. */
export function identityOf(connection: ClientConnection): Identity | undefined {
  const certificate = certificateOf(connection);
  if (certificate === undefined) return undefined;
  const known = identities.get(certificate);
  if (known !== undefined) return known;
  const { subject, subjectaltname = '' } = certificate;
  // A subject may have several common names: Node then gives a list.
  const [commonName] = [subject?.CN].flat();
  const identity = { commonName, names: certifiedNames(subjectaltname) };
  identities.set(certificate, identity);
  return identity;
}

function certificateOf(connection: ClientConnection): PeerCertificate | undefined {
  if (connection === undefined) return undefined;
  if ('getAuthContext' in connection) return connection.getAuthContext().sslPeerCertificate;
  if (!(connection instanceof TLSSocket) || !connection.authorized) return undefined;
  const certificate = connection.getPeerCertificate();
  // Node gives an empty object if there is none.
  return certificate?.raw === undefined ? undefined : certificate;
}

/** Reads the certificate of a connection only once: each request asks for it. */
export function keepCertificate(socket: TLSSocket): void {
  const certificate = socket.getPeerCertificate();
  Object.assign(socket, { getPeerCertificate: () => certificate });
}

/** May the holder act in this role? @param id of the process that the holder claims to be; undefined: it names none */
export function mayActAs({ names }: Identity, role: CertifiedRole, id?: string): boolean {
  return names.some((name) => {
    if (name.role === role) return id === undefined || name.id === id;
    if (name.role !== 'server' || role === 'operator') return false;
    return (
      id === undefined || name.id === id || (role === 'coordinator' && isReplacement(name, id))
    );
  });
}

/** The coordinator of a server that was replaced is called `ID-2`, `ID-3` and so on. */
function isReplacement({ id }: CertifiedName, coordinator: string): boolean {
  return coordinator.startsWith(`${id}-`) && /^\d+$/.test(coordinator.slice(id.length + 1));
}
