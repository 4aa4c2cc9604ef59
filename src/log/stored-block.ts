import { assert } from '../base/assert.js';
import { partOf, toMapKey } from '../base/bytes.js';
import { KeychainError } from '../base/errors.js';
import { encoded } from '../base/message-writer.js';
import { type BlockGap, SplitBlock } from '../gen/keychaindb/v1/store.js';
import { decodeBlock, type LogBlock, origin } from './block.js';
import type { Addressed, ScanRange, StorageEngine } from './engine/engine.js';
import { numberOf, versionsBetween } from './engine/keys.js';
import { nameOf, unseal } from './engine/record.js';

/*
 * A node stores each version of a key as a record of its own, in the batch of its block. The block is stored without the values that
 * these records hold, and a reader puts them back. The checksums of the entries prove that the result is the original block.
 * A block without large values is stored whole, and so are the blocks of Raft. A reader takes any block in either form.
 */

/** One version of a key. It is stored and cut with the block that writes it, and stays when the block is dropped. */
export interface VersionRecord extends Addressed {
  /** From `versionKey`. */
  readonly key: Uint8Array;
  /** The record, without and with its checksum. */
  readonly bytes: Uint8Array;
  readonly sealed: Uint8Array;
  /** A record with a long value has `sealed` in pieces, with the checksum last. Reading `bytes` or `sealed` then copies the value. */
  readonly pieces?: readonly Uint8Array[];
  /** A view of the block, and the offset of the same bytes in the record: the stored block need not repeat them. */
  readonly value: Uint8Array;
  readonly valueStart: number;
}

const splitMark = Uint8Array.of(0);
/** Bytes of a gap besides the key of its record, about. A shorter value stays in the block, too. */
const gapBytes = 16;
/** Reading a version record costs about as much as so many bytes of its value, and one turn decodes all that was read. */
const recordCostBytes = 4_096;

export function encodeStoredBlock(block: LogBlock, versions: readonly VersionRecord[]): Uint8Array {
  const { bytes } = block;
  const { buffer, byteOffset } = bytes;
  const pieces: Uint8Array[] = [];
  const gaps: BlockGap[] = [];
  let [from, at] = [0, 0];
  for (const { key, value, valueStart: start } of versions) {
    const { length } = value;
    if (length <= key.length + gapBytes) continue;
    const found = value.byteOffset - byteOffset;
    const isInBlock = value.buffer === buffer && found >= from && found + length <= bytes.length;
    assert(isInBlock, 'values are views of their block, in its order');
    pieces.push(partOf(bytes, from, found));
    at += found - from;
    gaps.push({ at, record: key, start, length });
    from = found + length;
  }
  if (gaps.length === 0) return bytes;
  pieces.push(partOf(bytes, from, bytes.length));
  const rest = Buffer.concat(pieces);
  return encoded(SplitBlock, { previous: block.previous, end: block.end, rest, gaps }, splitMark);
}

/** The place of a stored block in the log. Throws CORRUPT. */
export function endsOfStored(stored: Uint8Array): Pick<LogBlock, 'previous' | 'end'> {
  if (stored[0] !== splitMark[0]) return decodeBlock(stored);
  const { previous = origin, end = origin } = SplitBlock.decode(stored.subarray(1));
  return { previous, end };
}

/** A store, or the records of one batch. */
type Source = Pick<StorageEngine, 'get'> & Partial<Pick<StorageEngine, 'pages'>>;

type Pieces = Pick<SplitBlock, 'rest' | 'gaps'>;
/** Sealed version records, by `toMapKey` of their keys. */
type SealedValues = ReadonlyMap<string, Uint8Array | undefined>;

/** Reads the values of a stored block, and checks its entries. Throws CORRUPT. */
export async function decodeStoredBlock(source: Source, stored: Uint8Array): Promise<LogBlock> {
  const pieces = piecesOf(stored);
  return joined(pieces, await recordsOf(source, pieces.gaps));
}

/** The first blocks of a range, until they have so many bytes. One scan reads all their values. Throws CORRUPT. */
export async function readStoredBlocks(
  engine: StorageEngine,
  range: ScanRange,
  bytesMax: number,
): Promise<LogBlock[]> {
  const stored: (Pieces & { readonly index: number })[] = [];
  let bytes = 0;
  for await (const [key, sealed] of engine.scan(range)) {
    const { rest, gaps } = piecesOf(unseal(key, sealed));
    stored.push({ rest, gaps, index: numberOf(key) });
    bytes += rest.length + costOf(gaps);
    if (bytes >= bytesMax) break;
  }
  const records = await recordsOf(
    engine,
    stored.flatMap(({ gaps }) => gaps),
  );
  return stored.map((pieces) => {
    const block = joined(pieces, records);
    const { end } = block;
    assert(end.index === pieces.index, 'a block is stored under its last index', { end });
    return block;
  });
}

function costOf(gaps: readonly BlockGap[]): number {
  return gaps.reduce((sum, { length }) => sum + length + recordCostBytes, 0);
}

function piecesOf(stored: Uint8Array): Pieces {
  if (stored[0] !== splitMark[0]) return { rest: stored, gaps: [] };
  return SplitBlock.decode(stored.subarray(1));
}

/** The checksums of the entries cover the values. Those of the records are needed only to name a damaged one. */
function joined({ rest, gaps }: Pieces, records: SealedValues): LogBlock {
  if (gaps.length === 0) return decodeBlock(rest);
  const sealedOf = (record: Uint8Array): Uint8Array => {
    const sealed = records.get(toMapKey(record));
    if (sealed !== undefined) return sealed;
    throw new KeychainError('CORRUPT', `record ${nameOf(record)} is missing`);
  };
  const parts: Uint8Array[] = [];
  let from = 0;
  for (const { at, record, start, length } of gaps) {
    parts.push(rest.subarray(from, at), sealedOf(record).subarray(start, start + length));
    from = at;
  }
  try {
    return decodeBlock(Buffer.concat([...parts, rest.subarray(from)]));
  } catch (error) {
    for (const { record } of gaps) unseal(record, sealedOf(record));
    throw error;
  }
}

async function recordsOf(source: Source, gaps: readonly BlockGap[]): Promise<SealedValues> {
  const records = new Map<string, Uint8Array | undefined>();
  const [first, last] = [gaps[0], gaps.at(-1)];
  // An iterator costs several times as much as a get.
  if (source.pages === undefined || first === undefined || last === undefined || first === last) {
    for (const { record } of gaps) records.set(toMapKey(record), await source.get(record));
    return records;
  }
  const range = versionsBetween(numberOf(first.record) - 1, numberOf(last.record));
  for await (const page of source.pages({ ...range, heldBytes: costOf(gaps) })) {
    for (const [key, sealed] of page) records.set(toMapKey(key), sealed);
  }
  return records;
}
