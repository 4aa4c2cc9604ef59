import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { KeychainError } from '../base/errors.js';
import { type CertifiedRole, uriOf } from './certified-name.js';
import { type ClientConnection, type Identity, identityOf, mayActAs } from './identity.js';
import { type Rule, ruleFor } from './rules.js';
import { whyUntrusted } from './untrusted.js';

/** What every client may ask: the services and messages, which are public. */
const reflection = /^\/grpc\.reflection\./;
/** Health checks need no certificate: the programs that make them seldom have one. */
const health = /^\/grpc\.health\.v1\./;

export interface AccessOptions {
  /** Only our own processes and operators use the address, not clients. */
  readonly isForProcesses: boolean;
  /** Clients without a certificate are refused. */
  readonly needsCertificate: boolean;
  /** Behind the address a guard asks `notOperator` about the verbs of operators: the login of root may stand for a certificate there. */
  readonly hasGuard?: boolean;
  /** Writes a line of the audit log. */
  audit?(entry: { readonly verb: string; readonly user: string; readonly reason: string }): void;
}

/**
 * The rights of callers at one address. A connection without TLS may do everything: it comes here only where the address
 * accepts such connections.
 */
export class Access {
  readonly #options: AccessOptions;

  constructor(options: AccessOptions) {
    this.#options = options;
  }

