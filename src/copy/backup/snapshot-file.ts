import { readSync, statSync } from 'node:fs';
import { open, rename, rm, stat } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Readable, Writable } from 'node:stream';
import { assert } from '../../base/assert.js';
import { KeychainError } from '../../base/errors.js';
import { openToRead } from '../../base/text-file.js';
import type { SnapshotBegin, SnapshotEnd } from '../../gen/keychaindb/v1/backup.js';
import { syncFolder } from '../../log/engine/open-database.js';
import { type FileBytes, isBbolt } from './bbolt.js';
import type { EtcdFileOptions } from './etcd-snapshot.js';
import { etcdBlockBytes, type Part, PartEncoder, partsOf } from './snapshot-format.js';
import { unpacked } from './unpacked.js';

/* Snapshots in files and pipes. A pipe has no size, and cannot be synced or renamed: only the end marker shows that it is whole. */

/** Only its owner may read the file: it holds all data, and hashes of passwords. */
const ownerOnly = 0o600;
/** One sync of gigabytes would hold up the writes of a server on the same disk. */
const unsyncedBytesMax = 8 << 20;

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
  let unsyncedBytes = 0;
  let syncing = Promise.resolve();
  const write = async (bytes: readonly Uint8Array[]): Promise<void> => {
    try {
      for (const each of bytes) {
        await handle.writeFile(each);
        unsyncedBytes += each.length;
      }
      if (unsyncedBytes < unsyncedBytesMax) return;
      await syncing;
      [syncing, unsyncedBytes] = [handle.datasync(), 0];
      syncing.catch(() => undefined);
    } catch (error) {
      throw unwritable(file, error);
    }
  };
  try {
    await write([parts.begin()]);
    const result = await work((part) => write(parts.encode(part)));
    // The kernel reports a lost write only to one sync.
    await Promise.all([syncing, handle.sync()]).catch((error: unknown) => {
      throw unwritable(file, error);
    });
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

/** Is this a pipe or a device, such as /dev/stdout? */
export function isStream(path: string): boolean {
  const found = statSync(path, { throwIfNoEntry: false });
  return found !== undefined && !found.isFile() && !found.isDirectory();
}

export async function sendSnapshot<Result>(
  stream: Writable,
  work: (write: (part: Part) => Promise<void>) => Promise<Result>,
): Promise<{ readonly end: Result; readonly bytes: number }> {
  const parts = new PartEncoder();
  let bytes = 0;
  // The callback of the write reports the error.
  stream.on('error', () => stream.destroy());
  const write = (chunks: readonly Uint8Array[]): Promise<void> =>
    new Promise((resolve, reject) => {
      const chunk = Buffer.concat(chunks);
      bytes += chunk.length;
      stream.write(chunk, (error) => {
        if (!error) return resolve();
        reject(new KeychainError('BAD_REQUEST', `the backup is incomplete: ${error.message}`));
      });
    });
  await write([parts.begin()]);
  const end = await work((part) => write(parts.encode(part)));
  return { end, bytes };
}

/** The parts of a file of ours or of etcd, which may be compressed. They are checked: see `partsOf` and `etcdPartsOf`. */
export async function* readSnapshot(file: string, options?: EtcdFileOptions): AsyncIterable<Part> {
  const given = await openToRead(file);
  let handle = given;
  try {
    const { mtimeMs } = await given.stat();
    if (!isStream(file)) handle = (await unpacked(given, file)) ?? given;
    const found = await handle.stat();
    const readAt = readerOf(handle);
    if (found.isFile() && isBbolt(readAt(0, etcdBlockBytes))) {
      const { etcdPartsOf } = await import('./etcd-snapshot.js');
      const savedAt = Math.max(0, Math.floor(mtimeMs));
      yield* etcdPartsOf({ name: file, size: found.size, read: readAt }, savedAt, options);
      return;
    }
    let position = found.isFile() ? 0 : null;
    const read = async (bytes: number): Promise<Uint8Array> => {
      const all = Buffer.allocUnsafe(bytes);
      let filled = 0;
      while (filled < bytes) {
        const { bytesRead } = await handle.read(all, filled, bytes - filled, position);
        if (bytesRead === 0) break;
        filled += bytesRead;
        if (position !== null) position += bytesRead;
      }
      return all.subarray(0, filled);
    };
    yield* partsOf({ name: file, read, ...(found.isFile() && { size: found.size }) });
  } finally {
    await Promise.all([...new Set([given, handle])].map((each) => each.close()));
  }
}

/** What a snapshot says of itself. Reads and checks the whole file. */
export function statusOf(
  file: string,
  options?: EtcdFileOptions,
): Promise<SnapshotBegin & SnapshotEnd> {
  return statusIn(readSnapshot(file, options));
}

/** Reads and checks the whole stream. */
export async function statusOfStream(
  stream: Readable,
  name: string,
): Promise<{ readonly found: SnapshotBegin & SnapshotEnd; readonly bytes: number }> {
  const chunks: AsyncIterator<Buffer> = stream[Symbol.asyncIterator]();
  let rest: Buffer = Buffer.alloc(0);
  let bytes = 0;
  const read = async (count: number): Promise<Uint8Array> => {
    const pieces = [rest];
    for (let length = rest.length; length < count;) {
      const next = await chunks.next();
      if (next.done === true) break;
      pieces.push(next.value);
      length += next.value.length;
    }
    const all = Buffer.concat(pieces);
    rest = all.subarray(count);
    bytes += all.length - rest.length;
    return all.subarray(0, count);
  };
  const found = await statusIn(partsOf({ name, read })).finally(() => stream.destroy());
  return { found, bytes };
}

async function statusIn(parts: AsyncIterable<Part>): Promise<SnapshotBegin & SnapshotEnd> {
  let begin: SnapshotBegin | undefined;
  let end: SnapshotEnd | undefined;
  for await (const part of parts) {
    if (part.$case === 'begin') begin = part.value;
    if (part.$case === 'end') end = part.value;
  }
  assert(begin !== undefined && end !== undefined, 'a checked snapshot has a begin and an end');
  return { ...begin, ...end };
}

/** etcd's file has a page for every 4 KiB: a trip to the thread pool for each would take most of the time. */
export function readerOf({ fd }: { readonly fd: number }): FileBytes['read'] {
  return (position, length) => {
    const bytes = Buffer.allocUnsafe(length);
    return bytes.subarray(0, readSync(fd, bytes, 0, length, position));
  };
}
