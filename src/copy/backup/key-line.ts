import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../../base/bytes.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';

/*
 * Keys as lines of JSON (docs/backup.md): bytes are text under `key` and `value` if they are UTF-8, else base64 under
 * `keyBase64` and `valueBase64`.
 */

export function lineOf(entry: RangeEntry): string {
  const { key, value, revision, createRevision, version, lease } = entry;
  const rest = { revision, createRevision, version, ...(lease !== undefined && { lease }) };
  return JSON.stringify({ ...jsonOf('key', key), ...jsonOf('value', value), ...rest });
}

export function jsonOf(name: string, bytes: Uint8Array): Readonly<Record<string, string>> {
  const buffer = asBuffer(bytes);
  if (isUtf8(buffer)) return { [name]: buffer.toString('utf8') };
  return { [`${name}Base64`]: buffer.toString('base64') };
}
