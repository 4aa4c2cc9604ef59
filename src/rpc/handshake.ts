import type { Clock } from '../base/clock.js';
import { KeychainError } from '../base/errors.js';
import { plain } from '../base/terminal-text.js';
import { AddressBook, type Introduced } from './address-book.js';
import { KeyRing } from './key-ring.js';
import { TransportError } from './network.js';
import { OwnCluster } from './own-cluster.js';
import type { Channel } from './streams/channel.js';
import {
  isTooOld,
  type ProtocolVersion,
  protocolVersion,
  versionText,
  whyRefused,
} from './streams/protocol-version.js';

export const versionHeader = 'x-keychaindb-protocol';
const processHeader = 'x-keychaindb-process';
/** The cluster of the sender. */
export const ownClusterHeader = 'x-keychaindb-own-cluster';
const addressHeader = 'x-keychaindb-address';

/** Milliseconds for which a refused process is reported: while it runs, it tries again within a second. */
const refusedMs = 30_000;
/** Refused processes that are remembered. */
const refusedMax = 64;
/** Characters of a peer's name that are kept. */
const nameMax = 140;
/** The same for an address: the longest name of a host, and a port. */
const addressMax = 260;

/** A process with which nothing is exchanged. */
export interface RefusedPeer {
  readonly process: string;
  /** Its protocol version, MAJOR.MINOR. */
  readonly version: string;
  /** Names the versions of both processes. */
  readonly message: string;
  readonly remedy: string;
}

/** What a process says about itself. A client says nothing. */
export interface Said {
  readonly process: string | undefined;
  /** MAJOR.MINOR. */
  readonly version: string | undefined;
  /** In hex. Absent while the process knows none. */
  readonly cluster?: string | undefined;
  /** host:port at which other processes reach it. */
  readonly address?: string | undefined;
}

export type OpenStream = Pick<Channel<unknown>, 'isClosed' | 'close'>;

/** What a process has said when it was dialed at the host:port `where`. */
interface Answer {
  readonly said: Said;
  readonly where: string;
  readonly ip: string | undefined;
}

export interface HandshakeOptions {
  /** Role and id, e.g. `node n1`. */
  readonly process: string;
  readonly clock: Clock;
  /** Called once for each peer that is refused, or refuses this process; not for each try. */
  readonly refused: (peer: RefusedPeer) => void;
  readonly version?: ProtocolVersion;
  /** The peers need no certificate, so the cluster may close itself with a key. */
  readonly usesKey?: boolean;
}

/**
 * Exchanges names, protocol versions and clusters with every stream and call between our own processes: in the first frame of both
 * ends, or in the metadata of gRPC. Remembers the processes that were refused.
 */
export class Handshake {
  readonly cluster: OwnCluster;
  readonly peers: AddressBook;
  readonly keys: KeyRing | undefined;
  /** Set when the coordinator of this process is prepared for records that the previous release can't read. */
  isUpgraded = false;
  #said: Said;
  #headers: Readonly<Record<string, string>>;
  readonly #own: { readonly process: string; readonly version: ProtocolVersion };
  readonly #options: HandshakeOptions;
  readonly #refused = new Map<string, { readonly peer: RefusedPeer; at: number }>();
  /** The dialed streams whose answerer advertises another address: each has reached an alias, or has gone astray. */
  readonly #doubted = new Map<OpenStream, Answer>();

  constructor(options: HandshakeOptions) {
    const { process, version = protocolVersion } = options;
    this.#options = options;
    this.#own = { process, version };
    this.#said = { process, version: versionText(version) };
    this.#headers = headersOf(this.#said);
    this.cluster = new OwnCluster(options.clock);
    this.peers = new AddressBook(options.clock);
    this.peers.whenLearned(() => this.#checkDoubted());
    this.keys = options.usesKey ? new KeyRing(this.cluster) : undefined;
    this.cluster.whenKnown(() => this.#say({ cluster: this.cluster.hex }));
  }

  get said(): Said {
    return this.#said;
  }

  /** The same as headers of calls and responses. */
  get headers(): Readonly<Record<string, string>> {
    return this.#headers;
  }

  /** @param address host:port at which other processes reach this one */
  advertise(address: string): void {
    this.#say({ address });
  }

  #say(more: Partial<Said>): void {
    this.#said = { ...this.#said, ...more };
    this.#headers = headersOf(this.#said);
  }

  /** Processes that are refused now, or refuse this process. */
  get refused(): readonly RefusedPeer[] {
    const since = this.#options.clock.monotonic() - refusedMs;
    return [...this.#refused.values()].filter(({ at }) => at >= since).map(({ peer }) => peer);
  }

  /** Does a process of a release before the previous one still run? */
  get hearsOlderPeer(): boolean {
    return this.refused.some(({ version }) => isTooOld(version));
  }

  /** Checks the headers of an answer. @param where host:port that was dialed */
  meet(header: (name: string) => string | undefined, where: string): KeychainError | undefined {
    return this.heard(saidInHeaders(header), where);
  }

  /** Checks the headers of a call. @param from host:port of the connection; the port is a random one */
  meetCaller(
    header: (name: string) => string | undefined,
    from: string,
  ): KeychainError | undefined {
    const said = saidInHeaders(header);
    const address = said.address ?? from.slice(0, from.lastIndexOf(':'));
    const refusal = this.#otherVersion(said, from) ?? this.#otherCluster(said, address);
    if (refusal === undefined) this.peers.met(introduced(said));
    return refusal;
  }

  /**
   * Compares version, cluster and id of a process that was dialed. Returns the reason why nothing is exchanged with it.
   * @param where host:port that was dialed
   * @param ip the address that the connection has reached, if the transport tells
   * @param stream is closed if it turns out later that another process was meant
   */
  heard(said: Said, where: string, ip?: string, stream?: OpenStream): KeychainError | undefined {
    const refusal =
      this.#otherVersion(said, where) ??
      this.#otherCluster(said, where) ??
      this.#otherProcess(said, where, ip);
    if (refusal === undefined) this.peers.met(introduced(said));
    if (ip !== undefined) this.peers.dialed(where, ip, refusal === undefined);
    if (refusal === undefined && stream !== undefined && said.address !== where) {
      this.#checkDoubted();
      this.#doubted.set(stream, { said, where, ip });
    }
    return refusal;
  }

  /** N6: a process may dial an address before it knows whose that is. Closed streams are forgotten. */
  #checkDoubted(): void {
    for (const [stream, { said, where, ip }] of this.#doubted) {
      const refusal = stream.isClosed ? undefined : this.#otherProcess(said, where, ip);
      if (refusal !== undefined) {
        if (ip !== undefined) this.peers.dialed(where, ip, false);
        stream.close(refusal.why);
      }
      if (stream.isClosed) this.#doubted.delete(stream);
    }
  }

  /** N6. The other process may have run a call already. */
  #otherProcess(said: Said, where: string, ip: string | undefined): TransportError | undefined {
    const answerer = introduced(said);
    const meant = this.peers.meantInstead(where, answerer);
    if (meant === undefined) return undefined;
    const why = `${answerer.id} answers${ip === undefined ? '' : ` at ${ip}`} in place of ${meant}`;
    return new TransportError(where, why, true);
  }

