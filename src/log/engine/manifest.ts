import { FieldReader, fragmentsOf } from './file-encoding.js';

/* The manifest of RocksDB 6 and LevelDB (db/version_edit.cc of both): a log of edits to the list of live tables. */

export interface LiveTable {
  readonly number: number;
  readonly bytes: number;
  readonly firstKey: Buffer;
  readonly lastKey: Buffer;
}

export interface Manifest {
  readonly tables: Map<number, LiveTable>;
  /** The tables have the content of all write-ahead logs with lower numbers. */
  logNumber: number;
  /** No table has a record with a higher sequence number. */
  lastSequence: number;
  /** The offset after the last whole edit. A crash may leave a part of another one behind it. */
  wholeBytes: number;
}

/** The engine ends each key with its sequence number and type. */
export const keyTrailerBytes = 8;

const tags = {
  comparator: 1,
  logNumber: 2,
  lastSequence: 4,
  compactPointer: 5,
  deletedTable: 6,
  levelTable: 7,
  rocksTable: 100,
  rocksTableWithFields: 103,
} as const;
/** Tags of a number that says nothing about the files that must exist. */
const otherNumbers = [3, 9, 10, 200, 203];
/** RocksDB sets this bit in the tags of optional fields, which begin with their length. */
const optionalBit = 1 << 13;
const endOfFields = 1;

/** Throws an Error for a field that the pinned engines never write. */
export function readManifest(file: Buffer): Manifest {
  const manifest: Manifest = { tables: new Map(), logNumber: 0, lastSequence: 0, wholeBytes: 0 };
  const parts: Buffer[] = [];
  for (const { bytes, endsRecord, end } of fragmentsOf(file)) {
    parts.push(bytes);
    if (!endsRecord) continue;
    const edit = new FieldReader(Buffer.concat(parts.splice(0)));
    while (!edit.isAtEnd) applyField(manifest, edit);
    manifest.wholeBytes = end;
  }
  return manifest;
}

/** An edit names its deleted tables before its new ones, so a table that moves to another level stays live. */
function applyField(manifest: Manifest, edit: FieldReader): void {
  const tag = edit.varint();
  switch (tag) {
    case tags.logNumber:
      manifest.logNumber = Math.max(manifest.logNumber, edit.varint());
      return;
    case tags.lastSequence:
      manifest.lastSequence = Math.max(manifest.lastSequence, edit.varint());
      return;
    case tags.compactPointer:
      edit.varint();
      edit.bytes();
      return;
    case tags.deletedTable:
      edit.varint();
      manifest.tables.delete(edit.varint());
      return;
    case tags.levelTable:
    case tags.rocksTable:
    case tags.rocksTableWithFields: {
      const table = readTable(edit, tag);
      manifest.tables.set(table.number, table);
      return;
    }
    default:
      if (otherNumbers.includes(tag)) edit.varint();
      else if (tag === tags.comparator || (tag & optionalBit) !== 0) edit.bytes();
      else throw new Error(`the manifest has a field of the unknown type ${tag}`);
  }
}

function readTable(edit: FieldReader, tag: number): LiveTable {
  const [, number, bytes] = [edit.varint(), edit.varint(), edit.varint()];
  const firstKey = edit.bytes().subarray(0, -keyTrailerBytes);
  const lastKey = edit.bytes().subarray(0, -keyTrailerBytes);
  if (tag !== tags.levelTable) {
    // The lowest and the highest sequence number.
    edit.varint();
    edit.varint();
  }
  if (tag === tags.rocksTableWithFields) while (edit.varint() !== endOfFields) edit.bytes();
  return { number, bytes, firstKey, lastKey };
}
