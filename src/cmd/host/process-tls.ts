import { X509Certificate } from 'node:crypto';
import { KeychainError } from '../../base/errors.js';
import type { PortSecurity } from '../../net/secure-port.js';
import { type CertificateFiles, Certificates } from '../../net/tls/certificates.js';
import { identityOf, isTwoWay, type Naming } from '../../net/tls/peer.js';
import { SecureConnector } from '../../net/tls/secure-connector.js';
import { UnnamedPeers } from '../../net/tls/unnamed-peers.js';
import { Access } from '../../rpc/access.js';
import type { Handshake } from '../../rpc/handshake.js';
import { anyServer, uriOf } from '../../rpc/identity.js';
import type { ProcessTelemetry } from '../../server/host.js';
import { type ListFlags, placementOf } from '../../server/placement.js';
import {
  ciphersOf,
  clientAuthOf,
  maxVersionOf,
  type TlsFlags,
  tlsFilesOf,
} from '../flags/tls-flags.js';
import { followFiles } from './follow-files.js';

/** TLS of a process. Each part is undefined without it. */
export interface ProcessTls {
  /** At the address for clients. */
  readonly clients: PortSecurity | undefined;
  /** At the address for other processes. */
  readonly processes: PortSecurity | undefined;
  /** Connects to other processes. */
  readonly connector: SecureConnector | undefined;
  /** Set for a server whose peer certificate has no URI. */
  readonly unnamed: UnnamedPeers | undefined;
}

/** The flags that name a process. Only a server, and its workers, have `peerListen`. */
type OwnPlace = Partial<ListFlags> & Pick<ListFlags, 'id'> & { readonly witness?: boolean };

/** `address`: the peer address of a server, if its flags name it. */
type OwnPeer = TlsFlags & OwnPlace & { readonly address: string | undefined };

