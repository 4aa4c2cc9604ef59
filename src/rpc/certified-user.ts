import { toHex } from '../base/bytes.js';
import { systemRandom } from '../base/random.js';
import { type Identity, mayActAs, type Peer } from './identity.js';

/*
 * The common name of a client's certificate names a user, as in etcd. A request without a token carries a text with this name in the place of the
 * token, as far as the core of the proxy. It never leaves the process.
 */

/** Clients can't guess this word: otherwise each could claim any name. */
const word = `${toHex(systemRandom.bytes(16))} `;
const known = new WeakMap<Identity, string>();

/** Stands for the token of a login. Undefined: the client has proved no name. */
export function certifiedToken({ identity }: Peer): string | undefined {
  if (identity?.commonName === undefined) return undefined;
  let token = known.get(identity);
  if (token === undefined) {
    token = word + identity.commonName;
    known.set(identity, token);
  }
  return token;
}

/** The user that a certificate names. Undefined: the token is one of a login, or there is none. */
export function certifiedUser(token: string | undefined): string | undefined {
  return token?.startsWith(word) === true ? token.slice(word.length) : undefined;
}

/** Has the other end proved that it is a proxy of the cluster? */
export function isProxy({ identity }: Peer): boolean {
  return identity !== undefined && mayActAs(identity, 'proxy');
}
