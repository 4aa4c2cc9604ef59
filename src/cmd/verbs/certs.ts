import 'reflect-metadata';
import { createPrivateKey, KeyObject, randomBytes, webcrypto } from 'node:crypto';
import { existsSync } from 'node:fs';
import { appendFile, mkdir, readFile, rename, rm, writeFile } from 'node:fs/promises';
import { isIP } from 'node:net';
import { join } from 'node:path';
import {
  AuthorityKeyIdentifierExtension,
  BasicConstraintsExtension,
  cryptoProvider,
  ExtendedKeyUsage,
  ExtendedKeyUsageExtension,
  KeyUsageFlags,
  KeyUsagesExtension,
  PemConverter,
  SubjectAlternativeNameExtension,
  SubjectKeyIdentifierExtension,
  X509Certificate,
  X509CertificateGenerator,
  type X509CrlEntryParams,
  X509CrlGenerator,
} from '@peculiar/x509';
import { KeychainError } from '../../base/errors.js';
import { say } from '../../base/terminal-text.js';
import { readTextFile } from '../../base/text-file.js';
import { wrongId } from '../../coordinator/registry/member-name.js';
import { certificatesIn, keyIn } from '../../net/tls/certificates.js';
import { listsIn, serialOf } from '../../net/tls/revocation-list.js';
import { type CertifiedRole, certifiedRoles, uriOf } from '../../rpc/identity.js';

export interface CertsFlags {
  readonly dir: string;
  readonly days: number;
}

/** Days for which the CA counts. */
const authorityDays = 3_650;
const listName = 'ca.crl';
/** Has a line with the serial number and the name of each certificate, and the serial number of its CA. */
const issuedName = 'issued.txt';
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
    // A renewal overwrites the former certificate, which stays valid.
    const serials = [
      ...(await serialInFile(dir, holder.commonName, authority)),
      new X509Certificate(pair.cert).serialNumber,
    ];
    await appendFile(
      join(dir, issuedName),
      serials.map((each) => `${each} ${holder.commonName} ${authority.serial}\n`).join(''),
    );
    files.push(await write(dir, holder.commonName, pair));
  }
  // Servers can follow the list only if they have had it since their start.
  if (!existsSync(join(dir, listName)))
    await writeFile(join(dir, listName), await authority.listOf([]));
  return files;
}

/** Adds all certificates of these holders to the list. Resolves with its file, and with how many it has now. */
export async function revokeCerts(
  names: readonly string[],
  { dir }: CertsFlags,
): Promise<{ readonly file: string; readonly count: number }> {
  if (!existsSync(join(dir, 'ca.crt')))
    throw new KeychainError(
      'BAD_REQUEST',
      `${dir} has no ca.crt: name the directory of the CA with --dir`,
    );
  // A server may read the list meanwhile. The new file also keeps a second command out.
  const [file, next] = [join(dir, listName), join(dir, `${listName}.new`)];
  await writeFile(next, '', { flag: 'wx' }).catch((error: unknown) => {
    const message = `${KeychainError.from(error).message}: if no other \`certs --revoke\` runs, delete that file`;
    throw new KeychainError('BAD_REQUEST', message);
  });
  try {
    const { text, count } = await listWith(names, dir);
    await writeFile(next, text);
    await rename(next, file);
    return { file, count };
  } catch (error) {
    await rm(next, { force: true });
    throw error;
  }
}

