import { isUtf8 } from 'node:buffer';
import { once } from 'node:events';
import { connect as connectTcp, isIP, type Socket } from 'node:net';
import {
  type ConnectionOptions,
  checkServerIdentity,
  connect as connectTls,
  type TLSSocket,
} from 'node:tls';
import { fileURLToPath } from 'node:url';
import { addressOf } from '../../base/address.js';
import { type Clock, systemClock } from '../../base/clock.js';
import { badRequest, KeychainError } from '../../base/errors.js';
import type { Peer } from '../../rpc/identity.js';
import { connected } from '../socket/sockets.js';
import { Certificates } from './certificates.js';
import { type Naming, peerOf, whyUntrusted } from './peer.js';

/** Milliseconds that the other end may take to shake hands. */
const handshakeMs = 10_000;
/** A process that stops ends its handshakes without a word. That is reported only if it goes on for so many milliseconds. */
const hangUpMs = 5_000;

interface Trouble {
  readonly error: KeychainError;
  /** Monotonic milliseconds of the first failure in a row. */
  readonly since: number;
  /** The message that `troubled` got last. */
  readonly reported: string | undefined;
}

export interface SecureConnectorOptions {
  readonly certificates: Certificates;
  /**
   * The other end is a process of the cluster. Its certificate must name the process; the host name does not matter, so that a
   * process may move to another address.
   */
  readonly isForProcesses: boolean;
  /** Connect without TLS to an address that has none: for a cluster that changes to TLS while it runs. */
  readonly triesPlain?: boolean;
  /** Read the files again before each connection: nothing else does it. */
  readonly looks?: boolean;
  /** Called when an address can't be trusted, and again only if the reason changes. */
  readonly troubled?: (trouble: KeychainError) => void;
  readonly clock?: Pick<Clock, 'monotonic'>;
}

/** For a client. Throws BAD_REQUEST if a file is no good. */
export function clientConnector({
  ca,
  cert,
  key,
}: {
  readonly ca?: unknown;
  readonly cert?: unknown;
  readonly key?: unknown;
}): SecureConnector {
  const files = {
    ca: pemOrPath(ca, 'ca'),
    cert: pemOrPath(cert, 'cert'),
    key: pemOrPath(key, 'key'),
  };
  const certificates = new Certificates({ ...files, minVersion: 'TLSv1.2' });
  return new SecureConnector({ certificates, isForProcesses: false, looks: true });
}

/** Takes the forms that `node:tls` and `node:fs` take. Their own errors would quote the value. */
function pemOrPath(given: unknown, field: string): string | undefined {
  if (given === undefined || typeof given === 'string') return given;
  if (given instanceof URL) return fileURLToPath(given);
  if (given instanceof Uint8Array && isUtf8(given)) return Buffer.from(given).toString();
  if (Array.isArray(given)) return given.map((each) => pemOrPath(each, field)).join('\n');
  throw badRequest(field, `tls.${field} is neither PEM nor the path of a file`);
}

export type Connector = Pick<SecureConnector, 'secure' | 'troubleAt'>;

/** Connections with TLS. The certificate of this process goes with them, if it has one. */
export class SecureConnector {
  readonly #options: SecureConnectorOptions;
  /** Why the last connection to an address failed, if it did. */
  readonly #troubles = new Map<string, Trouble>();

  constructor(options: SecureConnectorOptions) {
    this.#options = options;
  }

  /** Why the last connection to this address was not secure. @param address host:port */
  troubleAt(address: string): KeychainError | undefined {
    return this.#troubles.get(address)?.error;
  }

  /** Rejects with TLS_FAILED if the other end is not trusted. @param address host:port */
  async connect(address: string): Promise<Socket> {
    return this.secure(await connected(connectTcp(addressOf(address))), address);
  }