  /** Why the caller may not make this call. @param path of the gRPC method */
  refusal(connection: ClientConnection, path: string): KeychainError | undefined {
    if (!(connection instanceof TLSSocket) || health.test(path)) return undefined;
    if (reflection.test(path)) return this.stranger(connection, path);
    const rule = ruleFor(path);
    if (rule?.isForClients === true && !this.#options.isForProcesses)
      return this.stranger(connection, path);
    if (rule?.isGuarded === true && this.#options.hasGuard === true)
      return this.stranger(connection, path);
    const callers = rule?.callers ?? [];
    // `notItself` looks at the request of a node.
    const refusal = whyNot(connection, rule?.ofNode ? [...callers, 'node'] : callers, path);
    // No proxy sees the verbs that an operator sends to a process directly.
    const isDirect = rule?.isGuarded === true && isOperator(connection);
    if (refusal !== undefined || isDirect) this.audit(connection, path, refusal);
    return refusal;
  }

  /** Writes a call into the audit log, with the common name of the caller. */
  audit(connection: ClientConnection, path: string, refusal: KeychainError | undefined): void {
    const user = identityOf(connection)?.commonName ?? '';
    this.#options.audit?.({ verb: path, user, reason: refusal?.reason ?? '' });
  }

  /** Why the certificate of the caller does not make it an operator. */
  notOperator(connection: Socket | undefined, path: string): KeychainError | undefined {
    if (connection === undefined) return new KeychainError('ROLE_NEEDED', `${path}: who calls?`);
    if (!(connection instanceof TLSSocket)) return undefined;
    return whyNot(connection, ruleFor(path)?.callers ?? [], path);
  }

  /**
   * The same for a call over gRPC. A stream with named senders comes as frames: there each message is checked.
   */
  grpcRefusal(connection: ClientConnection, path: string): KeychainError | undefined {
    const refusal = this.refusal(connection, path);
    const isChecked = connection instanceof TLSSocket && ruleFor(path)?.callerIn !== undefined;
    if (refusal !== undefined || !isChecked) return refusal;
    return new KeychainError('ROLE_NEEDED', `with TLS ${path} comes as frames, not over gRPC`);
  }

  /** Why the caller may not even do what every client may. */
  stranger(connection: ClientConnection, path: string): KeychainError | undefined {
    if (!(connection instanceof TLSSocket) || !this.#options.needsCertificate) return undefined;
    if (identityOf(connection) !== undefined) return undefined;
    const refusal = withoutCertificate(connection, 'this address');
    this.audit(connection, path, refusal);
    return refusal;
  }
}

function isOperator(connection: TLSSocket): boolean {
  const identity = identityOf(connection);
  return identity !== undefined && mayActAs(identity, 'operator');
}

function whyNot(
  connection: TLSSocket,
  roles: readonly CertifiedRole[],
  what: string,
): KeychainError | undefined {
  const identity = identityOf(connection);
  if (identity === undefined) return withoutCertificate(connection, what);
  if (roles.some((role) => mayActAs(identity, role))) return undefined;
  // An operator reads this message: the names of other roles would not help.
  const shown = roles.includes('operator') ? (['operator'] as const) : roles;
  const wanted = shown.map((role) => uriOf({ role, id: 'NAME' })).join(' or ');
  const needed = wanted === '' ? 'nobody may make it' : `it needs one for ${wanted}`;
  return new KeychainError(
    'ROLE_NEEDED',
    `${what} is not allowed with the certificate of ${nameOf(identity)}: ${needed}`,
  );
}

/** Why the caller may not make this call for another node. */
export function notItself(
  connection: ClientConnection,
  path: string,
  request: unknown,
): KeychainError | undefined {
  const { ofNode, callers = [] } = ruleFor(path) ?? {};
  const identity = ofNode && identityOf(connection);
  if (!identity || callers.some((role) => mayActAs(identity, role))) return undefined;
  // `Access` has let it in for another reason.
  if (!mayActAs(identity, 'node')) return undefined;
  const id = ofNode(request);
  if (mayActAs(identity, 'node', id)) return undefined;
  const message = `${path} for ${id} is not allowed with the certificate of ${nameOf(identity)}`;
  return new KeychainError('ROLE_NEEDED', message);
}

function withoutCertificate(connection: TLSSocket, what: string): KeychainError {
  const certificate = connection.getPeerCertificate();
  const why =
    certificate?.raw === undefined
      ? 'none came (keychaindb: --cert FILE --key FILE)'
      : `the one that came is not accepted: ${whyUntrusted(connection.authorizationError, certificate)}`;
  return new KeychainError('CERTIFICATE_NEEDED', `${what} needs a certificate: ${why}`);
}

function nameOf({ commonName, names }: Identity): string {
  return names.map(uriOf).join(', ') || (commonName ?? 'an unnamed client');
}

/** Reads the messages of one end of a stream. */
type Decode<Message> = (body: Buffer) => Message;

/**
 * Decodes the messages of a caller. Throws if a message names another sender than the certificate of the connection does.
 */
export function fromCaller<Message>(
  connection: ClientConnection,
  path: string,
  decode: Decode<Message>,
  access: Access | undefined,
): Decode<Message> {
  const { callers = [], callerIn } = ruleFor(path) ?? {};
  return bound(connection, callers, callerIn, decode, (refusal) =>
    access?.audit(connection, path, refusal),
  );
}

/** The same for the messages of the process that answers. */
export function fromAnswerer<Message>(
  connection: ClientConnection,
  path: string,
  decode: Decode<Message>,
): Decode<Message> {
  const { answerers = [], answererIn } = ruleFor(path) ?? {};
  return bound(connection, answerers, answererIn, decode);
}

/** Why a process is not the right one to make this call at. */
export function wrongAnswerer(
  connection: ClientConnection,
  path: string,
): KeychainError | undefined {
  if (!(connection instanceof TLSSocket)) return undefined;
  const { answerers = [] } = ruleFor(path) ?? {};
  return whyNot(connection, answerers, `the answer to ${path}`);
}

function bound<Message>(
  connection: ClientConnection,
  roles: readonly CertifiedRole[],
  idIn: Rule['callerIn'],
  decode: Decode<Message>,
  refused?: (refusal: KeychainError) => void,
): Decode<Message> {
  if (!(connection instanceof TLSSocket) || idIn === undefined) return decode;
  const identity = identityOf(connection);
  let known: string | undefined;
  return (body) => {
    const message = decode(body);
    const id = idIn(message);
    // Messages that only keep a stream alive name no sender.
    if (id === known || id === undefined) return message;
    if (identity === undefined || !roles.some((role) => mayActAs(identity, role, id))) {
      const owner = identity === undefined ? 'nobody' : nameOf(identity);
      const refusal = new KeychainError(
        'ROLE_NEEDED',
        `a message of ${id || 'no sender'} came with the certificate of ${owner}`,
      );
      refused?.(refusal);
      throw refusal;
    }
    known = id;
    return message;
  };
}
