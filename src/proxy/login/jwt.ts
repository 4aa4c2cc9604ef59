import { createHmac } from 'node:crypto';
import type { Clock } from '../../base/clock.js';
import { partsOfToken, tokenLengthMax } from '../../model/auth/token.js';
import { datedToken } from '../../rpc/token-as-of.js';

/*
 * The protection of etcd's `--auth-token jwt`: a token ends with the key file, and at the time that it names, however it is used.
 *
 * A proxy masks the signature of each token that it hands out with an HMAC under its key, and unmasks it on the way to a node. Under
 * another key, or too late, the signature comes out wrong, and the node refuses the token. Nodes know nothing of the key. So, as in etcd,
 * a token counts wherever the server that a client asks has the right key, also while the servers get new keys one by one.
 */

/** Masks a signature, or unmasks it. */
function masked(token: string, key: string): string {
  const parts = partsOfToken(token);
  if (parts === undefined) return token;
  const mask = createHmac('sha256', key).update(parts.content).digest();
  const signature = Buffer.from(parts.signature, 'base64url').map(
    (byte, at) => byte ^ (mask[at] ?? 0),
  );
  return `${parts.content}.${Buffer.from(signature).toString('base64url')}`;
}

/** Tokens that are remembered: an HMAC takes longer than a read. */
const knownMax = 10_000;

/** Translates the tokens of clients for the nodes. */
export class ClientTokens {
  readonly #key: string | undefined;
  readonly #known = new Map<string, { readonly unmasked: string; readonly expiresAt: number }>();

  /** @param key undefined: the server has no `--auth-token jwt` */
  constructor(key: string | undefined) {
    this.#key = key;
  }

  forClient(token: string): string {
    return this.#key === undefined ? token : masked(token, this.#key);
  }

  forNode(given: string | undefined, clock: Pick<Clock, 'wall'>): string | undefined {
    if (given === undefined) return undefined;
    const dated = datedToken(given);
    const token = dated?.token ?? given;
    if (this.#key === undefined) return token;
    let known = this.#known.get(token);
    if (known === undefined) {
      const parts = token.length > tokenLengthMax ? undefined : partsOfToken(token);
      if (parts === undefined) return token;
      if (this.#known.size >= knownMax) this.#known.clear();
      known = { unmasked: masked(token, this.#key), expiresAt: parts.expiresAt };
      this.#known.set(token, known);
    }
    if ((dated?.wall ?? clock.wall()) < known.expiresAt) return known.unmasked;
    // The token can't go on as it is: the node would take one from before the flag.
    return masked(token, `expired ${this.#key}`);
  }
}
