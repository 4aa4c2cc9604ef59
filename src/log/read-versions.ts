import { fromMapKey, toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import type { StorageEngine } from './engine.js';
import { afterKey, numberOf } from './keys.js';
import { unseal } from './record.js';

/*
 * Version records lie in the order of their writes, and a list wants them in the order of their keys. The binding has no multi-get, and
 * a get costs about four times as much as a step of an iterator. So one scan reads records that were written close together, as by an
 * import. The scan is only a shortcut: a get reads each record that the scan has not found.
 */

/** Fewer records don't repay the start of an iterator. */
const scannedMin = 32;
/** A scan may pass this many times the entries and bytes that are wanted. */
const spreadMax = 3;
/** Gets of one call that wait for a thread at a time. The log's writes wait in the same queue. */
const getsAtOnce = 64;

type Source = Pick<StorageEngine, 'get' | 'pages'>;
type Found = (Uint8Array | undefined)[];

/** The checked records with these version keys, in their order; undefined for a missing one. Throws CORRUPT. */
export async function readVersions(
  source: Source,
  keys: readonly Uint8Array[],
  mayScan: boolean,
): Promise<Found> {
  const scanned = mayScan && keys.length >= scannedMin ? await scanIfClose(source, keys) : [];
  const found: Found = [];
  for (let from = 0; from < keys.length; from += getsAtOnce) {
    const some = keys.slice(from, from + getsAtOnce);
    found.push(
      ...(await Promise.all(some.map((key, at) => scanned[from + at] ?? source.get(key)))),
    );
  }
  return keys.map((key, at) => found[at] && unseal(key, found[at]));
}

async function scanIfClose(source: Source, keys: readonly Uint8Array[]): Promise<Found> {
  const entries = [...new Set(keys.map((key) => numberOf(key)))];
  const first = entries.reduce((a, b) => Math.min(a, b));
  const last = entries.reduce((a, b) => Math.max(a, b));
  if (last - first >= spreadMax * entries.length) return [];
  const places = new Map(keys.map((key, at) => [toMapKey(key), at]));
  const names = [...places.keys()].sort();
  const range = { gte: fromMapKey(names[0] ?? ''), lt: afterKey(fromMapKey(names.at(-1) ?? '')) };
  const found: Found = keys.map(() => undefined);
  let [readBytes, wantedBytes] = [0, 0];
  try {
    for await (const page of source.pages(range)) {
      for (const [key, sealed] of page) {
        const at = places.get(toMapKey(key));
        readBytes += sealed.length;
        if (at === undefined) continue;
        found[at] = sealed;
        wantedBytes += sealed.length;
      }
      if (readBytes > spreadMax * wantedBytes) break;
    }
  } catch (error) {
    // The damage may lie in a record that is not wanted.
    if (KeychainError.from(error).reason !== 'CORRUPT') throw error;
  }
  return found;
}
