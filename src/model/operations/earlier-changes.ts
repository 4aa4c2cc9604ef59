import { fromMapKey, noBytes } from '../../base/bytes.js';
import type { ChangedSpan, EarlierChanges } from '../../gen/keychaindb/v1/auth.js';
import { type NameRange, namesOf, overlaps, rangeOfName, rangeOfPrefix } from './key-range.js';

/*
 * A standby has no history before its snapshot, but a client may come from etcd with an older watch of keys that are quiet (M1). So the
 * standby keeps a summary of etcd's history: spans of keys, each with its newest put and its newest deletion. Spans are merged until the
 * summary is small. A merged span covers keys that never changed, so it may end a watch needlessly, and never hides a change.
 */

const spansMax = 256;
const nameBytesMax = 96;
/** Spans that are gathered before they are merged. */
const gatheredMax = 16 * spansMax;

interface Span extends NameRange {
  readonly put: number;
  readonly deleted: number;
}

/** Takes the changes of keys in any order. */
export class ChangeSummary {
  #spans: Span[] = [];

  add(name: string, change: { readonly revision: number; readonly isPut: boolean }): void {
    const { from, to } =
      name.length <= nameBytesMax ? rangeOfName(name) : rangeOfPrefix(name.slice(0, nameBytesMax));
    const { revision, isPut } = change;
    this.#spans.push({ from, to, put: isPut ? revision : 0, deleted: isPut ? 0 : revision });
    if (this.#spans.length >= gatheredMax) this.#spans = merged(this.#spans);
  }

  get spans(): readonly ChangedSpan[] {
    return merged(this.#spans).map(({ from, to, put, deleted }) => ({
      from: fromMapKey(from),
      to: to === undefined ? noBytes : fromMapKey(to),
      put,
      deleted,
    }));
  }
}

/** Joins the spans that overlap, and then the neighbours with the longest common prefixes: clients watch prefixes. */
function merged(spans: readonly Span[]): Span[] {
  const sorted = spans.toSorted((a, b) => (a.from < b.from ? -1 : 1));
  const apart = joinedWhere(sorted, (before, at) => overlaps(before, sorted[at] as Span));
  if (apart.length <= spansMax) return apart;
  const gaps = apart.slice(1).map(({ from }, at) => ({
    at: at + 1,
    common: commonLength(apart[at]?.to ?? '', from),
  }));
  const kept = gaps.sort((a, b) => a.common - b.common).slice(0, spansMax - 1);
  const starts = new Set(kept.map(({ at }) => at));
  return joinedWhere(apart, (_, at) => !starts.has(at));
}

function joinedWhere(spans: readonly Span[], joins: (before: Span, at: number) => boolean): Span[] {
  const result: Span[] = [];
  for (const [at, span] of spans.entries()) {
    const before = result.at(-1);
    if (before === undefined || !joins(before, at)) result.push(span);
    else {
      const isLonger = before.to !== undefined && (span.to === undefined || span.to > before.to);
      result[result.length - 1] = {
        from: before.from,
        to: isLonger ? span.to : before.to,
        put: Math.max(before.put, span.put),
        deleted: Math.max(before.deleted, span.deleted),
      };
    }
  }
  return result;
}

function commonLength(a: string, b: string): number {
  let length = 0;
  while (length < a.length && a[length] === b[length]) length += 1;
  return length;
}

/** The kinds of change that a range may have had, from a revision through that of the snapshot. */
export function possibleChanges(
  summary: EarlierChanges | undefined,
  range: NameRange,
  from: number,
): 'none' | 'puts' | 'deletions' {
  if (summary === undefined || from <= summary.compactedRevision) return 'deletions';
  let found: 'none' | 'puts' = 'none';
  for (const span of summary.spans) {
    if (Math.max(span.put, span.deleted) < from || !overlaps(namesOf(span), range)) continue;
    if (span.deleted >= from) return 'deletions';
    found = 'puts';
  }
  return found;
}
