import { status } from '@grpc/grpc-js';
import {
  RangeRequest_SortOrder as Order,
  type RangeRequest,
  type RangeStreamResponse,
  RangeRequest_SortTarget as Target,
} from '../gen/etcdserverpb/kv.js';
import type { Call } from './call.js';
import { EtcdError } from './errors.js';
import { isOneKey } from './keys.js';
import { range } from './range.js';
import { pagesOf } from './range-pages.js';
import { checkRange, hasFilters, planOf, shown } from './range-plan.js';
import { newestRevision } from './revision.js';

/** Keys in the first part: the client can begin early. */
const firstMax = 10;

/**
 * A range in parts, which show one state. The last part has the header and the count, beside its keys: the API server of Kubernetes stops
 * reading at the last key that it asked for.
 */
export async function* rangeStream(
  call: Call,
  request: RangeRequest,
): AsyncGenerator<RangeStreamResponse, void> {
  checkStream(request);
  if (request.countOnly || isOneKey(request)) {
    yield { rangeResponse: await range(call, request) };
    return;
  }
  const newest = request.revision > 0 ? await newestRevision(call) : 0;
  let revision = 0;
  let count = 0;
  let sent = 0;
  for await (const page of pagesOf(call, request, planOf(request), {}, firstMax)) {
    revision ||= Math.max(newest, page.revision);
    count ||= page.count;
    sent += page.entries.length;
    const { kvs } = shown(request, page.entries, 0);
    const isLast = page.page.byteLength === 0 || (request.limit > 0 && sent >= request.limit);
    if (isLast) {
      const all = request.limit > 0 ? count : sent;
      yield { rangeResponse: { header: call.header(revision), kvs, more: all > sent, count: all } };
      return;
    }
    yield { rangeResponse: { header: undefined, kvs, more: false, count: 0 } };
  }
}

function checkStream(request: RangeRequest): void {
  checkRange(request);
  const { sortOrder, sortTarget } = request;
  if (sortOrder === Order.DESCEND || sortTarget !== Target.KEY) {
    throw notOffered('RangeStream does not support custom sort orders');
  }
  if (hasFilters(request)) throw notOffered('RangeStream does not support revision filters');
}

function notOffered(message: string): EtcdError {
  return new EtcdError(status.UNIMPLEMENTED, message);
}
