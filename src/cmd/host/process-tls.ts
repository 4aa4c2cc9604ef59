import { X509Certificate } from 'node:crypto';
import { KeychainError } from '../../base/errors.js';
import type { PortSecurity } from '../../net/secure-port.js';
import { Certificates } from '../../net/tls/certificates.js';
import { identityOf } from '../../net/tls/peer.js';
import { SecureConnector } from '../../net/tls/secure-connector.js';
import { Access } from '../../rpc/access.js';
import { anyServer, uriOf } from '../../rpc/identity.js';
import type { ProcessTelemetry } from '../../server/host.js';
import {
  ciphersOf,
  clientAuthOf,
  maxVersionOf,
  type TlsFlags,
  tlsFilesOf,
} from '../flags/tls-flags.js';

/** Milliseconds between two looks at the files of certificates. */
const lookMs = 2_000;

/** TLS of a process. Each part is undefined without it. */
export interface ProcessTls {
  /** At the address for clients. */
  readonly clients: PortSecurity | undefined;
  /** At the address for other processes. */
  readonly processes: PortSecurity | undefined;
  /** Connects to other processes. */
  readonly connector: SecureConnector | undefined;
}

/** The flags that name a process, and say whether it has peers. */
interface OwnPlace {
  readonly id: string;
  /** Only a server has it. */
  readonly peerListen?: string;
  readonly initialCluster?: ReadonlyMap<string, string>;
}

/** Reads the certificates, and follows their files while the process runs. Throws BAD_REQUEST. */
export function startTls(
  flags: TlsFlags & OwnPlace,
  { log, audit, metrics }: Pick<ProcessTelemetry, 'log' | 'audit' | 'metrics'>,
): ProcessTls {
  const files = tlsFilesOf(flags);
  const { acceptPlain: acceptsPlain = false } = flags;
  const clientAuth = clientAuthOf(flags);
  const ciphers = ciphersOf(flags);
  const forClients = files.clients && new Certificates(files.clients);
  const forProcesses = files.processes && new Certificates(files.processes);
  const faultOfPeer = (cert: string | undefined): string | undefined => {
    const why = whyNoPeer(cert, forProcesses?.serverNames ?? [], flags);
    return why && `other processes will refuse ${files.processes?.cert}: ${why}`;
  };
  const message = faultOfPeer(forProcesses?.contents.cert);
  if (message !== undefined) {
    const isAlone = flags.peerListen !== undefined && flags.initialCluster?.size === 1;
    if (!isAlone && !acceptsPlain) throw new KeychainError('BAD_REQUEST', message);
    log.warn({}, message);
  }
  const all = [
    { purpose: 'clients', certificates: forClients },
    { purpose: 'processes', certificates: forProcesses },
  ].flatMap(({ purpose, certificates }) => (certificates ? [{ purpose, certificates }] : []));
  for (const { purpose, certificates } of all)
    follow(certificates, { purpose, log }, certificates === forProcesses ? faultOfPeer : undefined);
  if (all.length > 0) {
    metrics.gauge(
      'keychaindb_certificate_expires_timestamp_seconds',
      'When the first certificate of this process or of its CAs expires, in seconds since 1970.',
      () =>
        all.map(({ purpose, certificates }) => ({
          labels: { purpose },
          value: certificates.expiresAt / 1_000,
        })),
      'min',
    );
  }
  return {
    clients: forClients && {
      ...{ certificates: forClients, ciphers, acceptsPlain },
      maxVersion: maxVersionOf(flags),
      access: new Access({ isForProcesses: false, clientAuth, asksChain: true, audit }),
    },
    processes: forProcesses && {
      ...{ certificates: forProcesses, ciphers, acceptsPlain },
      access: new Access({ isForProcesses: true, clientAuth: 'required', audit }),
    },
    connector:
      forProcesses &&
      new SecureConnector({
        ...{ certificates: forProcesses, isForProcesses: true, triesPlain: acceptsPlain },
        troubled: ({ reason, message }) => log.error({ reason }, message),
      }),
  };
}

/** The extended key usages serverAuth and clientAuth. */
const peerUsages = ['1.3.6.1.5.5.7.3.1', '1.3.6.1.5.5.7.3.2'];

/**
 * Why a certificate cannot open a peer port. kubeadm's cannot: its one CA signs those of peers and of clients, and nothing that it
 * promises tells them apart.
 */
function whyNoPeer(
  cert: string | undefined,
  serverNames: readonly string[],
  { id, peerListen }: OwnPlace,
): string | undefined {
  if (cert === undefined) return undefined;
  const certificate = new X509Certificate(cert);
  const { keyUsage = peerUsages } = certificate;
  const [name, ...more] = identityOf(certificate.toLegacyObject(), serverNames).names;
  const isServer = peerListen !== undefined;
  const holder = `${isServer ? 'server' : 'ROLE'}/${id}`;
  const remedy = `Make certificates with \`keychaindb certs ${holder}=HOST …\` or your own CA, and give them to --peer-cert-file, --peer-key-file and --peer-trusted-ca-file. Clients can keep theirs`;
  if (name === undefined) {
    return `it lacks the URI keychaindb://${holder} among its alternative names, which tells a peer from a client, and --peer-cert-allowed-cn does not list its common name. ${remedy}`;
  }
  if (!isServer) return undefined;
  if (name !== anyServer && more.length === 0 && (name.role !== 'server' || name.id !== id)) {
    return `it is for ${uriOf(name)}, not keychaindb://${holder}. ${remedy}`;
  }
  const isTwoWay = peerUsages.every((usage) => keyUsage.includes(usage));
  return isTwoWay ? undefined : `it needs the key usages serverAuth and clientAuth. ${remedy}`;
}

/** Uses new certificates as soon as their files are complete. */
function follow(
  certificates: Certificates,
  { purpose, log }: { readonly purpose: string; readonly log: ProcessTelemetry['log'] },
  faultOf: Parameters<Certificates['look']>[0],
): void {
  let told = '';
  const look = async (): Promise<void> => {
    try {
      const hasChanged = await certificates.look(faultOf);
      const until = new Date(certificates.expiresAt).toISOString();
      if (hasChanged)
        log.info({ purpose, until }, `new certificates for ${purpose}, until ${until}`);
      told = '';
    } catch (error) {
      const { message } = KeychainError.from(error);
      if (message !== told)
        log.error({ purpose }, `${message}; the former certificates stay in use`);
      told = message;
    }
    setTimeout(() => void look(), lookMs).unref();
  };
  setTimeout(() => void look(), lookMs).unref();
}
