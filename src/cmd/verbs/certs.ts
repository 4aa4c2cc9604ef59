import 'reflect-metadata';
import { createPrivateKey, KeyObject, randomBytes, webcrypto } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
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
import { KeychainError } from '../../base/errors.js';
import { wrongId } from '../../coordinator/registry/member-name.js';
import { keyIn } from '../../net/tls/certificates.js';
import { type CertifiedRole, certifiedRoles, uriOf } from '../../rpc/identity.js';

export interface CertsFlags {
  readonly dir: string;
  readonly days: number;
}

/** Days for which the CA counts. */
const authorityDays = 3_650;
/** Every process also answers at these hosts, for clients on its own machine. */
const here = ['localhost', '127.0.0.1', '::1'];

/**
 * Makes a certificate for each holder, and a CA in the same folder if there is none.
 * @param holders `ROLE/NAME`, of a process with `=HOST,…` behind it; more names come after commas
 */
export async function makeCerts(
  holders: readonly string[],
  { dir, days }: CertsFlags,
): Promise<readonly string[]> {
  const wanted = holders.map(holderOf);
  await mkdir(dir, { recursive: true, mode: 0o700 });
  const authority = await authorityIn(dir);
  const lifetime = lifetimeOf(days);
  const files: string[] = [];
  for (const holder of wanted) {
    const pair = await authority.certify(holder, lifetime);
    files.push(await write(dir, holder.commonName, pair));
  }
  return files;
}

/** Throws BAD_REQUEST. */
function holderOf(text: string): Holder {
  const [names = '', hosts] = text.split('=');
  const roles = names.split(',').map((name) => nameIn(name, text));
  const isProcess = roles.some(({ role }) => role !== 'client' && role !== 'operator');
  return {
    commonName: roles[0]?.id ?? '',
    hosts: isProcess ? [...new Set([...(hosts?.split(',') ?? []), ...here])] : [],
    uris: roles.flatMap(({ role, id }) => (role === 'client' ? [] : [uriOf({ role, id })])),
  };
}

interface Name {
  readonly role: CertifiedRole | 'client';
  readonly id: string;
}

function nameIn(name: string, text: string): Name {
  const [asked, id = '', ...rest] = name.split('/');
  const role = [...certifiedRoles, 'client' as const].find((each) => each === asked);
  const wrong = id === 'ca' ? 'a name other than ca' : wrongId(id);
  if (role !== undefined && rest.length === 0 && wrong === '') return { role, id };
  const roles = [...certifiedRoles, 'client'].join(', ');
  const wanted = role === undefined ? `ROLE/NAME[=HOST,…] with one of the roles ${roles}` : wrong;
  throw new KeychainError('BAD_REQUEST', `${text}: wanted is ${wanted}`);
}

async function authorityIn(dir: string): Promise<Authority> {
  const files = { cert: join(dir, 'ca.crt'), key: join(dir, 'ca.key') };
  if (!existsSync(files.cert)) {
    // Where two CAs have one name, programs can't tell which of them signed a certificate.
    const name = `KeychainDB ${randomBytes(4).toString('hex')}`;
    const made = await Authority.make(name, lifetimeOf(authorityDays));
    await write(dir, 'ca', made.own);
    return made;
  }
  const cert = await readFile(files.cert, 'utf8');
  const key = await readFile(files.key).catch((error: unknown) => {
    const message = `${files.key} can't be read, and ${files.cert} is of no use without it: ${String(error)}`;
    throw new KeychainError('BAD_REQUEST', message);
  });
  return Authority.of({
    cert,
    key: keyIn(key, files.key).export({ type: 'pkcs8', format: 'pem' }).toString(),
  });
}

/** Returns the file of the certificate. The key comes first: a process that reads both in between keeps its former pair. */
async function write(dir: string, name: string, { cert, key }: CertifiedKey): Promise<string> {
  await writeFile(join(dir, `${name}.key`), key, { mode: 0o600 });
  const file = join(dir, `${name}.crt`);
  await writeFile(file, cert);
  return file;
}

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

cryptoProvider.set(webcrypto);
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

  static async make(commonName: string, lifetime: Lifetime): Promise<Authority> {
    const keys = await newKeys();
    const certificate = await X509CertificateGenerator.createSelfSigned({
      name: `CN=${commonName}`,
      keys,
      signingAlgorithm: algorithm,
      notBefore: lifetime.from,
      notAfter: lifetime.until,
      extensions: [
        new BasicConstraintsExtension(true, 0, true),
        new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
      ],
    });
    return Authority.of({ cert: certificate.toString('pem'), key: pemOf(keys.privateKey) });
  }

  static async of(own: CertifiedKey): Promise<Authority> {
    const der = createPrivateKey(own.key).export({ type: 'pkcs8', format: 'der' });
    const key = await webcrypto.subtle.importKey('pkcs8', der, algorithm, false, ['sign']);
    return new Authority(own, key, new X509Certificate(own.cert).subject);
  }

  private constructor(own: CertifiedKey, key: webcrypto.CryptoKey, issuer: string) {
    this.own = own;
    this.#key = key;
    this.#issuer = issuer;
  }

  async certify({ commonName, hosts, uris }: Holder, lifetime: Lifetime): Promise<CertifiedKey> {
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
      notBefore: lifetime.from,
      notAfter: lifetime.until,
      extensions: [
        new BasicConstraintsExtension(false, undefined, true),
        new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new ExtendedKeyUsageExtension(usages),
        ...(names.length === 0 ? [] : [new SubjectAlternativeNameExtension(names)]),
      ],
    });
    return { cert: `${certificate.toString('pem')}\n`, key: pemOf(keys.privateKey) };
  }
}

function newKeys(): Promise<webcrypto.CryptoKeyPair> {
  return webcrypto.subtle.generateKey(algorithm, true, ['sign', 'verify']);
}

function pemOf(key: webcrypto.CryptoKey): string {
  return String(KeyObject.from(key).export({ type: 'pkcs8', format: 'pem' }));
}
