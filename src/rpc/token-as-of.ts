import { toHex } from '../base/bytes.js';
import { systemRandom } from '../base/random.js';
import { certifiedUser } from './certified-user.js';

/*
 * A long call may outlive a token with a fixed lifetime (proxy/login/jwt.ts). Its later requests carry the token with the time at which
 * the call began, as far as the logins of the proxy. This text never leaves the process.
 */

/** Clients can't guess this word: otherwise each could name any time. */
const word = `${toHex(systemRandom.bytes(16))} `;

/** @param wall milliseconds since 1970 */
export function asOf(token: string | undefined, wall: number): string | undefined {
  return token === undefined || certifiedUser(token) !== undefined
    ? token
    : `${word}${wall} ${token}`;
}

/** Undefined: `asOf` did not make this text. */
export function datedToken(
  text: string,
): { readonly token: string; readonly wall: number } | undefined {
  if (!text.startsWith(word)) return undefined;
  const end = text.indexOf(' ', word.length);
  return { token: text.slice(end + 1), wall: Number(text.slice(word.length, end)) };
}
