import { assert } from '../base/assert.js';
import { noBytes } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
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

/** Reads a range in pages, all as of one revision. The node of the first page holds that state, so no compaction ends the list. */
export class Pages {
  isDone = false;
  readonly #call: Call;
  readonly #request: RangeRequest;
  readonly #way: Way;
  #first: { readonly revision: number; readonly node: string } | undefined;
  #next: Uint8Array = noBytes;
  #keys = 0;

  constructor(call: Call, request: RangeRequest, way: Way) {
    this.#call = call;
    this.#request = request;
    this.#way = way;
  }

  /** The first page has the number of all keys. */
  async next(plan: RangePlan & { readonly isEncoded?: boolean }, keysMax = pageMax): Promise<Page> {
    const { descending, keysOnly, isEncoded = false } = plan;
    const isFirst = this.#first === undefined;
    const left = (plan.limit || Number.MAX_SAFE_INTEGER) - this.#keys;
    const encodedLimit = isFirst ? Math.min(left, Number.MAX_SAFE_INTEGER) : 0;
    const page = await this.#read({
      ...rangeOf(this.#request),
      limit: Math.min(left, keysMax),
      descending,
      keysOnly,
      count: isFirst,
      page: this.#next,
      encodedLimit: isEncoded ? encodedLimit : undefined,
    });
    const keys = page.encoded?.keys ?? page.entries.length;
    this.#first ??= { revision: page.revision, node: page.served?.node ?? '' };
    this.#next = page.page;
    this.#keys += keys;
    this.isDone = keys >= left || page.page.length === 0;
    return page;
  }

  /** The value of a key that a page has listed. */
  async valueOf(key: Uint8Array): Promise<Uint8Array> {
    const keys = rangeOf({ key, rangeEnd: noBytes });
    const rest = { limit: 1, descending: false, keysOnly: false, count: false, page: noBytes };
    const [entry] = (await this.#read({ ...keys, ...rest })).entries;
    assert(entry !== undefined, 'the state of a revision never changes');
    return entry.value;
  }

  async #read(part: Omit<PageRequest, 'revision' | 'node' | 'local'>): Promise<Page> {
    const first = this.#first;
    const { withinMs, local = false, isHeld = false } = this.#way;
    const revision = first?.revision ?? Math.max(0, this.#request.revision);
    const hold = !this.#request.countOnly;
    const asked = { ...part, revision, node: '', local, hold, held: isHeld || first !== undefined };
    if (first === undefined) return this.#call.run('range', asked, withinMs);
    try {
      return await this.#call.run('range', asked);
    } catch (thrown) {
      if (KeychainError.from(thrown).reason !== 'COMPACTED') throw thrown;
      return this.#call.run('range', { ...asked, node: first.node });
    }
  }
}
