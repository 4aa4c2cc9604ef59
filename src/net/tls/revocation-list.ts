import 'reflect-metadata';
import { X509Certificate, X509Crl } from '@peculiar/x509';
import { KeychainError } from '../../base/errors.js';
import { pemIn, type RevocationList } from './certificates.js';

/*
 * OpenSSL does not get these lists: it would want one for every CA, and refuse everybody when one has expired. As in etcd, the file is
 * trusted like that of the CAs, so neither its signature nor its dates are checked.
 */

const block = /-----BEGIN X509 CRL-----[\s\S]+?-----END X509 CRL-----/g;
const derSequence = 0x30;

/** Takes DER, or any number of lists in PEM. Throws BAD_REQUEST, naming the file. */
export function listsIn(bytes: Buffer, path: string): readonly X509Crl[] {
  const blocks = pemIn(bytes, path).match(block);
  if (blocks === null && bytes[0] !== derSequence) {
    const message = `${path} holds no revocation list in PEM or DER: \`keychaindb certs\` writes one as ca.crl`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  try {
    // By default the parser stops at about 3,000 entries.
    return (blocks ?? [new Uint8Array(bytes)]).map(
      (each) => new X509Crl(each, { berOptions: { maxNodes: bytes.length } }),
    );
  } catch (error) {
    const message = `the revocation list in ${path} is damaged: ${(error as Error).message}`;
    throw new KeychainError('BAD_REQUEST', message);
  }
}

/** Throws as `listsIn`. */
export function revocationListIn(bytes: Buffer, path: string): RevocationList {
  const issuers = new Map<string, Set<string>>();
  for (const { issuer, entries } of listsIn(bytes, path))
    for (const { serialNumber } of entries)
      issuers.getOrInsertComputed(serialOf(serialNumber), () => new Set()).add(issuer);
  return {
    has: ({ serialNumber, raw }) =>
      issuers.get(serialOf(serialNumber))?.has(new X509Certificate(new Uint8Array(raw)).issuer) ===
      true,
  };
}

export function serialOf(hex: string): string {
  return hex.toLowerCase().replace(/^0+(?=.)/, '');
}
