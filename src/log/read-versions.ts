import { fromMapKey, toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import type { Addressed, StorageEngine } from './engine/engine.js';
import { afterKey, numberOf } from './engine/keys.js';
import { tryUnseal, unseal } from './engine/record.js';

/*
 * Version records lie in the order of their writes, and a list wants them in the order of their keys. The binding has no multi-get, and
 * a get costs about four times as much as a step of an iterator. So one scan reads records that were written close together, as by an
 * import. The scan is only a shortcut: a get reads each record that the scan has not found.
 *
 * A record with an address is read straight from its blob file. That is a shortcut, too: only the keyspace can show that a record is
 * missing or damaged.
 */

/** Fewer records don't repay the start of an iterator. */
const scannedMin = 32;
/** A scan may pass this many times the entries and bytes that are wanted. */
const spreadMax = 3;
/** Gets of one call that wait for a thread at a time. The log's writes wait in the same queue. */
const getsAtOnce = 64;

type Source = Pick<StorageEngine, 'get' | 'pages' | 'readBlobs'>;
type Found = (Uint8Array | undefined)[];

/** A read corrects the address. */
export interface WantedVersion extends Addressed {
  /** From `versionKey`. */
  readonly key: Uint8Array;
  /** Of the record with its checksum. Only a read at the address needs it. */
  readonly length: number;
}

/** The checked records, in their order; undefined for a missing one. Throws CORRUPT. */
export async function readVersions(
  source: Source,
  wanted: readonly WantedVersion[],
  mayScan: boolean,
): Promise<Found> {
  if (source.readBlobs === undefined || wanted.every(({ address }) => address === 0))
    return readByKeys(source, wanted, mayScan);
  const found: Found = [];
  for (let from = 0; from < wanted.length; from += getsAtOnce) {
    for (const sealed of await source.readBlobs(wanted.slice(from, from + getsAtOnce))) {
      found.push(sealed && tryUnseal((wanted[found.length] as WantedVersion).key, sealed));
    }
  }
  if (!found.includes(undefined)) return found;
  const others = wanted.filter((_, at) => found[at] === undefined);
  for (const other of others) other.address = 0;
  const rest = (await readByKeys(source, others, mayScan)).reverse();
  return found.map((record) => record ?? rest.pop());
}

async function readByKeys(
  source: Source,
  wanted: readonly WantedVersion[],
  mayScan: boolean,
): Promise<Found> {
  const scanned = mayScan && wanted.length >= scannedMin ? await scanIfClose(source, wanted) : [];
  const found: Found = [];
  for (let from = 0; from < wanted.length; from += getsAtOnce) {
    const some = wanted.slice(from, from + getsAtOnce);
    const reading = some.map((each, at) => scanned[from + at] ?? source.get(each.key, each));
    found.push(...(await Promise.all(reading)));
  }
  return wanted.map(({ key }, at) => found[at] && unseal(key, found[at]));
}

async function scanIfClose(source: Source, wanted: readonly WantedVersion[]): Promise<Found> {
  const keys = wanted.map(({ key }) => key);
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
      for (const [key, sealed, address = 0] of page) {
        const at = places.get(toMapKey(key));
        readBytes += sealed.length;
        if (at === undefined) continue;
        found[at] = sealed;
        (wanted[at] as WantedVersion).address = address;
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
