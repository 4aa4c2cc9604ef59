import { X509Certificate } from 'node:crypto';
import type { DetailedPeerCertificate, TLSSocket } from 'node:tls';

/** The certificates of the other end, from its own one towards its CA; none if it has presented none. */
export function chainOf(socket: TLSSocket): readonly DetailedPeerCertificate[] {
  const chain = new Set<DetailedPeerCertificate>();
  // A root is its own issuer, and Node gives an empty object for no certificate.
  for (
    let each = socket.getPeerCertificate(true);
    each?.raw && !chain.has(each);
    each = each.issuerCertificate
  )
    chain.add(each);
  return [...chain];
}

/** Do the signatures of a chain lead to one of these CAs? The handshake has checked everything else. */
export function leadsTo(
  chain: readonly DetailedPeerCertificate[],
  trusted: readonly X509Certificate[],
): boolean {
  const [own, ...above] = chain.map(({ raw }) => new X509Certificate(raw));
  for (let each = own; each !== undefined;) {
    const signed = each;
    const signs = (issuer: X509Certificate): boolean =>
      issuer.raw.equals(signed.raw) ||
      (signed.checkIssued(issuer) && signed.verify(issuer.publicKey));
    if (trusted.some(signs)) return true;
    each = above.splice(0, 1).find(signs);
  }
  return false;
}
