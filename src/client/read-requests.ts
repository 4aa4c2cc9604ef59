import { noBytes } from '../base/bytes.js';
import { badRequest, KeychainError } from '../base/errors.js';
import { uint32Max } from '../base/limits.js';
import type {
  GetRequest,
  HistoryRequest,
  RangeRequest,
  WatchStart,
} from '../gen/keychaindb/v1/kv.js';
import { bytesOf, type Key, keysOf, wholeOf } from '../model/operations/transaction.js';
import type {
  GetOptions,
  HistoryOptions,
  PermittedKeys,
  RangeOptions,
  WatchOptions,
} from './keychain-client.js';

/* The requests of a client that read. All functions throw BAD_REQUEST. */

export function getRequestOf(key: Key, { node = '', revision, local }: GetOptions): GetRequest {
  const at = revision && wholeOf(revision, 'revision');
  return { key: bytesOf(key, 'key'), node: nodeOf(node), revision: at, local };
}

export function rangeRequestOf(options: RangeOptions): RangeRequest {
  const { limit = 0, revision = 0, page = noBytes, node = '', local = false } = options;
  const { descending = false, keysOnly = false, count = false } = options;
  return {
    ...{ ...keysOf(options), descending, keysOnly, count, page, local },
    ...(options.hold === true && { hold: true, held: page?.byteLength > 0 }),
    ...(options.sizes === true && { sizes: true }),
    ...(options.withTime === true && { withTime: true }),
    ...(options.findTime !== undefined && { findTime: wholeOf(options.findTime, 'findTime') }),
    limit: wholeOf(limit, 'limit', uint32Max),
    revision: wholeOf(revision, 'revision'),
    node: nodeOf(node),
  };
}

export function historyRequestOf(key: Key, options: HistoryOptions): HistoryRequest {
  const { limit = 0, before = 0, node = '', local = false } = options;
  return {
    ...{ key: bytesOf(key, 'key'), node: nodeOf(node), local },
    ...{ limit: wholeOf(limit, 'limit', uint32Max), before: wholeOf(before, 'before') },
    ...(options.withTime === true && { withTime: true }),
    ...(options.withAuthor === true && { withAuthor: true }),
  };
}

/** The only watch on its stream. */
export function watchStartOf(options: WatchOptions): WatchStart {
  const { revision = 0, previous = false, puts = true, deletions = true } = options;
  const side = keyOrRangeOf(options);
  const filters = { noPuts: !puts, noDeletions: !deletions };
  const wishes = {
    previous,
    ...filters,
    ...(options.gather === true && { gather: true }),
    ...(options.withAuthor === true && { withAuthor: true }),
  };
  return { id: 1, ...side, revision: wholeOf(revision, 'revision'), ...wishes };
}

export function keyOrRangeOf(given: PermittedKeys): Pick<WatchStart, 'key' | 'keys'> {
  if (given.key === undefined) return { key: noBytes, keys: keysOf(given) };
  if (given.prefix || given.from || given.to)
    throw badRequest('key', 'key stands beside prefix, from or to: name one key, or a range');
  return { key: bytesOf(given.key, 'key'), keys: undefined };
}

export function nodeOf(node: string): string {
  if (typeof node === 'string') return node;
  throw new KeychainError('BAD_REQUEST', 'node is not a text', { field: 'node' });
}
