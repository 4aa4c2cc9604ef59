import type { KeyChange, WatchResponse } from '../../gen/keychaindb/v1/kv.js';
import type { Author } from '../../gen/keychaindb/v1/log.js';

/** Bytes of changes in one message, about; one change may be larger. */
const partBytesMax = 2 << 20;
/** Bytes of a change besides its key and its values. */
const overheadBytes = 64;

/** Changes, and the newest revision that is whole with them. `progress`: the answer to a client that asked for this revision. */
export type WatchPart = Pick<WatchResponse, 'changes' | 'revision' | 'progress'>;

/** Messages without changes share this list, so that `WatchSender` can join them. */
export const noChanges: WatchPart['changes'] = [];

export function bytesOfChange({ key, value, previous, author }: KeyChange): number {
  const bytes = key.byteLength + value.byteLength + (previous?.value.byteLength ?? 0);
  return bytes + overheadBytes + (author === undefined ? 0 : bytesOfAuthor(author));
}

function bytesOfAuthor({
  user = '',
  address = '',
  certificate = '',
  via = '',
  reason = '',
}: Author): number {
  return Buffer.byteLength(user + certificate) + address.length + via.length + reason.length;
}

export function bytesOfChanges(changes: readonly KeyChange[]): number {
  return changes.reduce((sum, change) => sum + bytesOfChange(change), 0);
}

/**
 * Splits changes over messages of a limited size.
 * @param revision the newest revision that is whole with all of them
 */
export function partsOf({ changes, ...end }: WatchPart, bytesMax = partBytesMax): WatchPart[] {
  const parts: WatchPart[] = [];
  let part: KeyChange[] = [];
  let bytes = 0;
  for (const change of changes) {
    const size = bytesOfChange(change);
    if (part.length > 0 && bytes + size > bytesMax) {
      // The revision of this change may have begun in the part before.
      parts.push({ changes: part, revision: change.revision - 1 });
      [part, bytes] = [[], 0];
    }
    part.push(change);
    bytes += size;
  }
  return [...parts, { changes: part, ...end }];
}

/** Groups changes by revision. */
export function byRevision(changes: readonly KeyChange[]): readonly WatchPart[] {
  const groups: { readonly changes: KeyChange[]; readonly revision: number }[] = [];
  for (const change of changes) {
    const last = groups.at(-1);
    if (last?.revision === change.revision) last.changes.push(change);
    else groups.push({ changes: [change], revision: change.revision });
  }
  return groups;
}

/** Holds the changes of a revision back until all of its parts are there. */
export class WholeRevisions {
  #held: KeyChange[] = [];

  /** The changes that are whole now, in order. */
  take({ changes, revision }: WatchPart): readonly KeyChange[] {
    const isWhole = (changes.at(-1)?.revision ?? 0) <= revision;
    if (isWhole && this.#held.length === 0) return changes;
    for (const change of changes) this.#held.push(change);
    const begun = this.#held.findIndex((change) => change.revision > revision);
    return this.#held.splice(0, begun < 0 ? this.#held.length : begun);
  }
}
