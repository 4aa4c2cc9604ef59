import 'reflect-metadata';
import { createPrivateKey, randomBytes, webcrypto } from 'node:crypto';
import { isIP } from 'node:net';
import {
  BasicConstraintsExtension,
  cryptoProvider,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  SubjectAlternativeNameExtension,
  X509Certificate,
  X509CertificateGenerator,
} from '@peculiar/x509';

/** A certificate and its key, both in PEM. */
export interface CertifiedKey {
  readonly cert: string;
  readonly key: string;
}

export interface Holder {
  readonly commonName: string;
  /** Host names and IP addresses of a server; a client has none. */
  readonly hosts: readonly string[];
  /** Its names as a process of the cluster, or as an operator. */
  readonly uris: readonly string[];
}

/** When certificates count. */
export interface Lifetime {
  readonly from: Date;
  readonly until: Date;
}

const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const;
const dayMs = 86_400_000;
/** A certificate counts from so many milliseconds ago, as the clocks of other machines may be behind. */
const earlyMs = 3_600_000;

export function lifetimeOf(days: number, now = Date.now()): Lifetime {
  return { from: new Date(now - earlyMs), until: new Date(now + days * dayMs) };
}

/** A CA for one cluster. */
export class Authority {
  readonly own: CertifiedKey;
  readonly #key: webcrypto.CryptoKey;
  readonly #issuer: string;

  static async make(commonName: string, { from, until }: Lifetime): Promise<Authority> {
    cryptoProvider.set(webcrypto);
    const keys = await newKeys();
    const certificate = await X509CertificateGenerator.createSelfSigned({
      ...{ name: `CN=${commonName}`, keys, signingAlgorithm: algorithm },
      ...{ serialNumber: newSerial(), notBefore: from, notAfter: until },
      extensions: [
        new BasicConstraintsExtension(true, 0, true),
        new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      ],
    });
    return Authority.of({ cert: certificate.toString('pem'), key: await pemOf(keys.privateKey) });
  }

  static async of(own: CertifiedKey): Promise<Authority> {
    cryptoProvider.set(webcrypto);
    const der = createPrivateKey(own.key).export({ type: 'pkcs8', format: 'der' });
    const key = await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign']);
    return new Authority(own, key, new X509Certificate(own.cert).subject);
  }

  private constructor(own: CertifiedKey, key: webcrypto.CryptoKey, issuer: string) {
    this.own = own;
    this.#key = key;
    this.#issuer = issuer;
  }

  async certify(
    { commonName, hosts, uris }: Holder,
    { from, until }: Lifetime,
  ): Promise<CertifiedKey> {
    const keys = await newKeys();
    const isServer = hosts.length > 0;
    const usages = [
      ExtendedKeyUsage.clientAuth,
      ...(isServer ? [ExtendedKeyUsage.serverAuth] : []),
    ];
    const names = [
      ...hosts.map((host) => ({ type: isIP(host) === 0 ? 'dns' : 'ip', value: host }) as const),
      ...uris.map((uri) => ({ type: 'url', value: uri }) as const),
    ];
    const certificate = await X509CertificateGenerator.create({
      ...{ subject: [{ CN: [commonName] }], issuer: this.#issuer, publicKey: keys.publicKey },
      ...{ signingKey: this.#key, signingAlgorithm: algorithm },
      ...{ serialNumber: newSerial(), notBefore: from, notAfter: until },
      extensions: [
        new BasicConstraintsExtension(false, undefined, true),
        new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new ExtendedKeyUsageExtension(usages),
        ...(names.length === 0 ? [] : [new SubjectAlternativeNameExtension(names)]),
      ],
    });
    return { cert: `${certificate.toString('pem')}\n`, key: await pemOf(keys.privateKey) };
  }
}

function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
}

/** 16 random bytes; the first bit is 0, because a serial number is positive. */
function newSerial(): string {
  const bytes = randomBytes(16);
  bytes[0] = ((bytes[0] ?? 0) & 0x7f) | 1;
  return bytes.toString('hex');
}

async function pemOf(key: webcrypto.CryptoKey): Promise<string> {
  const der = Buffer.from(await webcrypto.subtle.exportKey('pkcs8', key));
  return String(
    createPrivateKey({ key: der, type: 'pkcs8', format: 'der' }).export({
      type: 'pkcs8',
      format: 'pem',
    }),
  );
}
