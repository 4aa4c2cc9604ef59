import { type FileHandle, open, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ScanRange } from './engine.js';
import { fragmentsOf, logPageBytes } from './file-encoding.js';
import { isLevelStore } from './level-files.js';
import { type LiveTable, type Manifest, readManifest } from './manifest.js';
import { checkTable, TableDamage } from './table.js';

/*
 * Checks the files of a store against the engine's own checksums. The bindings don't: their iterators skip a damaged block, or
 * return an older value of a key, or abort the process. And an engine that opens a store with a cut manifest deletes the tables
 * that it does not know.
 *
 * Errors begin with a status of the engine, which rocks-status.ts reads.
 */

/** Tables and write-ahead logs. */
const dataFile = /^\d+\.(sst|ldb|log)$/;

interface Catalogue extends Manifest {
  /** The name of the manifest. */
  readonly name: string;
  /** Names the place after which the manifest can't be read, for a message; '' if it is whole. */
  readonly torn: string;
}

/** Rejects unless the files of a closed store hold all that its manifest and its write-ahead logs refer to. False: there is no store. */
export function checkCatalogue(location: string): Promise<boolean> {
  return withStatus(async () => {
    const names = await readdir(location).catch(ifMissing<string[]>([]));
    if (!names.includes('CURRENT') && !names.some((name) => dataFile.test(name))) return false;
    const catalogue = await readCatalogue(location);
    for (const table of catalogue.tables.values()) {
      await (await openTable(location, table, catalogue)).close();
    }
    const [log] = names
      .filter((name) => /^\d+\.log$/.test(name) && numberOf(name) >= catalogue.logNumber)
      .sort((a, b) => numberOf(a) - numberOf(b));
    const first = log === undefined ? 0 : await firstSequence(join(location, log));
    if (first <= catalogue.lastSequence + 1) return true;
    const { name, lastSequence, torn } = catalogue;
    throw corruption(
      `store/${name} ends at record ${lastSequence}, and store/${log} begins at record ${first}${torn}`,
    );
  });
}

/**
 * Rejects if a live table has a damaged block that may hold keys of the range. The store may be open: a table that a compaction
 * deletes meanwhile is skipped.
 * @param rest awaited after each read of about a mebibyte
 */
export function checkTables(
  location: string,
  range: ScanRange,
  rest: () => Promise<void> = () => Promise.resolve(),
): Promise<void> {
  return withStatus(async () => {
    const catalogue = await readCatalogue(location);
    for (const table of catalogue.tables.values()) {
      const { firstKey, lastKey, number, bytes } = table;
      if (Buffer.compare(lastKey, range.gte) < 0 || Buffer.compare(firstKey, range.lt) >= 0)
        continue;
      let file: FileHandle | undefined;
      try {
        file = await openTable(location, table, catalogue);
        await checkTable(file, bytes, range, rest);
      } catch (error) {
        if (!(await readCatalogue(location)).tables.has(number)) continue;
        const isWrong = error instanceof TableDamage || error instanceof RangeError;
        throw isWrong ? corruption(`store/${tableName(location, table)} ${error.message}`) : error;
      } finally {
        await file?.close();
      }
    }
  });
}

async function readCatalogue(location: string): Promise<Catalogue> {
  const readCurrent = (): Promise<string> =>
    readFile(join(location, 'CURRENT'), 'latin1').catch(gone('CURRENT'));
  const current = await readCurrent();
  if (!/^MANIFEST-\d+\n$/.test(current)) throw corruption('store/CURRENT names no manifest');
  const name = current.trim();
  const file = await readFile(join(location, name)).catch(ifMissing(undefined));
  // The engine has begun a new manifest, and deleted this one.
  if (file === undefined && (await readCurrent()) !== current) return readCatalogue(location);
  if (file === undefined) throw corruption(`store/${name} is missing`);
  const manifest = readManifest(file);
  const { wholeBytes } = manifest;
  const damage = `store/${name} is cut or damaged after byte ${wholeBytes}`;
  if (wholeBytes === 0) throw corruption(damage);
  return { ...manifest, name, torn: wholeBytes < file.length ? `; ${damage}` : '' };
}

async function openTable(
  location: string,
  table: LiveTable,
  { torn }: Catalogue,
): Promise<FileHandle> {
  const name = tableName(location, table);
  const file = await open(join(location, name)).catch(gone(name, torn));
  const { size } = await file.stat();
  if (size >= table.bytes) return file;
  await file.close();
  throw corruption(`store/${name} has ${size} of its ${table.bytes} bytes`);
}

function tableName(location: string, { number }: LiveTable): string {
  return `${String(number).padStart(6, '0')}.${isLevelStore(location) ? 'ldb' : 'sst'}`;
}

function numberOf(name: string): number {
  return Number.parseInt(name, 10);
}

/** The sequence number of the first record in a write-ahead log; 0 if it can't be read. */
async function firstSequence(log: string): Promise<number> {
  const file = await open(log);
  const { buffer, bytesRead } = await file
    .read(Buffer.alloc(logPageBytes), 0, logPageBytes, 0)
    .finally(() => file.close());
  const [first] = fragmentsOf(buffer.subarray(0, bytesRead));
  return first === undefined ? 0 : Number(first.bytes.readBigUInt64LE(0));
}

function corruption(what: string): Error {
  return new Error(`Corruption: ${what}`);
}

function ifMissing<T>(value: T): (error: NodeJS.ErrnoException) => T {
  return (error) => {
    if (error.code !== 'ENOENT') throw error;
    return value;
  };
}

function gone(name: string, more = ''): (error: NodeJS.ErrnoException) => never {
  return (error) => {
    throw error.code === 'ENOENT' ? corruption(`store/${name} is missing${more}`) : error;
  };
}

function withStatus<T>(check: () => Promise<T>): Promise<T> {
  return check().catch((error: NodeJS.ErrnoException) => {
    throw error.syscall === undefined ? error : new Error(`IO error: ${error.message}`);
  });
}
