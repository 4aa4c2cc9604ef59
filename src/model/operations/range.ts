import { equalBytes, noBytes, toMapKey } from '../../base/bytes.js';
import { badRequest } from '../../base/errors.js';
import {
  PageToken,
  type RangeEntry,
  type RangeRequest,
  type RangeResponse,
} from '../../gen/keychaindb/v1/kv.js';
import { isIn, type KeyRange, keyRangeOf, namesOf } from './key-range.js';
import type { KeyValue } from './key-value.js';
import { pageBytesMax, validateKeys, validateMember } from './limits.js';
import type { ReadOperation } from './operation.js';
import { bytesOfEntries } from './results.js';
import type { StateView } from './state-read.js';

/** Keys in one answer, if the request names no limit, and at most. */
const limitDefault = 1_000;
const limitMax = 10_000;
/** Bytes of the cluster's id in a page token. */
const clusterBytes = 4;

/** Reads keys in order, as of one revision. */
export const range: ReadOperation<'range'> = {
  verb: 'range',
  isRead: true,
  isLong: true,
  needs: (request) => [{ to: 'read', keys: keyRangeOf(request) }],
  check: (request, limits) => {
    const { page, node } = request;
    const token = tokenOf(page);
    if (page.byteLength > 0 && token === undefined) {
      return badRequest(
        'page',
        'the page is none that an answer has named: begin again without it',
      );
    }
    // Rights are checked for the range, and a client can write any key into a page token.
    if (token !== undefined && !isIn(namesOf(keyRangeOf(request)), toMapKey(token.next))) {
      return badRequest('page', 'the page is of another range: begin again without it');
    }
    if (request.bounds !== undefined && request.encodedLimit === undefined)
      return badRequest(
        'bounds',
        'only an encoded page has bounds: set encoded_limit, or leave them out',
      );
    return validateKeys(request, limits) ?? validateMember(node);
  },
  plan: (request) => ({
    type: 'state',
    revision: tokenOf(request.page)?.revision ?? request.revision,
    isHeld: request.held,
    answer: async (state, served) => {
      const token = tokenOf(request.page);
      if (token !== undefined && !equalBytes(token.cluster, clusterOf(state))) {
        return badRequest('page', 'the page is of another cluster: begin again without it');
      }
      let value = await pageAt(request, state, token);
      // A selection reads the values of its keys later, and that may take longer than one hold lasts.
      const goesOn = value.page.length > 0 || request.keysOnly || request.held === true;
      if (request.hold === true && goesOn) state.hold();
      if (request.withTime === true)
        value = { ...value, time: (await state.originOf({ revision: state.revision }))?.time };
      if (request.findTime === undefined) return { $case: 'range', value: { ...value, served } };
      const revisionAtTime = Math.min(state.revision, await state.revisionAt(request.findTime));
      return { $case: 'range', value: { ...value, revisionAtTime, served } };
    },
  }),
  valueBytes: ({ entries, encoded }) => encoded?.kvs.length ?? bytesOfEntries(entries),
};

async function pageAt(
  request: RangeRequest,
  state: StateView,
  token: PageToken | undefined,
): Promise<Omit<RangeResponse, 'served'>> {
  const { keysOnly, descending: reverse, encodedLimit, bounds } = request;
  const keys = rangeOf(request, token?.next);
  const limit = Math.min(request.limit === 0 ? limitDefault : request.limit, limitMax);
  const options = { limit, bytesMax: pageBytesMax, reverse, keysOnly };
  const { revision } = state;
  const size = request.count && request.sizes === true ? state.measure(keys) : undefined;
  const count = size?.keys ?? (request.count ? state.count(keys) : 0);
  const tokenFor = (next: Uint8Array | undefined): Uint8Array => {
    const page = next && { revision, next, cluster: clusterOf(state), count: 0 };
    return page === undefined ? noBytes : PageToken.encode(page).finish();
  };
  if (encodedLimit === undefined) {
    const { found, next } = await state.page(keys, options);
    const withSize = request.hold === true || request.sizes === true;
    const entries = found.map(([key, object]) => entryOf(key, object, withSize));
    return { entries, revision, count, page: tokenFor(next), ...(size && { bytes: size.bytes }) };
  }
  const page = await state.encodedPage(keys, { ...options, bounds }, encodedLimit);
  const encoded = {
    kvs: page.found,
    keys: page.keys,
    totalBytes: page.totalBytes,
    withinBounds: bounds && page.totalKeys,
  };
  return { entries: [], encoded, revision, count, page: tokenFor(page.next) };
}

function entryOf(key: Uint8Array, object: KeyValue, withSize: boolean): RangeEntry {
  const { value, modRevision: revision, createRevision, version, lease, valueBytes } = object;
  const entry = { key, value, revision, createRevision, version, lease };
  return withSize && valueBytes !== undefined ? Object.assign(entry, { valueBytes }) : entry;
}

/** The keys from the page on. */
function rangeOf(request: RangeRequest, next: Uint8Array | undefined): KeyRange {
  const whole = keyRangeOf(request);
  if (next === undefined) return whole;
  if (!request.descending) return { ...whole, from: next };
  // The end of a range is not in it: the smallest key after the next one ends the page before that key.
  return { ...whole, to: Buffer.concat([next, Uint8Array.of(0)]) };
}

function tokenOf(page: Uint8Array): PageToken | undefined {
  if (page.byteLength === 0) return undefined;
  try {
    const token = PageToken.decode(page);
    return token.revision > 0 && token.cluster.byteLength === clusterBytes ? token : undefined;
  } catch {
    return undefined;
  }
}

function clusterOf({ clusterId }: StateView): Uint8Array {
  return clusterId.subarray(0, clusterBytes);
}
