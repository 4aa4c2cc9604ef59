import { createHmac, timingSafeEqual } from 'node:crypto';
import { KeychainError } from '../../base/errors.js';
import type { User } from '../../gen/keychaindb/v1/auth.js';
import type { Users } from './users.js';

/** Characters of the longest token. */
export const tokenLengthMax = 1_024;

/** The content of a token. */
export interface Ticket {
  readonly user: string;
  /** `User.since` at the login. */
  readonly since: number;
  /** Wall clock, milliseconds. The token stays valid beyond this time while it is in use (R29). */
  readonly expiresAt: number;
}

export function tokenOf(
  { tokenKey }: Pick<Users, 'tokenKey'>,
  { name, since }: Pick<User, 'name' | 'since'>,
  expiresAt: number,
): string {
  const content = `${Buffer.from(name).toString('base64url')}.${since}.${expiresAt}`;
  return `${content}.${signatureOf(tokenKey, content)}`;
}

/** Names a token in the table of prolonged tokens (R29). */
export function idOf({ expiresAt, since, user }: Ticket): string {
  return `${expiresAt}.${since}.${user}`;
}

function signatureOf(key: Uint8Array, content: string): string {
  return createHmac('sha256', key).update(content).digest('base64url');
}

/** The error says that this cluster did not sign the token, or that another key signs by now. */
export function readToken(
  { tokenKey }: Pick<Users, 'tokenKey'>,
  token: string,
): Ticket | KeychainError {
  const [, content = '', name = '', since, expiresAt, signature = ''] = form.exec(token) ?? [];
  const expected = Buffer.from(signatureOf(tokenKey, content));
  const given = Buffer.from(signature);
  const isSigned = given.byteLength === expected.byteLength && timingSafeEqual(given, expected);
  if (tokenKey.byteLength === 0 || token.length > tokenLengthMax || !isSigned) {
    return new KeychainError('TOKEN_INVALID', 'this cluster knows no such token: log in again');
  }
  return {
    user: Buffer.from(name, 'base64url').toString(),
    since: Number(since),
    expiresAt: Number(expiresAt),
  };
}

const form = /^(([\w-]+)\.(\d{1,15})\.(\d{1,15}))\.([\w-]{43})$/;

export interface TokenParts extends Pick<Ticket, 'expiresAt'> {
  /** The text that is signed. */
  readonly content: string;
  readonly signature: string;
}

/** Nothing is checked. Undefined: the text has not the form of a token. */
export function partsOfToken(token: string): TokenParts | undefined {
  const [, content, , , expiresAt, signature = ''] = form.exec(token) ?? [];
  return content === undefined ? undefined : { content, signature, expiresAt: Number(expiresAt) };
}

const mendedByLogin: ReadonlySet<string> = new Set([
  'LOGIN_NEEDED',
  'TOKEN_INVALID',
  'TOKEN_EXPIRED',
  'TOKEN_REVOKED',
]);

/** May a new token help? Nothing was applied. @param reason of the refusal */
export function isMendedByLogin(reason: string): boolean {
  return mendedByLogin.has(reason);
}

/** The head refuses a token from the moment that it stages a change (R28). Until that has arrived, other nodes still hand out such tokens. */
export const voidTokens = { loginsMax: 4, pauseMs: 100 } as const;

/** The user that a token names, for logs: nothing is checked. '': there is none. */
export function userIn(token: string | undefined): string {
  const [, , name = ''] = form.exec(token ?? '') ?? [];
  return Buffer.from(name, 'base64url').toString();
}

/** Why the holder of a token is no user now. */
export function whyVoid({ users }: Users, ticket: Ticket): KeychainError | undefined {
  const user = users.get(ticket.user);
  if (user?.since !== ticket.since) {
    const message = `user ${ticket.user} was removed, or has another password, or all its tokens were revoked since this token was made: log in again`;
    return new KeychainError('TOKEN_REVOKED', message);
  }
  if (user.revoked?.expiresAt.includes(ticket.expiresAt) !== true) return undefined;
  return new KeychainError('TOKEN_REVOKED', 'this token was logged out: log in again');
}

export function whyExpired(
  { expiresAt }: Pick<Ticket, 'expiresAt'>,
  wall: number,
): KeychainError | undefined {
  if (wall < expiresAt) return undefined;
  const at = new Date(expiresAt).toISOString();
  return new KeychainError('TOKEN_EXPIRED', `the token expired at ${at}: log in again`);
}
