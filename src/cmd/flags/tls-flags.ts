import type { SecureVersion } from 'node:tls';
import { InvalidArgumentError } from 'commander';
import { addressOf, isLoopback, socketFileOf } from '../../base/address.js';
import { KeychainError } from '../../base/errors.js';
import type { CertificateFiles } from '../../net/tls/certificates.js';
import { type ClientAuth, needsCertificate } from '../../rpc/client-auth.js';
import type { FlagsOf } from './command.js';
import { isPlain } from './flag-input.js';
import { list } from './parsers.js';

/** TLS of a process. The names are those of etcd. */
export const tlsFlags = {
  '--cert-file <file>': { help: 'Turn TLS on, with this PEM certificate.' },
  '--key-file <file>': { help: 'Read the private key of --cert-file from this file.' },
  '--trusted-ca-file <file>': { help: 'Require a certificate of this CA from each client.' },
  '--client-crl-file <file>': {
    help: 'Refuse the certificates in this revocation list, in PEM or DER, and close their connections.',
  },
  '--client-cert-auth': {
    help: "Log a client in as the user that its certificate's common name names.",
  },
  '--client-cert-optional': {
    help: 'Do as --client-cert-auth does, but also admit clients without a certificate.',
  },
  '--peer-cert-file <file>': {
    help: 'Present this certificate to the other processes. The default is --cert-file.',
  },
  '--peer-key-file <file>': { help: 'Read the private key of --peer-cert-file from this file.' },
  '--peer-trusted-ca-file <file>': {
    help: 'Trust this CA for the other processes. The default is --trusted-ca-file.',
  },
  '--peer-crl-file <file>': {
    help: 'Use this revocation list for the other processes. The default is --client-crl-file.',
  },
  '--peer-cert-allowed-cn <name,…>': {
    help: 'Let a certificate with one of these common names act as any server.',
    parse: list,
  },
  '--operator-cert-allowed-cn <name,…>': {
    help: "Let a client's certificate with one of these common names act as an operator, at the addresses for clients. The default is kubeadm's kube-etcd-healthcheck-client. Without this flag, a server with etcd's command line lets every client make etcd's calls for members.",
    parse: list,
  },
  '--peer-client-cert-auth': {
    help: 'This flag of etcd has no effect: peers always need a certificate.',
    hidden: true,
  },
  '--tls-min-version <version>': {
    help: 'Refuse older versions of TLS. The default is TLS1.2 for clients, and TLS1.3 between processes.',
    choices: ['TLS1.2', 'TLS1.3'],
  },
  '--tls-max-version <version>': {
    help: 'Offer no newer version of TLS to clients. This does not apply between processes.',
    choices: ['TLS1.2', 'TLS1.3'],
  },
  '--cipher-suites <name,…>': {
    help: 'Allow only these ciphers in TLS 1.2, by their IANA names. Those without ECDHE and AEAD are left out.',
    parse: cipherSuites,
  },
  '--accept-plain': {
    help: 'Also serve connections without TLS, while the cluster changes to TLS.',
  },
  '--insecure': {
    help: 'Allow an address that other machines can reach without a certificate.',
  },
} as const;

export type TlsFlags = Partial<FlagsOf<typeof tlsFlags>> & {
  /** Only etcd's flags place this server. So the CA says who may call, unless a flag lists common names. */
  readonly followsEtcd?: boolean;
};

/** The ciphers of TLS 1.2 with forward secrecy and authenticated encryption: OpenSSL's names by those of IANA. */
const modernCiphers: ReadonlyMap<string, string> = new Map(
  ['ECDSA', 'RSA'].flatMap((key) => [
    [`TLS_ECDHE_${key}_WITH_AES_128_GCM_SHA256`, `ECDHE-${key}-AES128-GCM-SHA256`],
    [`TLS_ECDHE_${key}_WITH_AES_256_GCM_SHA384`, `ECDHE-${key}-AES256-GCM-SHA384`],
    [`TLS_ECDHE_${key}_WITH_CHACHA20_POLY1305_SHA256`, `ECDHE-${key}-CHACHA20-POLY1305`],
  ]),
);

