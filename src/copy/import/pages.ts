import { compareKeys, keyAfter } from '../../base/key-order.js';
import type { KeyValue } from '../../gen/mvccpb/kv.js';
import type { KeyRange } from '../../model/operations/key-range.js';

/*
 * etcd counts every key of the asked range, whatever the limit. If all pages asked up to the last key, reading a store would cost the
 * square of its size. So each page asks up to a near end.
 *
 * That end is a guess, which treats a key as a fraction with bytes as its digits. After a full page, the next keys are taken to be as
 * dense as the last ones. After a page that has reached its end, the step grows by a digit. A wrong guess costs time, and never a key:
 * each page begins where the one before has stopped.
 */

const keysMax = 10_000;
/** Bytes of a page, about. */
const pageBytes = 1 << 20;
/** The end lies so many times as far as the page is expected to reach. */
const margin = 1.5;
/** After so many pages in a row that were not full, the step grows faster: keys may have thousands of digits. */
const slowSteps = 32;

export interface Page extends KeyRange {
  readonly limit: number;
}

/** A distance between keys: so many units of the byte at this index. */
interface Step {
  readonly at: number;
  readonly units: number;
}

/** Chooses the pages in which a range of etcd is read. */
export class Pages {
  /** Undefined: the range is read. */
  next: Page | undefined;
  readonly #end: Uint8Array | undefined;
  #last: Uint8Array;
  #step: Step = { at: -1, units: 0 };
  #shortPages = 0;

  constructor({ from, to }: KeyRange) {
    this.next = { from, to, limit: 16 };
    this.#end = to;
    this.#last = from;
  }

  /** Takes etcd's answer to `next`. */
  read({ kvs, more }: { readonly kvs: readonly KeyValue[]; readonly more: boolean }): void {
    if (this.next === undefined) return;
    const limit = limitAfter(kvs, this.next.limit);
    const last = kvs.at(-1)?.key;
    let from = this.next.to;
    if (more && last !== undefined) {
      from = keyAfter(last);
      this.#step = stepOver([this.#last, ...kvs.map(({ key }) => key)], margin * limit);
      this.#shortPages = 0;
    } else {
      this.#shortPages += 1;
      const digits = Math.max(1, this.#shortPages - slowSteps);
      this.#step = { at: this.#step.at - digits, units: 1 };
    }
    this.#last = last ?? this.#last;
    if (from === undefined || compareKeys(from, this.#end) >= 0) this.next = undefined;
    else {
      const near = beyond(from, this.#step);
      this.next = { from, to: compareKeys(near, this.#end) < 0 ? near : this.#end, limit };
    }
  }
}

function limitAfter(kvs: readonly KeyValue[], limit: number): number {
  if (kvs.length === 0) return limit;
  const bytes = kvs.reduce((sum, { key, value }) => sum + key.byteLength + value.byteLength, 0);
  const fitting = Math.floor((kvs.length * pageBytes) / bytes);
  return Math.max(1, Math.min(fitting, 4 * limit, keysMax));
}

/** The step that passes so many keys. The denser half of the known keys decides, because the other may span a gap. */
function stepOver(keys: readonly Uint8Array[], count: number): Step {
  const half = keys.length >> 1;
  const [first, second] = [0, keys.length - 1 - half].map((at) =>
    distance(keys[at] as Uint8Array, keys[at + half] as Uint8Array),
  ) as [Step, Step];
  const { at, units } = (first.at - second.at || second.units - first.units) > 0 ? first : second;
  return { at, units: Math.ceil((units * count) / half) };
}

function distance(low: Uint8Array, high: Uint8Array): Step {
  let at = 0;
  while (at < low.length && low[at] === high[at]) at += 1;
  // Keys such as `a` and `a/x` differ only in their length.
  return { at, units: at < low.length ? (high[at] ?? 0) - (low[at] ?? 0) : 1 };
}

/** A key more than one step after this one; undefined: the step passes all keys. */
function beyond(key: Uint8Array, { at, units }: Step): Uint8Array | undefined {
  const digits = Uint8Array.from({ length: Math.max(0, at + 1) }, (_, index) => key[index] ?? 0);
  let carry = units + 1;
  for (let index = at; index >= 0 && carry > 0; index -= 1) {
    const sum = (digits[index] ?? 0) + carry;
    digits[index] = sum % 256;
    carry = Math.floor(sum / 256);
  }
  return carry > 0 ? undefined : digits;
}
