import { badRequest, overloaded } from '../../base/errors.js';
import { memoryBounds, memoryPressure } from '../../base/memory-bounds.js';
import type { ProcessUsage } from '../../base/process-usage.js';
import { Budget } from '../../rpc/budget.js';
import type { Call } from '../../rpc/call.js';

/** Bytes that a selected key takes besides its value, about. */
export const entryBytes = 256;
/** The memory that a call reserves for its response covers so many keys. */
export const reservedKeysMax = 16_384;

/**
 * The keys that the large sorts of a process keep. They count until their call is gone, because the response is made from them. A sort
 * grows while it reads, so it never waits in the budget: two sorts would wait for each other.
 */
export class SortMemory {
  readonly budget: Budget;
  readonly #usage: ProcessUsage | undefined;
  readonly #keysMax: number;
  /** The bytes of each call. */
  readonly #calls = new Map<Call, number>();

  constructor(usage: ProcessUsage | undefined, limitBytes = memoryBounds.sorts.all) {
    this.budget = new Budget({ limitBytes, shareBytes: limitBytes, passingBytes: 0 });
    this.#usage = usage;
    this.#keysMax = Math.floor(limitBytes / entryBytes);
  }

  /**
   * A call keeps so many keys in all. Throws BAD_REQUEST if they can never fit, and OVERLOADED if they do not fit now.
   * @param onlyReads otherwise its write may be applied already, and only the bound itself is worth losing the response
   */
  hold(call: Call, keys: number, onlyReads: boolean): void {
    if (keys <= reservedKeysMax) return;
    const keysMax = this.#keysMax;
    // A call that is refused frees its keys at once, so that one of several sorts gets through.
    const isKnown = this.#release(call);
    if (keys > keysMax) {
      const message = `this sort needs memory for more than ${keysMax} keys, which is the limit of this server: set a limit, narrow the range, sort in the client, or give the server more memory`;
      throw badRequest('sort_target', message);
    }
    const share = call.connection.account.sortsIn(this.budget);
    const bytes = Math.ceil(keys * entryBytes);
    if (!share.fits(bytes)) {
      const all = Math.ceil((this.budget.bytes + bytes) / entryBytes);
      throw overloaded(`the sorts at a server keep at most ${keysMax} keys`, all, keysMax);
    }
    if (onlyReads && memoryPressure(this.#usage) === 'critical') {
      const message = `while memory is short, a sort keeps at most ${reservedKeysMax} keys`;
      throw overloaded(message, keys, reservedKeysMax);
    }
    share.take(bytes);
    this.#calls.set(call, bytes);
    if (!isKnown) call.whenGone(() => this.#release(call));
  }

  /** False: the call held nothing. */
  #release(call: Call): boolean {
    call.connection.account.sortsIn(this.budget).release(this.#calls.get(call) ?? 0);
    return this.#calls.delete(call);
  }
}
