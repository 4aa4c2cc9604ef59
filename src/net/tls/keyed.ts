import { constants } from 'node:crypto';
import { connect, type Socket } from 'node:net';
import { createSecureContext, type SecureContext, type TLSSocket, type TlsOptions } from 'node:tls';
import { type ClusterKey, keyName } from '../../base/cluster-key.js';
import { anyServer } from '../../rpc/identity.js';
import type { KeyRing } from '../../rpc/key-ring.js';
import { connected } from '../socket/sockets.js';
import { setIdentity } from './peer.js';
import { type Connector, shakeHands } from './secure-connector.js';

/* K2: TLS 1.3 with the cluster key as pre-shared key. */

const holder = { commonName: undefined, names: [anyServer] };
/** OpenSSL binds a pre-shared key to SHA-256. */
const ciphers = 'TLS_AES_128_GCM_SHA256';

let context: SecureContext | undefined;

/**
 * When a cluster closes, its servers open all their streams again at once, and writes wait for that. So all dials share one context
 * without CAs, and leave out the costly post-quantum key share: the pre-shared key goes into the session's keys anyway.
 */
function dialingContext(): SecureContext {
  context ??= createSecureContext({ ciphers, minVersion: 'TLSv1.3', ecdhCurve: 'X25519', ca: [] });
  return context;
}

/** Lets a TLS server take the key. */
export function keyedOptions(ring: KeyRing): TlsOptions {
  return {
    pskCallback: (_socket, name) =>
      ring.own !== undefined && name === keyName(ring.own)
        ? Buffer.from(ring.own.secret, 'hex')
        : null,
    // A session that is resumed from a ticket would look like one with the key.
    secureOptions: constants.SSL_OP_NO_TICKET,
  };
}

/** Gives the other end the rights of a server, if the handshake has used the key. Returns whether it has. */
export function admitKeyed(socket: TLSSocket): boolean {
  const isKeyed = socket.getProtocol() === 'TLSv1.3' && socket.isSessionReused();
  if (isKeyed) setIdentity(socket, holder);
  return isKeyed;
}

/**
 * @param missed called if the other end lacks the key
 * @param otherwise connects then, during a change to certificates
 */
export function keyedConnector(
  key: ClusterKey,
  missed: () => void,
  otherwise: Connector | undefined,
): Connector {
  const secure: Connector['secure'] = async (socket, address, protocol): Promise<Socket> => {
    const { remoteAddress: host = '', remotePort: port = 0 } = socket;
    socket.on('error', () => undefined);
    const secured = await shakeHands({
      socket,
      secureContext: dialingContext(),
      pskCallback: () => ({ psk: Buffer.from(key.secret, 'hex'), identity: keyName(key) }),
      ...(protocol && { ALPNProtocols: [protocol] }),
    }).catch(() => undefined);
    // A listener without the key may answer with a certificate.
    if (secured !== undefined && admitKeyed(secured)) return secured;
    socket.destroy();
    missed();
    if (otherwise === undefined) throw new Error(`${address} has not taken the cluster key`);
    return otherwise.secure(await connected(connect({ host, port })), address, protocol);
  };
  return { secure, troubleAt: (address) => otherwise?.troubleAt(address) };
}
