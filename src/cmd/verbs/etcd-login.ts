import { systemClock } from '../../base/clock.js';
import { KeychainError } from '../../base/errors.js';
import { say } from '../../base/terminal-text.js';
import type { EtcdAddress } from '../../copy/import/etcd-connection.js';
import { Certificates } from '../../net/tls/certificates.js';
import type { FlagsOf } from '../flags/command.js';
import { passwordFrom } from '../terminal/input.js';

/** How a command connects to etcd. */
export const etcdLoginFlags = {
  '--etcd-user <name[:password]>': {
    help: 'Log in to etcd as this user; only root sees the users.',
  },
  '--etcd-password-file <file>': {
    help: 'Read the password of --etcd-user from the first line of this file; - means stdin.',
  },
  '--etcd-cacert <file>': { help: 'Connect to etcd with TLS, and trust this CA.' },
  '--etcd-cert <file>': { help: 'Present this client certificate to etcd.' },
  '--etcd-key <file>': { help: 'Read the private key of --etcd-cert from this file.' },
} as const;

type LoginFlags = FlagsOf<typeof etcdLoginFlags>;

/** Rejects with BAD_REQUEST. @param flag the one that names the addresses */
export async function etcdAddressOf(
  addresses: readonly string[],
  flag: string,
  flags: LoginFlags,
): Promise<EtcdAddress> {
  const { etcdCacert: ca, etcdCert: cert, etcdKey: key } = flags;
  const isTls = (ca ?? cert ?? key) !== undefined || flags.https?.includes(flag);
  if ((cert === undefined) !== (key === undefined)) {
    throw new KeychainError('BAD_REQUEST', '--etcd-cert and --etcd-key belong together');
  }
  const pem = new Certificates({ ca, cert, key }).contents;
  const tls = {
    ...(pem.ca !== undefined && { ca: Buffer.from(pem.ca) }),
    ...(pem.cert !== undefined && { certificate: Buffer.from(pem.cert) }),
    ...(pem.key !== undefined && { key: Buffer.from(pem.key) }),
  };
  const user = await userOf(flags);
  return { addresses, clock: systemClock, say, ...(isTls && { tls }), ...(user && { user }) };
}

async function userOf({
  etcdUser: text,
  etcdPasswordFile: file,
}: LoginFlags): Promise<EtcdAddress['user']> {
  if (text === undefined && file === undefined) return undefined;
  if (!text || text.startsWith(':')) {
    throw new KeychainError('BAD_REQUEST', '--etcd-user: NAME or NAME:PASSWORD is wanted');
  }
  const colon = text.indexOf(':');
  if (colon > 0 && file === undefined)
    return { name: text.slice(0, colon), password: text.slice(colon + 1) };
  return { name: text, password: await passwordFrom(file, '--etcd-password-file', text) };
}
