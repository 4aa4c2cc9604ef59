import { fromMapKey, toMapKey } from '../../../src/base/bytes.js';
import type {
  Comparison,
  Key,
  RangeOptions,
  Transaction,
  TxnStep,
} from '../../../src/client/client.js';
import { bytesOf, type KeysInOrder, type RangeStep } from '../../../src/data/transaction.js';
import { SeededRandom } from '../base/seeded-random.js';
import type { Entry } from './answers.js';

/** One request, as our client takes it. */
export type Step =
  /** Revision 0: the newest one. */
  | { readonly get: Uint8Array; readonly revision: number }
  | { readonly put: Uint8Array; readonly value: Uint8Array }
  | { readonly delete: Uint8Array }
  | { readonly range: RangeOptions }
  /** The next page of the range that was asked last. Writes may have come in between. */
  | { readonly nextPage: true }
  | { readonly compact: number }
  | { readonly txn: Transaction };

/** Earlier answers, as far as the next step depends on them. */
export interface Seen {
  readonly revision: number;
  readonly compacted: number;
  readonly hasNextPage: boolean;
  /** Of the newest answer that has any. Comparisons with them often hold. */
  readonly entries: readonly Entry[];
}

/** Few keys, so that steps meet. Many begin with another key, and end in the smallest or the largest byte. */
const busyKeys = [
  ...['\0', '\0\0', '\0a', 'a', 'a\0', 'a\0\0', 'aa', 'ab', 'a\xfe', 'a\xff', 'a\xff\xff'],
  ...['b', 'b/', 'b/1', 'b/10', 'b/2', 'b\xff', 'c', 'c\0c', 'd/1', 'd/2', '\xc3\xa9'],
  ...['\xfe', '\xfe\xff', '\xff', '\xff\0', '\xff\xff'],
];
/** Written so rarely that nodes drop the log entries of their newest versions, and read them from a base. */
const quietKeys = ['a\0b', 'b/11', 'd', '\xff\xff\xff'];
const quietShare = 1 / 1_000;
const keys = [...busyKeys, ...quietKeys];
const prefixes = [
  '',
  '\0',
  'a',
  'a\0',
  'a\xff',
  'b/',
  'b/1',
  'd/',
  'x',
  '\xfe',
  '\xff',
  '\xff\xff',
];
const values = ['', '\0', 'a', 'aa', 'b', '\xff', '10', '9'];
const relations = ['=', '!=', '<', '>'] as const;

/** Revisions that can be read. A node would compact more by itself if its log got full meanwhile. */
export const historyMax = 800;

/** Writes of a branch and of the transactions in it. */
interface Written {
  readonly puts: Set<string>;
  readonly deletions: KeysInOrder[];
}

function isWithin(name: string, { prefix, from, to }: KeysInOrder): boolean {
  const text = (key: Key): string => toMapKey(bytesOf(key, 'key'));
  if (prefix !== undefined) return name.startsWith(text(prefix));
  return (from === undefined || name >= text(from)) && (to === undefined || name < text(to));
}

