import { BinaryWriter } from '@bufbuild/protobuf/wire';

/** Below this number a uint64 is written like a uint32. */
const uint32End = 2 ** 32;
/** The low 28 bits of a larger number, seven in each byte. The bits above them are written like a uint32. */
const low = new Uint8Array(4);
const lowEnd = 2 ** 28;

/** Writes messages; a uint64 without a BigInt. */
export class MessageWriter extends BinaryWriter {
  override uint64(value: string | number | bigint): this {
    if (typeof value === 'string') return this.raw(varintOf(value));
    if (typeof value !== 'number' || value < 0 || !Number.isSafeInteger(value)) {
      return super.uint64(value);
    }
    if (value < uint32End) return this.uint32(value);
    const bits = value % lowEnd;
    low[0] = (bits & 0x7f) | 0x80;
    low[1] = ((bits >>> 7) & 0x7f) | 0x80;
    low[2] = ((bits >>> 14) & 0x7f) | 0x80;
    low[3] = (bits >>> 21) | 0x80;
    this.raw(low);
    return this.uint32(Math.floor(value / lowEnd));
  }

  override int64(value: string | number | bigint): this {
    const isNegative = typeof value === 'string' ? value.startsWith('-') : value < 0;
    return isNegative ? super.int64(value) : this.uint64(value);
  }
}

/** Ids of 64 bits are decimal text, and every answer of etcd's API has the same few. */
const varints = new Map<string, Uint8Array>();
const varintsMax = 256;

function varintOf(decimal: string): Uint8Array {
  let bytes = varints.get(decimal);
  if (bytes === undefined) {
    if (varints.size >= varintsMax) varints.clear();
    bytes = new BinaryWriter().uint64(decimal).finish();
    varints.set(decimal, bytes);
  }
  return bytes;
}

export interface Encoder<Message> {
  encode(message: Message, writer: BinaryWriter): BinaryWriter;
}

/** After a message above this many bytes the writer is dropped, to free its buffer. A page of keys has a little over 1 MiB. */
const keptBytesMax = 2 << 20;
/** One writer for all messages; undefined while a message is being written, and after an encoder threw. */
let free: MessageWriter | undefined;

/**
 * Encodes a message. Reuses a writer: a new one would begin with a small buffer and double it again and again.
 * @param head bytes to put in front
 */
export function encoded<Message>(
  type: Encoder<Message>,
  message: Message,
  head?: Uint8Array,
): Buffer {
  const writer = free ?? new MessageWriter();
  free = undefined;
  if (head !== undefined) writer.raw(head);
  const bytes = finishInPool(type.encode(message, writer));
  if (bytes.length <= keptBytesMax) free = writer;
  return bytes;
}

/** As `writer.finish()`, but small messages share Node's pool: memory of its own costs a message more than its encoding. */
function finishInPool(writer: BinaryWriter): Buffer {
  // The library has no public way to its bytes that makes no copy.
  const written = writer as unknown as { readonly buffer: Uint8Array; pos: number };
  const bytes = Buffer.allocUnsafe(written.pos);
  bytes.set(written.buffer.subarray(0, written.pos));
  written.pos = 0;
  return bytes;
}
