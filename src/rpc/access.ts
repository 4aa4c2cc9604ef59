import { KeychainError } from '../base/errors.js';
import type { Transport } from './call.js';
import { type ClientAuth, needsCertificate } from './client-auth.js';
import { type CertifiedRole, mayActAs, type Peer, uriOf } from './identity.js';
import { forClients, type Rule, ruleFor } from './rules.js';

export interface AccessOptions {
  /** Only our own processes and operators use the address, not clients. */
  readonly isForProcesses: boolean;
  readonly clientAuth: ClientAuth;
  /** The guard asks the chain about the calls of operators: the login of root may stand for a certificate there. */
  readonly asksChain?: boolean;
  /** Every client may make etcd's calls for members. */
  readonly admitsInstallers?: boolean;
  /** Writes a line of the audit log. */
  audit?(entry: Readonly<Record<'verb' | 'user' | 'address' | 'reason', string>>): void;
}

/**
 * The rights that certificates give at one address. A connection without TLS may do everything: it comes here only where the address
 * accepts such connections.
 */
export class Access {
  readonly #options: AccessOptions;

  constructor(options: AccessOptions) {
    this.#options = options;
  }

  /** Why the caller may not make this call. @param path of the method or the route */
  refusal(
    peer: Peer,
    path: string,
    rule: Rule | undefined,
    transport: Transport,
  ): KeychainError | undefined {
    if (!peer.hasTls || rule?.isPublic === true) return undefined;
    const { isForProcesses, clientAuth, asksChain = false, admitsInstallers } = this.#options;
    const needsNoRole =
      rule === forClients ||
      (rule?.isForClients === true && !isForProcesses) ||
      (rule?.isForInstallers === true && admitsInstallers === true) ||
      (rule?.isForOperators === true && asksChain);
    if (needsNoRole) {
      if (!needsCertificate(clientAuth) || peer.identity !== undefined) return undefined;
      return this.#audited(peer, path, withoutCertificate(peer, 'this address'));
    }
    const callers = rule?.callers ?? [];
    // `notItself` looks at the request of a node.
    const refusal = whyNot(peer, rule?.ofNode ? [...callers, 'node'] : callers, path);
    // No proxy sees the calls that an operator sends to a process directly.
    const isDirect = rule?.isForOperators === true && hasRole(peer, ['operator']);
    if (refusal !== undefined || isDirect) return this.#audited(peer, path, refusal);
    // Only frames check the sender that each message names.
    if (rule?.callerIn === undefined || transport === 'frames') return undefined;
    return new KeychainError('ROLE_NEEDED', `with TLS ${path} comes as frames, not over gRPC`);
  }

  /** Decodes the messages of a caller. Throws if a message names another sender than the certificate does. */
  fromCaller<Message>(peer: Peer, path: string, decode: Decode<Message>): Decode<Message> {
    const { callers = [], callerIn } = ruleFor(path) ?? {};
    return bound(peer, callers, callerIn, decode, (refusal) => this.#audited(peer, path, refusal));
  }

  #audited(
    peer: Peer,
    path: string,
    refusal: KeychainError | undefined,
  ): KeychainError | undefined {
    const user = peer.identity?.commonName ?? '';
    this.#options.audit?.({
      verb: path,
      user,
      address: peer.address,
      reason: refusal?.reason ?? '',
    });
    return refusal;
  }
}

/** Why the certificate of the caller does not make it an operator. */
export function notOperator(peer: Peer, path: string): KeychainError | undefined {
  return peer.hasTls ? whyNot(peer, ruleFor(path)?.callers ?? [], path) : undefined;
}

/** Why a process is not the right one to make this call at. */
export function wrongAnswerer(peer: Peer, path: string): KeychainError | undefined {
  if (!peer.hasTls) return undefined;
  return whyNot(peer, ruleFor(path)?.answerers ?? [], `the answer to ${path}`);
}

/** Why the caller may not make this call for another node. */
export function notItself(
  peer: Peer,
  path: string,
  { ofNode, callers }: Rule,
  request: unknown,
): KeychainError | undefined {
  // A caller that is no node was let in for another reason.
  if (ofNode === undefined || hasRole(peer, callers) || !hasRole(peer, ['node'])) return undefined;
  const id = ofNode(request);
  if (hasRole(peer, ['node'], id)) return undefined;
  const message = `${path} for ${id} is not allowed with the certificate of ${nameOf(peer)}`;
  return new KeychainError('ROLE_NEEDED', message);
}

function hasRole({ identity }: Peer, roles: readonly CertifiedRole[], id?: string): boolean {
  return identity !== undefined && roles.some((role) => mayActAs(identity, role, id));
}

function whyNot(
  peer: Peer,
  roles: readonly CertifiedRole[],
  what: string,
): KeychainError | undefined {
  if (peer.identity === undefined) return withoutCertificate(peer, what);
  if (hasRole(peer, roles)) return undefined;
  // An operator reads this message: the names of other roles would not help.
  const shown = roles.includes('operator') ? (['operator'] as const) : roles;
  const wanted = shown.map((role) => uriOf({ role, id: 'NAME' })).join(' or ');
  const needed = wanted === '' ? 'nobody may make it' : `it needs one for ${wanted}`;
  const flag = roles.includes('operator') ? ', or a common name in --operator-cert-allowed-cn' : '';
  return new KeychainError(
    'ROLE_NEEDED',
    `${what} is not allowed with the certificate of ${nameOf(peer)}: ${needed}${flag}`,
  );
}

function withoutCertificate({ untrusted }: Peer, what: string): KeychainError {
  const why =
    untrusted === undefined
      ? 'none came (keychaindb: --cert FILE --key FILE)'
      : `the one that came is not accepted: ${untrusted}`;
  return new KeychainError('CERTIFICATE_NEEDED', `${what} needs a certificate: ${why}`);
}

function nameOf({ identity }: Peer): string {
  if (identity === undefined) return 'nobody';
  return identity.names.map(uriOf).join(', ') || (identity.commonName ?? 'an unnamed client');
}

/** Reads the messages of one end of a stream. */
type Decode<Message> = (body: Buffer) => Message;

/** As `Access.fromCaller`, for the messages of the process that answers. */
export function fromAnswerer<Message>(
  peer: Peer,
  path: string,
  decode: Decode<Message>,
): Decode<Message> {
  const { answerers = [], answererIn } = ruleFor(path) ?? {};
  return bound(peer, answerers, answererIn, decode);
}

function bound<Message>(
  peer: Peer,
  roles: readonly CertifiedRole[],
  idIn: Rule['callerIn'],
  decode: Decode<Message>,
  refused?: (refusal: KeychainError) => void,
): Decode<Message> {
  if (!peer.hasTls || idIn === undefined) return decode;
  let known: string | undefined;
  return (body) => {
    const message = decode(body);
    const id = idIn(message);
    // Messages that only keep a stream alive name no sender.
    if (id === known || id === undefined) return message;
    if (!hasRole(peer, roles, id)) {
      const why = `a message of ${id || 'no sender'} came with the certificate of ${nameOf(peer)}`;
      const refusal = new KeychainError('ROLE_NEEDED', why);
      refused?.(refusal);
      throw refusal;
    }
    known = id;
    return message;
  };
}
