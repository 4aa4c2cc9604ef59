import { crc32 } from 'node:zlib';
import { allocate, partOf, setUint32, uint32At } from '../base/bytes.js';
import type { BlobFiles, Page, StoredRecord } from './engine.js';

/*
 * A blob reference stands in the keyspace for a value that lies in a blob file: file number, offset, length and a checksum, 4 bytes
 * each. The checksum is the inverse of a record's. So no record passes for a reference, and no reference for a record: a reader that
 * gets a reference in place of its value reports damage.
 */

export interface BlobReference {
  readonly file: number;
  readonly offset: number;
  readonly length: number;
}

const fieldBytes = 12;
const referenceBytes = fieldBytes + 4;
/** One read passes over so many bytes of deleted values. That costs less than a second read. */
const gapBytesMax = 32 << 10;

export function encodeReference(key: Uint8Array, reference: BlobReference): Uint8Array {
  const bytes = allocate(referenceBytes);
  setUint32(bytes, 0, reference.file);
  setUint32(bytes, 4, reference.offset);
  setUint32(bytes, 8, reference.length);
  setUint32(bytes, fieldBytes, checksumOf(key, bytes));
  return bytes;
}

/** Undefined: the keyspace has the value itself, or a damaged reference. */
export function referenceIn(key: Uint8Array, stored: Uint8Array): BlobReference | undefined {
  if (stored.length !== referenceBytes) return undefined;
  if (uint32At(stored, fieldBytes) !== checksumOf(key, stored)) return undefined;
  return { file: uint32At(stored, 0), offset: uint32At(stored, 4), length: uint32At(stored, 8) };
}

function checksumOf(key: Uint8Array, reference: Uint8Array): number {
  return ~crc32(partOf(reference, 0, fieldBytes), crc32(key)) >>> 0;
}

/** Adjacent values of one file, by the positions of their records in a page. */
interface Run {
  readonly file: number;
  readonly start: number;
  end: number;
  readonly references: (readonly [at: number, reference: BlobReference])[];
}

/**
 * Replaces the references of a page by their values, and splits it into pages of about so many bytes. A value that its file lacks
 * stays a reference, and `lost` is called.
 */
export async function* withValues(
  files: BlobFiles,
  page: Page,
  bytesMax: number,
  lost: (file: number) => void,
): AsyncIterable<Page> {
  for (let next = 0; next < page.length; ) {
    const records: StoredRecord[] = [];
    const runs: Run[] = [];
    for (let bytes = 0; next < page.length && bytes < bytesMax; next += 1) {
      const record = page[next] as StoredRecord;
      const reference = referenceIn(record[0], record[1]);
      if (reference !== undefined) addToRuns(runs, records.length, reference);
      bytes += reference?.length ?? 0;
      records.push(record);
    }
    const reading = runs.map(async ({ file, start, end, references }) => {
      const bytes = await files.read(file, start, end - start);
      for (const [at, { offset, length }] of references) {
        const [[key], from] = [records[at] as StoredRecord, offset - start];
        if (from + length > bytes.length) lost(file);
        else records[at] = [key, partOf(bytes, from, from + length)];
      }
    });
    await Promise.all(reading);
    yield records;
  }
}

function addToRuns(runs: Run[], at: number, reference: BlobReference): void {
  const { file, offset, length } = reference;
  const run = runs.at(-1);
  if (run?.file === file && offset >= run.end && offset - run.end <= gapBytesMax) {
    run.end = offset + length;
    run.references.push([at, reference]);
  } else runs.push({ file, start: offset, end: offset + length, references: [[at, reference]] });
}
