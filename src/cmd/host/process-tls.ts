import { KeychainError } from '../../base/errors.js';
import type { PortSecurity } from '../../net/secure-port.js';
import { Certificates } from '../../net/tls/certificates.js';
import { SecureConnector } from '../../net/tls/secure-connector.js';
import { Access } from '../../rpc/access.js';
import { type TlsFlags, tlsFilesOf } from '../flags/tls-flags.js';
import type { ProcessTelemetry } from './telemetry.js';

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

/** Reads the certificates, and follows their files while the process runs. Throws BAD_REQUEST. */
export function startTls(
  flags: TlsFlags,
  { log, audit, metrics }: Pick<ProcessTelemetry, 'log' | 'audit' | 'metrics'>,
): ProcessTls {
  const files = tlsFilesOf(flags);
  const { acceptPlain: acceptsPlain = false, clientCertAuth: needsCertificate = false } = flags;
  const forClients = files.clients && new Certificates(files.clients);
  const forProcesses = files.processes && new Certificates(files.processes);
  const all = [
    { purpose: 'clients', certificates: forClients },
    { purpose: 'processes', certificates: forProcesses },
  ].flatMap(({ purpose, certificates }) => (certificates ? [{ purpose, certificates }] : []));
  for (const { purpose, certificates } of all) follow(certificates, purpose, log);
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
      ...{ certificates: forClients, acceptsPlain },
      access: new Access({ isForProcesses: false, needsCertificate, hasGuard: true, audit }),
    },
    processes: forProcesses && {
      ...{ certificates: forProcesses, acceptsPlain },
      access: new Access({ isForProcesses: true, needsCertificate: true, audit }),
    },
    connector:
      forProcesses &&
      new SecureConnector({
        ...{ certificates: forProcesses, isForProcesses: true, triesPlain: acceptsPlain },
        troubled: ({ reason, message }) => log.error({ reason }, message),
      }),
  };
}

/** Uses new certificates as soon as their files are complete. */
function follow(certificates: Certificates, purpose: string, log: ProcessTelemetry['log']): void {
  let told = '';
  const look = async (): Promise<void> => {
    try {
      const hasChanged = await certificates.look();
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
