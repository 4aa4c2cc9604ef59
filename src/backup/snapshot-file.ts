import { type FileHandle, open, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import { KeychainError } from '../base/errors.js';
import { openToRead } from '../base/text-file.js';
import type { SnapshotBegin, SnapshotEnd, SnapshotPart } from '../gen/keychaindb/v1/backup.js';
import { PartEncoder, partsOf, type Source } from './snapshot-format.js';

type Part = NonNullable<SnapshotPart['part']>;

/** Only its owner may read the file: it holds all data, and hashes of passwords. */
const ownerOnly = 0o600;

/**
 * Writes a snapshot under another name, syncs it, and gives it its name. So a file of this name is always whole, and an older
 * one stays until the new one is. Rejects with BAD_REQUEST if the file can't be written.
 */
export async function writeSnapshot<Result>(
  file: string,
  work: (write: (part: Part) => Promise<void>) => Promise<Result>,
): Promise<Result> {
  if ((await stat(file).catch(() => undefined))?.isDirectory())
    throw unwritable(file, 'it is a directory');
  const unfinished = `${file}.${process.pid}.part`;
  const handle = await open(unfinished, 'w', ownerOnly).catch((error: unknown) => {
    throw unwritable(file, error);
  });
  const parts = new PartEncoder();
  const write = async (bytes: readonly Uint8Array[]): Promise<void> => {
    for (const each of bytes) {
      await handle.writeFile(each).catch((error: unknown) => {
        throw unwritable(file, error);
      });
    }
  };
  try {
    await write([parts.begin()]);
    const result = await work((part) => write(parts.encode(part)));
    await handle.sync();
    await handle.close();
    await rename(unfinished, file);
    await syncFolder(dirname(file));
    return result;
  } catch (error) {
    await handle.close().catch(() => undefined);
    await rm(unfinished, { force: true });
    throw error;
  }
}

function unwritable(file: string, error: unknown): KeychainError {
  const message = `${file} can't be written: ${String(error)}; choose another place`;
  return new KeychainError('BAD_REQUEST', message, {}, error);
}

/** Until then a power cut may take the new name away. */
export async function syncFolder(dir: string): Promise<void> {
  const folder = await open(dir, 'r');
  try {
    await folder.sync();
  } finally {
    await folder.close();
  }
}

/** The parts of a file, checked: see `partsOf`. */
export async function* readSnapshot(file: string): AsyncIterable<Part> {
  const handle = await openToRead(file);
  try {
    yield* partsOf(await sourceOf(file, handle));
  } finally {
    await handle.close();
  }
}

async function sourceOf(name: string, handle: FileHandle): Promise<Source> {
  const found = await handle.stat();
  const read = async (bytes: number): Promise<Uint8Array> => {
    const all = Buffer.allocUnsafe(bytes);
    let filled = 0;
    while (filled < bytes) {
      const { bytesRead } = await handle.read(all, filled, bytes - filled);
      if (bytesRead === 0) break;
      filled += bytesRead;
    }
    return all.subarray(0, filled);
  };
  return { name, read, ...(found.isFile() && { size: found.size }) };
}

/** What a snapshot says of itself. Reads and checks the whole file. */
export async function statusOf(file: string): Promise<SnapshotBegin & SnapshotEnd> {
  let begin: SnapshotBegin | undefined;
  let end: SnapshotEnd | undefined;
  for await (const part of readSnapshot(file)) {
    if (part.$case === 'begin') begin = part.value;
    if (part.$case === 'end') end = part.value;
  }
  if (begin !== undefined && end !== undefined) return { ...begin, ...end };
  throw new KeychainError('INTERNAL', `${file} has no end, and nobody has noticed`);
}
