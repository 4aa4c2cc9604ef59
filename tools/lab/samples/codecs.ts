import * as auth from '../../../src/gen/keychaindb/v1/auth.js';
import * as backup from '../../../src/gen/keychaindb/v1/backup.js';
import * as chain from '../../../src/gen/keychaindb/v1/chain.js';
import * as coordinator from '../../../src/gen/keychaindb/v1/coordinator.js';
import * as kv from '../../../src/gen/keychaindb/v1/kv.js';
import * as log from '../../../src/gen/keychaindb/v1/log.js';
import * as raft from '../../../src/gen/keychaindb/v1/raft.js';
import * as store from '../../../src/gen/keychaindb/v1/store.js';

interface Codec {
  encode(value: unknown): { finish(): Uint8Array };
  decode(bytes: Uint8Array): unknown;
}

/** Every generated message by its name. */
export const codecs: ReadonlyMap<string, Codec> = new Map(
  [log, coordinator, chain, raft, kv, auth, backup, store].flatMap((module) =>
    Object.entries(module as Record<string, unknown>).filter(
      (entry): entry is [string, Codec] =>
        typeof entry[1] === 'object' &&
        entry[1] !== null &&
        'encode' in entry[1] &&
        'decode' in entry[1],
    ),
  ),
);

/** For JSON: bytes become {"hex": …}. */
export function toPlain(value: unknown): unknown {
  if (value instanceof Uint8Array) return { hex: Buffer.from(value).toString('hex') };
  if (Array.isArray(value)) return value.map(toPlain);
  if (typeof value === 'object' && value !== null) {
    return Object.fromEntries(Object.entries(value).map(([key, of]) => [key, toPlain(of)]));
  }
  return value;
}
