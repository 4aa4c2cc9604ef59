import { noBytes } from '../base/bytes.js';
import type { RangeRequest } from '../gen/etcdserverpb/kv.js';
import type {
  RangeResponse as Page,
  RangeRequest as PageRequest,
} from '../gen/keychaindb/v1/kv.js';
import type { Call } from './call.js';
import type { Way } from './find-key.js';
import { rangeOf } from './keys.js';
import type { RangePlan } from './range-plan.js';

/** Keys that one of our answers has at most. */
const pageMax = 10_000;

/**
 * Reads the objects of a range in parts, all as of one revision. If the plan has a limit, the first part tells the number of all keys.
 * @param firstMax keys in the first part
 */
export async function* pagesOf(
  call: Call,
  request: RangeRequest,
  { limit, descending, keysOnly, isEncoded = false }: RangePlan & { readonly isEncoded?: boolean },
  { withinMs, local = false }: Way,
  firstMax = pageMax,
): AsyncGenerator<Page, void> {
  let left = limit || Number.POSITIVE_INFINITY;
  let asked: PageRequest = {
    ...rangeOf(request),
    ...{ limit: Math.min(left, firstMax), descending, keysOnly, count: limit > 0 || isEncoded },
    ...{ revision: Math.max(0, request.revision), page: noBytes, node: '', local },
    encodedLimit: isEncoded ? Math.min(left, Number.MAX_SAFE_INTEGER) : undefined,
  };
  for (;;) {
    const page = await call.run('range', asked, withinMs);
    yield page;
    left -= page.encoded?.keys ?? page.entries.length;
    if (left <= 0 || page.page.byteLength === 0) return;
    const encodedLimit = isEncoded ? 0 : undefined;
    asked = {
      ...asked,
      page: page.page,
      limit: Math.min(left, pageMax),
      count: false,
      encodedLimit,
    };
  }
}
