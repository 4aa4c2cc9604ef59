import type { Clock } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import { plain } from '../base/terminal-text.js';
import {
  type ProtocolVersion,
  protocolVersion,
  versionText,
  whyRefused,
} from '../wire/protocol-version.js';

export const versionHeader = 'x-keychaindb-protocol';
const processHeader = 'x-keychaindb-process';

/** Milliseconds for which a refused process is reported: while it runs, it tries again within a second. */
const refusedMs = 30_000;
/** Refused processes that are remembered. */
const refusedMax = 64;
/** Characters of a peer's name that are kept. */
const nameMax = 140;

/** A process with which nothing is exchanged. */
export interface RefusedPeer {
  readonly process: string;
  /** Its protocol version, MAJOR.MINOR. */
  readonly version: string;
  /** Names the versions of both processes. */
  readonly message: string;
  readonly remedy: string;
}

/** The name and the protocol version that a process gives. A client gives neither. */
export interface Said {
  readonly process: string | undefined;
  /** MAJOR.MINOR. */
  readonly version: string | undefined;
}

export interface HandshakeOptions {
  /** Role and id, e.g. `node n1`. */
  readonly process: string;
  readonly clock: Clock;
  /** Called once for each peer that is refused, or refuses this process; not for each try. */
  readonly refused: (peer: RefusedPeer) => void;
  readonly version?: ProtocolVersion;
}

/**
 * Exchanges names and protocol versions with every stream and call between our own processes: in the first frame of both
 * ends, or in the metadata of gRPC. Remembers the processes that were refused.
 */
export class Handshake {
  readonly said: Said;
  /** The same as headers of calls and responses. */
  readonly headers: Readonly<Record<string, string>>;
  readonly #own: { readonly process: string; readonly version: ProtocolVersion };
  readonly #options: HandshakeOptions;
  readonly #refused = new Map<string, { readonly peer: RefusedPeer; at: number }>();

  constructor(options: HandshakeOptions) {
    const { process, version = protocolVersion } = options;
    this.#options = options;
    this.#own = { process, version };
    this.said = { process, version: versionText(version) };
    this.headers = headersOf(this.said);
  }

  /** Processes that are refused now, or refuse this process. */
  get refused(): readonly RefusedPeer[] {
    const since = this.#options.clock.monotonic() - refusedMs;
    return [...this.#refused.values()].filter(({ at }) => at >= since).map(({ peer }) => peer);
  }

  /** @param where host:port of the peer, used if the peer doesn't name itself */
  meet(header: (name: string) => string | undefined, where: string): KeychainError | undefined {
    const process = header(processHeader);
    return this.heard(
      { process: process && decoded(process), version: header(versionHeader) },
      where,
    );
  }

  /** Compares the versions. Returns the reason why nothing is exchanged with the peer. */
  heard(said: Said, where: string): KeychainError | undefined {
    const peer = {
      process: named(said.process ?? where),
      version: said.version && named(said.version),
    };
    const why = whyRefused(this.#own, peer);
    if (why === undefined) this.#refused.delete(peer.process);
    else this.#note(peer.process, why.metadata['peerVersion'], why);
    return why;
  }

  /** Notes the error with which a peer refused this process. */
  refusedBy(error: KeychainError, where: string): void {
    if (error.reason !== 'VERSION_UNKNOWN') return;
    const { process, version } = error.metadata;
    this.#note(named(process ?? where), version, error);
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

export function headersOf({ process = '', version }: Said): Readonly<Record<string, string>> {
  if (version === undefined) return {};
  return { [versionHeader]: version, [processHeader]: encodeURIComponent(process.toWellFormed()) };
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