/** Returns OpenSSL's list. Go also writes ChaCha20 without its hash. */
function cipherSuites(text: string): string {
  const known = list(text).flatMap(
    (name) => modernCiphers.get(name.replace(/POLY1305$/, '$&_SHA256')) ?? [],
  );
  if (known.length > 0 || text === '') return known.join(':');
  throw new InvalidArgumentError(
    `name one of ${[...modernCiphers.keys()].join(', ')}; or set --tls-min-version TLS1.3.`,
  );
}

/** Undefined: those of Node, which an explicit `--tls-min-version TLS1.2` allows for old clients. */
export function ciphersOf({ cipherSuites: named, tlsMinVersion }: TlsFlags): string | undefined {
  return named || (tlsMinVersion === undefined ? [...modernCiphers.values()].join(':') : undefined);
}

/** For clients. Throws BAD_REQUEST if no version is left. */
export function maxVersionOf({ tlsMinVersion, tlsMaxVersion }: TlsFlags): SecureVersion {
  if (tlsMaxVersion !== 'TLS1.2') return 'TLSv1.3';
  if (tlsMinVersion !== 'TLS1.3') return 'TLSv1.2';
  const message = '--tls-max-version is below --tls-min-version: change one of them';
  throw new KeychainError('BAD_REQUEST', message, { flag: '--tls-max-version' });
}

/** The files for clients, and for the other processes; undefined: no TLS there. */
interface TlsFiles {
  readonly clients: CertificateFiles | undefined;
  readonly processes: CertificateFiles | undefined;
}

/** Throws BAD_REQUEST if a flag is missing. */
export function tlsFilesOf(flags: TlsFlags): TlsFiles {
  const { certFile: cert, keyFile: key, trustedCaFile: ca, clientCertAuth } = flags;
  const { peerCertFile = cert, peerTrustedCaFile = ca, peerCertAllowedCn: serverNames } = flags;
  const peerKeyFile = flags.peerCertFile === undefined ? key : flags.peerKeyFile;
  const minVersion = flags.tlsMinVersion === 'TLS1.2' ? 'TLSv1.2' : 'TLSv1.3';
  need(key, '--key-file', cert, '--cert-file');
  need(cert, '--cert-file', key ?? ca, key === undefined ? '--trusted-ca-file' : '--key-file');
  need(ca, '--trusted-ca-file', clientCertAuth, '--client-cert-auth');
  need(ca, '--trusted-ca-file', flags.clientCertOptional, '--client-cert-optional');
  need(ca, '--trusted-ca-file', flags.clientCrlFile, '--client-crl-file');
  need(peerTrustedCaFile, '--peer-trusted-ca-file', flags.peerCrlFile, '--peer-crl-file');
  need(flags.peerCertFile, '--peer-cert-file', flags.peerKeyFile, '--peer-key-file');
  need(peerKeyFile, '--peer-key-file', flags.peerCertFile, '--peer-cert-file');
  need(peerCertFile, '--peer-cert-file', flags.peerTrustedCaFile, '--peer-trusted-ca-file');
  need(peerTrustedCaFile, '--peer-trusted-ca-file', flags.peerCertFile, '--peer-cert-file');
  need(peerTrustedCaFile, '--trusted-ca-file', serverNames, '--peer-cert-allowed-cn');
  for (const name of flags.https ?? []) {
    const isOwnAddress = ['--listen', '--extra-listen', '--listen-metrics-urls'].includes(name);
    need(isOwnAddress ? cert : peerCertFile, '--cert-file', true, `https:// in ${name}`);
    if (!isOwnAddress) need(peerTrustedCaFile, '--trusted-ca-file', true, `https:// in ${name}`);
  }
  // A separate CA of the clients can't make a server by choosing a common name.
  const clients: CertificateFiles = {
    cert,
    key,
    ca,
    crl: flags.clientCrlFile,
    minVersion: flags.tlsMinVersion === undefined ? 'TLSv1.2' : minVersion,
    serverNames: ca === peerTrustedCaFile ? serverNames : undefined,
    operatorNames: flags.operatorCertAllowedCn ?? ['kube-etcd-healthcheck-client'],
  };
  return {
    clients: cert === undefined ? undefined : clients,
    // Without a CA, a process could not know the others: the certificate is for clients alone.
    processes:
      peerTrustedCaFile === undefined || isPlain(flags, '--peer-listen')
        ? undefined
        : {
            cert: peerCertFile,
            key: peerKeyFile,
            ca: peerTrustedCaFile,
            crl: flags.peerCrlFile ?? flags.clientCrlFile,
            minVersion,
            serverNames,
          },
  };
}

