import { KeychainError } from '../../base/errors.js';
import type { Needs, Range } from './need.js';
import { noRoot, notPermitted, whyNotPermitted } from './rights.js';
import { type Ticket, whyVoid } from './token.js';
import type { Users } from './users.js';

/** The rights that a request needs, and the sender that claims to have them. */
export interface Claim {
  readonly needs: Needs;
  /** Undefined: the request came without a token. An error: with one that does not count. */
  readonly ticket: Ticket | KeychainError | undefined;
}

/** The name of the user; undefined: the sender is none. */
export function callerOf(claim: Claim | undefined): string | undefined {
  const ticket = claim?.ticket;
  return ticket === undefined || ticket instanceof KeychainError ? undefined : ticket.user;
}

/**
 * Why a request is refused; undefined: it is permitted.
 * @param keysOf the keys that belong to a lease
 */
export function whyRefused(
  users: Users,
  { needs, ticket }: Claim,
  keysOf: (lease: string) => Iterable<Range>,
): KeychainError | undefined {
  if (!users.enabled || needs === 'no user') return undefined;
  if (ticket instanceof KeychainError) return ticket;
  if (ticket === undefined) return needs === 'perhaps a user' ? undefined : loginNeeded();
  const wrong = whyVoid(users, ticket);
  if (wrong !== undefined || needs === 'perhaps a user') return wrong;
  return whyNotPermitted(users, ticket.user, needs, keysOf);
}

/** Why the sender may not do the work of an operator, by what a node has said of it. */
export function whyNoOperator(said: {
  isRoot: boolean;
  caller: string;
}): KeychainError | undefined {
  if (said.isRoot) return undefined;
  return said.caller === '' ? loginNeeded() : noRoot(said.caller);
}

/** Users see themselves and their roles; the role root sees all. */
export function mayNotSee(caller: string, what: string): KeychainError {
  return caller === '' ? loginNeeded() : notPermitted(caller, `may not see ${what}`);
}

function loginNeeded(): KeychainError {
  const message =
    'this cluster needs a user: name one with --user, or send the token of a login; nothing was applied';
  return new KeychainError('LOGIN_NEEDED', message);
}