async function listWith(
  names: readonly string[],
  dir: string,
): Promise<{ readonly text: string; readonly count: number }> {
  const authority = await authorityIn(dir);
  const [file, issuedFile] = [join(dir, listName), join(dir, issuedName)];
  const lists = existsSync(file) ? listsIn(await readFile(file), file) : [];
  const [own, others] = [true, false].map((isOwn) =>
    lists.filter(({ issuer }) => (issuer === authority.name) === isOwn),
  );
  const dates = new Map(
    own?.flatMap(({ entries }) =>
      entries.map((it) => [serialOf(it.serialNumber), it.revocationDate]),
    ),
  );
  const issued = existsSync(issuedFile)
    ? readTextFile(issuedFile)
        .split('\n')
        .map((line) => line.trim().split(' '))
    : [];
  for (const given of names) {
    const name = given.replace(/^[a-z]+\//, '');
    const noted = issued.flatMap(([serial = '', holder, ca]) =>
      holder === name && ca === authority.serial ? serial : [],
    );
    const serials = [...noted, ...(await serialInFile(dir, name, authority))];
    if (serials.length === 0) {
      const message = `the CA in ${dir} knows no certificate of ${name}, so nothing was revoked: check the name, or put the certificate there as ${name}.crt`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    for (const serial of serials) dates.getOrInsert(serialOf(serial), new Date());
  }
  const entries = [...dates].map(([serial, revocationDate]) => ({
    serialNumber: serial,
    revocationDate,
  }));
  const kept = others?.map((list) => pemOfList(list.rawData)) ?? [];
  return { text: [...kept, await authority.listOf(entries)].join(''), count: entries.length };
}

/** That of NAME.crt, if this CA has issued it. */
async function serialInFile(
  dir: string,
  name: string,
  authority: Authority,
): Promise<readonly string[]> {
  const file = join(dir, `${name}.crt`);
  if (name === 'ca' || !existsSync(file)) return [];
  const [first] = await readFile(file)
    .then((bytes) => certificatesIn(bytes, file))
    .catch((error: unknown) => {
      say(`${KeychainError.from(error).message}: its serial number is unknown`);
      return [];
    });
  const isOwn =
    first !== undefined && new X509Certificate(first.toString()).issuer === authority.name;
  return isOwn ? [first.serialNumber] : [];
}

/** With the label that OpenSSL and Go read. */
function pemOfList(der: ArrayBuffer): string {
  return `${PemConverter.encode(der, 'X509 CRL')}\n`;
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

export function newAuthority(): Promise<Authority> {
  // Where two CAs have one name, programs can't tell which of them signed a certificate.
  return Authority.make(`KeychainDB ${randomBytes(4).toString('hex')}`, lifetimeOf(authorityDays));
}

async function authorityIn(dir: string): Promise<Authority> {
  const files = { cert: join(dir, 'ca.crt'), key: join(dir, 'ca.key') };
  if (!existsSync(files.cert)) {
    if (existsSync(files.key)) {
      const message = `${files.key} is there without ${files.cert}: put the certificate of that CA back, or choose an empty --dir`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    const made = await newAuthority();
    await write(dir, 'ca', made.own);
    return made;
  }
  const certificates = certificatesIn(await readFile(files.cert), files.cert);
  const keyBytes = await readFile(files.key).catch((error: unknown) => {
    const message = `${files.key} can't be read, and ${files.cert} is of no use without it: ${String(error)}`;
    throw new KeychainError('BAD_REQUEST', message);
  });
  const key = keyIn(keyBytes, files.key);
  // While a cluster changes its CA, the file holds both.
  const cert = certificates.find((each) => each.checkPrivateKey(key));
  if (cert?.ca !== true) {
    const why =
      cert === undefined
        ? `${files.key} is the key of no certificate in ${files.cert}`
        : `${files.cert} is no CA`;
    throw new KeychainError(
      'BAD_REQUEST',
      `${why}: put a CA and its key there, or choose an empty --dir`,
    );
  }
  const own = { cert: cert.toString(), key: String(key.export({ type: 'pkcs8', format: 'pem' })) };
  const parsed = new X509Certificate(own.cert);
  if (
    !parsed.getExtension(SubjectKeyIdentifierExtension) ||
    !parsed.getExtension(KeyUsagesExtension)
  ) {
    say(
      `${files.cert} lacks a key identifier or key usages, so strict clients such as Python 3.13 refuse it: for them, change the CA (docs/security.md)`,
    );
  }
  return Authority.of(own);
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

interface SigningAlgorithm {
  readonly name: string;
  readonly namedCurve?: string;
  readonly hash?: string;
}

/** By the curve of a CA's key, or else by its type. */
const signingAlgorithms: ReadonlyMap<string, SigningAlgorithm> = new Map<string, SigningAlgorithm>([
  ['rsa', { name: 'RSASSA-PKCS1-v1_5', hash: 'SHA-256' }],
  ['prime256v1', algorithm],
  ['secp384r1', { name: 'ECDSA', namedCurve: 'P-384', hash: 'SHA-384' }],
  ['secp521r1', { name: 'ECDSA', namedCurve: 'P-521', hash: 'SHA-512' }],
  ['ed25519', { name: 'Ed25519' }],
]);

/** A CA for one cluster. */
export class Authority {
  readonly own: CertifiedKey;
  readonly #key: webcrypto.CryptoKey;
  readonly #algorithm: SigningAlgorithm;
  readonly #certificate: X509Certificate;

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
        await SubjectKeyIdentifierExtension.create(keys.publicKey),
      ],
    });
    return Authority.of({ cert: `${certificate.toString('pem')}\n`, key: pemOf(keys.privateKey) });
  }

  /** Throws BAD_REQUEST for a kind of key that cannot sign here. */
  static async of(own: CertifiedKey): Promise<Authority> {
    const given = createPrivateKey(own.key);
    const kind = given.asymmetricKeyDetails?.namedCurve ?? given.asymmetricKeyType ?? 'unknown';
    const signing = signingAlgorithms.get(kind);
    if (signing === undefined) {
      const message = `the key of the CA is of the kind ${kind}: use a CA with RSA, ECDSA (P-256, P-384, P-521) or Ed25519`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    const der = given.export({ type: 'pkcs8', format: 'der' });
    const key = await webcrypto.subtle.importKey('pkcs8', der, signing, false, ['sign']);
    return new Authority(own, key, signing);
  }

  private constructor(own: CertifiedKey, key: webcrypto.CryptoKey, signing: SigningAlgorithm) {
    this.own = own;
    this.#key = key;
    this.#algorithm = signing;
    this.#certificate = new X509Certificate(own.cert);
  }

  get serial(): string {
    return this.#certificate.serialNumber;
  }

  get name(): string {
    return this.#certificate.subject;
  }

  /** A revocation list in PEM, which lasts as long as the CA. */
  async listOf(entries: X509CrlEntryParams[]): Promise<string> {
    const list = await X509CrlGenerator.create({
      issuer: this.#certificate.subjectName,
      signingKey: this.#key,
      signingAlgorithm: this.#algorithm,
      nextUpdate: this.#certificate.notAfter,
      entries,
    });
    return pemOfList(list.rawData);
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
    const { keyId } =
      this.#certificate.getExtension(SubjectKeyIdentifierExtension) ??
      (await SubjectKeyIdentifierExtension.create(this.#certificate.publicKey));
    const certificate = await X509CertificateGenerator.create({
      subject: [{ CN: [commonName] }],
      issuer: this.#certificate.subjectName,
      publicKey: keys.publicKey,
      signingKey: this.#key,
      signingAlgorithm: this.#algorithm,
      notBefore: lifetime.from,
      notAfter: lifetime.until,
      extensions: [
        new BasicConstraintsExtension(false, undefined, true),
        new KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
        new ExtendedKeyUsageExtension(usages),
        // RFC 5280 asks for both identifiers, and strict clients check that.
        await SubjectKeyIdentifierExtension.create(keys.publicKey),
        new AuthorityKeyIdentifierExtension(keyId),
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