/** Throws BAD_REQUEST if the flags contradict each other. */
export function clientAuthOf(flags: TlsFlags): ClientAuth {
  const { trustedCaFile, clientCertAuth, clientCertOptional } = flags;
  if (clientCertAuth && clientCertOptional) {
    const message =
      '--client-cert-auth refuses clients without a certificate, and --client-cert-optional admits them: set only one';
    throw new KeychainError('BAD_REQUEST', message, { flag: '--client-cert-optional' });
  }
  if (clientCertAuth) return 'required';
  return clientCertOptional || trustedCaFile === undefined ? 'optional' : 'unset';
}

function need(value: unknown, name: string, given: unknown, giver: string): void {
  if (given === undefined || given === false || value !== undefined) return;
  throw new KeychainError('BAD_REQUEST', `${giver} needs ${name}, too`, { flag: name });
}

type Addresses = Readonly<Record<string, string>>;

/** K1: would a peer port without the cluster key be more open than the addresses for clients? */
export function guardsClients(
  flags: TlsFlags & {
    readonly listen: string;
    readonly peerListen: string;
    readonly extraListen?: readonly string[];
  },
): boolean {
  const hasCa = tlsFilesOf(flags).clients?.ca !== undefined;
  if (hasCa && flags.acceptPlain !== true && needsCertificate(clientAuthOf(flags))) return true;
  return [flags.listen, ...(flags.extraListen ?? [])].every(isLocal) && !isLocal(flags.peerListen);
}

function isLocal(address: string): boolean {
  return socketFileOf(address) !== undefined || isLoopback(addressOf(address).host);
}

/**
 * Every program that reaches an address may do everything, unless that address asks for a certificate. Throws BAD_REQUEST if such an
 * address lies beyond loopback, and the user has not chosen that with --insecure, with http://, or with https:// for TLS without a CA.
 * @param addresses for clients and for processes, by their flags
 */
export function checkOpenAddress(
  addresses: Readonly<Record<keyof TlsFiles, Addresses>>,
  flags: TlsFlags & { readonly extraListen?: readonly string[] },
): void {
  const files = tlsFilesOf(flags);
  const extra = (flags.extraListen ?? []).map((address) => ['--extra-listen', address] as const);
  const clients = [...Object.entries(addresses.clients), ...extra];
  const processes = Object.entries(addresses.processes);
  const forPeers =
    flags.peerTrustedCaFile ?? (clients.length > 0 ? undefined : flags.trustedCaFile);
  refuseIdleCa('--trusted-ca-file', flags.trustedCaFile, clients, flags);
  refuseIdleCa('--peer-trusted-ca-file', forPeers, processes, flags);
  if (flags.insecure === true) return;
  const open = [
    ...clients.filter(([flag]) => files.clients?.ca === undefined && !flags.https?.includes(flag)),
    ...(files.processes === undefined ? processes : []),
  ];
  for (const [flag, address] of open) {
    if (isLocal(address) || isPlain(flags, flag, address)) continue;
    const message = `everybody who reaches ${address} (${flag}) may read, change and delete all data: use TLS with --trusted-ca-file (docs/security.md), listen on 127.0.0.1, or accept it with http:// or --insecure`;
    throw new KeychainError('BAD_REQUEST', message, { flag });
  }
}

/** A setting that keeps strangers out is never ignored. */
function refuseIdleCa(
  name: string,
  file: string | undefined,
  addresses: readonly (readonly [flag: string, address: string])[],
  flags: TlsFlags,
): void {
  const [flag] = addresses[0] ?? [];
  if (file === undefined || flag === undefined) return;
  if (!addresses.every((each) => isPlain(flags, ...each))) return;
  const message = `${name} would keep nobody out, because http:// in ${flag} means no TLS: write https://, or remove the CA`;
  throw new KeychainError('BAD_REQUEST', message, { flag });
}
