import { fromMapKey, noBytes, toMapKey } from '../../base/bytes.js';
import {
  isIn,
  type NameRange,
  overlaps,
  rangeOfName,
  rangeOfPrefix,
  without,
} from './key-range.js';

/* The keys that a command works on: the union of single keys, prefixes, ranges and namespaces of Kubernetes. */

export interface SelectedKeys {
  readonly keys?: readonly Uint8Array[] | undefined;
  readonly prefixes?: readonly Uint8Array[] | undefined;
  readonly ranges?: readonly NameRange[] | undefined;
  readonly namespaces?: readonly string[] | undefined;
  /** As the API server's --etcd-prefix. */
  readonly etcdPrefix?: string | undefined;
}

export interface SelectedRange extends NameRange {
  /** False: the range holds other keys, too. */
  readonly isWhole: boolean;
}

export const etcdPrefixDefault = '/registry';

export class KeySelection {
  static readonly all = new KeySelection({ prefixes: [noBytes] });

  /** Those that were named one by one. */
  readonly keys: readonly Uint8Array[];
  readonly namespaces: readonly string[];
  /** They hold every selected key. They are sorted, and do not overlap. */
  readonly ranges: readonly SelectedRange[];
  readonly #names: ReadonlySet<string>;
  readonly #wide: readonly NameRange[];
  /** Of Kubernetes' keys, with a slash at both ends. */
  readonly #root: string;

  constructor(selected: SelectedKeys) {
    const { keys = [], prefixes = [], ranges = [], namespaces = [] } = selected;
    const root = `/${selected.etcdPrefix ?? etcdPrefixDefault}/`.replaceAll(/\/+/g, '/');
    this.keys = keys;
    this.namespaces = [...new Set(namespaces)];
    this.#root = toMapKey(new TextEncoder().encode(root));
    this.#names = new Set(keys.map(toMapKey));
    this.#wide = [...prefixes.map(toMapKey).map(rangeOfPrefix), ...ranges];
    const whole = joined([...[...this.#names].map(rangeOfName), ...this.#wide]);
    const searched = namespaces.length === 0 ? [] : without(rangeOfPrefix(this.#root), whole);
    this.ranges = [
      ...whole.map((range) => ({ ...range, isWhole: true })),
      ...searched.map((range) => ({ ...range, isWhole: false })),
    ].sort(byBeginning);
  }

  /** The smallest range that holds every selected key. */
  get span(): NameRange {
    return { from: this.ranges[0]?.from ?? '', to: this.ranges.at(-1)?.to };
  }

  has(key: Uint8Array): boolean {
    return this.hasName(toMapKey(key));
  }

  /** @param name as `toMapKey` gives it */
  hasName(name: string): boolean {
    if (this.#names.has(name) || this.#wide.some((range) => isIn(range, name))) return true;
    if (this.namespaces.length === 0 || !name.startsWith(this.#root)) return false;
    return this.namespaces.includes(namespaceOf(name.slice(this.#root.length)) ?? '');
  }

  /** May the range hold a selected key? */
  overlaps(range: NameRange): boolean {
    return this.ranges.some((own) => overlaps(own, range));
  }

  /** The key of the Namespace object itself. */
  keyOfNamespace(namespace: string): Uint8Array {
    return fromMapKey(`${this.#root}namespaces/${namespace}`);
  }
}

/**
 * The key alone says it, because the value may be encrypted. A custom resource has its group first, which always has a dot:
 * `example.com/widgets/w` has no namespace, and `secrets/shop/db` has one. So have `services/specs/shop/web` and
 * `example.com/widgets/shop/w`.
 */
function namespaceOf(path: string): string | undefined {
  const parts = path.split('/');
  const [first = ''] = parts;
  if (parts.length === 2) return first === 'namespaces' ? parts[1] : undefined;
  if (parts.length === 3) return first.includes('.') ? undefined : parts[1];
  return parts.length === 4 ? parts[2] : undefined;
}

function byBeginning(a: NameRange, b: NameRange): number {
  return a.from < b.from ? -1 : Number(a.from > b.from);
}

/** Joins the ranges that overlap. */
function joined(ranges: readonly NameRange[]): readonly NameRange[] {
  const result: NameRange[] = [];
  for (const range of ranges.toSorted(byBeginning)) {
    const last = result.at(-1);
    if (last === undefined || !isIn(last, range.from)) result.push(range);
    else if (last.to !== undefined && isIn(range, last.to))
      result.splice(-1, 1, { from: last.from, to: range.to });
  }
  return result;
}
