import { KeychainError } from '../../base/errors.js';
import type { ClientTls } from '../../client/client.js';
import { clientConnector, type SecureConnector } from '../../net/tls/secure-connector.js';
import type { HttpsFlags } from '../flags/options.js';
import { claimStdin, isStdin } from '../terminal/stdin.js';

/** TLS of a client's verb. */
export interface ClientTlsFlags extends HttpsFlags {
  readonly cacert?: string;
  readonly cert?: string;
  readonly key?: string;
}

/** The files of a client's verb; undefined: it connects without TLS. Throws BAD_REQUEST. */
export function clientTls({ cacert: ca, cert, key, https }: ClientTlsFlags): ClientTls | undefined {
  if ((cert === undefined) !== (key === undefined)) {
    throw new KeychainError('BAD_REQUEST', '--cert and --key belong together');
  }
  if ([ca, cert, key].some((file) => file !== undefined && isStdin(file)))
    claimStdin('a certificate');
  const isTls = ca !== undefined || cert !== undefined || https?.includes('--endpoints') === true;
  return isTls ? { ca, cert, key } : undefined;
}

export function connectorOf(flags: ClientTlsFlags): SecureConnector | undefined {
  const tls = clientTls(flags);
  return tls && clientConnector(tls);
}

/**
 * Resolves with the error that ends a verb if no endpoint can be trusted: the verb would try again until its time is up. Otherwise
 * resolves with undefined.
 */
export async function untrustedCluster(
  flags: ClientTlsFlags & { readonly endpoints: readonly string[] },
): Promise<KeychainError | undefined> {
  const connector = connectorOf(flags);
  if (connector === undefined) return undefined;
  const answers = await Promise.all(
    flags.endpoints.map((address) =>
      connector.connect(address).then(
        (socket) => void socket.destroy(),
        (error: unknown) => error,
      ),
    ),
  );
  const isUntrusted = answers.every((error) => error instanceof KeychainError);
  return isUntrusted ? (answers[0] as KeychainError) : undefined;
}
