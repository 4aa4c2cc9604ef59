import { createHash } from 'node:crypto';
import { crc32 } from '../../base/crc32.js';
import { KeychainError } from '../../base/errors.js';
import { encoded } from '../../base/message-writer.js';
import { SnapshotPart } from '../../gen/keychaindb/v1/backup.js';
import { isBbolt } from './bbolt.js';

/*
 * The file of `snapshot save`: one line of text, then parts. Before each part stand its length and a checksum, 4 bytes each,
 * big-endian. The checksum goes on from that of the part before, so a part that is missing, doubled or in another place is
 * noticed, too.
 *
 * A file that came through etcd's API has a trailer, because etcdctl keeps only whole blocks that their SHA-256 follows.
 */

const kind = 'keychaindb-snapshot ';
const format = 1;
const firstLine = Buffer.from(`${kind}${format}\n`);
const headBytes = 8;
/** Bounds the memory that a damaged length can ask for, if the size of the source is unknown. */
const pipedPartMax = 2 ** 30;

export const etcdBlockBytes = 512;
export const sha256Bytes = 32;

export type Part = NonNullable<SnapshotPart['part']>;

/** Bytes to read. */
export interface Source {
  readonly name: string;
  /** Absent for a pipe. */
  readonly size?: number;
  /** Fewer bytes come only at the end. */
  read(bytes: number): Promise<Uint8Array>;
}

/** Makes the bytes of a file, part by part. */
export class PartEncoder {
  #sum = crc32(firstLine);

  begin(): Uint8Array {
    return firstLine;
  }

  encode(part: Part): readonly Uint8Array[] {
    const bytes = encoded(SnapshotPart, { part });
    const head = Buffer.alloc(headBytes);
    head.writeUInt32BE(bytes.byteLength, 0);
    this.#sum = crc32(bytes, crc32(head.subarray(0, 4), this.#sum));
    head.writeUInt32BE(this.#sum, 4);
    return [head, bytes];
  }
}

/** May follow the last part: zeros up to a whole block, then the SHA-256 of all bytes before. */
export class EtcdTrailer {
  readonly #hash = createHash('sha256').update(firstLine);
  #bytes = firstLine.byteLength;

  /** Takes the bytes of parts, and returns them. */
  add(pieces: readonly Uint8Array[]): readonly Uint8Array[] {
    for (const piece of pieces) {
      this.#hash.update(piece);
      this.#bytes += piece.byteLength;
    }
    return pieces;
  }

  finish(): Buffer {
    const zeros = Buffer.alloc(etcdBlockBytes - (this.#bytes % etcdBlockBytes));
    return Buffer.concat([zeros, this.#hash.update(zeros).digest()]);
  }
}

/**
 * All parts, checked, the end included. Throws KeychainError: BAD_REQUEST if the file is no snapshot, or of a newer format;
 * CORRUPT if it is cut or was changed.
 */
export async function* partsOf(source: Source): AsyncIterable<Part> {
  const { name, size } = source;
  await readFirstLine(source);
  let at = firstLine.byteLength;
  let sum = crc32(firstLine);
  let last: Part['$case'] | undefined;
  const mayHaveTrailer = size === undefined || size % etcdBlockBytes === sha256Bytes;
  const trailer = mayHaveTrailer ? new EtcdTrailer() : undefined;
  while (last !== 'end') {
    const head = Buffer.from(await source.read(headBytes));
    const length = head.byteLength < headBytes ? 0 : head.readUInt32BE(0);
    if (head.byteLength < headBytes || at + headBytes + length > (size ?? at + pipedPartMax)) {
      throw cut(name, size ?? at + head.byteLength);
    }
    const bytes = await source.read(length);
    if (bytes.byteLength < length) throw cut(name, at + headBytes + bytes.byteLength);
    sum = crc32(bytes, crc32(head.subarray(0, 4), sum));
    if (sum !== head.readUInt32BE(4)) throw changed(name, `the part at byte ${at}`);
    const { part } = SnapshotPart.decode(bytes);
    if (part === undefined || (part.$case === 'begin') !== (last === undefined)) {
      throw changed(name, `the order of the parts, at byte ${at}`);
    }
    trailer?.add([head, bytes]);
    yield part;
    last = part.$case;
    at += headBytes + length;
  }
  const rest = await source.read(etcdBlockBytes + sha256Bytes + 1);
  if (rest.byteLength === 0 || trailer?.finish().equals(rest)) return;
  throw changed(
    name,
    size === undefined ? 'bytes follow its end' : `${size - at} bytes stand after its end`,
  );
}

/** Does a file of ours begin so, of any format? */
export function isBackup(start: Buffer): boolean {
  return start.toString('latin1', 0, kind.length) === kind;
}

async function readFirstLine({ name, read }: Source): Promise<void> {
  const bytes = Buffer.from(await read(firstLine.byteLength));
  const line = bytes.toString('latin1');
  if (line === firstLine.toString()) return;
  if (isBbolt(bytes)) {
    const message = `${name} is a snapshot of etcd, which cannot be read from a pipe: save it to a file, and name the file`;
    throw new KeychainError('BAD_REQUEST', message);
  }
  if (!isBackup(bytes)) {
    throw new KeychainError(
      'BAD_REQUEST',
      `${name} is no snapshot of keychaindb or of etcd. A compressed snapshot is read only from a file, not from a pipe`,
    );
  }
  const what = `${name} is a snapshot of a newer format than ${format}`;
  const message = `${what}: use the version of keychaindb that saved it, or a newer one`;
  throw new KeychainError('BAD_REQUEST', message);
}

const remedy = 'take another backup';

function cut(name: string, size: number): KeychainError {
  const message = `${name} is cut: it ends at byte ${size}, in the middle of its data; ${remedy}`;
  return new KeychainError('CORRUPT', message);
}

function changed(name: string, what: string): KeychainError {
  const message = `${name} was changed after it was written: ${what}; ${remedy}`;
  return new KeychainError('CORRUPT', message);
}