/** Reads the certificates, and follows their files while the process runs. Rejects with BAD_REQUEST. */
export async function startTls(
  flags: TlsFlags & OwnPlace,
  { log, audit, metrics }: Pick<ProcessTelemetry, 'log' | 'audit' | 'metrics'>,
  handshake: Handshake,
): Promise<ProcessTls> {
  const files = tlsFilesOf(flags);
  const { acceptPlain: acceptsPlain = false } = flags;
  const clientAuth = clientAuthOf(flags);
  const ciphers = ciphersOf(flags);
  const forClients = await certificatesOf(files.clients);
  const forProcesses = await certificatesOf(files.processes);
  const { peerListen } = flags;
  const place = peerListen === undefined ? undefined : placementOf({ ...flags, peerListen });
  const isAlone = place?.cluster.servers.size === 1 && flags.cluster === undefined;
  const own = {
    ...flags,
    address: place?.peers.isDefault === false ? place.peers.advertise : undefined,
  };
  const unnamed =
    forProcesses && place && hasNoName(forProcesses)
      ? new UnnamedPeers(handshake, forProcesses, {
          isAlone,
          ignoresNames: ignoresNames(own, forProcesses),
        })
      : undefined;
  if (forProcesses && unnamed) forProcesses.naming = { ...forProcesses.naming, unnamed };
  const faultOfPeer = (cert: string | undefined): string | undefined => {
    const why = whyNoPeer(cert, forProcesses?.naming ?? {}, own);
    return why && `other processes will refuse ${files.processes?.cert}: ${why}`;
  };
  const message = faultOfPeer(forProcesses?.contents.cert);
  if (message !== undefined) {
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
  const admitsInstallers = flags.followsEtcd === true && flags.operatorCertAllowedCn === undefined;
  return {
    unnamed,
    clients: forClients && {
      ...{ certificates: forClients, ciphers, acceptsPlain },
      maxVersion: maxVersionOf(flags),
      access: new Access({
        isForProcesses: false,
        clientAuth,
        asksChain: true,
        admitsInstallers,
        audit,
      }),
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

async function certificatesOf(
  files: CertificateFiles | undefined,
): Promise<Certificates | undefined> {
  if (files?.crl === undefined) return files && new Certificates(files);
  const { revocationListIn } = await import('../../net/tls/revocation-list.js');
  return new Certificates({ ...files, listIn: revocationListIn });
}

function hasNoName({ contents: { cert }, naming }: Certificates): boolean {
  const certificate = cert === undefined ? undefined : new X509Certificate(cert).toLegacyObject();
  return certificate !== undefined && identityOf(certificate, naming).names.length === 0;
}

/** Does the CA alone say who is a peer, as in etcd? A witness would never learn that users are on. */
function ignoresNames(own: OwnPeer, { contents: { cert } }: Certificates): boolean {
  const { followsEtcd, peerCertAllowedCn, operatorCertAllowedCn, witness } = own;
  if (!followsEtcd || witness || (peerCertAllowedCn ?? operatorCertAllowedCn)) return false;
  const passes = (ignoresNames: boolean): boolean =>
    whyNoPeer(cert, { unnamed: { ignoresNames, addressesOf: () => undefined } }, own) === undefined;
  return !passes(false) && passes(true);
}

/** Why a certificate cannot open a peer port. */
function whyNoPeer(
  cert: string | undefined,
  naming: Naming,
  { id, peerListen, address }: OwnPeer,
): string | undefined {
  if (cert === undefined) return undefined;
  const certificate = new X509Certificate(cert);
  const unnamed = naming.unnamed && {
    ignoresNames: naming.unnamed.ignoresNames,
    addressesOf: () => (address === undefined ? undefined : [address]),
  };
  const [name, ...more] = identityOf(certificate.toLegacyObject(), { ...naming, unnamed }).names;
  const isServer = peerListen !== undefined;
  const holder = `${isServer ? 'server' : 'ROLE'}/${id}`;
  const remedy = `Make certificates with \`keychaindb certs ${holder}=HOST …\` or your own CA, and give them to --peer-cert-file, --peer-key-file and --peer-trusted-ca-file. Clients can keep theirs`;
  if (name === undefined) {
    const without = unnamed
      ? `. Without it, a certificate needs the common name ${id}, the key usages serverAuth and clientAuth, and the host of ${address ?? 'the peer address'}`
      : '';
    return `it lacks the URI keychaindb://${holder} among its alternative names, which tells a peer from a client, and --peer-cert-allowed-cn does not list its common name${without}. ${remedy}`;
  }
  if (!isServer) return undefined;
  if (name !== anyServer && more.length === 0 && (name.role !== 'server' || name.id !== id)) {
    const flag = unnamed ? ', or list the common names of all peers in --peer-cert-allowed-cn' : '';
    return `it is for ${uriOf(name)}, not keychaindb://${holder}. ${remedy}${flag}`;
  }
  // A certificate that names no usage may have all.
  if (certificate.keyUsage === undefined || isTwoWay(certificate.keyUsage)) return undefined;
  return `it needs the key usages serverAuth and clientAuth. ${remedy}`;
}

/** Uses new certificates as soon as their files are complete. */
function follow(
  certificates: Certificates,
  { purpose, log }: { readonly purpose: string; readonly log: ProcessTelemetry['log'] },
  faultOf: Parameters<Certificates['look']>[0],
): void {
  const reportRevoked = (): void => {
    if (certificates.isRevoked)
      log.error({ purpose }, `this server's certificate for ${purpose} is revoked: replace it`);
  };
  const read = async (): Promise<void> => {
    if (!(await certificates.look(faultOf))) return;
    const until = new Date(certificates.expiresAt).toISOString();
    log.info({ purpose, until }, `new certificates for ${purpose}, until ${until}`);
    reportRevoked();
  };
  const readList = async (): Promise<void> => {
    if (!(await certificates.lookAtList())) return;
    log.info({ purpose }, `a new revocation list for ${purpose}`);
    reportRevoked();
  };
  reportRevoked();
  if (certificates.hasList)
    followFiles(readList, (message) =>
      log.error({ purpose }, `${message}; the former list stays in use`),
    );
  followFiles(read, (message) =>
    log.error({ purpose }, `${message}; the former certificates stay in use`),
  );
}
