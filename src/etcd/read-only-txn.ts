import { noBytes, toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { runTransaction } from '../data/branch.js';
import { foundKeysMax } from '../data/find-for.js';
import { type Found, noObjects } from '../data/found.js';
import type { KeyValue } from '../data/key-value.js';
import { keysOf, rangesOf } from '../data/lookup.js';
import { bytesOfResults } from '../data/results.js';
import type { KeyRange } from '../data/state-read.js';
import { objectsOf, txnBytesMax } from '../data/txn.js';
import { partsOf } from '../data/txn-parts.js';
import type {
  TxnResponse as Answer,
  RangeEntry,
  TxnNested,
  TxnObject,
  TxnRequest,
} from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import { etcdError } from './errors.js';
import { findKey } from './find-key.js';
import { newestRevision } from './revision.js';

/*
 * A transaction that writes nothing needs no entry in the log. Any nodes read its keys, as of one revision that is at least that of
 * every write that was acknowledged before. The same code as at the head makes the answer of them.
 */

/** Compactions may overtake a read so often; then the head answers. */
const attemptsMax = 3;

export function isReadOnly({ success, failure }: TxnNested): boolean {
  return [...success, ...failure].every(({ operation }) => {
    if (operation?.$case === 'txn') return isReadOnly(operation.value);
    return operation?.$case === 'get' || operation?.$case === 'range';
  });
}

type Told = Pick<Answer, 'succeeded' | 'revision' | 'results'>;

/** Undefined: the head has to answer. */
export async function readTransaction(call: Call, request: TxnRequest): Promise<Told | undefined> {
  const asked = { $case: 'txn', value: request } as const;
  const [only, ...others] = keysOf(asked);
  if (only !== undefined && others.length === 0 && rangesOf(asked).length === 0) {
    const { object, revision } = await findKey(call, only.key);
    return answerTo(request, revision, {
      objects: [object && keyValueOf(object)],
      inRanges: noObjects,
    });
  }
  for (let attempts = 0; attempts < attemptsMax; attempts += 1) {
    const revision = await newestRevision(call);
    try {
      return answerTo(request, revision, await findAt(call, request, revision));
    } catch (thrown) {
      if (KeychainError.from(thrown).reason !== 'COMPACTED') throw thrown;
    }
  }
  return undefined;
}

function answerTo(request: TxnRequest, revision: number, found: Found): Told {
  const { succeeded, results } = runTransaction(request, revision, objectsOf(request, found));
  if (results instanceof KeychainError) throw results;
  if (bytesOfResults(results) > txnBytesMax) throw etcdError('tooLarge');
  return { succeeded, revision, results };
}

/** Bytes of the values that a transaction may compare and show. */
const foundBytesMax = 16 << 20;

async function findAt(call: Call, request: TxnRequest, revision: number): Promise<Found> {
  const asked = { $case: 'txn', value: request } as const;
  const keysOnly = partsOf(request).read.ranges.length === 0;
  const inRanges = new Map<string, KeyValue>();
  let bytes = 0;
  const charge = (object: KeyValue): KeyValue => {
    bytes += object.value.length;
    if (bytes > foundBytesMax || inRanges.size > foundKeysMax) throw etcdError('tooLarge');
    return object;
  };
  const objects: (KeyValue | undefined)[] = [];
  for (const { key } of keysOf(asked)) {
    const { object } = await findKey(call, key, revision);
    objects.push(object && charge(keyValueOf(object)));
  }
  for (const range of rangesOf(asked)) {
    for await (const [key, object] of entriesAt(call, range, { revision, keysOnly })) {
      inRanges.set(toMapKey(key), charge(object));
    }
  }
  return { objects, inRanges };
}

async function* entriesAt(
  call: Call,
  { from, to = noBytes }: KeyRange,
  options: { readonly revision: number; readonly keysOnly: boolean },
): AsyncGenerator<readonly [key: Uint8Array, object: KeyValue]> {
  const rest = { limit: 0, descending: false, count: false, node: '', local: false };
  let page: Uint8Array = noBytes;
  do {
    const asked = { from, to, prefix: noBytes, ...options, ...rest, page };
    const answer = await call.run('range', asked);
    for (const entry of answer.entries) yield [entry.key, keyValueOf(entry)];
    page = answer.page;
  } while (page.byteLength > 0);
}

function keyValueOf(object: TxnObject | RangeEntry): KeyValue {
  const { value, revision: modRevision, createRevision, version, lease } = object;
  return { value, modRevision, createRevision, version, lease };
}
