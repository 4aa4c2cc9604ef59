import { badRequest, overloaded } from '../../base/errors.js';
import { memoryBounds, requestsWaitShare } from '../../base/memory-bounds.js';
import { heldShare, type ProcessUsage } from '../../base/process-usage.js';
import type { Waiter } from '../../rpc/response-budget.js';

/** Bytes that a selected key takes besides its value, about. */
export const entryBytes = 256;
/** The memory that a call reserves for its response covers so many keys. */
export const reservedKeysMax = 16_384;

/** The keys that the large sorts of a process keep. They count until their call is gone, because the response is made from them. */
export class SortMemory {
  readonly #usage: ProcessUsage | undefined;
  readonly #keysMax: number;
  readonly #calls = new Map<Waiter, number>();

  constructor(usage: ProcessUsage | undefined, bytes = memoryBounds.sorts.all) {
    this.#usage = usage;
    this.#keysMax = Math.floor(bytes / entryBytes);
  }

  /**
   * A call keeps so many keys in all. Throws BAD_REQUEST if they can never fit, and OVERLOADED if they do not fit now.
   * @param onlyReads otherwise its write may be applied already, and only the bound itself is worth losing the response
   */
  hold(call: Waiter, keys: number, onlyReads: boolean): void {
    if (keys <= reservedKeysMax) return;
    const keysMax = this.#keysMax;
    // A call that is refused frees its keys at once, so that one of several sorts gets through.
    const isKnown = this.#calls.delete(call);
    if (keys > keysMax) {
      const message = `this sort needs memory for more than ${keysMax} keys, which is the limit of this server: set a limit, narrow the range, sort in the client, or give the server more memory`;
      throw badRequest('sort_target', message);
    }
    const all = [...this.#calls.values()].reduce((sum, each) => sum + each, keys);
    if (all > keysMax)
      throw overloaded(`the sorts at a server keep at most ${keysMax} keys`, all, keysMax);
    if (onlyReads && heldShare(this.#usage) > requestsWaitShare) {
      const message = `while memory is short, a sort keeps at most ${reservedKeysMax} keys`;
      throw overloaded(message, keys, reservedKeysMax);
    }
    this.#calls.set(call, keys);
    if (!isKnown) call.whenGone(() => this.#calls.delete(call));
  }
}
