import type { PeerCertificate } from 'node:tls';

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
