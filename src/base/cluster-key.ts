import { createHash } from 'node:crypto';

/** K1: the secret by which the processes of a cluster without peer certificates know each other. */
export interface ClusterKey {
  /** Hex of 32 random bytes. */
  readonly secret: string;
  /** Wall milliseconds. */
  readonly drawnAt: number;
}

/** A public name for a key. That of an older key sorts first. */
export function keyName({ drawnAt, secret }: ClusterKey): string {
  const hash = createHash('sha256').update(secret).digest('hex').slice(0, 16);
  return `${String(drawnAt).padStart(16, '0')}-${hash}`;
}
