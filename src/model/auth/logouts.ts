import { assert } from '../../base/assert.js';
import type { User } from '../../gen/keychaindb/v1/auth.js';
import { bytesAfter, usersBytesMax } from './change.js';
import { idOf, type Ticket } from './token.js';
import type { Users } from './users.js';

/* A logout is a change of its user, so it takes effect as a revoked right does (R28), and ends the token's watches. */

/** Revoked tokens that are stored for one user. */
export const logoutsMax = 64;

/** Tells which tokens have expired. */
export interface TokenTimes {
  /** When each prolonged token expires, by id. */
  readonly prolonged: ReadonlyMap<string, number>;
  /** The cluster's time, in milliseconds since 1970. */
  readonly wall: number;
}

/** The user after a logout. A full list first loses its expired tokens. If there is still no room, all tokens of the user end. */
export function loggedOut(users: Users, ticket: Ticket, { prolonged, wall }: TokenTimes): User {
  const stored = users.users.get(ticket.user);
  assert(stored !== undefined, 'a permitted ticket has its user');
  const { revoked, ...user } = stored;
  const mayBeValid = (expiresAt: number): boolean =>
    Math.max(expiresAt, prolonged.get(idOf({ ...ticket, expiresAt })) ?? 0) > wall;
  const earlier = revoked?.expiresAt ?? [];
  const kept = earlier.length < logoutsMax ? earlier : earlier.filter(mayBeValid);
  const listed = { ...user, revoked: { expiresAt: [...kept, ticket.expiresAt] } };
  const hasRoom =
    kept.length < logoutsMax && bytesAfter(users, { users: [listed] }) <= usersBytesMax;
  return hasRoom ? listed : { ...user, since: users.revision + 1 };
}