  /**
   * Shakes hands on an open connection. Rejects with TLS_FAILED.
   * @param address host:port that was dialed
   */
  async secure(socket: Socket, address: string, protocol?: 'h2'): Promise<Socket> {
    const { remoteAddress: host = '', remotePort: port = 0 } = socket;
    const { certificates, looks = false } = this.#options;
    // The other end may reset the connection while the files are read.
    socket.on('error', () => undefined);
    // If a file is missing for a moment, the former certificates are still good.
    if (looks) await certificates.look().catch(() => false);
    if (socket.destroyed) throw new Error(`${address} has closed the connection`);
    try {
      const secured = await this.#shakeHands(socket, address, protocol);
      this.#troubles.delete(address);
      return secured;
    } catch (error) {
      socket.destroy();
      // A server that waits for its cluster offers no HTTP/2. That is no fault of TLS.
      if ((error as NodeJS.ErrnoException).code === 'ERR_SSL_TLSV1_ALERT_NO_APPLICATION_PROTOCOL') {
        this.#troubles.delete(address);
        throw new Error(`${address} serves no gRPC`);
      }
      if (this.#options.triesPlain === true && !(error instanceof KeychainError)) {
        return connected(connectTcp({ host, port }));
      }
      throw this.#noteTrouble(address, error);
    }
  }

  #noteTrouble(address: string, thrown: unknown): KeychainError {
    const error = thrown instanceof KeychainError ? thrown : noTls(address, thrown);
    const now = (this.#options.clock ?? systemClock).monotonic();
    const { since = now, reported } = this.#troubles.get(address) ?? {};
    const isOfTls =
      thrown === error || /^ERR_(SSL|TLS)/.test(`${(thrown as NodeJS.ErrnoException).code}`);
    const isDue = (isOfTls || now - since >= hangUpMs) && reported !== error.message;
    this.#troubles.set(address, { error, since, reported: isDue ? error.message : reported });
    if (isDue) this.#options.troubled?.(error);
    return error;
  }

  /** Rejects with a KeychainError if the certificate is no good, with another error if there was no handshake. */
  async #shakeHands(
    socket: Socket,
    address: string,
    protocol: 'h2' | undefined,
  ): Promise<TLSSocket> {
    const { host } = addressOf(address);
    const { certificates, isForProcesses } = this.#options;
    const secured = await shakeHands({
      socket,
      host,
      servername: isIP(host) === 0 ? host : '',
      secureContext: certificates.context,
      ...(protocol && { ALPNProtocols: [protocol] }),
    });
    const certificate = secured.getPeerCertificate();
    const wrong =
      secured.authorizationError ??
      certificates.admit(secured) ??
      (isForProcesses
        ? namesNoProcess(peerOf(secured, namingAt(address, certificates.naming)))
        : checkServerIdentity(host, certificate));
    if (wrong === undefined) return secured;
    secured.destroy();
    const why = whyUntrusted(wrong, certificate);
    throw new KeychainError('TLS_FAILED', `the certificate of ${address} is not trusted: ${why}`);
  }
}

/** Trusts nobody yet: the caller checks the other end, so that its error can name the fault. */
export async function shakeHands(options: ConnectionOptions): Promise<TLSSocket> {
  const secured = connectTls({
    ...options,
    rejectUnauthorized: false,
    checkServerIdentity: () => undefined,
  });
  const fail = (why: string): boolean => secured.emit('error', new Error(why));
  const closed = (): boolean => fail('the connection was closed');
  const timer = setTimeout(fail, handshakeMs, 'no handshake in time');
  secured.on('error', () => undefined).once('close', closed);
  try {
    await once(secured, 'secureConnect');
    return secured;
  } finally {
    clearTimeout(timer);
    secured.off('close', closed);
  }
}

/** A server without a URI must have a certificate for the address that was dialled, or for one that it is known by. */
function namingAt(dialed: string, naming: Naming): Naming {
  const { unnamed } = naming;
  if (unnamed === undefined) return naming;
  const addressesOf = (id: string): string[] => [dialed, ...(unnamed.addressesOf(id) ?? [])];
  return { ...naming, unnamed: { ...unnamed, addressesOf } };
}

function namesNoProcess({ identity }: Peer): string | undefined {
  if (identity !== undefined && identity.names.length > 0) return undefined;
  return 'it names no process of the cluster, as keychaindb://node/NAME does';
}

function noTls(address: string, error: unknown): KeychainError {
  const why = error instanceof Error ? error.message : String(error);
  const message = `${address} does not speak TLS, or refuses this certificate: ${why}`;
  return new KeychainError('TLS_FAILED', message);
}
