import { statSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { assert } from '../base/assert.js';
import { KeychainError } from '../base/errors.js';
import type { SnapshotBegin, SnapshotEnd, SnapshotPart } from '../gen/keychaindb/v1/backup.js';
import { PartEncoder, partsOf } from './snapshot-format.js';

/* Snapshots through pipes. A pipe has no size, and cannot be synced or renamed: only the end marker shows that it is whole. */

type Part = NonNullable<SnapshotPart['part']>;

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
    for (let length = rest.length; length < count; ) {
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
  let begin: SnapshotBegin | undefined;
  let end: SnapshotEnd | undefined;
  try {
    for await (const part of partsOf({ name, read })) {
      if (part.$case === 'begin') begin = part.value;
      if (part.$case === 'end') end = part.value;
    }
  } finally {
    stream.destroy();
  }
  assert(begin !== undefined && end !== undefined, 'a checked snapshot has a begin and an end');
  return { found: { ...begin, ...end }, bytes };
}
