import { createPrivateKey, type KeyObject, X509Certificate } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import {
  createSecureContext,
  type SecureContext,
  type SecureVersion,
  type TLSSocket,
} from 'node:tls';
import { isDeepStrictEqual } from 'node:util';
import { KeychainError } from '../../base/errors.js';
import { decodeText, unreadableFile } from '../../base/text-file.js';
import type { Naming } from './peer.js';
import { chainOf, leadsTo } from './peer-chain.js';

/** Paths of files in PEM, or the PEM text itself. */
export interface CertificateFiles extends Naming {
  /** The own certificate, then any certificates between it and its CA. */
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** The trusted CAs; by default those that Node knows. */
  readonly ca?: string | undefined;
  /** The path of the list of revoked certificates. It needs `listIn`, which few processes load. */
  readonly crl?: string | undefined;
  readonly listIn?: ((bytes: Buffer, path: string) => RevocationList) | undefined;
  readonly minVersion?: SecureVersion | undefined;
}

export interface RevocationList {
  has(certificate: Pick<X509Certificate, 'serialNumber' | 'raw'>): boolean;
}

/** The contents, as `node:tls` takes them. */
interface Contents {
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly ca?: string | undefined;
  readonly minVersion: SecureVersion;
}

interface Loaded {
  /** The bytes of the files, in the order of `kinds`. */
  readonly read: readonly (Buffer | undefined)[];
  /** The own certificate. */
  readonly leaf: X509Certificate | undefined;
  readonly trusted: readonly X509Certificate[];
  readonly contents: Contents;
  readonly context: SecureContext;
  /** Milliseconds since 1970 at which the first of the certificates expires. */
  readonly expiresAt: number;
}

const kinds = ['cert', 'key', 'ca'] as const;
const block = /-----BEGIN CERTIFICATE-----[\s\S]+?-----END CERTIFICATE-----/g;

/** The certificate of a process, and the CAs that it trusts. They follow their files. */
export class Certificates {
  readonly #files: CertificateFiles;
  readonly #whenChanged = new Set<() => void>();
  /** The open connections whose other end has a trusted certificate. */
  readonly #admitted = new Set<TLSSocket>();
  #loaded: Loaded;
  #list: { readonly bytes: Buffer; readonly revoked: RevocationList | undefined } | undefined;
  /** The files hold a certificate that `look` has refused. The next start would refuse it, too. */
  hasRefused = false;
  /** For the certificates of `ca`. */
  naming: Naming;

