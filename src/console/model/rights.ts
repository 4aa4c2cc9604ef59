import { compareKeys } from '../../base/key-order.js';
import { fromBase64 } from './key-text.js';

/* A user may read some ranges of keys. The console lists, counts and searches within them, so that no request is refused. */

export interface KeyRange {
  readonly from: Uint8Array;
  /** The first key after the range; undefined: it reaches through the last key. */
  readonly to: Uint8Array | undefined;
}

/** The parts of GET /v1/auth that say what the caller may read. */
export interface AuthAnswer {
  readonly enabled: boolean;
  /** '' if the request came without a user. */
  readonly caller: string;
  readonly isRoot: boolean;
  readonly users: readonly { readonly name: string; readonly roles: readonly string[] }[];
  readonly roles: readonly {
    readonly name: string;
    readonly permissions: readonly Permission[];
  }[];
}

interface Permission {
  readonly access: string;
  /** Base64. */
  readonly from: string;
  /** Null: through the last key. */
  readonly to: string | null;
}

/** The ranges that the caller may read: sorted, and without overlaps. */
export function readableRanges(answer: AuthAnswer): readonly KeyRange[] {
  const { enabled, caller, isRoot, users, roles } = answer;
  if (!enabled || isRoot) return [{ from: new Uint8Array(0), to: undefined }];
  const own = users.find(({ name }) => name === caller)?.roles ?? [];
  const ranges = roles
    .filter(({ name }) => own.includes(name))
    .flatMap(({ permissions }) => permissions.filter(({ access }) => access !== 'write'))
    .map(({ from, to }) => ({ from: fromBase64(from), to: to ? fromBase64(to) : undefined }))
    .sort((a, b) => compareKeys(a.from, b.from));
  const merged: KeyRange[] = [];
  for (const range of ranges) {
    const last = merged.at(-1);
    if (last === undefined || compareKeys(last.to, range.from) < 0) merged.push(range);
    else if (compareKeys(last.to, range.to) < 0) merged.splice(-1, 1, { ...last, to: range.to });
  }
  return merged;
}

export function isEverything([first]: readonly KeyRange[]): boolean {
  return first?.from.byteLength === 0 && first.to === undefined;
}

/** The parts of the ranges that lie within the bounds. */
export function rangesWithin(ranges: readonly KeyRange[], bounds: KeyRange): readonly KeyRange[] {
  return ranges
    .map(({ from, to }) => ({
      from: compareKeys(from, bounds.from) > 0 ? from : bounds.from,
      to: compareKeys(to, bounds.to) < 0 ? to : bounds.to,
    }))
    .filter(({ from, to }) => compareKeys(from, to) < 0);
}
