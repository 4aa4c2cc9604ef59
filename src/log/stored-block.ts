import { asBuffer, toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { encoded } from '../base/message-writer.js';
import { type BlockGap, SplitBlock } from '../gen/keychaindb/v1/store.js';
import { decodeBlock, type LogBlock, origin } from './block.js';
import type { StorageEngine } from './engine.js';
import { versionsBetween } from './keys.js';
import { nameOf, unseal } from './record.js';

/*
 * A node stores each version of a key as a record of its own, in the batch of its block. The block is stored without the values that
 * these records hold, and a reader puts them back. The checksums of the entries prove that the result is the original block.
 * A block without large values is stored whole, and so are the blocks of Raft and those of older programs.
 */

/** One version of a key. It is stored and cut with the block that writes it, and stays when the block is dropped. */
export interface VersionRecord {
  /** From `versionKey`. */
  readonly key: Uint8Array;
  readonly sealed: Uint8Array;
  /** The place of the value in the record: the stored block need not repeat it. */
  readonly valueStart: number;
  readonly valueBytes: number;
}

const splitMark = Uint8Array.of(0);
/** Bytes of a gap besides the key of its record, about. A shorter value stays in the block, too. */
const gapBytes = 16;

export function encodeStoredBlock(block: LogBlock, versions: readonly VersionRecord[]): Uint8Array {
  const bytes = asBuffer(block.bytes);
  const pieces: Uint8Array[] = [];
  const gaps: BlockGap[] = [];
  let [from, at] = [0, 0];
  for (const { key, sealed, valueStart: start, valueBytes: length } of versions) {
    if (length <= key.length + gapBytes) continue;
    const found = placeOf(sealed.subarray(start, start + length), bytes, from);
    if (found < 0) continue;
    pieces.push(bytes.subarray(from, found));
    at += found - from;
    gaps.push({ at, record: key, start, length });
    from = found + length;
  }
  if (gaps.length === 0) return bytes;
  pieces.push(bytes.subarray(from));
  const rest = Buffer.concat(pieces);
  return encoded(SplitBlock, { previous: block.previous, end: block.end, rest, gaps }, splitMark);
}

/**
 * Any place with the bytes of a value will do. The versions are in the order of the block, so the search is short. A search for
 * all bytes first builds large tables, so the first few are tried alone.
 */
function placeOf(value: Uint8Array, block: Buffer, from: number): number {
  const guess = block.indexOf(value.subarray(0, 6), from);
  const end = guess + value.length;
  const isRight =
    guess >= 0 && end <= block.length && block.compare(value, 0, value.length, guess, end) === 0;
  return isRight ? guess : block.indexOf(value, from);
}

/** The place of a stored block in the log. Throws CORRUPT. */
export function endsOfStored(stored: Uint8Array): Pick<LogBlock, 'previous' | 'end'> {
  if (stored[0] !== splitMark[0]) return decodeBlock(stored);
  const { previous = origin, end = origin } = SplitBlock.decode(stored.subarray(1));
  return { previous, end };
}

/** A store, or the records of one batch. */
type Source = Pick<StorageEngine, 'get'> & Partial<Pick<StorageEngine, 'pages'>>;

/** Reads the values of a stored block, and checks its entries. Throws CORRUPT. */
export async function decodeStoredBlock(source: Source, stored: Uint8Array): Promise<LogBlock> {
  if (stored[0] !== splitMark[0]) return decodeBlock(stored);
  const split = SplitBlock.decode(stored.subarray(1));
  const { rest, gaps } = split;
  const records = await recordsOf(source, split);
  const pieces: Uint8Array[] = [];
  let from = 0;
  for (const { at, record, start, length } of gaps) {
    const sealed = records.get(toMapKey(record));
    if (sealed === undefined) {
      throw new KeychainError('CORRUPT', `record ${nameOf(record)} is missing`);
    }
    pieces.push(rest.subarray(from, at), unseal(record, sealed).subarray(start, start + length));
    from = at;
  }
  return decodeBlock(Buffer.concat([...pieces, rest.subarray(from)]));
}

/** The sealed version records of a block, by `toMapKey` of their keys. */
async function recordsOf(
  source: Source,
  { previous = origin, end = origin, gaps }: SplitBlock,
): Promise<ReadonlyMap<string, Uint8Array | undefined>> {
  const records = new Map<string, Uint8Array | undefined>();
  // An iterator costs several times as much as a get.
  if (source.pages === undefined || gaps.length === 1) {
    for (const { record } of gaps) records.set(toMapKey(record), await source.get(record));
    return records;
  }
  for await (const page of source.pages(versionsBetween(previous.index, end.index))) {
    for (const [key, sealed] of page) records.set(toMapKey(key), sealed);
  }
  return records;
}
