import { createReadStream } from 'node:fs';
import type { FileHandle } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import type { Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import type { Entry } from 'yauzl';
import { KeychainError } from '../../base/errors.js';
import { namelessFile } from '../../base/nameless-file.js';
import { isBbolt } from './bbolt.js';
import { isBackup } from './snapshot-format.js';

/* Backup jobs compress snapshots: k3s and RKE write zip files, and most scripts use gzip. */

/** The bytes at the start of a file that tell its packing. */
const packingBytes = 512;

const packings = [
  { name: 'gzip', at: 0, mark: '1f8b', unpack: gunzip },
  { name: 'zip', at: 0, mark: '504b0304', unpack: unzip },
  { name: 'zstd', at: 0, mark: '28b52ffd' },
  { name: 'xz', at: 0, mark: 'fd377a585a00' },
  { name: 'bzip2', at: 0, mark: '425a68' },
  { name: 'tar', at: 257, mark: '7573746172' },
] as const;

/**
 * The content of a compressed file in a temporary one, which the caller closes. Undefined: the file is not compressed. Rejects with
 * BAD_REQUEST, CORRUPT or DISK_FULL.
 */
export async function unpacked(file: FileHandle, name: string): Promise<FileHandle | undefined> {
  const packing = await packingOf(file);
  if (packing === undefined) return undefined;
  if (!('unpack' in packing)) throw needsUnpacking(name, packing.name);
  let copy: FileHandle | undefined;
  try {
    copy = await namelessFile();
    for await (const chunk of packing.unpack(file, name)) await copy.appendFile(chunk);
    const inner = await packingOf(copy);
    if (inner !== undefined) throw needsUnpacking(name, `${inner.name} and ${packing.name}`);
    return copy;
  } catch (thrown) {
    await copy?.close();
    if (thrown instanceof KeychainError) throw thrown;
    const { syscall, code, message } = Object(thrown);
    throw syscall === undefined || syscall === 'read'
      ? new KeychainError(
          'CORRUPT',
          `${name} is a damaged ${packing.name} file: ${message}; take another backup`,
        )
      : new KeychainError(
          'DISK_FULL',
          `${name} cannot be unpacked into ${tmpdir()} (${code}): set TMPDIR to a writable directory with free space`,
        );
  }
}

async function packingOf(file: FileHandle): Promise<(typeof packings)[number] | undefined> {
  const { buffer } = await file.read(Buffer.alloc(packingBytes), 0, packingBytes, 0);
  // A backup of ours may have any bytes where tar has its mark.
  if (isBbolt(buffer) || isBackup(buffer)) return undefined;
  return packings.find(({ at, mark }) => buffer.toString('hex', at, at + mark.length / 2) === mark);
}

function needsUnpacking(name: string, packing: string): KeychainError {
  const message = `${name} is packed with ${packing}, and only gzip and zip are read: unpack it, and name the snapshot in it`;
  return new KeychainError('BAD_REQUEST', message);
}

async function* gunzip(file: FileHandle): AsyncIterable<Buffer> {
  const output = createGunzip();
  const input = createReadStream('', { fd: file.fd, start: 0, autoClose: false });
  yield* input.on('error', (error) => output.destroy(error)).pipe(output);
}

/** The one snapshot in the archive. RKE puts the state of its cluster beside it. */
async function* unzip(file: FileHandle, name: string): AsyncIterable<Buffer> {
  const { fromFdPromise } = await import('yauzl');
  // No name becomes a path here, and the library would refuse RKE's absolute ones.
  const zip = await fromFdPromise(file.fd, { autoClose: false, decodeStrings: false });
  const snapshots: Entry[] = [];
  for await (const entry of zip.eachEntry()) {
    if (!entry.canDecodeFileData()) {
      const message = `${name} is encrypted, or not compressed with deflate: unpack it, and name the snapshot in it`;
      throw new KeychainError('BAD_REQUEST', message);
    }
    const start = await startOf(await zip.openReadStreamPromise(entry));
    if (isBbolt(start) || isBackup(start)) snapshots.push(entry);
  }
  const [entry] = snapshots;
  if (entry === undefined || snapshots.length > 1) {
    const message = `${name} holds ${snapshots.length} snapshots: unpack it, and name one snapshot`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  yield* await zip.openReadStreamPromise(entry);
}

async function startOf(stream: Readable): Promise<Buffer> {
  for await (const chunk of stream) return chunk;
  return Buffer.alloc(0);
}
