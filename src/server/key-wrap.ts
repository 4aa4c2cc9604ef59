import {
  createCipheriv,
  createDecipheriv,
  createPublicKey,
  decapsulate,
  encapsulate,
  generateKeyPairSync,
} from 'node:crypto';
import type { ClusterKey } from '../base/cluster-key.js';
import type { WrappedKey } from '../gen/keychaindb/v1/key.js';

/* K3: encrypts the cluster key to one process. */

const algorithm = 'id-aes256-wrap';
/** The default initial value of RFC 3394. */
const initialValue = Buffer.alloc(8, 0xa6);
const format = { type: 'spki', format: 'der' } as const;

export function wrap({ secret, drawnAt }: ClusterKey, publicKey: Uint8Array): WrappedKey {
  const { sharedKey, ciphertext } = encapsulate(
    createPublicKey({ key: Buffer.from(publicKey), ...format }),
  );
  const cipher = createCipheriv(algorithm, sharedKey, initialValue);
  const wrapped = Buffer.concat([cipher.update(secret, 'hex'), cipher.final()]);
  return { encapsulation: ciphertext, secret: wrapped, drawnAt };
}

/** A key pair that lives as long as the process. */
export class Recipient {
  readonly #pair = generateKeyPairSync('x25519');

  get publicKey(): Uint8Array {
    return this.#pair.publicKey.export(format);
  }

  /** Throws if the key was wrapped for another recipient. */
  unwrap({ encapsulation, secret, drawnAt }: WrappedKey): ClusterKey {
    const sharedKey = decapsulate(this.#pair.privateKey, encapsulation);
    const decipher = createDecipheriv(algorithm, sharedKey, initialValue);
    return {
      secret: Buffer.concat([decipher.update(secret), decipher.final()]).toString('hex'),
      drawnAt,
    };
  }
}
