import { assert } from '../../base/assert.js';
import { isDamage, KeychainError } from '../../base/errors.js';
import { ArchiveSegment } from '../../gen/keychaindb/v1/backup.js';
import type { Envelope } from '../../gen/keychaindb/v1/log.js';
import { decodeBlock, type LogBlock, sameEntry } from '../../log/block.js';
import type { Archive } from './archive.js';
import { type Link, linkOf, type Segment, sameLink } from './layout.js';
import { damaged } from './object-format.js';

/* Reads the archived log, and checks that its segments are one history. */

export interface ReadSegment extends Segment {
  readonly previous: Link;
  readonly end: Link;
  readonly beginsRun: boolean;
  readonly blocks: readonly LogBlock[];
}

export function lastEntryOf({ entries }: LogBlock): Envelope {
  const last = entries.at(-1);
  assert(last !== undefined, 'a block is not empty');
  return last;
}

function decodeSegment(name: string, bytes: Uint8Array): ArchiveSegment {
  try {
    return ArchiveSegment.decode(bytes);
  } catch {
    throw damaged(name, 'cannot be decoded');
  }
}

/** Rejects as `Archive.get`. */
export async function readSegment(archive: Archive, segment: Segment): Promise<ReadSegment> {
  const stored = decodeSegment(segment.name, await archive.get(segment.name));
  const blocks = stored.blocks.map(decodeBlock);
  const [first, last] = [blocks[0], blocks.at(-1)];
  if (
    first?.previous.index !== segment.first - 1 ||
    last?.end.index !== segment.last.index ||
    !blocks.every(({ previous }, at) => sameEntry(previous, blocks[at - 1]?.end ?? previous))
  ) {
    throw damaged(segment.name, 'lacks entries that its name promises');
  }
  const previous = { ...first.previous, fingerprint: stored.previousFingerprint };
  const end = linkOf(lastEntryOf(last));
  return { ...segment, previous, end, beginsRun: stored.beginsRun, blocks };
}

/** Resolves with the error if the object is damaged or gone. */
export function readSegmentOrDamage(
  archive: Archive,
  segment: Segment,
): Promise<ReadSegment | KeychainError> {
  return readSegment(archive, segment).catch((error: unknown) => {
    if (!isDamage(error)) throw error;
    return KeychainError.from(error);
  });
}

/**
 * Joins segments, which come in the order of their first entries. Those of two shippers may overlap, and then must agree. The caller
 * decides what a gap means.
 */
export class SegmentChain {
  /** The last entry so far. */
  index: number;
  /** The ends of the blocks that later segments may overlap, oldest first. */
  readonly #links = new Map<number, Link>();

  constructor(after?: Link) {
    this.index = after?.index ?? -1;
    if (after !== undefined) this.#links.set(after.index, after);
  }

  /** Returns the blocks that are new. Throws CORRUPT if the segment contradicts those before it. */
  add({ name, previous, blocks }: ReadSegment): readonly LogBlock[] {
    const links = [previous, ...blocks.map((block) => linkOf(lastEntryOf(block)))];
    const [oldest = Infinity] = this.#links.keys();
    for (const link of links.filter(({ index }) => index >= oldest && index <= this.index)) {
      const known = this.#links.get(link.index);
      if (known === undefined || !sameLink(known, link)) throw forked(name, link.index);
    }
    const fresh = blocks.filter(({ end }) => end.index > this.index);
    if ((fresh[0]?.previous.index ?? this.index) < this.index) throw forked(name, this.index);
    for (const index of this.#links.keys()) if (index < previous.index) this.#links.delete(index);
    for (const link of links) if (link.index > this.index) this.#links.set(link.index, link);
    this.index = fresh.at(-1)?.end.index ?? this.index;
    return fresh;
  }
}

export function forked(name: string, index: number): KeychainError {
  const message = `the archived object ${name} contradicts another one at entry ${index}: a clone of the cluster has written to the same timeline`;
  return new KeychainError('CORRUPT', message, { object: name });
}