  /** Throws BAD_REQUEST, naming the file, if the files are no good. */
  constructor(files: CertificateFiles) {
    this.#files = files;
    this.naming = files;
    this.#loaded = load(
      files,
      kinds.map((kind) => readNow(files[kind])),
    );
    this.#takeList(readNow(files.crl));
  }

  /** For the next connections. */
  get context(): SecureContext {
    return this.#loaded.context;
  }

  get contents(): Contents {
    return this.#loaded.contents;
  }

  get expiresAt(): number {
    return this.#loaded.expiresAt;
  }

  /** Is the own certificate on the own list? */
  get isRevoked(): boolean {
    const { leaf } = this.#loaded;
    return leaf !== undefined && this.#isListed([leaf]);
  }

  get hasList(): boolean {
    return this.#list !== undefined;
  }

  /**
   * Call this after each handshake. The connection is closed as soon as the files no longer admit its other end.
   * Returns why they refuse a certificate that OpenSSL has accepted.
   */
  admit(socket: TLSSocket): string | undefined {
    if (!socket.authorized) return undefined;
    if (this.hasList && this.#isListed(chainOf(socket))) return 'it is revoked';
    this.#admitted.add(socket.once('close', () => this.#admitted.delete(socket)));
    return undefined;
  }

  whenChanged(then: () => void): void {
    this.#whenChanged.add(then);
  }

  /**
   * Reads the files again; resolves with true if they have changed. Rejects if they are no good: the former certificates stay in
   * use, because files are seldom replaced at the same instant.
   * @param faultOf a new certificate, in PEM; undefined: it has none
   */
  async look(faultOf?: (cert: string | undefined) => string | undefined): Promise<boolean> {
    const read = await Promise.all(kinds.map((kind) => readLater(this.#files[kind])));
    this.hasRefused = false;
    if (isDeepStrictEqual(read, this.#loaded.read)) return false;
    const loaded = load(this.#files, read);
    const fault = faultOf?.(loaded.contents.cert);
    // A process that has started with such a certificate loses nothing.
    this.hasRefused = fault !== undefined && faultOf?.(this.contents.cert) === undefined;
    if (this.hasRefused) throw new KeychainError('BAD_REQUEST', fault ?? '');
    if (isValidNow(this.#loaded.leaf) && !isValidNow(loaded.leaf)) {
      const validity = `from ${loaded.leaf?.validFrom} to ${loaded.leaf?.validTo}`;
      throw new KeychainError(
        'BAD_REQUEST',
        `${nameOf(this.#files, 'cert')} is valid only ${validity}`,
      );
    }
    const before = this.#loaded;
    this.#loaded = loaded;
    for (const then of this.#whenChanged) then();
    const { trusted } = loaded;
    if (before.trusted.some(({ raw }) => !trusted.some((each) => each.raw.equals(raw))))
      this.#closeWhere((chain) => !leadsTo(chain, trusted));
    return true;
  }

  /** As `look`, for the revocation list. A bad certificate must not hold up a revocation. */
  async lookAtList(): Promise<boolean> {
    const hasChanged = this.#takeList(await readLater(this.#files.crl));
    if (hasChanged) this.#closeWhere((chain) => this.#isListed(chain));
    return hasChanged;
  }

  #takeList(bytes: Buffer | undefined): boolean {
    if (bytes === undefined || this.#list?.bytes.equals(bytes)) return false;
    const { listIn, crl = '' } = this.#files;
    this.#list = { bytes, revoked: listIn?.(bytes, crl) };
    return true;
  }

  #isListed(chain: readonly Parameters<RevocationList['has']>[0][]): boolean {
    return chain.some((each) => this.#list?.revoked?.has(each));
  }

  #closeWhere(isRefused: (chain: ReturnType<typeof chainOf>) => boolean): void {
    // Many connections share a certificate, and a signature takes long to check.
    const verdicts = new Map<string, boolean>();
    for (const socket of this.#admitted) {
      const chain = chainOf(socket);
      const name = chain.map(({ fingerprint256 }) => fingerprint256).join();
      if (chain.length > 0 && verdicts.getOrInsertComputed(name, () => isRefused(chain)))
        socket.destroy();
    }
  }
}

/** A pipe, such as `<(vault read …)`, can be read only once. */
const piped = new Map<string, Buffer>();

export function isPem(text: string): boolean {
  return /-----BEGIN|\n./.test(text);
}

/** For errors, which never quote PEM text. */
function nameOf(files: CertificateFiles, kind: (typeof kinds)[number]): string {
  const given = files[kind] ?? '';
  return isPem(given) ? `the text given as ${kind}` : given;
}

function readNow(path: string | undefined): Buffer | undefined {
  if (path === undefined) return undefined;
  if (isPem(path)) return Buffer.from(path);
  try {
    const bytes = piped.get(path) ?? readFileSync(path);
    if (!statSync(path).isFile()) piped.set(path, bytes);
    return bytes;
  } catch (error) {
    throw unreadableFile(path, error);
  }
}

async function readLater(path: string | undefined): Promise<Buffer | undefined> {
  if (path === undefined || isPem(path)) return readNow(path);
  try {
    return piped.get(path) ?? (await readFile(path));
  } catch (error) {
    throw unreadableFile(path, error);
  }
}

function isValidNow(certificate: X509Certificate | undefined): boolean {
  if (certificate === undefined) return true;
  const now = Date.now();
  return Date.parse(certificate.validFrom) <= now && now <= Date.parse(certificate.validTo);
}

function load(files: CertificateFiles, read: readonly (Buffer | undefined)[]): Loaded {
  const [certBytes, keyBytes, caBytes] = read;
  const own = certBytes && certificatesIn(certBytes, nameOf(files, 'cert'));
  const trusted = caBytes && certificatesIn(caBytes, nameOf(files, 'ca'));
  const key = keyBytes && keyIn(keyBytes, nameOf(files, 'key'));
  const leaf = own?.[0];
  // OpenSSL compares only keys of one type: it takes an RSA certificate with an EC key, and then fails every handshake.
  if (leaf !== undefined && key !== undefined && !leaf.checkPrivateKey(key)) {
    const message = `${nameOf(files, 'key')} is not the key of the first certificate in ${nameOf(files, 'cert')}`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  const contents = {
    cert: own?.join(''),
    key: key?.export({ type: 'pkcs8', format: 'pem' }).toString(),
    ca: trusted?.map(trustAnchorOf).join(''),
    minVersion: files.minVersion ?? 'TLSv1.3',
  };
  const ends = [own ?? [], trusted ?? []].flat().map(({ validTo }) => Date.parse(validTo));
  try {
    const context = createSecureContext(contents);
    return {
      read,
      leaf,
      trusted: trusted ?? [],
      contents,
      context,
      expiresAt: Math.min(...ends),
    };
  } catch (error) {
    const message = `${nameOf(files, 'cert')} and ${nameOf(files, 'key')} can't be used for TLS: ${(error as Error).message}`;
    throw new KeychainError('BAD_REQUEST', message);
  }
}

/** Throws BAD_REQUEST, naming the file. */
export function certificatesIn(bytes: Buffer, path = ''): readonly X509Certificate[] {
  const found = pemIn(bytes, path).match(block) ?? [];
  if (found.length === 0) {
    throw new KeychainError('BAD_REQUEST', `${path} holds no certificate in PEM`);
  }
  return found.map((pem, index) => {
    try {
      return new X509Certificate(pem);
    } catch (error) {
      const message = `certificate ${index + 1} in ${path} is damaged: ${(error as Error).message}`;
      throw new KeychainError('BAD_REQUEST', message);
    }
  });
}

/** Throws BAD_REQUEST, naming the file. */
export function keyIn(bytes: Buffer, path = ''): KeyObject {
  const pem = pemIn(bytes, path);
  if (/^(-----BEGIN |Proc-Type: 4,)ENCRYPTED/m.test(pem)) {
    const message = `the key in ${path} is encrypted with a passphrase: decrypt it with \`openssl pkey -in FILE -out NEW_FILE\``;
    throw new KeychainError('BAD_REQUEST', message);
  }
  try {
    return createPrivateKey(pem);
  } catch {
    throw new KeychainError('BAD_REQUEST', `${path} holds no private key in PEM`);
  }
}

/** Text around the PEM blocks may be in any encoding, such as the names that `openssl pkcs12` prints. */
export function pemIn(bytes: Buffer, path: string): string {
  const isUtf16 = bytes[0] === 0xff || bytes[0] === 0xfe;
  return isUtf16 ? decodeText(bytes, path) : bytes.toString().replaceAll('\ufeff', '');
}

/** OpenSSL's trust settings in DER: SEQUENCE { SEQUENCE { serverAuth, clientAuth } }. */
const trustedForTls = Buffer.from('3016301406082b0601050507030106082b06010505070302', 'hex');

/**
 * OpenSSL follows a chain up to a self-signed root, unless a certificate is explicitly marked as trusted. Vault and cert-manager
 * hand out an intermediate CA without its root. Node's `allowPartialTrustChain` is missing before 20.18.
 */
function trustAnchorOf(certificate: X509Certificate): string {
  if (!certificate.ca || certificate.checkIssued(certificate)) return certificate.toString();
  const base64 = Buffer.concat([certificate.raw, trustedForTls]).toString('base64');
  const lines = base64.match(/.{1,64}/g)?.join('\n');
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}\n-----END TRUSTED CERTIFICATE-----\n`;
}
