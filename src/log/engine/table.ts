import type { FileHandle } from 'node:fs/promises';
import type { ScanRange } from './engine.js';
import { FieldReader, maskedChecksum, uncompress } from './file-encoding.js';
import { keyTrailerBytes } from './manifest.js';

/*
 * A table of RocksDB (format 4) or LevelDB: data blocks, meta blocks such as the filter, an index of each kind, and a footer that
 * points to both indexes. Each block is followed by its type of compression and its checksum.
 */

/** Says what is wrong with a table, e.g. "has a wrong checksum in the block at byte 4096". */
export class TableDamage extends Error {}

interface Block {
  readonly offset: number;
  readonly bytes: number;
}

interface IndexEntry extends Block {
  /** No key of the block is higher, and every key of the next block is. It may end in a key trailer. */
  readonly separator: Buffer;
}

const blockTrailerBytes = 5;
const snappy = 1;
const rocksFooterBytes = 53;
const levelFooterBytes = 48;
const rocksFooterEnd = Buffer.from('04000000f7cff485b741e288', 'hex');
const levelFooterEnd = Buffer.from('57fb808b247547db', 'hex');
const crc32c = 1;
/** Bytes that are read and checked in one turn. */
const readBytesMax = 1 << 20;

/**
 * Checks the footer, the meta blocks, and the data blocks that may hold keys of a range. Throws TableDamage.
 * @param rest awaited after each read
 */
export async function checkTable(
  file: FileHandle,
  size: number,
  range: ScanRange,
  rest: () => Promise<void>,
): Promise<void> {
  const { metaIndex, index, isRocks } = await readFooter(file, size);
  const meta = entriesOf(await readIndex(file, metaIndex), true);
  const data = entriesOf(await readIndex(file, index), !isRocks);
  // The runs share a buffer: a start would otherwise make as much garbage as the store has bytes.
  let buffer = Buffer.alloc(0);
  for (const run of runsOf([...within(data, range), ...meta])) {
    const start = run[0]?.offset ?? 0;
    const length = endOf(run.at(-1) as Block) - start;
    if (length > buffer.length) buffer = Buffer.allocUnsafe(length + (length >> 3));
    const bytes = await read(file, start, buffer.subarray(0, length));
    for (const block of run) checkBlock(bytes.subarray(block.offset - start), block);
    await rest();
  }
}

/** The footer has no checksum, so each of its bytes is compared with what the engines write. */
async function readFooter(
  file: FileHandle,
  size: number,
): Promise<{ readonly metaIndex: Block; readonly index: Block; readonly isRocks: boolean }> {
  const tail = await read(file, size - rocksFooterBytes, Buffer.allocUnsafe(rocksFooterBytes));
  const isRocks = tail[0] === crc32c && endsWith(tail, rocksFooterEnd);
  const wrong = new TableDamage('has a damaged footer');
  if (!isRocks && !endsWith(tail, levelFooterEnd)) throw wrong;
  const fields = new FieldReader(tail.subarray(isRocks ? 1 : -levelFooterBytes));
  const [metaIndex, index] = [readHandle(fields), readHandle(fields)];
  if (endOf(metaIndex) > size || endOf(index) > size) throw wrong;
  return { metaIndex, index, isRocks };
}

function endsWith(bytes: Buffer, end: Buffer): boolean {
  return bytes.subarray(-end.length).equals(end);
}

function readHandle(fields: FieldReader): Block {
  return { offset: fields.varint(), bytes: fields.varint() };
}

function endOf({ offset, bytes }: Block): number {
  return offset + bytes + blockTrailerBytes;
}

/** Fills the whole buffer, or throws. */
async function read(file: FileHandle, offset: number, buffer: Buffer): Promise<Buffer> {
  const { bytesRead } = await file.read(buffer, 0, buffer.length, offset);
  if (bytesRead < buffer.length) throw new TableDamage(`ends at byte ${offset + bytesRead}`);
  return buffer;
}

function checkBlock(stored: Buffer, { offset, bytes }: Block): void {
  if (stored.readUInt32LE(bytes + 1) === maskedChecksum(stored.subarray(0, bytes + 1))) return;
  throw new TableDamage(`has a wrong checksum in the block at byte ${offset}`);
}

async function readIndex(file: FileHandle, block: Block): Promise<Buffer> {
  const stored = await read(
    file,
    block.offset,
    Buffer.allocUnsafe(block.bytes + blockTrailerBytes),
  );
  checkBlock(stored, block);
  const content = stored.subarray(0, block.bytes);
  return stored[block.bytes] === snappy ? uncompress(content) : content;
}

/** Both engines write whole keys into an index. @param hasLengths RocksDB's index of data blocks omits the lengths of its values */
function* entriesOf(index: Buffer, hasLengths: boolean): Iterable<IndexEntry> {
  const restarts = index.readUInt32LE(index.length - 4);
  const fields = new FieldReader(index.subarray(0, -4 * (restarts + 1)));
  while (!fields.isAtEnd) {
    const [, keyBytes] = [fields.varint(), fields.varint()];
    if (hasLengths) fields.varint();
    yield { separator: fields.bytes(keyBytes), offset: fields.varint(), bytes: fields.varint() };
  }
}

/** Includes the block in which a scan of the range finds its end. */
function* within(entries: Iterable<IndexEntry>, { gte, lt }: ScanRange): Iterable<Block> {
  for (const entry of entries) {
    const { separator } = entry;
    if (Buffer.compare(separator, gte) < 0) continue;
    yield entry;
    const withoutTrailer = separator.subarray(0, Math.max(1, separator.length - keyTrailerBytes));
    if (Buffer.compare(withoutTrailer, lt) >= 0) return;
  }
}

/** Groups adjacent blocks, for one read each. */
function* runsOf(blocks: readonly Block[]): Iterable<readonly Block[]> {
  let run: Block[] = [];
  for (const block of blocks) {
    const [first, last] = [run[0], run.at(-1)];
    if (
      first &&
      last &&
      (endOf(last) !== block.offset || endOf(last) - first.offset > readBytesMax)
    ) {
      yield run;
      run = [];
    }
    run.push(block);
  }
  if (run.length > 0) yield run;
}
