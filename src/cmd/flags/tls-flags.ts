import type { Command } from 'commander';
import { KeychainError } from '../../base/errors.js';
import type { CertificateFiles } from '../../net/tls/certificates.js';
import { flag, type HttpsFlags } from './options.js';

/** TLS of a process. The names are those of etcd. */
export interface TlsFlags extends HttpsFlags {
  readonly certFile?: string;
  readonly keyFile?: string;
  readonly trustedCaFile?: string;
  readonly clientCertAuth?: boolean;
  readonly peerCertFile?: string;
  readonly peerKeyFile?: string;
  readonly peerTrustedCaFile?: string;
  readonly tlsMinVersion?: 'TLS1.2' | 'TLS1.3';
  readonly acceptPlain?: boolean;
  /** Listen without TLS on addresses that other machines reach. */
  readonly insecure?: boolean;
}

export function addTlsFlags(command: Command): Command {
  return command
    .addOption(flag('--cert-file <file>', 'certificate in PEM; turns TLS on for clients'))
    .addOption(flag('--key-file <file>', 'the key of --cert-file'))
    .addOption(flag('--trusted-ca-file <file>', 'CA of the clients'))
    .addOption(flag('--client-cert-auth', 'refuse clients without a certificate of that CA'))
    .addOption(
      flag(
        '--peer-cert-file <file>',
        'certificate for the other processes; by default --cert-file',
      ),
    )
    .addOption(flag('--peer-key-file <file>', 'the key of --peer-cert-file'))
    .addOption(
      flag(
        '--peer-trusted-ca-file <file>',
        'CA of the other processes; by default as --trusted-ca-file',
      ),
    )
    .addOption(
      flag('--peer-client-cert-auth', 'has no effect: peers always need a certificate').hideHelp(),
    )
    .addOption(
      flag('--tls-min-version <version>', 'oldest version of TLS')
        .choices(['TLS1.2', 'TLS1.3'])
        .default('TLS1.3'),
    )
    .addOption(
      flag('--accept-plain', 'serve connections without TLS, too: while a cluster changes to TLS'),
    )
    .addOption(
      flag('--insecure', 'allow listening without TLS on an address that other machines can reach'),
    );
}

/** The files for clients, and for the other processes; undefined: no TLS there. */
export interface TlsFiles {
  readonly clients: CertificateFiles | undefined;
  readonly processes: CertificateFiles | undefined;
}

/** Throws BAD_REQUEST if a flag is missing. */
export function tlsFilesOf(flags: TlsFlags): TlsFiles {
  const { certFile: cert, keyFile: key, trustedCaFile: ca, clientCertAuth } = flags;
  const { peerCertFile = cert, peerTrustedCaFile = ca } = flags;
  const peerKeyFile = flags.peerCertFile === undefined ? key : flags.peerKeyFile;
  const minVersion = flags.tlsMinVersion === 'TLS1.2' ? 'TLSv1.2' : 'TLSv1.3';
  need(key, '--key-file', cert, '--cert-file');
  need(cert, '--cert-file', key ?? ca, key === undefined ? '--trusted-ca-file' : '--key-file');
  need(ca, '--trusted-ca-file', clientCertAuth, '--client-cert-auth');
  need(flags.peerCertFile, '--peer-cert-file', flags.peerKeyFile, '--peer-key-file');
  need(peerKeyFile, '--peer-key-file', flags.peerCertFile, '--peer-cert-file');
  need(peerCertFile, '--peer-cert-file', flags.peerTrustedCaFile, '--peer-trusted-ca-file');
  need(peerTrustedCaFile, '--peer-trusted-ca-file', flags.peerCertFile, '--peer-cert-file');
  for (const name of flags.https ?? []) {
    const isOwnAddress = name === '--listen' || name === '--http';
    need(isOwnAddress ? cert : peerCertFile, '--cert-file', true, `https:// in ${name}`);
    if (!isOwnAddress) need(peerTrustedCaFile, '--trusted-ca-file', true, `https:// in ${name}`);
  }
  return {
    clients: cert === undefined ? undefined : { cert, key, ca, minVersion },
    // Without a CA, a process could not know the others: the certificate is for clients alone.
    processes:
      peerTrustedCaFile === undefined
        ? undefined
        : { cert: peerCertFile, key: peerKeyFile, ca: peerTrustedCaFile, minVersion },
  };
}

function need(value: unknown, name: string, given: unknown, giver: string): void {
  if (given === undefined || given === false || value !== undefined) return;
  throw new KeychainError('BAD_REQUEST', `${giver} needs ${name}, too`, { flag: name });
}