/** Draws steps from a seed. The same answers lead to the same steps. */
export class Steps {
  readonly #random: SeededRandom;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
  }

  /** One write, or some reads, which may be asked at the same time. */
  next(seen: Seen): readonly Step[] {
    const random = this.#random;
    const { revision, compacted, hasNextPage } = seen;
    if (revision - compacted > historyMax || random.chance(1 / 150)) return [this.#compact(seen)];
    const kind = random.float();
    if (kind < 0.4) return [{ put: this.#written(), value: this.#value() }];
    if (kind < 0.5) return [{ delete: this.#written() }];
    if (kind < 0.8) return [{ txn: this.#transaction(seen) }];
    const first =
      hasNextPage && random.chance(0.5) ? { nextPage: true as const } : this.#read(seen);
    return [first, ...this.#some(16, () => this.#read(seen))];
  }

  #read(seen: Seen): Step {
    const revision = this.#revision(seen);
    if (this.#random.chance(0.75)) return { get: this.#key(), revision };
    const count = this.#random.chance(0.4) && { count: true };
    return { range: { ...this.#range(), revision, ...count } };
  }

  /** Never at or below the compacted revision: etcd refuses that, while our compaction may be repeated. */
  #compact({ revision, compacted }: Seen): Step {
    if (compacted === revision || this.#random.chance(0.1)) {
      return { compact: revision + 1 + this.#random.int(3) };
    }
    return { compact: compacted + 1 + this.#random.int(revision - compacted) };
  }

  #revision({ revision, compacted }: Seen): number {
    const random = this.#random;
    if (random.chance(0.6)) return 0;
    const edges = [compacted - 1, compacted, compacted + 1, revision, revision + 1];
    const any = compacted + random.int(revision - compacted + 1);
    return Math.max(1, random.chance(0.5) ? random.pick(edges) : any);
  }

  #range(): RangeStep {
    const random = this.#random;
    return {
      ...this.#bounds(),
      ...(random.chance(0.5) && { limit: random.pick([1, 2, 3, 5, 40]) }),
      ...(random.chance(0.3) && { descending: true }),
      ...(random.chance(0.2) && { keysOnly: true }),
    };
  }

  /** The first key may come after the last one: such a range is empty. */
  #bounds(): KeysInOrder {
    const random = this.#random;
    if (random.chance(0.5)) return { prefix: fromMapKey(random.pick(prefixes)) };
    return {
      ...(random.chance(0.8) && { from: this.#key() }),
      ...(random.chance(0.8) && { to: this.#key() }),
    };
  }

  /**
   * @param depth number of transactions around this one
   * @param around writes of the branch that this transaction is in
   */
  #transaction(seen: Seen, depth = 0, around?: Written): Transaction {
    const branch = (): readonly TxnStep[] => {
      const written = around ?? { puts: new Set(), deletions: [] };
      return this.#some(5, () => this.#operation(seen, depth, written));
    };
    const compare = this.#some(3, () => this.#comparison(seen));
    return { compare, success: branch(), failure: branch() };
  }

  #comparison({ revision, entries }: Seen): Comparison {
    const random = this.#random;
    const entry = entries.length > 0 && random.chance(0.7) ? random.pick(entries) : undefined;
    const key = entry === undefined ? this.#key() : fromMapKey(entry.key);
    const is = random.chance(0.5) ? ('=' as const) : random.pick(relations);
    const compared = random.chance(0.2) ? { keys: this.#bounds(), is } : { key, is };
    const recent = random.chance(0.3) ? 0 : Math.max(0, revision - random.int(100));
    switch (random.int(4)) {
      case 0:
        return { ...compared, value: entry ? fromMapKey(entry.value) : this.#value() };
      case 1:
        return { ...compared, version: entry?.version ?? random.int(4) };
      case 2:
        return { ...compared, createRevision: entry?.createRevision ?? recent };
      default:
        return { ...compared, revision: entry?.revision ?? recent };
    }
  }

  /** Without `increment` and `append`: etcd has neither. */
  #operation(seen: Seen, depth: number, { puts, deletions }: Written): TxnStep {
    const kind = this.#random.float();
    if (kind < 0.1 && depth < 2) {
      return { txn: this.#transaction(seen, depth + 1, { puts, deletions }) };
    }
    const deleteRange = this.#bounds();
    // Our transactions may put a key and delete a range around it; etcd refuses that.
    if (kind < 0.14 && ![...puts].some((put) => isWithin(put, deleteRange))) {
      deletions.push(deleteRange);
      return { deleteRange };
    }
    const key = this.#written();
    const name = toMapKey(key);
    const isDeleted = deletions.some((range) => isWithin(name, range));
    // etcd lets two deletions of a transaction name the same key; ours may write a key only once.
    if (kind < 0.35 && !isDeleted && !puts.has(name)) {
      deletions.push({ from: key, to: Buffer.concat([key, Buffer.of(0)]) });
      return { delete: key };
    }
    if (kind < 0.65 && !isDeleted) {
      puts.add(name);
      return { put: key, value: this.#value() };
    }
    return kind < 0.85 ? { get: this.#key() } : { range: this.#range() };
  }

  #some<T>(below: number, make: () => T): readonly T[] {
    return Array.from({ length: this.#random.int(below) }, make);
  }

  #key(): Uint8Array {
    return fromMapKey(this.#random.pick(keys));
  }

  /** A key to write. */
  #written(): Uint8Array {
    return fromMapKey(this.#random.pick(this.#random.chance(quietShare) ? quietKeys : busyKeys));
  }

  #value(): Uint8Array {
    return fromMapKey(this.#random.pick(values));
  }
}
