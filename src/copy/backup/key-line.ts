import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../../base/bytes.js';
import type { RangeEntry } from '../../gen/keychaindb/v1/kv.js';

/*
 * Keys as lines of JSON (docs/backup.md): bytes are text under `key` and `value` if they are UTF-8, else base64 under
 * `keyBase64` and `valueBase64`.
 */

/** The whole export of no keys. An empty file is what a failed export leaves. */
export const noKeysLine = '{"keys":0}';

export interface LineMarks {
  /** Of the key's lease. */
  readonly secondsLeft?: number | undefined;
  /** Further lines follow. */
  readonly more?: true | undefined;
}

export function lineOf(entry: RangeEntry, marks: LineMarks = {}): string {
  const { key, value, revision, createRevision, version, lease } = entry;
  const rest = { revision, createRevision, version, ...(lease !== undefined && { lease }) };
  return JSON.stringify({ ...jsonOf('key', key), ...jsonOf('value', value), ...rest, ...marks });
}

export function jsonOf(name: string, bytes: Uint8Array): Readonly<Record<string, string>> {
  const buffer = asBuffer(bytes);
  if (isUtf8(buffer)) return { [name]: buffer.toString('utf8') };
  return { [`${name}Base64`]: buffer.toString('base64') };
}
