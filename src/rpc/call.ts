import { noBytes } from '../base/bytes.js';
import type { Cancel } from '../base/clock.js';
import type { KeychainError } from '../base/errors.js';
import { deadlineMsDefault, deadlineMsMax } from '../base/limits.js';
import type { Author } from '../gen/keychaindb/v1/log.js';
import { recordedAuthor } from '../model/operations/author.js';
import type { Asked } from '../model/operations/operation.js';
import type { Account } from './account.js';
import type { Peer } from './identity.js';

/** One connection of a caller. Its calls share the account. */
export interface Connection {
  readonly peer: Peer;
  readonly account: Account;
}

/** The address of a caller without its port, which differs for each connection. An IPv4 address has its usual form. */
export function hostOf({ address }: Pick<Peer, 'address'>): string {
  return address.replace(/:\d+$/, '').replace(/^::ffff:(?=\d+\.)/, '');
}

const senders = new WeakMap<Connection, Author>();

/** A2: the client at the other end of a connection. No header counts. */
export function senderAt(connection: Connection): Author {
  let sender = senders.get(connection);
  if (sender === undefined) {
    const { peer } = connection;
    sender = recordedAuthor(
      { address: hostOf(peer) || undefined, certificate: peer.identity?.commonName },
      undefined,
    );
    senders.set(connection, sender);
  }
  return sender;
}

/** The operations of a call that counts as one request (proxy/client-meter.ts). */
export interface CallSum {
  /** Monotonic milliseconds. */
  readonly beganAt: number;
  /** The first one that names keys, or else the last one. */
  asked: Asked | undefined;
  bytes: number;
  operationMs: number;
  /** The time that `top` has counted before the end of the call. */
  countedMs: number;
  /** Of the last one; '': it succeeded. */
  reason: string;
  hasSlowWrite: boolean;
  isOver: boolean;
}

export type Transport = 'grpc' | 'http' | 'frames' | 'local';

/** One call, whichever transport has brought it. The transport provides the headers, and the guard reads token and trace from them. */
export abstract class Call {
  readonly transport: Transport;
  readonly connection: Connection;
  /** Of the user's login. Without a login it stands for the name in the caller's certificate (certified-user.ts). */
  token: string | undefined;
  /** The caller's trace context; empty if it has none. */
  trace: Uint8Array = noBytes;
  /** How this end has closed the stream of the call; undefined: it has not. Set by the transport. */
  ending: KeychainError | 'complete' | undefined;
  sum: CallSum | undefined;
  /** The transport tells it the bytes of each message of a stream. */
  onSent: ((bytes: number) => void) | undefined;
  #isGone = false;
  #listeners: Set<() => void> | undefined;

  constructor(transport: Transport, connection: Connection) {
    this.transport = transport;
    this.connection = connection;
  }

  /** host:port at which the caller reaches this process. */
  abstract get authority(): string;

  /** Milliseconds until the caller's deadline, negative after it; undefined: the caller set none. */
  abstract get leftMs(): number | undefined;

  /** @param name in lower case */
  abstract header(name: string): string | undefined;

  /** Adds a header to the response. */
  abstract setHeader(name: string, value: string): void;

  /** False if the caller's certificate may have been sent against its will, and so names no user. */
  get presentsCertificate(): boolean {
    return true;
  }

  /** Milliseconds that the work may take from now on. */
  get timeoutMs(): number {
    return timeoutOf(this.leftMs);
  }

  /** The response has left, or nobody waits for it any more. */
  get isGone(): boolean {
    return this.#isGone;
  }

  /** Calls the listener as soon as `isGone` holds. */
  whenGone(listener: () => void): Cancel {
    if (this.#isGone) listener();
    else this.#listeners = (this.#listeners ?? new Set()).add(listener);
    return () => void this.#listeners?.delete(listener);
  }

  /** Says that the call has no end in sight, so that short calls need not wait for it. Throws OVERLOADED. */
  lasts(): void {
    // Only HTTP/2 has many calls on one connection.
  }

  /** Ends the call at once, and drops what the caller has not fetched. */
  reset(): void {
    this.gone();
  }

  /** Called by the transport. */
  gone(): void {
    if (this.#isGone) return;
    this.#isGone = true;
    if (this.#listeners !== undefined) for (const listener of this.#listeners) listener();
  }
}

/** A call with its headers in a plain object: a stream of frames, or a call within the process. */
export class PlainCall extends Call {
  readonly authority: string = '';
  readonly leftMs: number | undefined;
  readonly #headers: Readonly<Record<string, string>>;

  constructor(
    transport: Transport,
    connection: Connection,
    headers: Readonly<Record<string, string>> = {},
    leftMs?: number,
  ) {
    super(transport, connection);
    this.#headers = headers;
    this.leftMs = leftMs;
  }

  header(name: string): string | undefined {
    return this.#headers[name];
  }

  /** Its response has no headers. */
  setHeader(): void {}
}

/**
 * A server answers before the caller's deadline: by at most so many milliseconds, and at most this part of the time left. The
 * answer has to arrive although the server checks its deadlines only every 20 ms, and both machines are busy.
 */
const answerEarlyMs = 250;
const answerEarlyPart = 0.2;

/** Milliseconds that a server may take if its caller has `leftMs` left. */
export function answerWithinMs(leftMs: number): number {
  return Math.max(1, leftMs - Math.min(answerEarlyMs, leftMs * answerEarlyPart));
}

/** Milliseconds that a call may take: 5 s if its caller names no deadline, never more than 60 s. */
export function timeoutOf(leftMs: number | undefined): number {
  if (leftMs === undefined) return deadlineMsDefault;
  return Math.min(Math.ceil(answerWithinMs(leftMs)), deadlineMsMax);
}

/** The same default and limit for an operation, in which 0 stands for no deadline. */
export function callerWaits({ timeoutMs }: { readonly timeoutMs: number }): number {
  return Math.min(timeoutMs || deadlineMsDefault, deadlineMsMax);
}