  /** NO_LEADER tells the caller that nothing was done, and that another address may fare better. */
  #otherCluster(said: Said, address: string): KeychainError | undefined {
    if (!this.#isStranger(said.process, address, said.cluster)) return undefined;
    const { process } = this.#own;
    const { hex: cluster } = this.cluster;
    const message = `${process} belongs to cluster ${cluster}, and ${named(said.process ?? address)} to cluster ${named(said.cluster ?? '')}: they exchange nothing`;
    return new KeychainError('NO_LEADER', message, { process, cluster });
  }

  #isStranger(process: string | undefined, address: string, cluster = ''): boolean {
    if (cluster === this.cluster.hex) return false;
    const peer = {
      process: named(process ?? 'a process'),
      address: named(address),
      cluster: named(cluster),
    };
    return this.cluster.rejects(peer);
  }

  #otherVersion(said: Said, where: string): KeychainError | undefined {
    const peer = {
      process: named(said.process ?? where),
      version: said.version && named(said.version),
    };
    const why = whyRefused(this.#own, peer, this.isUpgraded);
    if (why === undefined) this.#refused.delete(peer.process);
    else this.#note(peer.process, why.metadata['peerVersion'], why);
    return why;
  }

  /** Notes the error with which a peer refused this process. Returns whether the peer belongs to another cluster. */
  refusedBy(error: KeychainError, where: string, ip?: string): boolean {
    const { process, version, cluster } = error.metadata;
    if (error.reason === 'VERSION_UNKNOWN') this.#note(named(process ?? where), version, error);
    const isStranger = error.reason === 'NO_LEADER' && this.#isStranger(process, where, cluster);
    if (isStranger && ip !== undefined) this.peers.dialed(where, ip, false);
    return isStranger;
  }

  #note(process: string, said: string | undefined, why: KeychainError): void {
    const version = named(said ?? '');
    const at = this.#options.clock.monotonic();
    const before = this.#refused.get(process);
    if (before?.peer.version === version && at - before.at < refusedMs) {
      before.at = at;
      return;
    }
    const { what = why.message, remedy = '' } = why.metadata;
    const peer = { process, version, message: plain(what), remedy: plain(remedy) };
    this.#refused.delete(process);
    this.#refused.set(process, { peer, at });
    const [oldest] = this.#refused.keys();
    if (oldest !== undefined && this.#refused.size > refusedMax) this.#refused.delete(oldest);
    this.#options.refused(peer);
  }
}

export function headersOf(said: Said): Readonly<Record<string, string>> {
  const { process = '', version, cluster, address } = said;
  if (version === undefined) return {};
  return {
    [versionHeader]: version,
    [processHeader]: encodeURIComponent(process.toWellFormed()),
    ...(cluster !== undefined && { [ownClusterHeader]: cluster }),
    ...(address !== undefined && { [addressHeader]: encodeURIComponent(address.toWellFormed()) }),
  };
}

export function saidInHeaders(header: (name: string) => string | undefined): Said {
  const [process, address] = [header(processHeader), header(addressHeader)];
  return {
    process: process && decoded(process),
    version: header(versionHeader),
    cluster: header(ownClusterHeader),
    address: address && decoded(address),
  };
}

function introduced({ process, address }: Said): Introduced {
  const id = process?.slice(process.indexOf(' ') + 1);
  return { id: id && named(id), address: address?.slice(0, addressMax) };
}

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}

function named(text: string): string {
  return plain(text).slice(0, nameMax).toWellFormed();
}
